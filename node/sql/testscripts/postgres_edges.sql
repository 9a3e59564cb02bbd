-- The ends of the ranges of values, and the statements that PostgreSQL 15 refuses.

SET dialect = postgresql15;

SET TimeZone = 'UTC';

-- Timestamps end with the year 294276. Counted from 1970, those of its last 30 years exceed 64 bits.

SELECT timestamp '294246-12-31 23:59:59.999999', timestamptz '294246-12-31 23:00+00' AT TIME ZONE 'UTC+1';

SELECT timestamp '294247-01-01';

SELECT timestamptz '294276-12-31 23:59:59+00';

SELECT timestamp '294277-01-01';

SELECT timestamp '294246-01-01' + interval '10 years';

SELECT timestamptz '294246-01-01' + interval '4000 days';

SELECT timestamp '294246-01-01' + interval '100 years';

SELECT date '294260-01-01'::timestamp;

SELECT date '294260-01-01' + time '12:00';

SELECT make_timestamp(294260, 1, 1, 0, 0, 0);

SELECT to_timestamp('294260-01-01', 'YYYY-MM-DD');

SELECT to_timestamp(9223800000000);

SELECT timestamptz '294246-12-31 23:00+00' AT TIME ZONE 'UTC-5';

SELECT timestamp '294247-01-10 04:00:54.775805' + interval '2 us' AS first_wide, timestamp '294276-12-31 23:59:59.999999'::timestamp(0) AS rounded, timestamp '294276-12-31' - timestamp '294246-12-31' AS difference;

SELECT timestamp '294276-12-31' + interval '1 day -40 hours';

SELECT t, extract(epoch FROM t) AS epoch, date_part('epoch', t) AS float, extract(isodow FROM t) AS day, to_char(t, 'YYYY-DDD US') AS text, date_trunc('month', t) AS month, date_bin('7 days', t, '2001-01-01') AS bin, age(t, '2020-02-29') AS age, isfinite(t), t::date AS date, t::time AS time, to_json(t) AS json FROM (VALUES (timestamp '294247-01-10 04:00:54.775805'), ('294247-01-10 04:00:54.775807'), ('294276-12-31 23:59:59.123456')) v (t);

-- Index keys reserve one microsecond.

SELECT timestamp '294247-01-10 04:00:54.775806';

SELECT timestamp '294247-01-10 04:00:54.775805' + interval '1 us';

-- Both sides of 64 bits in keys of both directions, and in values.

CREATE TABLE late (t timestamp PRIMARY KEY, z timestamptz, a timestamp[], n int);

CREATE INDEX ON late (z DESC, n DESC);

INSERT INTO late SELECT t, t, ARRAY[t], NULL FROM unnest('{infinity,294276-12-31 23:59:59.999999,294260-01-01,294247-01-10 04:00:54.775807,294247-01-10 04:00:54.775805,294247-01-09,2020-01-01,-infinity}'::timestamp[]) t;

SELECT t, a FROM late ORDER BY t;

SELECT z FROM late WHERE z > '294247-01-10 04:00:54.775805' ORDER BY z DESC;

SELECT z FROM late WHERE z BETWEEN '294247-01-01' AND '294260-01-01' ORDER BY z;

SELECT z FROM late WHERE z = 'infinity';

SELECT count(*), min(t), max(t), max(z) FROM late WHERE t > '294247-01-10 04:00:54.775805' AND t < 'infinity';

INSERT INTO late (t) VALUES ('294260-01-01');

UPDATE late SET t = t + interval '1 year', z = z - interval '20 years' WHERE t = '294260-01-01' RETURNING t, z;

-- A local time or an instant may be out of range where the other is not.

SET TimeZone = 'America/New_York';

SELECT timestamptz '294276-07-01 12:00', timestamp '294247-01-09 23:30'::timestamptz;

SELECT timestamp '294276-12-31 23:00'::timestamptz;

SELECT t FROM late WHERE t > timestamptz '294260-01-01' ORDER BY t;

SELECT t, t > z AS is_later FROM late WHERE t >= '294260-01-01' ORDER BY t;

SET TimeZone = 'Asia/Tokyo';

