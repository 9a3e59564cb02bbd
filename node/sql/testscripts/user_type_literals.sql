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
