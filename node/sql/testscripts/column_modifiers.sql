-- Type modifiers and dialects in defaults, generated columns, checks and ALTER COLUMN TYPE.

SET dialect = postgresql15;

CREATE TABLE d (a bit(3) DEFAULT '101', b bit(3)[] DEFAULT '{101}', c char(3)[] DEFAULT '{abc}', e interval day DEFAULT '1', f interval DEFAULT '1');

SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'd'::regclass AND adnum < 5 ORDER BY adnum;

ALTER TABLE d ALTER a TYPE varbit, ALTER b TYPE varbit[], ALTER c TYPE text[], ALTER e TYPE interval, ALTER f TYPE interval day;

INSERT INTO d DEFAULT VALUES RETURNING *;

CREATE TABLE j (a json DEFAULT '{"b":1,  "a":2,"a":3}', b jsonb DEFAULT '{"aa":1,"b":2}', c jsonb DEFAULT '{"aa":1,"b":2}'::jsonb, d jsonb DEFAULT '{"aa":1,"b":2}');

INSERT INTO j DEFAULT VALUES;

ALTER TABLE j ALTER a TYPE text, ALTER b TYPE text, ALTER c TYPE text, ALTER d TYPE json;

INSERT INTO j DEFAULT VALUES;

SELECT * FROM j;

SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'j'::regclass AND adnum = 1;

CREATE TABLE w (a interval, b interval day to second, c timetz, d varbit(4), e interval[]);

INSERT INTO w VALUES ('1 day 02:03:04', '1 day 02:03:04', '12:00:00.126+00', '1010', '{1 day 02:03:04}');

ALTER TABLE w ALTER a TYPE interval day, ALTER b TYPE interval day to hour, ALTER c TYPE timetz(2), ALTER e TYPE interval day[];

SELECT * FROM w;

ALTER TABLE w ALTER d TYPE varbit(3);

ALTER TABLE w ALTER d TYPE bit(5);

SELECT datetime_precision, interval_type, character_maximum_length FROM information_schema.columns WHERE table_name = 'w' ORDER BY ordinal_position;

CREATE TABLE g (j jsonb, t text GENERATED ALWAYS AS (j) STORED, d text DEFAULT '{"aa":1,"b":2}'::jsonb);

INSERT INTO g VALUES ('{"aa":1,"b":2}');

ALTER TABLE g ADD n json GENERATED ALWAYS AS (j) STORED, ADD m text DEFAULT '{"aa":1,"b":2}'::jsonb;

ALTER TABLE g RENAME j TO k;

INSERT INTO g VALUES ('{"aa":1,"b":2}');

SELECT * FROM g;

CREATE TABLE z (e timetz CHECK (e > '12:00'));

SET timezone = 'Asia/Tokyo';

INSERT INTO z VALUES ('11:00+00');

CREATE TABLE refused (e timetz CHECK (e > '12:00'));

CREATE TABLE with_offset (e timetz CHECK (e > '12:00+09'));

SET timezone = 'UTC';

CREATE TYPE mood AS ENUM ('sad');

CREATE TABLE moods (k int, m mood);

CREATE MATERIALIZED VIEW of_column AS SELECT m FROM moods;

CREATE MATERIALIZED VIEW of_cast AS SELECT 'sad'::mood AS m;

DROP TYPE mood CASCADE;

SELECT count(*) FROM pg_class WHERE relname IN ('of_column', 'of_cast');

SELECT * FROM json_populate_record(NULL::moods, '{}');

SET dialect = cockroachdb;

CREATE TABLE c (c char(3)[] DEFAULT '{abc}');

ALTER TABLE c ALTER c TYPE text[];

INSERT INTO c DEFAULT VALUES RETURNING *;

-- A new generated column is checked in the dialect that it is stored in.

SET dialect = postgresql15;

CREATE TABLE computed (i int, j int, m int GENERATED ALWAYS AS (mod(i, j)) STORED, r text GENERATED ALWAYS AS (repeat('a', abs(i))) STORED);

INSERT INTO computed VALUES (-3, 2);

ALTER TABLE computed ADD t text GENERATED ALWAYS AS (abs(i)::text) STORED;

TABLE computed;

-- A view or policy does not flatten an array of enum values.

CREATE TYPE letter AS ENUM ('a', 'b');

CREATE TABLE words (w letter[]);

CREATE VIEW nested AS SELECT '{{a},{b}}'::letter[] AS w;

CREATE VIEW nested AS SELECT '{{words},{g}}'::regclass[] AS w;

CREATE POLICY shifted ON words USING (w = '[0:1]={a,b}');

CREATE VIEW nested AS SELECT ARRAY[ARRAY['a'::letter], ARRAY['b'::letter]] AS w;

TABLE nested;

CREATE TABLE named (r regclass);
