-- Domains. The results are those of PostgreSQL 15, except for the errors 0A000, for the casts
-- that it adds to a printed constraint, and for its outdated plan of a prepared INSERT.

SET dialect = 'postgresql15'

CREATE DOMAIN pos AS int CHECK (VALUE > 0)

CREATE DOMAIN pos AS int

CREATE DOMAIN small AS pos DEFAULT 5 CONSTRAINT below CHECK (VALUE < 10) CHECK (VALUE <> 7)

CREATE DOMAIN code varchar(3) NOT NULL DEFAULT 'abc' CHECK (VALUE ~ '^[a-z]+$')

CREATE DOMAIN required AS int NOT NULL

CREATE DOMAIN price numeric(5, 2) CHECK (VALUE >= 0.01)

CREATE DOMAIN pair AS int[] CHECK (cardinality(VALUE) = 2)

CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')

CREATE DOMAIN fine AS mood DEFAULT 'ok' CHECK (VALUE > 'sad'::mood)

CREATE DOMAIN bad AS missing

CREATE DOMAIN bad AS void

CREATE DOMAIN bad AS serial

CREATE DOMAIN bad AS int CHECK (other > 0)

CREATE DOMAIN bad AS int CHECK (VALUE + 1)

CREATE DOMAIN bad AS int CHECK (VALUE > (SELECT 1))

CREATE DOMAIN bad AS int CHECK (sum(VALUE) > 0)

CREATE DOMAIN bad AS int DEFAULT 'x'

CREATE DOMAIN bad AS int DEFAULT true

CREATE DOMAIN bad AS int NULL NOT NULL

CREATE DOMAIN bad AS int UNIQUE

CREATE DOMAIN bad AS int CONSTRAINT a CHECK (true) CONSTRAINT a CHECK (true)

-- Casts.

SELECT 1::pos, '2'::small, NULL::pos, 'abcd'::code, 1.005::price, '{1,2}'::pair, 'glad'::fine

SELECT 0::pos

SELECT 0::small

SELECT 7::small

SELECT 10::pos::small

SELECT NULL::required

SELECT 0.001::price

SELECT '{1}'::pair

SELECT 'sad'::fine

SELECT 1::pos(3)

SELECT '{1,NULL}'::pos[], ARRAY[1, 2]::small[]

SELECT '{1,0}'::pos[]

SELECT '{1,NULL}'::required[]

SELECT n::pos FROM generate_series(0, 1) AS n

SELECT pg_typeof(1::pos), pg_typeof(1::pos + 1), pg_typeof(ARRAY[1::pos]), pg_typeof(('{1}'::pos[])[1]), pg_typeof(unnest('{1}'::pos[]))

SELECT pg_typeof(coalesce(1::pos, 2::pos)), pg_typeof(coalesce(1::pos, 0)), pg_typeof((SELECT 1::small)), 'pos[]'::regtype

-- Every way into a column.

CREATE TABLE t (k pos PRIMARY KEY, s small, c code, f fine, a pos[], p price DEFAULT 1)

INSERT INTO t (k) VALUES (1) RETURNING *

INSERT INTO t VALUES (2, DEFAULT, DEFAULT, 'glad', '{1}', 2.345), (3, NULL, 'x', NULL, NULL, NULL) RETURNING *

INSERT INTO t (k) VALUES (0)

INSERT INTO t (k, c) VALUES (4, NULL)

INSERT INTO t (k, c) VALUES (4, 'abcd')

INSERT INTO t (k, s) SELECT 4, k + 9 FROM t

INSERT INTO t (k, s) SELECT 4, '10'

INSERT INTO t (k, a) VALUES (4, ARRAY[0])

INSERT INTO t (k, s) WITH RECURSIVE r (n) AS (SELECT 9 UNION ALL SELECT n + 1 FROM r WHERE n < 10) SELECT n, n FROM r

INSERT INTO t (k, s) SELECT 4, 1::small UNION SELECT 5, 11

INSERT INTO t (k) VALUES (1) ON CONFLICT (k) DO UPDATE SET s = excluded.s + 2

UPDATE t SET s = s + 5

UPDATE t SET (s, c) = (SELECT 1, 'A')

UPDATE t SET a[2] = -1 WHERE k = 2

UPDATE t SET s = DEFAULT, a[2] = 3 WHERE k = 3 RETURNING *

MERGE INTO t USING (SELECT 9 AS n) AS s ON k = n WHEN NOT MATCHED THEN INSERT (k, s) VALUES (n, n + 1)

PREPARE put AS INSERT INTO t (k) VALUES ($1)

EXECUTE put (-1)

SELECT k, s + 1, upper(c), f::mood < 'glad' FROM t WHERE k >= 2::pos ORDER BY k

CREATE TABLE r (k int PRIMARY KEY, n required, s small DEFAULT NULL)

INSERT INTO r (k) VALUES (1)

INSERT INTO r VALUES (1, DEFAULT)

INSERT INTO r VALUES (1, 1) RETURNING *

MERGE INTO r USING (SELECT 9 AS m) AS s ON k = m WHEN NOT MATCHED THEN INSERT (k) VALUES (m)

