-- CREATE TABLE AS.

SET dialect = postgresql

CREATE TABLE src (k SERIAL PRIMARY KEY, name VARCHAR(5) NOT NULL DEFAULT 'none', price NUMERIC(6, 2) CHECK (price > 0), at TIMESTAMP(0), tags TEXT[])

INSERT INTO src (name, price, tags) VALUES ('a', 1.5, '{x}'), ('b', 2, NULL), ('c', NULL, '{}')

CREATE TABLE a AS SELECT *, 'text' AS literal, NULL AS nothing, k * 2.5 AS computed FROM src

SELECT attname, format_type(atttypid, atttypmod), attnotnull, atthasdef FROM pg_attribute WHERE attrelid = 'a'::regclass AND attnum > 0 ORDER BY attnum

SELECT * FROM a ORDER BY k

CREATE TABLE a AS SELECT 1

CREATE TABLE IF NOT EXISTS a AS SELECT 1

CREATE TABLE b (x, y) AS VALUES (1::INT, 'one', true), (2.5, 'two', NULL)

SELECT * FROM b ORDER BY x

CREATE TABLE c AS TABLE src WITH NO DATA

SELECT count(*) FROM c

CREATE TABLE d AS WITH RECURSIVE d (n) AS (SELECT 1::BIGINT UNION ALL SELECT n + 1 FROM d WHERE n < 50) SELECT * FROM d ORDER BY n DESC LIMIT 40 WITH DATA

SELECT min(n), count(*) FROM d

SELECT name, count(*) INTO e FROM src WHERE k > 1 GROUP BY name

TABLE e ORDER BY 1

SELECT * FROM (SELECT 1 INTO x) AS sub

CREATE TABLE x (one, two) AS SELECT 1

CREATE TABLE x AS SELECT k, k FROM src

CREATE TABLE x AS SELECT ROW(1, 2) AS pair

CREATE TABLE x AS SELECT * FROM x

CREATE TABLE x AS SELECT 6 / (3 - k) AS n FROM src

SELECT to_regclass('x')

-- The query does not see the new table.

CREATE SCHEMA first

SET search_path = first, public

CREATE TABLE src AS SELECT k FROM src WHERE k > 1

SELECT * FROM src ORDER BY k

RESET search_path

-- Inside a transaction.

BEGIN

INSERT INTO src (name) VALUES ('d')

CREATE TABLE x AS SELECT name FROM src

SAVEPOINT s

SELECT * INTO y FROM x

ROLLBACK TO s

CREATE UNIQUE INDEX ON x (name)

DELETE FROM x WHERE name = 'a'

COMMIT

SELECT count(*), to_regclass('y') FROM x

BEGIN

CREATE TABLE y AS TABLE x

CREATE TABLE z (LIKE x INCLUDING ALL)

ROLLBACK

SELECT to_regclass('y'), to_regclass('z')

-- LIKE.

CREATE TABLE model (id INT GENERATED ALWAYS AS IDENTITY (START 10 INCREMENT 5), n SERIAL, mail TEXT UNIQUE, up INT REFERENCES src, at TIMESTAMPTZ CONSTRAINT recent CHECK (at > '2020-01-01 00:00:00+00'), PRIMARY KEY (n, id))

CREATE INDEX partial ON model (lower(mail) DESC, up) INCLUDE (at) WHERE up > 0

COMMENT ON TABLE model IS 'table'

COMMENT ON COLUMN model.mail IS 'column'

COMMENT ON INDEX partial IS 'index'

COMMENT ON INDEX model_pkey IS 'key'

COMMENT ON CONSTRAINT recent ON model IS 'check'

CREATE TABLE bare (LIKE model)

CREATE TABLE whole (before INT, LIKE model INCLUDING ALL, after INT, LIKE e)

CREATE TABLE most (k INT PRIMARY KEY, LIKE model INCLUDING ALL EXCLUDING INDEXES EXCLUDING IDENTITY EXCLUDING COMMENTS)

SELECT table_name, column_name, is_nullable, column_default, identity_generation FROM information_schema.columns WHERE table_name IN ('bare', 'whole', 'most') ORDER BY table_name, ordinal_position

SELECT conrelid::regclass, conname, contype FROM pg_constraint WHERE conrelid::regclass::text IN ('bare', 'whole', 'most') ORDER BY conrelid, conname

SELECT indexdef FROM pg_indexes WHERE tablename IN ('bare', 'whole', 'most') ORDER BY indexname

