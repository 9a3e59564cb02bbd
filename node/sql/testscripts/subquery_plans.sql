-- Conditions and joins reach the indexes of a subquery in FROM.

CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, s TEXT, INDEX by_a (a), INDEX by_lower (lower(s)))

CREATE TABLE u (id INT PRIMARY KEY, t INT, INDEX by_t (t))

INSERT INTO t SELECT i, i % 3, i % 2, 'S' || i FROM generate_series(1, 6) AS i

INSERT INTO u VALUES (1, 2), (2, 2), (3, 9), (4, NULL)

EXPLAIN SELECT * FROM (SELECT b, id AS k FROM (SELECT * FROM t) AS x WHERE b = 1) AS y WHERE k = 3

EXPLAIN SELECT * FROM (SELECT id, lower(s) AS l FROM t) AS x WHERE l = 's2'

EXPLAIN WITH x AS (SELECT id, a FROM t) SELECT * FROM x WHERE a = 1

EXPLAIN SELECT * FROM (SELECT id FROM t UNION ALL SELECT t FROM u) AS x WHERE id = 2

EXPLAIN SELECT * FROM (SELECT t.s, u.id FROM t JOIN u ON u.t = t.id) AS x WHERE id = 2

SELECT * FROM (SELECT t.s, u.id FROM t JOIN u ON u.t = t.id) AS x WHERE id = 2

-- A join looks rows up through a projection.

EXPLAIN SELECT * FROM u LEFT JOIN (SELECT s, id AS k FROM t WHERE b = 0) AS x ON k = u.t WHERE u.id = 1

SELECT * FROM u LEFT JOIN (SELECT s, id AS k FROM t WHERE b = 0) AS x ON k = u.t AND u.id < k ORDER BY 1

SELECT * FROM (SELECT t FROM u) AS y FULL JOIN (SELECT 1 AS one, id FROM t WHERE id < 3) AS x ON id = t WHERE one IS NULL ORDER BY 1

-- The order of a subquery survives, whether a sort or an index provides it.

EXPLAIN SELECT * FROM (SELECT id, a, b FROM t ORDER BY b) AS x WHERE a = 1

EXPLAIN SELECT * FROM (SELECT id, a FROM t ORDER BY id DESC) AS x WHERE id > 1 AND a IN (0, 1)

SELECT * FROM (SELECT id, a FROM t ORDER BY id DESC) AS x WHERE id > 1 AND a IN (0, 1)

-- These keep the condition outside.

SELECT * FROM (SELECT id FROM t ORDER BY id LIMIT 2) AS x WHERE id > 1

SELECT * FROM (SELECT id, row_number() OVER (ORDER BY id) FROM t) AS x WHERE id = 4

SELECT * FROM (SELECT DISTINCT ON (a) id FROM t ORDER BY a, id) AS x WHERE id > 2

SELECT count(*) FROM (SELECT random() AS r FROM t) AS x WHERE r <> r

-- The conditions of the subquery still protect its expressions.

SELECT * FROM (SELECT id / b AS q FROM t WHERE b <> 0) AS x WHERE q > 1

SELECT * FROM (SELECT 6 / i AS q FROM generate_series(0, 2) AS i WHERE i <> 0) AS x WHERE q > 3

-- So do EXCEPT and INTERSECT.

SELECT * FROM (SELECT generate_series(0, 2) AS i EXCEPT SELECT 0) AS x WHERE 6 / i > 3

SELECT * FROM (SELECT generate_series(0, 2) AS i INTERSECT SELECT 1) AS x WHERE 6 / i > 3

-- A count of keys is right each time that it is repeated.

SELECT n, (SELECT count(*) FROM t WHERE id >= n) FROM (VALUES (1), (1), (2), (2)) AS v (n)

-- OR and AND protect a correlated subquery.

SELECT n, n <> 0 AND EXISTS (SELECT 1 FROM t WHERE id = 2 / n) FROM generate_series(0, 3) AS n
WHERE n = 0 OR EXISTS (SELECT 1 FROM t WHERE id = 2 / n)

-- A sort key that reads a subquery or a set-returning function stays above them.

SELECT t.id, CASE WHEN t.b NOT IN (SELECT v.id FROM u v WHERE v.t = t.id) THEN t.id ELSE 0 END AS c
FROM t JOIN u ON u.t = t.id ORDER BY c, 1 LIMIT 1

SELECT t.id + generate_series(1, 2) AS c FROM t JOIN u ON u.t = t.id ORDER BY c LIMIT 1
