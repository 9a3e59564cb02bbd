-- Views. The results are those of PostgreSQL 15, except where a comment says otherwise.

SET dialect = 'postgresql'

CREATE TABLE t (id INT PRIMARY KEY, a INT, s VARCHAR(5))

CREATE TABLE u (id INT, b INT)

INSERT INTO t VALUES (1, 10, 'x'), (2, NULL, 'y'), (3, 30, 'x')

INSERT INTO u VALUES (1, 100), (1, 101), (4, 400)

CREATE VIEW v AS SELECT * FROM t WHERE id < 3

CREATE VIEW named (k, total) AS SELECT id, sum(b), count(*) FROM u GROUP BY id

CREATE VIEW joined AS SELECT * FROM v NATURAL LEFT JOIN u ORDER BY a DESC, b

CREATE VIEW constants AS VALUES (1, 'a', NULL), (2, 'b', NULL)

CREATE VIEW sets AS (SELECT id FROM t UNION SELECT id FROM u) INTERSECT SELECT 4::int

CREATE VIEW nested AS WITH t AS (SELECT * FROM public.t) SELECT id, (SELECT max(b) FROM u WHERE u.id = t.id), (SELECT count(*) FROM u) AS n, rank() OVER (ORDER BY s) FROM t

CREATE RECURSIVE VIEW numbers (n) AS SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 3

CREATE VIEW relations AS SELECT relname FROM pg_class WHERE oid = 't'::regclass

SELECT * FROM v ORDER BY id

SELECT * FROM named ORDER BY k

SELECT * FROM joined

SELECT * FROM constants, sets, relations

SELECT * FROM nested ORDER BY id

SELECT a.n, b.n, (SELECT sum(n) FROM numbers) FROM numbers a JOIN numbers b ON b.n = a.n + 1 ORDER BY 1

WITH t AS (SELECT 7 AS id) SELECT v.id, t.id, to_jsonb(v) FROM v, t ORDER BY 1

SELECT s, a FROM v GROUP BY s

INSERT INTO u SELECT id, a FROM v WHERE id = 2

DELETE FROM u USING v WHERE u.id = v.id AND v.a IS NULL

SELECT id FROM v WHERE id = 1 FOR UPDATE

WITH gone AS (DELETE FROM u WHERE id > (SELECT max(n) * 100 FROM nested) RETURNING id) SELECT (SELECT count(*) FROM gone), n FROM nested WHERE id = 1

CREATE VIEW totals AS SELECT s, grouping(s) AS g, sum(a) FROM t GROUP BY ROLLUP (s)

SELECT * FROM totals WHERE s IS NULL

DROP VIEW totals

-- Mistakes.

CREATE VIEW v AS SELECT 1

CREATE TABLE v (a INT)

CREATE VIEW bad AS SELECT missing FROM t

CREATE VIEW bad AS SELECT id, id FROM t

CREATE VIEW bad (a, b) AS SELECT 1

CREATE VIEW bad AS SELECT ROW(1, 2)

CREATE OR REPLACE VIEW t AS SELECT 1

DROP TABLE v

DROP VIEW t

DROP VIEW missing

DROP VIEW IF EXISTS missing

TRUNCATE v

CREATE TABLE child (id INT REFERENCES v (id))

-- A replacement may only append columns.

CREATE OR REPLACE VIEW v AS SELECT id, a FROM t

CREATE OR REPLACE VIEW v AS SELECT id, a AS b, s FROM t

CREATE OR REPLACE VIEW v AS SELECT id, a, s::text FROM t

CREATE OR REPLACE VIEW v AS SELECT *, -id AS b FROM t WHERE id <> 2

SELECT * FROM joined

-- A view means the same in every session.

SET TIME ZONE 'Europe/Berlin'

CREATE VIEW fixed AS SELECT '2024-01-01 12:00'::timestamptz AS at, 1::integer AS one

SET TIME ZONE 'UTC'

SET search_path = ''

SELECT * FROM public.fixed, public.relations, public.sets

RESET search_path

-- The catalogs.

COMMENT ON VIEW v IS 'some rows'

COMMENT ON COLUMN v.a IS 'a number'

COMMENT ON TABLE v IS 'x'

SELECT relkind, relnatts, relhasrules, relhasindex, relreplident, obj_description(oid, 'pg_class'), col_description(oid, 2) FROM pg_class WHERE relname = 'v'

SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_attribute WHERE attrelid = 'v'::regclass ORDER BY attnum

SELECT table_name, table_type FROM information_schema.tables WHERE table_name IN ('t', 'named') ORDER BY 1

SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1

SELECT table_name, check_option, is_updatable FROM information_schema.views WHERE table_name = 'named'

SELECT rulename, ev_class::regclass, ev_type, is_instead FROM pg_rewrite WHERE ev_class = 'v'::regclass

SELECT refobjid::regclass::text, refobjsubid, deptype FROM pg_depend JOIN pg_rewrite r ON r.oid = objid AND classid = 'pg_rewrite'::regclass WHERE ev_class = 'named'::regclass ORDER BY 1, 2

SELECT pg_get_viewdef('t'::regclass), pg_get_viewdef(0)

-- Transactions.

BEGIN

CREATE TABLE fresh (a INT)

CREATE VIEW of_fresh AS SELECT a + 1 AS b FROM fresh

INSERT INTO fresh VALUES (1)

DROP VIEW sets

SELECT * FROM of_fresh

ROLLBACK

SELECT * FROM of_fresh

SELECT * FROM sets

BEGIN

ALTER VIEW sets RENAME TO old_sets

CREATE VIEW sets AS SELECT id * 2 AS twice FROM old_sets

SAVEPOINT s

DROP VIEW old_sets CASCADE

ROLLBACK TO s

CREATE OR REPLACE VIEW old_sets AS SELECT max(id) AS id FROM u

INSERT INTO u VALUES (50, 0)

COMMIT

SELECT * FROM sets

-- From here on, texts and plans are crdb's own, and PostgreSQL refuses less.

SELECT viewname, definition FROM pg_views WHERE schemaname = 'public' ORDER BY 1

SELECT pg_get_viewdef('v') = pg_get_viewdef('v'::regclass, true)

SHOW CREATE VIEW named

SHOW COLUMNS FROM named

SELECT table_name, type FROM [SHOW TABLES] WHERE table_name IN ('t', 'v')

EXPLAIN SELECT s FROM v WHERE id = 1

CREATE INDEX ON v (id)

UPDATE v SET a = 1

CREATE OR REPLACE VIEW old_sets AS SELECT twice::int AS id FROM sets

CREATE VIEW bad WITH (check_option = local) AS SELECT 1

CREATE VIEW bad AS SELECT * FROM t WITH CHECK OPTION

CREATE TEMP VIEW bad AS SELECT 1

CREATE VIEW bad AS SELECT * FROM [SHOW TABLES]

CREATE DATABASE other

CREATE VIEW other.public.bad AS SELECT * FROM t

CREATE TYPE other.public.e AS ENUM ('a')

CREATE TABLE bad (e other.public.e)

CREATE VIEW other.public.v AS SELECT 'a'::other.public.e

SELECT * FROM other.public.v

DROP DATABASE other RESTRICT

DROP DATABASE other

SET dialect = 'cockroachdb'

SELECT * FROM joined

SELECT * FROM fixed
