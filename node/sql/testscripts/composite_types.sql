-- Composite types. The results are those of PostgreSQL 15, except for the errors 0A000.

SET dialect = 'postgresql15'

SET timezone = 'UTC'

CREATE TYPE mood AS ENUM ('sad', 'ok')

CREATE DOMAIN pos AS int CHECK (VALUE > 0)

CREATE TYPE item AS (n int, s text)

CREATE TYPE rich AS (i item, m mood, p pos, d numeric(4, 1), at timestamptz, tags varchar(2)[], f real)

CREATE TYPE nothing AS ()

CREATE TYPE item AS (n int)

CREATE TABLE item (n int)

CREATE TYPE bad AS (a int, a int)

CREATE TYPE bad AS (a void)

CREATE TYPE bad AS (a missing)

-- Input and output.

SELECT '(1,a)'::item, ' (,) '::item, '(1,"")'::item, '( 2 ," a ""b"" \\ ,")'::item, '()'::nothing, NULL::item

SELECT '(1)'::item

SELECT '(1,a,b)'::item

SELECT '1,a'::item

SELECT '(1,a)x'::item

SELECT '(x,a)'::item

SELECT '("(1,a)",ok,1,1.25,2020-01-01,"{a,b}",0.1)'::rich

SELECT '(,,0,,,,)'::rich

SELECT '(,,,,,{abc},)'::rich

SELECT '(,glad,,,,,)'::rich

SELECT ROW(1, 'a')::item, (1.6, 2)::item, ROW(ROW('1', 'a'), 'ok', 1, 1.25, '2020-01-01', '{a}', 0.1)::rich

SELECT ROW(1)::item

SELECT ROW(1, 'a', 2)::item

SELECT ROW(now(), 'a')::item

SELECT ROW(NULL, NULL, 0, NULL, NULL, NULL, NULL)::rich

SELECT '(1,a)'::item::rich

SELECT '(1,a)'::text::item, '(1,a)'::item::text, pg_typeof(ROW(1, 'a')::item), pg_typeof('{}'::item[])

SELECT '{"(1,a)",NULL,"(2,\"b c\")"}'::item[], ARRAY[ROW(1, 'a'), ('2', 'b')]::item[], ARRAY['(3,c)'::item]

SELECT s::item FROM (SELECT 1, 'a') AS s

-- Fields.

SELECT ('(1,a)'::item).n, (ROW(1, 'a')::item).*, (NULL::item).s

SELECT ('(1,a)'::item).x

SELECT * FROM unnest('{"(1,a)",NULL,"(2,b)"}'::item[]) WITH ORDINALITY

SELECT u.x, u.s FROM unnest(ARRAY[(1, 'a')::item]) AS u (x)

SELECT * FROM unnest('{"(1,a)"}'::item[], '{7,8}'::int[])

SELECT (unnest('{"(1,a)","(2,b)"}'::item[])).*

-- Columns.

CREATE TABLE t (k int PRIMARY KEY, i item DEFAULT ROW(0, 'none'), r rich, many item[])

INSERT INTO t VALUES (1, '(1,a)', '("(1,a)",ok,1,1.25,2020-01-01,"{a,b}",0.1)', '{"(1,a)",NULL}'), (2, ROW(2, NULL), NULL, '{}'), (3, NULL, NULL, NULL), (4, (NULL, NULL), NULL, '{NULL}'), (5, DEFAULT, NULL, ARRAY[(5, 'e')::item])

INSERT INTO t (k, i) VALUES (6, 1)

INSERT INTO t (k, r) SELECT 6, '(,,0,,,,)'

SELECT * FROM t ORDER BY k

SELECT k, (i).n, (t.i).s, ((r).i).s, (r).m, (r).tags[2], (many[1]).s, i IS NULL, i IS NOT NULL, NOT i IS NULL, i IS DISTINCT FROM NULL FROM t ORDER BY k

SELECT k FROM t WHERE i IS NULL ORDER BY k

SELECT k FROM t WHERE (i).n > 0 ORDER BY k

SELECT k, i = '(2,)'::item, i < ROW(2, 'a')::item, i = ROW(1, 'a'::text), i > ROW(1, 'b'::text), i = ANY (many) FROM t ORDER BY i, k

SELECT a.k FROM t AS a JOIN t AS b ON a.i = b.i ORDER BY 1

SELECT k FROM t WHERE i IN (SELECT i FROM t WHERE k IN (2, 4)) ORDER BY 1

SELECT k FROM t WHERE i NOT IN (SELECT i FROM t WHERE k = 4) ORDER BY 1

SELECT i, count(*), count(i) FROM (TABLE t UNION ALL TABLE t) AS u GROUP BY i ORDER BY i DESC

