-- The keys of GROUP BY, DISTINCT, ORDER BY and USING in `postgresql15`.

SET dialect = postgresql15

-- Two output columns with one expression are two keys.

SELECT x p, x q, x r, x + 1, GROUPING(x) FROM (VALUES (1)) v (x) GROUP BY GROUPING SETS ((p), (q)) ORDER BY p

SELECT x p, x q FROM (VALUES (1)) v (x) GROUP BY GROUPING SETS ((x), (q)) ORDER BY p

SELECT x p, x q FROM (VALUES (1)) v (x) GROUP BY GROUPING SETS ((x), (p))

SELECT x + 1, x + 1 FROM (VALUES (1)) v (x) GROUP BY ROLLUP (1, 2) ORDER BY 1, 2

SELECT x p, x q, x + 1 r, x + 1 s FROM (VALUES (1)) v (x) GROUP BY p, q, r, s

-- Padding separates no values of a `bpchar` without a length.

CREATE TABLE t (id int PRIMARY KEY, c char(3), b bpchar)

INSERT INTO t VALUES (1, 'US', 'a '), (2, NULL, 'a'), (3, 'DE', NULL)

SELECT k::text, n FROM (SELECT coalesce(c, 'US'), count(*) FROM t GROUP BY 1) s (k, n) ORDER BY 1

SELECT b::text, count(*), GROUPING(b), (SELECT b || '!') FROM t GROUP BY ROLLUP (t.b) ORDER BY 2, 1

SELECT count(b) FROM t GROUP BY b, b HAVING b = 'a'

SELECT count(*) FROM (SELECT DISTINCT coalesce(c, 'US') FROM t) s

SELECT count(*) FROM (SELECT DISTINCT ON (b) id FROM t ORDER BY b) s

SELECT 1 ORDER BY -1

SELECT 1 GROUP BY -1

SELECT DISTINCT ON (-1) 1

SELECT 1 ORDER BY 1.5

SELECT id FROM t GROUP BY -(-1) ORDER BY -(-1) DESC

PREPARE sorted AS SELECT id FROM t ORDER BY $1, id

PREPARE grouped AS SELECT count(*) FROM t GROUP BY $1

PREPARE first AS SELECT DISTINCT ON ($1) 1 FROM t

PREPARE ranked AS SELECT rank() OVER (ORDER BY $1), string_agg('a', 'b' ORDER BY $2)

EXECUTE ranked ('x', 'y')

EXECUTE sorted ('x')

EXECUTE grouped ('x')

EXECUTE first ('x')

SELECT x FROM (VALUES (0.5::numeric(5, 3))) a (x) JOIN (VALUES (0.5)) b (x) USING (x)

SELECT x FROM (VALUES (0.5::numeric(5, 3))) a (x) LEFT JOIN (VALUES (0.5)) b (x) USING (x)

SELECT x FROM (VALUES (0.5::numeric(5, 3))) a (x) JOIN (VALUES (0.5::numeric(5, 2))) b (x) USING (x)

SELECT x FROM (VALUES (1)) a (x) JOIN (VALUES (1::numeric(5, 2))) b (x) USING (x)

SELECT x FROM (VALUES (1)) a (x) JOIN (VALUES (1.0)) b (x) USING (x)

SELECT j.id FROM t JOIN t u USING (id) AS j

-- Indexes share their names with the other relations.

CREATE TABLE indexed (a int)

CREATE SEQUENCE counter

CREATE VIEW of_indexed AS TABLE indexed

CREATE INDEX IF NOT EXISTS indexed ON indexed (a)

CREATE INDEX IF NOT EXISTS counter ON indexed (a)

CREATE INDEX IF NOT EXISTS of_indexed ON indexed (missing)

CREATE INDEX IF NOT EXISTS indexed_by_a ON indexed (a)

CREATE INDEX IF NOT EXISTS indexed_by_a ON indexed (a)

DROP INDEX IF EXISTS indexed

DROP INDEX counter

DROP INDEX IF EXISTS indexed_by_a, of_indexed

DROP INDEX IF EXISTS missing

SELECT indexname FROM pg_indexes WHERE tablename = 'indexed'

-- A DROP INDEX that fails drops none of its indexes.

CREATE UNIQUE INDEX once ON indexed (a)

DROP INDEX once, missing

INSERT INTO indexed VALUES (1), (1)

DROP INDEX once, indexed_by_a

INSERT INTO indexed VALUES (1), (1)
