-- IN lists, RETURNING, ILIKE and calls written as fields. The results of `postgresql15` are
-- PostgreSQL's.

SET dialect = postgresql15

CREATE TABLE t (id int PRIMARY KEY, r real, f float8, n numeric, c char(3), v varchar(5), x text, d date, ts timestamp)

INSERT INTO t VALUES (1, 0.1, 0.5, 0.3, 'a', 'a ', 'b', '2020-01-01', '2020-01-02 10:00')

-- Only the items without columns get a common type, and only if they are several.
SELECT r IN (0.1, f) AS a, r IN (0.1, 0.2, f) AS b, r IN (0.1, 0.2, n) AS c, r NOT IN (0.1, 0.2, f) AS d, r IN (0.1) AS e FROM t

SELECT d IN ('2020-01-01 10:00', ts) AS a, d IN ('2020-01-01 10:00', '2021-01-01'::timestamp) AS b FROM t

SELECT 9007199254740993 IN (9007199254740992, f) AS a, 0.30000000000000001 IN (n, f) AS b FROM t

SELECT c IN ('a ', x) AS a, c IN (v, x) AS b, v IN (c, x) AS c, v IN ('a', 'b', x) AS d, c IN ('a '::text, x) AS e FROM t

SELECT '1' IN (x, id) AS a, id IN (2, NULL, n) AS b, id NOT IN (2, 3, n) AS c, id NOT IN (NULL, n) AS d FROM t

SELECT r IN (0.1, (SELECT 0.2)) AS a, r IN (0.1, (SELECT n)) AS b, (SELECT r IN (0.1, n)) AS c FROM t

SELECT id IN ('1.5', n) FROM t

SELECT id IN (1, 2, x) FROM t

SELECT ARRAY[id] IN ('{1}', '{2}') FROM t

SELECT generate_series(1, 2) IN (1, 3)

SELECT generate_series(1, 2) IN (1, id) FROM t

SELECT id FROM t WHERE id IN (1, 2) AND id IN (3, 4, n + 0.7)

-- The left side runs once for the list, and once for each other item until one matches.
CREATE SEQUENCE s

SELECT nextval('s') IN (7, 8, 9) AS found, currval('s') FROM t

SELECT nextval('s') IN (id, 7, id + 3, 8, id + 9) AS found, currval('s') FROM t

CREATE TABLE words (nothing int)

INSERT INTO words VALUES (1) RETURNING nothing

UPDATE words SET nothing = 2 RETURNING NOTHING

WITH gone AS (DELETE FROM words RETURNING nothing) SELECT * FROM gone

DELETE FROM t RETURNING nothing

-- ILIKE matches the lower cases. The sign of the kelvin becomes `k`, but `ſ` and `ς` stay.
CREATE TABLE letters (id int PRIMARY KEY, a text, b text)

INSERT INTO letters VALUES (1, 'İ', 'i'), (2, 'ſ', 'S'), (3, 'ς', 'Σ'), (4, 'σ', 'Σ'), (5, chr(8490), 'k'), (6, 'ı', 'I'), (7, 'İ', '_'), (8, 'ẞ', 'ß'), (9, NULL, 'a')

SELECT id, a ILIKE b AS plain, b NOT ILIKE a AS negated, a ~~* b AS op, a ILIKE ANY (ARRAY[b]) AS any_of, a ILIKE b ESCAPE 'X' AS escaped FROM letters ORDER BY id

SELECT id FROM letters WHERE a ILIKE 'i%' ORDER BY id

SELECT 'İ%' ILIKE 'iX%' ESCAPE 'X' AS a, 'x' ILIKE 'x' ESCAPE 'X' AS b, 'İ%' ILIKE 'i/%' ESCAPE '/' AS c, 'İ' ILIKE 'i' COLLATE "C" AS d, 'İ'::char(2) ILIKE 'i ' AS e

-- A field that does not exist may be a function. A column comes first.
CREATE TABLE p (p int, concat text)

INSERT INTO p VALUES (-1, 'own')

SELECT p.to_jsonb, public.p.row_to_json, p.concat, p.num_nulls FROM p

SELECT (q).row_to_json, (q.*).to_jsonb, (p).abs, (concat).length, (SELECT q.to_json) FROM p AS q

SELECT p.count, p.jsonb_agg FROM p

SELECT g.abs FROM generate_series(-1, 0) AS g

SELECT p.name FROM p

SELECT (q).length FROM p AS q

SELECT (p).length FROM p

SELECT to_jsonb FROM p

-- PostgreSQL accepts these two.
SELECT (p + 1).abs FROM p

CREATE VIEW documents AS SELECT p.to_jsonb FROM p

-- A definition may name its columns with their schema.
CREATE TABLE u (id int CHECK (public.u.id > 0))

CREATE UNIQUE INDEX halves ON u ((public.u.id / 2)) WHERE public.u.id > 3

ALTER TABLE u ADD CHECK (public.u.nope > 0)

ALTER TABLE u RENAME TO w

INSERT INTO w VALUES (0)

INSERT INTO w VALUES (2), (3), (4)

INSERT INTO w VALUES (5)

SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'w'::regclass AND contype = 'c'

-- The built-in types are only in `pg_catalog`.
SELECT 1::public.int4

CREATE TABLE misplaced (a public.text[])

SELECT 1::pg_catalog.int4