SELECT z, z::date, date_trunc('day', z), z - interval '1 day' AS before FROM late WHERE z = '294277-01-01 08:59:59.999999';

SELECT timestamptz '294277-01-01 05:00'::timestamp;

SELECT date_trunc('hour', timestamptz '4714-11-24 00:00+00 BC');

SET TimeZone = 'UTC';

DROP TABLE late;

-- Dates of any year compare with timestamps.

CREATE TABLE days (d date PRIMARY KEY, t timestamp, z timestamptz);

CREATE INDEX ON days (t);

INSERT INTO days VALUES ('2020-01-01', '2020-01-01', '2020-01-01'), ('294260-01-01', '294246-12-31', '294246-12-31'), ('5874897-12-31', 'infinity', 'infinity'), ('infinity', 'infinity', NULL);

SELECT d, d < t AS lt, d = t AS eq, z < d AS gt, d IS DISTINCT FROM t AS differs, d BETWEEN '2020-01-01'::timestamp AND z AS within FROM days ORDER BY d;

SELECT d FROM days WHERE d > t ORDER BY d;

SELECT count(*) FROM days WHERE d < t;

SELECT d FROM days WHERE d > timestamptz '2021-01-01' ORDER BY d;

SELECT d FROM days WHERE t > date '300000-01-01' ORDER BY d;

SELECT d FROM days WHERE t < date '300000-01-01' ORDER BY d;

SELECT d, d IN (t, '2021-01-01'::timestamp) AS listed, d > ALL (ARRAY[t]) AS after, t = ANY (ARRAY[d]) AS found, d IN (SELECT t FROM days) AS selected FROM days ORDER BY d;

SELECT a.d, b.d FROM days a JOIN days b ON a.d = b.t ORDER BY 1, 2;

SELECT d::timestamp FROM days WHERE d = '5874897-12-31';

-- The range of numeric.

SELECT length(9e131071::text), scale(1e-16383), 0e200000 AS zero, 1e-10000 * 1e-10000 = 0 AS underflows;

SELECT 1e131072;

SELECT 1e-16384;

SELECT t::numeric FROM (VALUES ('1e-16384')) v (t);

SELECT '[1e-16384]'::jsonb;

SELECT 9e131071 + 9e131071 > 0;

SELECT round(9.9e131071, -131071) > 0;

SELECT 10.0 ^ 131071 > 0;

SELECT sum(n) > 0 FROM (VALUES (9e131071), (9e131071)) v (n);

-- Results that overflow in PostgreSQL without an error.

SELECT timestamp '294000-01-01' - timestamp '4000-01-01 BC';

SELECT make_interval(years => 2147483647);

SELECT right('abc', n) FROM (VALUES (1), (-2147483648)) v (n);

SELECT '::1'::inet - '-9223372036854775808'::int8;

SELECT width_bucket(1e308::float8, -1e308, 1.7e308, 10);

SELECT timezone(interval '596524 hours', timestamp '2020-01-01');

SELECT timezone(interval '596523 hours', timetz '12:00-02');

-- Functions and operators.

SELECT z, timezone(z, timestamp '2020-01-01') AS a, timezone(z, timestamptz '2020-01-01') AS b, timezone(z, timetz '13:14:15+02') AS c FROM unnest('{26 hours,-100:30:15.9,596523 hours}'::interval[]) z;

SELECT 'x' LIKE 'x\' AS a, 'ab' ILIKE 'x\' AS b, '' LIKE '%\' AS c, 'a' LIKE 'a%\' AS d, 'ab' NOT LIKE '%b#' ESCAPE '#' AS e, 'x\' LIKE 'x\\' AS f;

SELECT 'xy' LIKE 'x\';

SELECT 'a' LIKE '%_\';

SELECT percentile_cont(2) WITHIN GROUP (ORDER BY 1) FROM days WHERE false;

SELECT percentile_disc(2) WITHIN GROUP (ORDER BY t) FROM days WHERE false GROUP BY d;

SELECT percentile_disc((SELECT 0.5)) WITHIN GROUP (ORDER BY d) FROM days;

SELECT age('2020-01-01');