SELECT array_agg(i ORDER BY k), json_agg(i ORDER BY k)::jsonb FROM t

SELECT k, coalesce(i, ROW(9, 'z')::item), (CASE WHEN k > 1 THEN i END).n, many || i FROM t ORDER BY k

SELECT to_json(r), to_jsonb(many), row_to_json(i), jsonb_build_object('i', i), to_json(t), concat(r) FROM t WHERE k = 1

SELECT k, u.* FROM t, unnest(many) AS u ORDER BY k, n

UPDATE t SET i.n = (i).n + 10, i.s = 'new' WHERE k IN (1, 3) RETURNING i

UPDATE t SET r.i.s = 'deep', r.d = 9.99 WHERE k = 2 RETURNING r

UPDATE t SET r.p = 0

UPDATE t SET i.x = 0

UPDATE t SET k.x = 0

UPDATE t SET i = NULL, i.n = 1

UPDATE t SET many[2] = ROW(7, 'g'), i = ROW('8', 'h') WHERE k = 5 RETURNING *

INSERT INTO t (k) VALUES (5) ON CONFLICT (k) DO UPDATE SET i.s = (excluded.i).s RETURNING i

PREPARE jobs (item[]) AS INSERT INTO t (k, i) SELECT n, j FROM unnest($1) AS j RETURNING k, i

EXECUTE jobs ('{"(10,x)","(11,y)"}')

PREPARE build AS SELECT ROW($1, $2)::item

EXECUTE build (1, 'a')

PREPARE whole (rich) AS SELECT $1

EXECUTE whole ('(,,-1,,,,)')

ALTER TABLE t ADD COLUMN later item DEFAULT '(1,later)', ADD CHECK ((i).n < 100), ADD COLUMN twice int GENERATED ALWAYS AS ((i).n * 2) STORED

CREATE INDEX ON t (((i).n))

INSERT INTO t (k, i) VALUES (12, (100, ''))

SELECT k, later, twice FROM t WHERE (i).n = 11 ORDER BY k

CREATE TABLE c AS SELECT k, i, i::text AS written FROM t WHERE k < 3

ALTER TABLE c ALTER COLUMN written TYPE item USING written::item

ALTER TABLE c ALTER COLUMN i TYPE text

SELECT k, i, (written).s FROM c ORDER BY k

CREATE DOMAIN named AS item CHECK ((VALUE).s IS NOT NULL)

SELECT (ROW(1, 'a')::named).s

SELECT '(1,)'::named

CREATE VIEW v AS SELECT k, (i).*, '(1,x)'::item AS fixed, ROW(k, 'y')::item AS made FROM t

SELECT * FROM v WHERE k = 1

-- JSON.

SELECT * FROM json_populate_record(NULL::item, '{"n": 1, "s": [1], "other": 2}')

SELECT jsonb_populate_record('(1,a)'::item, '{"s": null}'), json_populate_record('(1,a)'::item, NULL), json_populate_record(NULL::item, '{}')

SELECT * FROM jsonb_populate_record(NULL::rich, '{"i": {"n": 1}, "m": "ok", "d": 1.26, "tags": ["a"]}')

SELECT (jsonb_populate_record(r, '{"i": {"n": 5}}')).i FROM t WHERE k = 1

SELECT * FROM jsonb_populate_record(NULL::rich, '{"p": 0}')

SELECT * FROM jsonb_populate_recordset(NULL::rich, '[{"p": 1}, {"p": 0}]')

SELECT * FROM json_populate_recordset(ROW(0, 'base')::item, '[{"n": 1}, {"s": "b"}]')

SELECT * FROM json_populate_recordset(NULL::item, NULL)

SELECT * FROM json_populate_recordset(NULL::item, '{}')

SELECT * FROM json_populate_record(NULL::item, '[]')

SELECT * FROM json_populate_record(1, '{}')

SELECT t, * FROM json_populate_record(ROW(1, 'b'::text), '{"a": 5, "f1": 7}') AS t (a int4, c varchar)

SELECT * FROM jsonb_populate_recordset(ROW(1, 'b'::text), '[{"f1": 2}, {"f2": "x"}]') AS t (a int4, c text)

SELECT * FROM jsonb_populate_record(NULL::record, '{"a": 5, "f1": 7}') AS t (a int4, c text)

SELECT * FROM json_populate_recordset(NULL::record, '[{"a": 5}, {"c": "x"}]') AS t (a int4, c text)

SELECT * FROM json_populate_record(ROW(1), '{}')

SELECT * FROM json_populate_record(ROW(1), '{}') AS t (a text)

SELECT * FROM json_populate_record(ROW(1), '{}') AS t (a int4, b int4)