MERGE INTO r USING (SELECT 9 AS m) AS s ON k = m WHEN NOT MATCHED THEN INSERT VALUES (m, DEFAULT)

MERGE INTO r USING (SELECT 1 AS m) AS s ON k = m WHEN MATCHED THEN UPDATE SET n = 2 WHEN NOT MATCHED THEN INSERT (k) VALUES (m)

UPDATE r SET n = DEFAULT

UPDATE r SET n = nullif(n, n)

CREATE TABLE g (a int, b small GENERATED ALWAYS AS (a * 2) STORED, n required GENERATED ALWAYS AS (a) STORED)

INSERT INTO g VALUES (2) RETURNING *

INSERT INTO g VALUES (5)

UPDATE g SET a = NULL

CREATE TABLE i (k pos GENERATED ALWAYS AS IDENTITY)

CREATE TABLE parent (k int PRIMARY KEY)

INSERT INTO parent VALUES (1), (2), (3), (5)

CREATE TABLE child (a small REFERENCES parent ON UPDATE CASCADE, b required REFERENCES parent ON DELETE SET NULL, c small REFERENCES parent ON DELETE SET DEFAULT)

INSERT INTO child VALUES (1, 2, 3)

UPDATE parent SET k = 11 WHERE k = 1

DELETE FROM parent WHERE k = 2

DELETE FROM parent WHERE k = 3

TABLE child

-- Changes of tables.

ALTER TABLE r ADD COLUMN m required

ALTER TABLE r ADD COLUMN m pos DEFAULT 0

ALTER TABLE r ADD COLUMN m small, ADD COLUMN c code

ALTER TABLE r ADD COLUMN z pos GENERATED ALWAYS AS (k - 1) STORED

ALTER TABLE r ALTER COLUMN m SET DEFAULT NULL

INSERT INTO r (k, n) VALUES (10, 10)

ALTER TABLE r ALTER COLUMN n TYPE small

ALTER TABLE r ALTER COLUMN s TYPE required

ALTER TABLE r ALTER COLUMN n TYPE pos

ALTER TABLE r ALTER COLUMN k TYPE pos

ALTER TABLE r ALTER COLUMN c TYPE text, DROP COLUMN s

INSERT INTO r VALUES (11, NULL, 1, 'ANY')

INSERT INTO r VALUES (12, 0)

SELECT * FROM r ORDER BY k

CREATE TABLE empty (k int)

ALTER TABLE empty ADD COLUMN n required

ALTER TABLE empty DROP COLUMN n

INSERT INTO empty VALUES (1)

CREATE TABLE copied AS SELECT k, s, k + 1 AS plain FROM t

INSERT INTO copied VALUES (0)

CREATE TABLE alike (LIKE t)

INSERT INTO alike (k) VALUES (1) RETURNING *

CREATE VIEW v AS SELECT k, (k + 1)::small AS next FROM t

SELECT pg_typeof(k), pg_typeof(next), next FROM v ORDER BY k

-- The catalogs.

SELECT typname, typtype, typcategory, typlen, typnotnull, format_type(typbasetype, typtypmod), typndims, typdefault FROM pg_type WHERE typtype = 'd' AND typnamespace = 'public'::regnamespace ORDER BY 1

SELECT conname, contypid::regtype, conrelid, pg_get_constraintdef(oid, true) FROM pg_constraint WHERE contypid IN ('small'::regtype, 'pos'::regtype) ORDER BY 1

SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 ORDER BY attnum

SELECT column_name, data_type, udt_name, domain_schema, domain_name, is_nullable, character_maximum_length, numeric_scale FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position

SELECT domain_name, data_type, udt_name, character_maximum_length, domain_default FROM information_schema.domains WHERE domain_schema = 'public' ORDER BY 1

SELECT constraint_name, check_clause FROM information_schema.domain_constraints JOIN information_schema.check_constraints USING (constraint_name) WHERE domain_name = 'small' ORDER BY 1

SELECT table_name, column_name FROM information_schema.column_domain_usage WHERE domain_name = 'fine' ORDER BY 1

COMMENT ON DOMAIN pos IS 'positive'

COMMENT ON CONSTRAINT below ON DOMAIN small IS 'one digit'

COMMENT ON DOMAIN mood IS 'no domain'

SELECT obj_description('pos'::regtype, 'pg_type'), obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE conname = 'below'

-- Changes of domains.

ALTER DOMAIN small SET DEFAULT 6

ALTER DOMAIN code DROP DEFAULT

INSERT INTO t (k) VALUES (4)

ALTER DOMAIN code DROP NOT NULL

ALTER DOMAIN small RENAME CONSTRAINT below TO digit

ALTER DOMAIN small RENAME CONSTRAINT digit TO small_check

ALTER DOMAIN small DROP CONSTRAINT below

ALTER DOMAIN small DROP CONSTRAINT IF EXISTS below

ALTER DOMAIN small DROP CONSTRAINT small_check

ALTER DOMAIN pos DROP CONSTRAINT pos_check

EXECUTE put (-1)

SELECT * FROM t WHERE k < 0

CREATE DOMAIN unused AS text