SELECT age(timestamp 'infinity', '2020-01-01') AS a, age('2020-01-31', timestamp 'infinity') AS b, age(timestamp 'infinity', 'infinity') AS c, age(timestamptz 'infinity') < '-290000 years' AS d;

SELECT age(timestamp '-infinity', '2020-01-01');

SET TimeZone = 'America/New_York';

SELECT age(timestamptz 'infinity', '2024-07-29');

SET TimeZone = 'UTC';

SELECT '{"a": 1}' ?| '{a}';

SELECT 'a' @@ 'a';

-- Cube roots are correctly rounded. With glibc 2.36, PostgreSQL's root of 27 is 3.0000000000000004.

SELECT cbrt(2), ||/ 27 AS root, bool_and(cbrt(n * n * n) = n) AS exact FROM generate_series(-100, 100) n;

SELECT e, to_ascii('aé¦ž日😀z', e) FROM unnest('{LATIN1,iso-8859-2,Latin9,WIN1250}'::name[]) e;

SELECT to_ascii('é', 9);

SELECT to_ascii('a');

SELECT to_ascii('a', 'bogus');

SELECT to_ascii('a', 42);

SELECT lower('ÉA'::name), 'É'::name ILIKE 'é' AS a, 'éA'::name ~* 'a$' AS b, 'A'::name ~ '\w' AS c, 'é'::name COLLATE "default" ~ '\w' AS d;

SELECT 'é'::name ~ '[[:alpha:]]' AS a, 'é'::name !~ '\w' AS b, 'É'::name ~* 'é' AS c, 'É' COLLATE "C" !~* 'é' AS d, 'aé'::name ~ '(?b)a\>' AS e, 'abcéÉ'::name ~* '(a)(b)(c)(.)\4' AS f, 'é' ~ '[[:alpha:]]' AS g;

SELECT t::name ~ '\w' AS a, lower(t::name), t::name ~* 'é'::name AS b FROM (VALUES ('É')) v (t);

-- The session that defines a default or a check reads its literals.

SET TimeZone = 'America/New_York';

SET DateStyle = 'ISO, DMY';

CREATE TABLE fixed (z timestamptz DEFAULT '2020-06-01', d date DEFAULT '01/02/2020'::date + 1 CHECK (d < '01/03/2020'), zs timestamptz[] DEFAULT '{2020-06-01}', t timetz DEFAULT '2020-06-01 12:00', frozen timestamptz DEFAULT 'now', moving timestamptz DEFAULT 'now'::text::timestamptz, later date);

ALTER TABLE fixed ALTER later SET DEFAULT '03/04/2020';

SET TimeZone = 'UTC';

SET DateStyle = 'ISO, MDY';

INSERT INTO fixed DEFAULT VALUES RETURNING z, d, zs, t, moving = now() AS moves, later;

SELECT adnum FROM pg_attrdef WHERE adrelid = 'fixed'::regclass AND pg_get_expr(adbin, adrelid) LIKE '%now%';

CREATE TABLE invalid (z timestamptz DEFAULT 'never');

-- Names, type modifiers and nchar.

SELECT (SELECT * FROM (SELECT 1 AS a) s), (SELECT s.* FROM (SELECT 2 AS b) s)::text, CASE WHEN false THEN (SELECT 0 AS c) ELSE (SELECT * FROM (SELECT 3 AS d) s) END;

CREATE TABLE modifiers AS SELECT nullif(1.0::numeric(3, 1), 2) AS a, nullif('a'::char(3), 'b') AS b, nullif('a'::char(3), 'b'::text) AS c, nullif(1.0::numeric(3, 1), 2::float8) AS d, greatest('a'::varchar(3), 'b'::varchar(3)) AS e, least('a'::varchar(3), 'b') AS f, 'abc'::nchar AS g, 'abc'::national character varying(2) AS h, national char(2) 'abc' AS i;

SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'modifiers'::regclass AND attnum > 0 AND attname <> 'rowid' ORDER BY attnum;

SELECT (SELECT * FROM (SELECT ARRAY[1] AS a) s)[(SELECT 1 AS b)];

SELECT * FROM (SELECT date '2020-01-01', 1, 2) a (t, n, i) JOIN (SELECT timestamp '2020-01-01', 1.0, 2::int8) b (t, n, i) USING (t, n, i);

