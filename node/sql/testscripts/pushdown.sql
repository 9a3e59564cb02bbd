-- The work that EXPLAIN shows as pushed down to the replicas.

CREATE TABLE t (k INT PRIMARY KEY, g INT, x FLOAT8, v TEXT, INDEX by_g (g) STORING (x))

INSERT INTO t SELECT k, k % 3, k, 'v' || k FROM generate_series(1, 30) AS s(k)

ALTER TABLE t SPLIT AT VALUES (10), (20)

EXPLAIN SELECT * FROM t

EXPLAIN SELECT k FROM t WHERE v LIKE '%1%' LIMIT 3

EXPLAIN SELECT * FROM t WHERE x > 3 AND v ~ '1$' LIMIT 3

EXPLAIN SELECT g, count(DISTINCT v), sum(k) FROM t WHERE x < extract(year FROM now()) GROUP BY g

SELECT g, count(DISTINCT v), sum(k) FROM t WHERE x < extract(year FROM now()) GROUP BY g ORDER BY g

-- A sum of floats depends on the order of its additions.

EXPLAIN SELECT sum(x) FROM t@by_g WHERE x > 3

EXPLAIN DELETE FROM t WHERE v = 'v7'

-- These scans push nothing down.

EXPLAIN SELECT k FROM t WHERE random() < 2 AND v = 'v1' AND g + x > 0

EXPLAIN SELECT v FROM t WHERE k IN (1, 2) AND x > 1

EXPLAIN SELECT (SELECT sum(b.k) FROM t AS b WHERE b.x < a.k) FROM (VALUES (1)) AS a (k)

SET enable_scan_pushdown = off

EXPLAIN SELECT k FROM t WHERE v LIKE '%1%' LIMIT 3