SELECT description, objsubid FROM pg_description WHERE objoid > 'bare'::regclass::oid AND objoid NOT IN (SELECT indexrelid FROM pg_index WHERE indrelid = 'model'::regclass) AND description IN ('table', 'column', 'index', 'key', 'check') ORDER BY 1

INSERT INTO model (mail) VALUES ('a') RETURNING id, n

INSERT INTO whole (mail, up) VALUES ('a', 99), ('b', 99) RETURNING id, n

INSERT INTO whole (mail) VALUES ('a')

INSERT INTO whole (at) VALUES ('2019-01-01')

DROP TABLE model

CREATE TABLE wrong (k INT PRIMARY KEY, LIKE model INCLUDING INDEXES)

CREATE TABLE wrong (mail TEXT, LIKE model)

CREATE TABLE wrong (LIKE model_n_seq)

CREATE TABLE wrong (LIKE nosuch)

CREATE TABLE keyed (LIKE x INCLUDING ALL, PRIMARY KEY (name))

CREATE TABLE schemas (LIKE information_schema.schemata)

-- Sources with views, enums, and generated and altered columns.

CREATE TYPE mood AS ENUM ('sad', 'ok')

CREATE TABLE rich (gone INT, m mood DEFAULT 'ok' CHECK (m <> 'sad'::mood), n INT, twice INT GENERATED ALWAYS AS (n * 2) STORED)

ALTER TABLE rich DROP COLUMN gone, ADD COLUMN later TEXT NOT NULL DEFAULT 'later'

CREATE INDEX ON rich (m, twice) WHERE m = 'ok'

CREATE VIEW seen AS SELECT m, twice FROM rich

CREATE TABLE first.rich (LIKE rich INCLUDING ALL, extra INT)

INSERT INTO first.rich (n) VALUES (2) RETURNING *

INSERT INTO first.rich (m) VALUES ('sad')

INSERT INTO rich (n) VALUES (3)

CREATE TABLE of_view (LIKE seen INCLUDING ALL)

CREATE TABLE from_view AS SELECT *, ARRAY[m] AS moods FROM seen

INSERT INTO of_view SELECT m, twice FROM from_view RETURNING *, pg_typeof(m)

CREATE DATABASE other

CREATE TABLE other.public.rich (LIKE rich)

CREATE TABLE other.public.rich AS TABLE rich

-- A table that is filled at once has the modifiers of the branches that constants leave.

SET dialect = postgresql15

CREATE TABLE limited (a varchar(3), b varchar(5), n numeric(5,2), i int)

CREATE TABLE chosen AS SELECT CASE WHEN true THEN a ELSE b END AS first, CASE WHEN NULL THEN a ELSE b END AS second,
  CASE WHEN NOT false THEN n END AS no_else, CASE 1 WHEN 1 THEN a ELSE b END AS by_value,
  CASE WHEN false THEN b WHEN i > 0 THEN a ELSE a END AS rest, CASE WHEN i > 0 THEN a ELSE b END AS open,
  CASE WHEN false THEN n ELSE 0 END AS converted, coalesce(a, NULL) AS no_null, coalesce('a'::varchar(3), b) AS constant
FROM limited

CREATE TABLE chosen_later AS SELECT CASE WHEN true THEN a ELSE b END AS first FROM limited WITH NO DATA

CREATE MATERIALIZED VIEW chosen_view AS SELECT CASE WHEN true THEN a ELSE b END AS first FROM limited

SELECT relname, attname, format_type(atttypid, atttypmod) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
WHERE relname LIKE 'chosen%' AND relkind <> 'i' AND attnum > 0 AND attname <> 'rowid' ORDER BY relname, attnum

INSERT INTO limited VALUES ('abc', 'abcde', 1, 1)

REFRESH MATERIALIZED VIEW chosen_view

TABLE chosen_view

-- PostgreSQL gives these columns the row type of the table.

CREATE TABLE of_rows AS SELECT limited FROM limited

CREATE VIEW of_rows_too AS SELECT array_agg(limited) FROM limited

CREATE VIEW of_records AS SELECT ROW(a, b) FROM limited

-- WITH NO DATA needs to reach its sources, but not to read them.

CREATE USER copier

GRANT CREATE ON SCHEMA public TO copier

CREATE SCHEMA closed

CREATE TABLE closed.secrets (a int)

SET ROLE copier

CREATE TABLE shape AS SELECT a, n FROM limited WITH NO DATA

TABLE shape

CREATE TABLE contents AS SELECT a, n FROM limited

CREATE TABLE closed_shape AS TABLE closed.secrets WITH NO DATA

RESET ROLE