SELECT N'a ', N'a ' = 'a' AS is_padded;

CREATE VIEW national AS SELECT N'abc' AS n;

SELECT * FROM national;

-- Parameters.

PREPARE compared AS SELECT $1 = v, v IN ($2), v IN ($3, $4), v = ANY ($5), $6 = ANY (ARRAY[v]), $1 IS NULL FROM (SELECT 'a'::varchar) s (v);

SELECT parameter_types FROM pg_prepared_statements WHERE name = 'compared';

EXECUTE compared ('a', 'a', 'b', 'c', '{a}', 'a');

PREPARE undetermined AS SELECT $1 IS NULL;

PREPARE undetermined AS SELECT concat('a', $1);

PREPARE undetermined AS SELECT count($1);

PREPARE undetermined AS SELECT ROW($1);

-- Records with a json field.

SELECT s = s FROM (SELECT '1'::json) s;

SELECT s FROM (VALUES ('1'::json), ('2')) s ORDER BY s;

SELECT DISTINCT ROW(s) FROM (VALUES ('1'::json), ('2')) s;

SELECT count(*) FROM (VALUES ('1'::json), ('2')) s GROUP BY s;

SELECT s FROM (VALUES (2, '1'::json), (1, '2')) s (n, j) ORDER BY n;

-- A recursive term keeps the modifiers of the first.

WITH RECURSIVE r (s) AS (SELECT 'a'::varchar(3) UNION ALL SELECT (s || 'b')::varchar(5) FROM r WHERE length(s) < 3) SELECT * FROM r;

WITH RECURSIVE r (s, kept) AS (SELECT 'a'::varchar(3), 1::numeric(2, 1) UNION ALL SELECT (s || 'b')::varchar(3), kept FROM r WHERE length(s) < 3) SELECT * FROM r;

WITH RECURSIVE r (s, a) AS (VALUES ('a'::varchar(3), ARRAY['b'::varchar(3)]) UNION ALL SELECT a[1], a[1:1] FROM r WHERE s = 'a') SELECT * FROM r;

WITH RECURSIVE r (n) AS (VALUES (1::numeric(3, 1)) UNION ALL SELECT n + 1 FROM r WHERE n < 3) SELECT * FROM r;

-- Foreign keys act on a key that only equals the old one.

CREATE TABLE parent (id int PRIMARY KEY, n numeric UNIQUE, m numeric UNIQUE);

CREATE TABLE child (a numeric REFERENCES parent (n) ON UPDATE CASCADE ON DELETE CASCADE, b numeric REFERENCES parent (n) ON UPDATE SET NULL, c numeric REFERENCES parent (n), d numeric REFERENCES parent (m) ON UPDATE RESTRICT);

INSERT INTO parent VALUES (1, 1.0, 1.0), (2, 2, 2);

INSERT INTO child VALUES (1.0, 1.0, 1.0, 1.0);

UPDATE parent SET n = 1.0 WHERE id = 1;

SELECT * FROM child;

UPDATE parent SET n = 1.00 WHERE id = 1;

SELECT * FROM child;

UPDATE parent SET m = 1.00 WHERE id = 1;

CREATE TABLE converted (n int REFERENCES parent (n));

CREATE TABLE networks (c cidr PRIMARY KEY, i inet REFERENCES networks);

CREATE TABLE mismatched (t text REFERENCES parent (n));

-- A replica's session cannot bypass them.

SET session_replication_role = replica;

INSERT INTO child (c) VALUES (2);

INSERT INTO child (c) VALUES (3);

DELETE FROM parent;

BEGIN;

TRUNCATE parent CASCADE;

COMMIT;

RESET session_replication_role;

-- Statements that cannot run in a transaction.

BEGIN;

VACUUM;

ROLLBACK;

BEGIN;

CREATE INDEX CONCURRENTLY by_a ON child (a);

ROLLBACK;

CREATE INDEX CONCURRENTLY by_a ON child (a);

BEGIN;

DROP INDEX CONCURRENTLY by_a;

ROLLBACK;

