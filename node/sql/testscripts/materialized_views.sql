-- Materialized views. The results are those of PostgreSQL 15, except where a comment says otherwise.

SET dialect = 'postgresql'

CREATE TABLE t (id INT PRIMARY KEY, a INT, s VARCHAR(5))

INSERT INTO t VALUES (1, 10, 'x'), (2, 20, 'y'), (3, 30, 'x')

CREATE MATERIALIZED VIEW m (k, total) AS SELECT s, sum(a), count(*) FROM t GROUP BY s

CREATE MATERIALIZED VIEW m AS SELECT 1

CREATE MATERIALIZED VIEW IF NOT EXISTS m AS SELECT 1

CREATE MATERIALIZED VIEW bad (a, b) AS SELECT 1

INSERT INTO t VALUES (4, 40, 'z')

SELECT * FROM m ORDER BY k

REFRESH MATERIALIZED VIEW m

SELECT * FROM m ORDER BY k

-- A refresh is part of its transaction.

BEGIN

DELETE FROM t WHERE id > 1

REFRESH MATERIALIZED VIEW m

SELECT * FROM m

ROLLBACK

SELECT count(*) FROM m

BEGIN

CREATE MATERIALIZED VIEW fresh AS SELECT id FROM t WITH NO DATA

CREATE UNIQUE INDEX fresh_id ON fresh (id)

REFRESH MATERIALIZED VIEW fresh

REFRESH MATERIALIZED VIEW CONCURRENTLY fresh

COMMIT

SELECT count(*) FROM fresh

DROP MATERIALIZED VIEW fresh

-- Indexes.

REFRESH MATERIALIZED VIEW CONCURRENTLY m

CREATE UNIQUE INDEX m_total ON m (total) WHERE k <> 'x'

REFRESH MATERIALIZED VIEW CONCURRENTLY m

CREATE UNIQUE INDEX m_k ON m (k)

REFRESH MATERIALIZED VIEW CONCURRENTLY m

REFRESH MATERIALIZED VIEW CONCURRENTLY m WITH NO DATA

UPDATE t SET a = 20 WHERE id = 4

REFRESH MATERIALIZED VIEW m

SELECT * FROM m ORDER BY k

DROP INDEX m_total

-- Unpopulated views.

REFRESH MATERIALIZED VIEW m WITH NO DATA

SELECT * FROM m

REFRESH MATERIALIZED VIEW CONCURRENTLY m

CREATE VIEW v AS SELECT k, total FROM m

CREATE MATERIALIZED VIEW top AS SELECT max(total) AS best FROM v

CREATE MATERIALIZED VIEW top AS SELECT max(total) AS best FROM v WITH NO DATA

SELECT matviewname, hasindexes, ispopulated FROM pg_matviews ORDER BY 1

REFRESH MATERIALIZED VIEW m

REFRESH MATERIALIZED VIEW top

SELECT * FROM top

-- Refused statements.

INSERT INTO m VALUES ('a', 1, 1)

UPDATE m SET total = 0

DELETE FROM m

WITH gone AS (DELETE FROM m RETURNING k) SELECT * FROM gone

TRUNCATE m

SELECT * FROM m FOR UPDATE

CREATE TABLE child (k VARCHAR(5) REFERENCES m (k))

ALTER TABLE m ADD COLUMN extra INT

ALTER TABLE m ADD CHECK (total > 0)

ALTER TABLE m ADD PRIMARY KEY (k)

ALTER TABLE m ENABLE ROW LEVEL SECURITY

CREATE POLICY p ON m USING (true)

DROP TABLE m

DROP VIEW m

CREATE OR REPLACE VIEW m AS SELECT 1

DROP MATERIALIZED VIEW v

DROP MATERIALIZED VIEW t

DROP MATERIALIZED VIEW missing

DROP MATERIALIZED VIEW IF EXISTS missing

REFRESH MATERIALIZED VIEW t

ALTER MATERIALIZED VIEW t RENAME TO u

COMMENT ON TABLE m IS 'no'

-- Renames and catalogs.

CREATE SCHEMA other

ALTER TABLE t RENAME TO base

ALTER TABLE base RENAME a TO amount

