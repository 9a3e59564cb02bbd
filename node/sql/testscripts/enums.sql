-- Enums. The results are those of PostgreSQL 15, except where a comment says otherwise.

SET dialect = 'postgresql'

CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy')

CREATE TYPE "Odd Name" AS ENUM ('', 'it''s', 'a,b', E'tab\t', 'NULL', 'é')

CREATE TYPE nothing AS ENUM ()

CREATE TYPE mood AS ENUM ('x')

CREATE TYPE twice AS ENUM ('x', 'x')

CREATE TYPE long AS ENUM ('0123456789012345678901234567890123456789012345678901234567890123')

CREATE TYPE number AS ENUM (1)

CREATE TABLE mood (a INT)

-- Values, casts and functions.

SELECT 'ok'::mood, CAST('sad' AS mood) < 'happy', 'ok'::mood::text || '!', 'happy'::text::public.mood, pg_typeof('ok'::mood)

SELECT 'OK'::mood

SELECT 'ok'::mood = 'ok'::text

SELECT 'ok'::mood = ''::"Odd Name"

SELECT 'ok'::mood::int

SELECT 'ok'::mood(3)

SELECT enum_first(NULL::mood), enum_last(NULL::mood), enum_range(NULL::mood), enum_range('ok'::mood, NULL), enum_range(NULL, 'ok'::mood), enum_range('happy'::mood, 'sad')

SELECT enum_range(NULL::"Odd Name"), enum_range(NULL::nothing), pg_typeof(enum_range(NULL::"Odd Name"))

SELECT enum_first(NULL::nothing)

SELECT enum_first(1)

SELECT unnest(enum_range(NULL::mood)) AS m ORDER BY m DESC

SELECT greatest('ok'::mood, 'happy'), coalesce(NULL, 'ok'::mood), nullif('ok'::mood, 'ok'), CASE WHEN true THEN 'sad' ELSE 'ok'::mood END

SELECT to_jsonb('ok'::mood), jsonb_build_object('m', ARRAY['sad']::mood[]), concat('ok'::mood, 1), ROW('ok'::mood, 1), format('%s', 'ok'::mood)

SELECT 'happy' AS m UNION SELECT 'sad'::mood ORDER BY 1

-- Columns, keys, indexes and constraints.

CREATE TABLE t (id INT PRIMARY KEY, m mood NOT NULL DEFAULT 'ok', ms mood[] DEFAULT '{sad,ok}', n TEXT DEFAULT 'ok', CONSTRAINT not_sad CHECK (id < 10 OR m <> 'sad'::mood))

CREATE INDEX by_m ON t (m DESC)

CREATE UNIQUE INDEX one_ok ON t (n) WHERE m = 'ok'

CREATE INDEX ON t ((m::text))

INSERT INTO t VALUES (1, 'happy', '{happy,NULL}'), (2, 'sad', ARRAY['ok']::mood[]), (3, DEFAULT, DEFAULT)

INSERT INTO t VALUES (4, 'angry')

INSERT INTO t VALUES (4, 'sad'::text)

INSERT INTO t VALUES (10, 'sad')

SELECT * FROM t ORDER BY m

SELECT id FROM t WHERE m > 'sad' AND m IN ('ok', 'happy') AND m = ANY ('{ok,sad}') AND 'sad' = ANY (ms)

SELECT min(m), max(m), array_agg(m ORDER BY m DESC), count(DISTINCT m) FROM t

CREATE TABLE keyed (m mood PRIMARY KEY)

CREATE TABLE child (m mood REFERENCES keyed)

INSERT INTO keyed SELECT m FROM t

INSERT INTO keyed VALUES ('ok')

INSERT INTO child VALUES ('ok')

DELETE FROM keyed WHERE m = 'ok'

SELECT m, id FROM keyed JOIN t USING (m) ORDER BY 1

-- New and renamed values rewrite no row.

ALTER TYPE mood ADD VALUE 'meh' BEFORE 'ok'

ALTER TYPE mood ADD VALUE 'glad' AFTER 'ok'

ALTER TYPE mood ADD VALUE 'wild'

ALTER TYPE mood ADD VALUE 'ok'

