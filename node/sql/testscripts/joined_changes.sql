-- Rows from a query, and changes that read another table.

CREATE TABLE t (id INT PRIMARY KEY, a INT, b STRING DEFAULT 'd')

INSERT INTO t SELECT i, i % 3, 'r' || i FROM generate_series(1, 1500) AS g(i)

SELECT count(*), min(id), max(id), sum(a), avg(a) FROM t

SELECT id FROM t WHERE id > 1495

SELECT id FROM t ORDER BY id DESC LIMIT 3

SELECT id FROM t ORDER BY id LIMIT 2 OFFSET 700

INSERT INTO t SELECT i, 0, '' FROM generate_series(2000, 9000) AS g(i)

CREATE TABLE u (id INT PRIMARY KEY, n INT)

INSERT INTO u VALUES (1, 100), (2, 200)

UPDATE t SET a = u.n FROM u WHERE t.id = u.id RETURNING t.id, t.a, u.n

DELETE FROM t USING u WHERE t.id = u.id

SELECT count(*) FROM t

INSERT INTO u DEFAULT VALUES

INSERT INTO u VALUES (3, 1) RETURNING 1 / 0

SELECT * FROM u

-- A second use of the target needs an alias.

UPDATE u SET n = 7 FROM u

DELETE FROM u AS x USING (SELECT 1) x

UPDATE u AS x SET n = u.n FROM u WHERE u.id = x.id