ALTER TABLE base ADD COLUMN later INT

ALTER MATERIALIZED VIEW m RENAME TO sums

ALTER MATERIALIZED VIEW sums RENAME COLUMN k TO label

ALTER MATERIALIZED VIEW sums SET SCHEMA other

COMMENT ON MATERIALIZED VIEW other.sums IS 'by label'

REFRESH MATERIALIZED VIEW other.sums

SELECT * FROM other.sums ORDER BY label

SELECT relname, relkind, relispopulated, relhasrules, relnatts, obj_description(oid, 'pg_class') FROM pg_class WHERE relname IN ('sums', 'top') ORDER BY 1

SELECT count(*) FROM pg_tables WHERE tablename = 'sums'

SELECT count(*) FROM information_schema.tables WHERE table_name = 'sums'

SELECT DISTINCT ev_class::regclass::text, refobjid::regclass::text FROM pg_rewrite r JOIN pg_depend d ON d.objid = r.oid AND classid = 'pg_rewrite'::regclass AND deptype = 'n' AND refobjid <> ev_class WHERE ev_class::regclass::text IN ('top', 'v', 'other.sums') ORDER BY 1

-- PostgreSQL formats the query differently, and has no SHOW CREATE.

SELECT pg_get_viewdef('other.sums')

SELECT pg_get_ruledef(oid) FROM pg_rewrite WHERE ev_class = 'top'::regclass

SHOW CREATE MATERIALIZED VIEW top

-- A refresh runs as the owner.

CREATE USER mv_owner

CREATE USER mv_reader

CREATE MATERIALIZED VIEW who AS SELECT current_user AS name, set_config('application_name', 'leaked', false) AS app, count(*) FROM base

ALTER MATERIALIZED VIEW who OWNER TO mv_owner

REFRESH MATERIALIZED VIEW who

GRANT SELECT ON base TO mv_owner

GRANT SELECT ON who TO mv_reader

REFRESH MATERIALIZED VIEW who

SELECT current_user = session_user AS is_restored, current_setting('application_name') = 'leaked' AS has_leaked

SET ROLE mv_reader

SELECT * FROM who

SELECT * FROM top

REFRESH MATERIALIZED VIEW who

DROP MATERIALIZED VIEW who

RESET ROLE

DROP OWNED BY mv_owner

DROP USER mv_owner, mv_reader

-- Dependencies.

ALTER TABLE base ALTER amount TYPE BIGINT

ALTER TABLE base DROP COLUMN amount

DROP TABLE base

DROP MATERIALIZED VIEW other.sums

CREATE MATERIALIZED VIEW of_later AS SELECT later FROM base

ALTER TABLE base DROP COLUMN later CASCADE

CREATE MATERIALIZED VIEW of_later AS SELECT 1 AS one

BEGIN

DROP TABLE base CASCADE

CREATE MATERIALIZED VIEW top AS SELECT 2 AS two

ROLLBACK

SELECT * FROM top

DROP TABLE base CASCADE

SELECT matviewname FROM pg_matviews

CREATE TYPE mood AS ENUM ('sad', 'glad')

CREATE MATERIALIZED VIEW other.moods AS SELECT 'sad'::mood AS m

DROP TYPE mood

DROP TYPE mood CASCADE

CREATE MATERIALIZED VIEW other.last AS SELECT * FROM of_later

DROP SCHEMA other CASCADE

DROP MATERIALIZED VIEW of_later

SELECT count(*) FROM pg_matviews

-- PostgreSQL has no zones. Confined rows are only copied under the same constraints.

CREATE TABLE eu (id INT PRIMARY KEY)

ALTER TABLE eu CONFIGURE ZONE USING constraints = '[+region=eu]'

CREATE VIEW eu_view AS SELECT * FROM eu

CREATE MATERIALIZED VIEW eu_copy AS SELECT * FROM eu_view

CREATE MATERIALIZED VIEW eu_copy AS SELECT * FROM eu_view WITH NO DATA

ALTER TABLE eu_copy CONFIGURE ZONE USING constraints = '[+region=eu]'

REFRESH MATERIALIZED VIEW eu_copy