-- The collation of a name passes through operators, ANY, ALL, subqueries and definitions.

CREATE TABLE names (t text, n name, d name COLLATE "default", c text COLLATE "C", a name[]);

INSERT INTO names VALUES ('É', 'É', 'É', 'É', '{É}');

SELECT c ~* ANY (ARRAY['é']) AS c, c !~* ALL (ARRAY['é']) AS negated, n ~ ALL ('{\\w}') AS n, t ~* ANY (ARRAY['é']) AS t, c ~* ANY (SELECT 'é') AS query, c ~* ANY (ARRAY['é', NULL]) AS unknown FROM names;

SELECT 'é' ~* ANY (a) AS a, 'é' ILIKE ANY (a) AS a_like, 'é' ILIKE ANY (SELECT n FROM names) AS n, 'é' ~* ANY (SELECT t::name FROM names) AS t FROM names;

SELECT lower(n::text) AS n, lower(n || '') AS joined, lower(d) AS d, lower(coalesce(d, d)) AS dd, lower(coalesce(d, n)) AS dn, lower(coalesce(d, 'x')) AS literal, lower(CASE WHEN true THEN d END) AS no_else FROM names;

SELECT lower(x) AS x, lower(y) AS y, lower(z) AS z FROM (SELECT t::name, n COLLATE "default", n::text FROM names) AS s (x, y, z);

CREATE TABLE copied_names AS SELECT t::name AS x, n, n::text AS z, d FROM names;

SELECT lower(x) AS x, lower(n) AS n, lower(z) AS z, lower(d) AS d FROM copied_names;

SELECT attname, attcollation, typcollation FROM pg_attribute JOIN pg_type AS t ON t.oid = atttypid WHERE attrelid = 'copied_names'::regclass AND attname IN ('x', 'n', 'z', 'd') ORDER BY attnum;

WITH RECURSIVE r (x, i) AS (SELECT n::text, 1 FROM names UNION ALL SELECT x || c, i + 1 FROM r, names WHERE i < 2) SELECT lower(x) FROM r ORDER BY i;

INSERT INTO names (n) VALUES ('é');

CREATE UNIQUE INDEX ON names (lower((n)::text));

-- A whole row of a named type keeps that type's names under column aliases.

CREATE TABLE aliased (k int PRIMARY KEY, v text);

INSERT INTO aliased VALUES (1, 'a');

SELECT json_populate_record(x, '{"a":7,"v":"b"}')::text AS filled, to_json(x), (x).a, (x).* FROM aliased AS x (a);

SELECT (r).k, (r).* FROM (SELECT x AS r FROM aliased AS x (a)) AS s;

SELECT to_json(x) FROM (SELECT * FROM aliased) AS x (a);

CREATE TYPE json_pair AS (j json, s text);

SELECT to_json(x) FROM json_populate_record(NULL::json_pair, '{"s":"a"}') AS x (p, q);

CREATE VIEW aliased_rows AS SELECT to_json(r) AS j, (r).v FROM (SELECT x AS r FROM aliased AS x (a)) AS s;

ALTER TABLE aliased RENAME v TO w;

SELECT * FROM aliased_rows;

-- The functions that fill records decode every string.

SELECT j FROM json_populate_record(NULL::json_pair, '{"j":"\u00e9\/\u000a"}');

SELECT j FROM json_populate_record(NULL::json_pair, '{"j":["\u00e9", "\"\\u0000"]}');

SELECT j FROM json_populate_record(NULL::json_pair, '{"unused":["\u0000"]}');

SELECT * FROM json_to_record('{"a":"x"}') AS x (a text COLLATE "C");

-- A hidden column does not capture the name of a visible one.

CREATE TABLE own_rowid (rowid int);

CREATE TABLE keyless (v int);

INSERT INTO own_rowid VALUES (1), (2);

INSERT INTO keyless VALUES (1), (1);

SELECT (SELECT rowid FROM keyless LIMIT 1) FROM own_rowid ORDER BY 1;

SELECT (SELECT (SELECT max(a.v + rowid) FROM keyless a, keyless b) FROM keyless LIMIT 1) AS n FROM own_rowid ORDER BY 1;

