-- Row constructors and VALUES in `postgresql15`, and the wildcards in them.

SET dialect = postgresql15

CREATE TABLE a (id int PRIMARY KEY, n int)

CREATE TABLE b (id int8, n numeric)

CREATE TYPE pair AS (x int, y int)

INSERT INTO a VALUES (1, NULL), (2, 2)

INSERT INTO b TABLE a

SELECT ROW(a.*) = ROW(b.*), ROW(a.*) <> ROW(b.*), ROW(a.*) <= ROW(b.*), (a.*, 1) < (b.*, 2), ROW((a).*) = (b.id, b.n) FROM a JOIN b USING (id) ORDER BY a.id

SELECT ROW(a.*) IN (SELECT 2, 2.0), ROW(a.*) NOT IN (VALUES (2, 3)), ROW(a.*) <> ALL (SELECT 2, 2) FROM a WHERE id = 2

SELECT ROW(a.*) = (SELECT * FROM b WHERE b.id = a.id) FROM a ORDER BY id

SELECT ROW(a.*) IN ((1, 1), ROW(a.*)), ROW(a.*) IN (a), ROW(a.*) = a, a.* = a.*, ROW(a.*) = ANY (ARRAY[a]) FROM a ORDER BY id

SELECT ROW(a.*) IS DISTINCT FROM ROW(b.*), ROW(a.*) IS NOT DISTINCT FROM (2, 2.0), ROW(b.*) IS NULL, ROW(b.*) IS NOT NULL FROM a LEFT JOIN b ON b.n = a.n ORDER BY a.id

SELECT ROW(a.*) BETWEEN (1, 0) AND (2, 2.5), ROW(a.*) NOT BETWEEN SYMMETRIC (3, 0) AND (2, 0), ROW(a.*) BETWEEN a AND a FROM a ORDER BY id

SELECT ROW(g.*) = ROW(1), ROW(g.*), ROW(1) = (SELECT NULL::int), ROW((ROW(1, NULL)::pair).*) = (1, 2) FROM generate_series(1, 1) g

SELECT ROW(a.*, a.*) = ROW(a.*, 1) FROM a

SELECT ROW(a.*) IS DISTINCT FROM ROW(1) FROM a

SELECT ROW((id).*) = ROW(1) FROM a

SELECT ROW() = ROW()

INSERT INTO a TABLE a ON CONFLICT (id) DO UPDATE SET n = 9 WHERE ROW(a.*) <> ROW(excluded.*)

INSERT INTO a VALUES (2, 3) ON CONFLICT (id) DO UPDATE SET (id, n) = ROW(excluded.*) WHERE ROW(a.*) IS DISTINCT FROM ROW(excluded.*) RETURNING *

SELECT v.* FROM b, LATERAL (VALUES (b.*, 'x'), (0, 0, 'y')) v ORDER BY 1, 2

VALUES ((ROW(1, 2)).*), (3, 4)

CREATE TABLE c (x int, y int, z int GENERATED ALWAYS AS IDENTITY)

INSERT INTO c VALUES ((ROW(1, 2)).*, DEFAULT), (DEFAULT, '3', DEFAULT), (('(4,5)'::pair).*, DEFAULT) RETURNING *

INSERT INTO c VALUES (((SELECT a FROM a WHERE id = 2)).*) RETURNING *

INSERT INTO c (x) VALUES ((ROW(1, 2)).*)

-- A view or a policy keeps the columns that a wildcard had.

CREATE VIEW v AS SELECT w.*, ROW(a.*) = (SELECT * FROM b WHERE id = 1) AS found, ROW(a.*) BETWEEN (1, 0) AND (1, 9) AS within FROM a, LATERAL (VALUES (a.*)) w

CREATE POLICY p ON a USING (ROW(a.*) = (SELECT * FROM b WHERE n = 3) AND ROW(a.*) = (VALUES (a.*)))

ALTER TABLE a ENABLE ROW LEVEL SECURITY

ALTER TABLE a ADD COLUMN later int

ALTER TABLE a RENAME COLUMN n TO m

SELECT * FROM v ORDER BY 1

INSERT INTO b VALUES (2, 3)

CREATE ROLE row_reader

GRANT SELECT ON a, b TO row_reader

SET ROLE row_reader

SELECT * FROM a

RESET ROLE

SELECT ROW(1, 2)::record, (ROW(1, 2)::record).f2, NULL::record IS NULL, ROW(1, NULL::int)::record = ROW(1, NULL::int), pg_typeof(ROW(1, 2)::pair::record)

SELECT 1::record

SELECT '(1,2)'::record

CREATE VIEW totals AS SELECT ROW(x, y)::text AS r, grouping(ROW(x, y)) AS g FROM (VALUES (1, 2)) t (x, y) GROUP BY ROLLUP (ROW(x, y))

SELECT coalesce(r, 'total') AS r, g FROM totals ORDER BY g

SELECT count(*) FROM (VALUES (1), (1)) t (x) GROUP BY ROW(1), (x, ROW(7))

SELECT x FROM (VALUES (1)) t (x) GROUP BY ROW(x)