SELECT * FROM json_populate_record(ROW('a'), '{}') AS t (a text)

SELECT * FROM json_populate_record(ROW('abc'::text), '{}') AS t (a varchar(2))

SELECT * FROM json_populate_record(NULL::item, '{}') AS t (n int4, s text)

SELECT * FROM json_to_record('{"i": {"n": 1}, "p": 2}') AS r (i item, p pos)

SELECT * FROM json_to_recordset('[{"p": 0}]') AS r (p pos)

INSERT INTO c SELECT * FROM jsonb_populate_recordset(NULL::c, '[{"k": 7, "written": {"n": 7}}]') RETURNING *

SELECT p.* FROM c, jsonb_populate_record(c, '{"i": "changed"}') AS p WHERE c.k = 7

-- The catalogs.

SELECT typname, typtype, typcategory, typlen, typrelid::regclass FROM pg_type WHERE typname IN ('item', '_item') ORDER BY 1

SELECT relkind, relnatts, reltype::regtype FROM pg_class WHERE oid = 'rich'::regclass

SELECT attnum, attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'rich'::regclass ORDER BY 1

SELECT attribute_name, data_type, attribute_udt_name, numeric_scale FROM information_schema.attributes WHERE udt_name = 'rich' ORDER BY ordinal_position

SELECT data_type, udt_name FROM information_schema.columns WHERE table_name = 't' AND column_name IN ('i', 'many') ORDER BY 1

COMMENT ON COLUMN item.n IS 'number'

SELECT col_description('item'::regclass, 1)

-- Changes.

CREATE TYPE free AS (a int, b int)

ALTER TYPE free ADD ATTRIBUTE c text, DROP ATTRIBUTE a, ALTER ATTRIBUTE b TYPE bool

ALTER TYPE free ADD ATTRIBUTE c text

ALTER TYPE free ADD ATTRIBUTE own free[]

ALTER TYPE free DROP ATTRIBUTE a

ALTER TYPE free DROP ATTRIBUTE IF EXISTS a

CREATE TABLE f (f free)

INSERT INTO f VALUES ('(t,x)')

ALTER TYPE free RENAME ATTRIBUTE c TO d

ALTER TYPE free RENAME TO used

SELECT pg_typeof(f), to_json(f), (f).d FROM f

ALTER TYPE item RENAME TO entry

SELECT fixed, pg_typeof(made) FROM v WHERE k = 1

DROP TYPE entry

DROP TYPE mood

DROP TYPE used CASCADE

DROP TYPE rich CASCADE

SELECT * FROM t WHERE k = 1

-- PostgreSQL has these.

ALTER TYPE entry ADD ATTRIBUTE more int

ALTER TYPE entry RENAME ATTRIBUTE s TO z

CREATE INDEX ON t (i)

INSERT INTO t (k, i.n) VALUES (20, 1)

UPDATE t SET many[1].n = 1

CREATE TYPE felt AS (m mood, at timestamptz)

ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'

SELECT '(sad,now)'::felt IS NULL

CREATE VIEW zoned AS SELECT '(sad,2020-01-01)'::felt

DROP TYPE mood CASCADE

SELECT n(i) FROM t

-- PostgreSQL fails only once it compares the field.

CREATE TYPE raw AS (j json)

SELECT '(1)'::raw = '(1)'::raw

-- A table hides the types of its name in later schemas, but no built-in type.

CREATE SCHEMA later

CREATE TYPE later.hidden AS (b int)

SET search_path = public, later

CREATE VIEW uses_hidden AS SELECT ROW(1)::hidden AS h

CREATE TABLE hidden (a int)

CREATE TABLE date (a int)

CREATE TABLE serial (a int)

CREATE TABLE numbered (n serial, d date)

SELECT to_json(json_populate_record(NULL::hidden, '{"a": 1, "b": 2}'))

SELECT ROW(1)::hidden

CREATE TABLE holder (h hidden)

SELECT to_json(h) FROM uses_hidden

SELECT json_populate_record(NULL::date, '{"a": 1}')

SET search_path = later, public

SELECT to_json(json_populate_record(NULL::hidden, '{"a": 1, "b": 2}'))

-- Only an expression that selects an attribute keeps it from being renamed.

CREATE TYPE short_names AS (a int, e int)

CREATE TABLE named_shortly (pair short_names CHECK ((pair).a > 0), note text DEFAULT lower('e'))

ALTER TYPE short_names RENAME ATTRIBUTE e TO f

ALTER TYPE short_names RENAME ATTRIBUTE a TO b

INSERT INTO named_shortly VALUES (ROW(1, 2)) RETURNING to_json(pair)
