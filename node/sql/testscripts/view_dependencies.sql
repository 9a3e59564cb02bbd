-- Views follow the renames of what they use, and prevent its drop. PostgreSQL 15 has the same

-- results, but sums up the notices of a cascade.

SET dialect = 'postgresql'

CREATE TYPE mood AS ENUM ('sad', 'ok')

CREATE SEQUENCE s

CREATE TABLE t (id INT PRIMARY KEY, m mood, a INT, unused INT)

INSERT INTO t VALUES (1, 'sad', 10, 0), (2, 'ok', 20, 0)

CREATE VIEW v AS SELECT id, m, a FROM t WHERE m = 'ok' OR m = ANY ('{ok}'::mood[])

CREATE VIEW w AS SELECT a AS x, id FROM v ORDER BY a

CREATE VIEW counter AS SELECT nextval('s') AS n

ALTER VIEW v RENAME TO renamed

ALTER VIEW renamed RENAME COLUMN a TO tmp

ALTER VIEW renamed RENAME id TO a

ALTER VIEW renamed RENAME COLUMN m TO a

ALTER VIEW renamed RENAME COLUMN missing TO b

ALTER VIEW renamed RENAME TO t

ALTER VIEW t RENAME TO x

ALTER VIEW IF EXISTS v RENAME TO x

CREATE VIEW v AS SELECT 'unrelated' AS a

ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'

ALTER TYPE mood RENAME TO feeling

SELECT *, pg_typeof(m) FROM renamed

SELECT * FROM w, counter

DROP TABLE t

DROP VIEW renamed RESTRICT

DROP SEQUENCE s

DROP SEQUENCE s CASCADE

BEGIN

DROP VIEW renamed, w

DROP TABLE t

DROP TYPE feeling

ROLLBACK

CREATE TYPE other AS ENUM ('x')

CREATE VIEW of_type AS SELECT enum_range(NULL::other)::text

DROP TYPE other

DROP TYPE other CASCADE

CREATE SCHEMA app

CREATE TABLE checked (m feeling DEFAULT 'fine'::feeling CHECK (m <> 'sad'::feeling))

ALTER TYPE feeling SET SCHEMA app

ALTER VIEW renamed SET SCHEMA app

ALTER TABLE t SET SCHEMA app

ALTER VIEW checked SET SCHEMA app

ALTER SCHEMA app RENAME TO moved

INSERT INTO checked DEFAULT VALUES RETURNING m, pg_typeof(m)

SELECT * FROM w

CREATE TABLE copied AS SELECT * FROM moved.renamed

CREATE TABLE alike (LIKE moved.renamed INCLUDING ALL)

INSERT INTO alike SELECT * FROM copied RETURNING *

BEGIN

DROP TABLE checked, copied, alike

DROP SCHEMA moved CASCADE

SELECT count(*) FROM pg_enum

ROLLBACK

-- Changes of columns.

CREATE TABLE a (id INT PRIMARY KEY, x INT, y INT, free INT)

CREATE TABLE b (id INT, z INT)

INSERT INTO a VALUES (1, 2, 3, 4)

INSERT INTO b VALUES (1, 5)

CREATE VIEW ab AS SELECT x, z, (SELECT count(b.*) FROM b WHERE z > y) FROM a NATURAL JOIN b

CREATE VIEW grouped AS SELECT x, count(*) FROM a GROUP BY id

ALTER TABLE a ADD COLUMN z INT DEFAULT -1

ALTER TABLE a RENAME x TO tmp

ALTER TABLE a RENAME y TO x

ALTER TABLE a RENAME tmp TO y

ALTER TABLE a RENAME TO c

ALTER TABLE c ALTER free TYPE TEXT

ALTER TABLE c DROP COLUMN free

ALTER TABLE ab RENAME TO cb

SELECT * FROM cb, grouped

ALTER TABLE c ALTER y TYPE BIGINT

ALTER TABLE c DROP COLUMN x

ALTER TABLE c DROP CONSTRAINT a_pkey

ALTER TABLE c DROP CONSTRAINT a_pkey CASCADE

SELECT * FROM cb

-- The text is crdb's own.

SELECT viewname, definition FROM pg_views WHERE schemaname = 'public' ORDER BY 1

ALTER TABLE c DROP COLUMN x CASCADE

DROP TABLE moved.t CASCADE

SELECT viewname FROM pg_views WHERE schemaname = 'public'

-- In postgresql15, a whole row depends only on the columns that are selected from it.

SET dialect = postgresql15

CREATE TABLE whole (a int, b int, c int, d int, e int, f int)

INSERT INTO whole VALUES (1, 2, 3, 4, 5, 6)

CREATE VIEW whole_text AS SELECT to_json(w) AS j, w::text AS t FROM whole AS w (x, y) WHERE f > 0

CREATE VIEW whole_field AS SELECT (whole).a, (SELECT (r).c FROM (SELECT whole AS r) q) FROM whole

ALTER TABLE whole DROP COLUMN b

ALTER TABLE whole ALTER COLUMN d TYPE text

ALTER TABLE whole DROP COLUMN a

ALTER TABLE whole DROP COLUMN c

ALTER TABLE whole DROP COLUMN f

ALTER TABLE whole ADD COLUMN b text

SELECT * FROM whole_text, whole_field

CREATE VIEW whole_fields AS SELECT (r).* FROM (SELECT whole AS r FROM whole) q

ALTER TABLE whole DROP COLUMN e