ALTER TYPE mood ADD VALUE IF NOT EXISTS 'ok'

ALTER TYPE mood ADD VALUE 'x' AFTER 'missing'

ALTER TYPE missing ADD VALUE 'x'

ALTER TYPE int4 ADD VALUE 'x'

INSERT INTO keyed VALUES ('wild'), ('meh'), ('glad')

SELECT * FROM keyed WHERE m >= 'meh' ORDER BY m

ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'

ALTER TYPE mood RENAME VALUE 'sad' TO 'ok'

ALTER TYPE mood RENAME VALUE 'sad' TO 'x'

ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'

INSERT INTO t (id) VALUES (5)

INSERT INTO t (id, n) VALUES (5, 'other') RETURNING *

INSERT INTO t VALUES (10, 'ok')

ALTER TABLE t ADD CHECK (m::text IN ('ok', 'fine', 'happy'))

ALTER TYPE mood RENAME TO feeling

ALTER TYPE feeling RENAME TO t

SELECT 'fine'::mood

INSERT INTO t VALUES (10, 'ok')

INSERT INTO t VALUES (10, 'nope')

SELECT * FROM t ORDER BY id

-- The catalogs.

COMMENT ON TYPE feeling IS 'how one feels'

SELECT typname, typtype, typcategory, typlen, typinput, typelem::regtype, typarray::regtype, format_type(oid, NULL), pg_type_is_visible(oid), obj_description(oid, 'pg_type') FROM pg_type WHERE typname LIKE '%feeling' ORDER BY typtype

SELECT enumlabel FROM pg_enum WHERE enumtypid = 'public.feeling'::regtype ORDER BY enumsortorder

SELECT column_name, data_type, udt_schema, udt_name FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position

SELECT objid::regclass, objsubid, refobjid::regtype FROM pg_depend WHERE classid = 'pg_class'::regclass AND refobjid IN ('feeling'::regtype, 'feeling[]'::regtype) AND objid = 't'::regclass ORDER BY 2

SET search_path = ''

SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'public.t'::regclass AND attnum IN (2, 3) ORDER BY attnum

INSERT INTO public.t (id, n) VALUES (11, 'no path')

RESET search_path

-- Only crdb has this statement.

SHOW CREATE TABLE t

-- Drops.

DROP TABLE child, keyed

DROP TYPE feeling

DROP TYPE missing

DROP TYPE IF EXISTS missing, nothing

CREATE TABLE mentions (a TEXT DEFAULT 'é'::"Odd Name" CONSTRAINT known CHECK (a::"Odd Name" IS NOT NULL))

INSERT INTO mentions VALUES ('x')

DROP TYPE "Odd Name"

DROP TYPE "Odd Name" CASCADE

INSERT INTO mentions VALUES ('x'), (DEFAULT) RETURNING a

-- Transactions.

BEGIN

CREATE TYPE state AS ENUM ('new')

CREATE TABLE orders (s state DEFAULT 'new')

INSERT INTO orders DEFAULT VALUES

ALTER TYPE feeling RENAME VALUE 'fine' TO 'good'

SELECT s, m FROM orders, t WHERE id = 3

ROLLBACK

SELECT 'new'::state

SELECT m FROM t WHERE id = 3

BEGIN

CREATE TYPE state AS ENUM ('new')

CREATE TABLE orders (s state DEFAULT 'new')

INSERT INTO orders DEFAULT VALUES

SAVEPOINT s

DROP TABLE orders

DROP TYPE state

ROLLBACK TO s

ALTER TYPE state RENAME TO old_state

CREATE TYPE state AS ENUM ('other')

ALTER TYPE feeling ADD VALUE 'calm'

COMMIT

SELECT s, pg_typeof(s), enum_last(NULL::state), enum_last(NULL::feeling) FROM orders

-- The usual migration that removes a value, and a drop that takes columns along.

CREATE TYPE size AS ENUM ('s', 'm', 'l')

CREATE TABLE shirts (id INT PRIMARY KEY, s size DEFAULT 'm', spare size DEFAULT 's', label TEXT, CHECK (s <> 'l' OR id > 0))

CREATE INDEX by_size ON shirts (s)

