-- Literals and parameters of domains and composite types. The results are those of PostgreSQL 15.

SET dialect = postgresql15

-- A transaction can use the cluster's first type in a new one.

CREATE DOMAIN short AS varchar(3)

BEGIN

CREATE TYPE address AS (street text, zip short)

CREATE DOMAIN shorter AS text CHECK (length(VALUE) < 3)

COMMIT

-- Only the cast of a string truncates it.

SELECT 'abcd'::short

SELECT '{abcd}'::short[]

PREPARE cast_parameter AS SELECT $1::short

EXECUTE cast_parameter('abcd')

-- A literal in a row is read when the default or the view is defined.

CREATE TYPE mood AS ENUM ('sad')

CREATE TYPE moment AS (at timestamptz, day date)

CREATE TYPE feeling AS (mood mood)

SET timezone = 'Asia/Tokyo'

SET datestyle = 'ISO, DMY'

CREATE TABLE log (k int, m moment DEFAULT ROW('2020-01-02 03:00', '01/02/2020'))

CREATE VIEW fixed AS SELECT ROW('2020-01-02 03:00', '01/02/2020')::moment AS m, ROW('sad')::feeling AS f

SET timezone = 'UTC'

SET datestyle = 'ISO, MDY'

INSERT INTO log (k) VALUES (1) RETURNING m

TABLE fixed

-- A schema before pg_catalog hides built-in types, except those that the grammar names.
CREATE SCHEMA early

CREATE DOMAIN early.uuid AS pg_catalog.text CHECK (VALUE <> 'bad')

CREATE DOMAIN early.int8 AS pg_catalog.text

CREATE TYPE early.inet AS ENUM ('near')

CREATE TABLE early.date (d pg_catalog.date)

CREATE TABLE early.older (t text, u uuid GENERATED ALWAYS AS (t::uuid) STORED, i inet DEFAULT '::1'::inet)

CREATE VIEW early.addresses AS SELECT '::1'::inet AS i

SET search_path = early, pg_catalog

SELECT 'x'::uuid AS a, uuid 'y' AS b, '01'::int8 AS c, '01'::bigint AS d, '01'::pg_catalog.int8 AS e, 'near'::inet AS f

SELECT 'bad'::uuid

SELECT 'x'::pg_catalog.uuid

SELECT NULL::date

SELECT 'uuid'::regtype = 'early.uuid'::regtype AS a, 'bigint'::regtype::oid AS b, 'pg_catalog.uuid'::regtype::oid AS c, 'uuid[]'::regtype = 'early.uuid[]'::regtype AS d

CREATE TABLE newer (u uuid DEFAULT 'x'::uuid, n text GENERATED ALWAYS AS (('01'::int8)::text) STORED)

CREATE VIEW hiding AS SELECT '01'::int8 AS own, '01'::bigint AS built_in

INSERT INTO older (t) VALUES ('A0EEBC999C0B4EF8BB6D6BB9BD380A11') RETURNING u, i

SET search_path = early

INSERT INTO newer DEFAULT VALUES RETURNING u, n

SELECT * FROM hiding

SELECT '01'::int8 AS a, '::1'::inet AS b

RESET search_path

-- In the other dialects the enum hides `inet`, but not in what is stored.
SET dialect = cockroachdb

SET search_path = early

INSERT INTO older (t) VALUES (NULL) RETURNING i, 'near'::inet AS own

TABLE addresses

CREATE TABLE labels (k int, t text DEFAULT ('near'::inet)::text CHECK (t::inet = 'near'))

ALTER TABLE labels ADD COLUMN u text DEFAULT 'near', ADD COLUMN v text DEFAULT ('near'::inet)::text

ALTER TABLE labels ALTER COLUMN u DROP DEFAULT

ALTER TABLE labels ALTER COLUMN u TYPE inet USING u::inet

INSERT INTO labels (k, u) VALUES (1, 'near') RETURNING t, u, v