SELECT DISTINCT rowid FROM keyless, own_rowid ORDER BY 1;

SELECT v + 1 AS rowid, count(*) FROM keyless GROUP BY rowid;

CREATE VIEW other_rowids AS SELECT rowid AS n FROM own_rowid WHERE EXISTS (SELECT FROM keyless WHERE v <> rowid);

CREATE ROLE rowid_reader;

GRANT SELECT ON own_rowid, keyless TO rowid_reader;

ALTER TABLE own_rowid ENABLE ROW LEVEL SECURITY;

CREATE POLICY other ON own_rowid USING (EXISTS (SELECT FROM keyless WHERE v <> rowid));

ALTER TABLE own_rowid RENAME rowid TO renamed;

TABLE other_rowids;

SET ROLE rowid_reader;

TABLE own_rowid;

RESET ROLE;

ALTER TABLE own_rowid RENAME renamed TO rowid;

DELETE FROM own_rowid WHERE EXISTS (SELECT FROM keyless WHERE v <> rowid);

TABLE own_rowid;

-- SET DEFAULT takes the default of the table that declares the foreign key.

CREATE TABLE targets (id int PRIMARY KEY);

INSERT INTO targets VALUES (0), (1), (2), (3);

CREATE TABLE sources (r int DEFAULT 0 REFERENCES targets ON DELETE SET DEFAULT ON UPDATE SET DEFAULT, own int DEFAULT 0, k int) PARTITION BY LIST (k);

CREATE TABLE sources_1 PARTITION OF sources (r DEFAULT 2, own DEFAULT 2) FOR VALUES IN (1);

ALTER TABLE sources_1 ADD FOREIGN KEY (own) REFERENCES targets ON DELETE SET DEFAULT;

CREATE TABLE sources_2 (k int, own int, r int);

ALTER TABLE sources ATTACH PARTITION sources_2 FOR VALUES IN (2);

INSERT INTO sources VALUES (1, 1, 1), (1, 1, 2), (3, 0, 1), (3, 0, 2);

DELETE FROM targets WHERE id = 1;

ALTER TABLE ONLY sources ALTER r SET DEFAULT 4;

UPDATE targets SET id = 4 WHERE id = 3;

SELECT * FROM sources ORDER BY k, r;

-- PostgreSQL accepts these names. Here they are aliases of built-in types, which would win.

CREATE DOMAIN string AS varchar(3);

CREATE TYPE blob AS (a int);

CREATE TYPE int64 AS ENUM ('a');

CREATE DOMAIN byte_count AS bigint;

ALTER DOMAIN byte_count RENAME TO bytes;

ALTER TYPE byte_count RENAME TO double;

-- The released dialects keep their results.

SET dialect = postgresql;

SELECT timestamp '294247-01-09', length(1e131072::text), 1e-16384 = 0 AS underflows, right('abc', -2147483648), N'a';

SELECT timestamp '294260-01-01';

SELECT age(timestamp 'infinity', timestamp '2020-01-01');

SELECT (SELECT rowid FROM keyless LIMIT 1) = rowid AS is_outer FROM own_rowid;

-- An operator with a character beyond the standard's takes the signs that follow it.

SELECT 2^-1 AS released;

SET dialect = postgresql15;

SELECT 2^-1;

SELECT 1!=-1;

SELECT 2^ -1 AS power, 2*-1 AS product, 1<>-1 AS differs, @ -1 AS absolute;

-- PostgreSQL fails with 42883.

SELECT @-1;

SELECT t.*::text, CAST(t.* AS text), (SELECT t.*::text) FROM (SELECT 1, 2) t;

-- A star after the name of a table stands for the absence of ONLY.

CREATE TABLE starred (a int);

ALTER TABLE starred * ADD COLUMN b int;

ALTER TABLE starred * OWNER TO root;

ALTER TABLE starred * SET SCHEMA public;

CREATE INDEX ON starred * (a);

UPDATE starred * SET a = 1;

DELETE FROM starred * AS s WHERE s.a = 1;

SELECT s.a FROM starred*, starred * s;

SELECT * FROM ONLY starred *;

TRUNCATE starred *;

CREATE TABLE typed OF some_type;