INSERT INTO shirts VALUES (1, 'l', 's', 'm'), (2, 'm', 's', 'l')

ALTER TABLE shirts ADD COLUMN sizes size[] NOT NULL DEFAULT '{l}', ALTER COLUMN label TYPE size USING label::size

BEGIN

ALTER TYPE size RENAME TO old_size

CREATE TYPE size AS ENUM ('l', 'm')

ALTER TABLE shirts DROP CONSTRAINT shirts_check

ALTER TABLE shirts ALTER s DROP DEFAULT, ALTER s TYPE size USING s::text::size, ALTER s SET DEFAULT 'l'

ALTER TABLE shirts ALTER spare TYPE TEXT

COMMIT

SELECT * FROM shirts ORDER BY s

ALTER TYPE old_size RENAME VALUE 's' TO 'small'

INSERT INTO shirts (id) VALUES (3) RETURNING *

CREATE VIEW labels AS SELECT label FROM shirts

CREATE VIEW ids AS SELECT id FROM shirts

DROP TYPE old_size, missing CASCADE

SELECT count(*) FROM labels

DROP TYPE old_size CASCADE

INSERT INTO shirts (id) VALUES (4) RETURNING *

BEGIN

DROP TYPE size CASCADE

SELECT * FROM shirts WHERE id = 1

ROLLBACK

ALTER TABLE shirts DROP COLUMN s

DROP TYPE size

SELECT count(*) FROM ids

-- PostgreSQL has the next two statements, and refuses a new value before its commit.

CREATE TYPE pair AS (a INT, b INT)

GRANT USAGE ON TYPE state TO public

BEGIN

ALTER TYPE old_state ADD VALUE 'paid'

UPDATE orders SET s = 'paid'

COMMIT

CREATE TYPE shade AS ENUM ('a', 'b')

CREATE TABLE shown (i INT PRIMARY KEY, x shade, y shade[], b BYTEA, bs BYTEA[], fs FLOAT[], ts TEXT[])

CREATE INDEX ON shown ((array_to_string(y, ',')))

CREATE INDEX ON shown ((array_to_string(ARRAY[x], '', '')))

CREATE INDEX ON shown ((array_to_string(coalesce(array_append(y, x), y), '')))

CREATE INDEX ON shown ((row(i, row(x))::text))

CREATE INDEX ON shown ((array_to_string(ARRAY[row(x)], '')))

CREATE INDEX ON shown ((row(i, 'a'::shade)::text))

CREATE INDEX ON shown ((ts[1] || array_to_string(ARRAY['a'::shade], '')))

CREATE INDEX ON shown ((format('%s', x)))

CREATE INDEX ON shown ((to_jsonb(y) ->> 0))

CREATE INDEX ON shown ((b::text))

CREATE INDEX ON shown ((bs::text))

CREATE INDEX ON shown (((bs::text[])[1]))

CREATE INDEX ON shown ((ts[1] || b))

CREATE INDEX ON shown ((row(b)::varchar))

CREATE INDEX ON shown ((array_to_string(bs, '')))

CREATE INDEX ON shown ((array_to_string(fs, '')))

CREATE INDEX ON shown ((array_to_string(ts, '')))

CREATE INDEX ON shown ((row(i, x = 'a', length(b))::text))

CREATE INDEX ON shown ((encode(b, 'hex')))

CREATE INDEX ON shown ((ts[1]::bytea))

CREATE INDEX ON shown (i) WHERE array_to_string(y, '') = 'a'

ALTER TABLE shown ADD g TEXT GENERATED ALWAYS AS (row(x)::text) STORED

ALTER TABLE shown ADD g TEXT GENERATED ALWAYS AS (b) STORED

ALTER TABLE shown ADD g BYTEA GENERATED ALWAYS AS (b) STORED

ALTER TABLE shown ALTER g TYPE TEXT

ALTER TABLE shown ADD CHECK (array_to_string(y, '') <> 'z'), ADD CHECK (ts[1] <> concat('a'::shade))

ALTER TYPE shade RENAME VALUE 'a' TO 'z'

INSERT INTO shown (i, y) VALUES (1, '{z}')

INSERT INTO shown (i, ts) VALUES (1, '{z}')
