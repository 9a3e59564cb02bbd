-- INSERT, UPSERT, UPDATE and DELETE of a few rows, and what they refuse.

CREATE TABLE t (id INT PRIMARY KEY, a INT, b STRING DEFAULT 'd')

INSERT INTO t VALUES (1, 10, 'x'), (2, 20, DEFAULT), (3, NULL, NULL)

SELECT * FROM t

INSERT INTO t VALUES (1, 0, 'dup')

INSERT INTO t VALUES (7, 0, 'a'), (7, 0, 'b')

INSERT INTO t (id) VALUES (4) RETURNING *

INSERT INTO t (id, nosuch) VALUES (4, 1)

INSERT INTO t VALUES (1, 2, 'x', 4)

INSERT INTO t (id, a) VALUES (9)

INSERT INTO t (a) VALUES (1)

INSERT INTO t (id, a) VALUES (5, 'abc')

INSERT INTO t (id, b) VALUES (5, 5)

INSERT INTO t SELECT id + 100, a, b FROM t WHERE id < 3

SELECT * FROM t ORDER BY id DESC

UPSERT INTO t VALUES (1, 11, 'up')

UPSERT INTO t (id, a) VALUES (2, 22), (50, 5)

SELECT * FROM t WHERE id IN (1, 2, 50)

UPSERT INTO t VALUES (1, 1, 'a'), (1, 2, 'b')

INSERT INTO t VALUES (1, 5, 'c') ON CONFLICT DO NOTHING

INSERT INTO t VALUES (1, 5, 'c'), (60, 6, 'n') ON CONFLICT (id) DO UPDATE SET a = t.a + excluded.a, b = excluded.b RETURNING *

UPDATE t SET a = a + 1 WHERE id = 1 RETURNING id, a

UPDATE t SET a = NULL, b = 'z' WHERE id > 100

UPDATE t SET id = id + 1 WHERE id IN (1, 2, 3)

SELECT * FROM t

UPDATE t SET id = 50 WHERE id = 60

UPDATE t SET nosuch = 1

UPDATE t SET id = NULL WHERE id = 4

UPDATE t SET a = 1 / 0 WHERE id = 50

UPDATE t SET (a, b) = (7, 'seven') WHERE id = 50 RETURNING *

DELETE FROM t WHERE a IS NULL RETURNING id

DELETE FROM t ORDER BY id LIMIT 1

DELETE FROM t

SELECT count(*) FROM t