ALTER DOMAIN unused SET NOT NULL

ALTER DOMAIN unused ADD CHECK (VALUE <> 'value') NOT VALID

SELECT 'value'::unused

SELECT conname, convalidated FROM pg_constraint WHERE contypid = 'unused'::regtype

ALTER DOMAIN unused VALIDATE CONSTRAINT unused_check

ALTER DOMAIN mood SET NOT NULL

ALTER DOMAIN mood OWNER TO root

ALTER TYPE unused ADD VALUE 'x'

ALTER DOMAIN unused OWNER TO root

CREATE SCHEMA s

ALTER DOMAIN small RENAME TO tiny

ALTER DOMAIN tiny SET SCHEMA s

ALTER TYPE mood RENAME TO feeling

ALTER TYPE feeling SET SCHEMA s

ALTER SCHEMA s RENAME TO other

SELECT pg_typeof(next), next, 'ok'::fine FROM v WHERE k = 1

SELECT 'sad'::fine

BEGIN

CREATE DOMAIN gone AS int CHECK (VALUE > 1)

CREATE TABLE gone_too (g gone)

INSERT INTO gone_too VALUES (1)

ROLLBACK

SELECT 2::gone

-- Drops.

DROP DOMAIN other.feeling

DROP DOMAIN missing

DROP DOMAIN IF EXISTS missing, unused

DROP DOMAIN price

DROP TYPE other.feeling

DROP TYPE other.feeling CASCADE

DROP DOMAIN price CASCADE

CREATE DOMAIN a AS int

CREATE DOMAIN b AS a

CREATE TABLE ab (k int, b b, bs b[])

CREATE VIEW of_b AS SELECT 1::b

DROP DOMAIN a

DROP DOMAIN a CASCADE

SELECT * FROM ab, t WHERE false

SELECT to_regclass('of_b'), to_regtype('b')

CREATE SCHEMA both_go

CREATE DOMAIN both_go.a AS int

CREATE DOMAIN both_go.b AS both_go.a

CREATE TABLE both_go.t (b both_go.b)

DROP SCHEMA both_go CASCADE

-- PostgreSQL has these.

ALTER DOMAIN pos ADD CHECK (VALUE < 1000)

ALTER DOMAIN other.tiny SET NOT NULL

SELECT '{}'::pair[]

SELECT ARRAY['{1,2}'::pair]

SELECT ARRAY['{1,2}'::pair]::text[]

SELECT ARRAY(SELECT '{1,2}'::pair)

SELECT ARRAY['{1,2}'::pair, '{3,4}'::int[]]::text AS mixed, array_agg('{1,2}'::pair)::text AS aggregated

PREPARE declared (code) AS SELECT $1

CREATE SEQUENCE numbers

CREATE DOMAIN numbered AS int DEFAULT nextval('numbers')

CREATE DOMAIN nested AS int CHECK (VALUE::pos > 1)

CREATE DOMAIN sorted AS text COLLATE "C"

SELECT pos(1)

-- Views and policies bind the types of a function's column definitions.

CREATE SCHEMA shadow

CREATE DOMAIN level AS numeric(3, 1)

CREATE DOMAIN shadow.level AS numeric(3, 0)

CREATE VIEW levels AS SELECT l::text FROM json_to_record('{"l": 0.4}') q (l level)

CREATE TABLE papers (id int, j json)

INSERT INTO papers VALUES (1, '{"l": 0.4}'), (2, '{"l": 0}')

CREATE ROLE visitor

GRANT SELECT ON papers, levels TO visitor

GRANT USAGE ON SCHEMA shadow TO visitor

ALTER TABLE papers ENABLE ROW LEVEL SECURITY

CREATE POLICY lowest ON papers USING ((SELECT l FROM json_to_record(j) q (l level)) = 0)

SET search_path = shadow, public

SET ROLE visitor

SELECT id, l FROM papers, levels

RESET ROLE

DROP DOMAIN public.level

ALTER DOMAIN public.level RENAME TO grade

SELECT l FROM levels

-- A gap is NULL, and only new elements are checked.

CREATE DOMAIN present AS varchar(3) NOT NULL

CREATE TABLE gaps (a present[], e present)

INSERT INTO gaps VALUES ('{a}', 'e')

UPDATE gaps SET a[3] = 'c', a[5:6] = '{e,f}' RETURNING a

UPDATE gaps SET a[1] = NULL, a[2] = 'b'

UPDATE gaps SET a[7:8] = '{g,NULL}'

UPDATE gaps SET a[1] = 'long'

UPDATE gaps SET a = array_append(a, 'g') RETURNING a

UPDATE gaps SET a = e || a || e RETURNING a

SELECT pg_typeof(array_append(a, e)) AS append, pg_typeof(array_prepend('x', a)) AS prepend, pg_typeof(a || a) AS cat,
  pg_typeof(array_remove(a, e)) AS remove, pg_typeof(array_append(a, 'x'::text)) AS mixed, array_position(a, 'c')
FROM gaps

SELECT array_append(a, 'long') FROM gaps

SELECT array_append(a, NULL) FROM gaps

SELECT a || '{long}' FROM gaps
