-- Literals, operators, calls and output names in the dialect postgresql15.

SET dialect = postgresql15;

CREATE TABLE t (k int PRIMARY KEY, n int, s smallint, r real, name text);

INSERT INTO t VALUES (1, 5, 2, 0.1, 'b'), (2, 7, 3, 2.5, 'a'), (3, NULL, NULL, NULL, 'b');

-- A whole number has four bytes if it fits.

SELECT 0, 2147483647, 2147483648, -2147483648, -2147483649, 9223372036854775808, 1.0;

SELECT n + 1, s + s, s + 1, n + 1::int8, coalesce(n, 0), nullif(s, 2), greatest(s, 1), length(name)
    FROM t ORDER BY k;

SELECT sum(n + 0) / 5, sum(CASE WHEN n > 5 THEN 1 ELSE 0 END) * 100 / 3, sum(s), count(*), avg(n)
    FROM t;

SELECT 2147483647 + 1;

SELECT s * 20000::smallint FROM t WHERE k = 1;

SELECT 1 << 31, 1 << 33, 1::int8 << 33, ~1, -7 / 2, -7 % 2, 2 ^ 3, 2.0 ^ 3;

SELECT ARRAY[1, 2], ARRAY[1, 2147483648], ARRAY[1, 2.5], g FROM generate_series(1, 2) g;

SELECT 1 UNION SELECT 2::smallint ORDER BY 1;

SELECT ARRAY[];

SELECT ARRAY[1] = ARRAY[1::int8];

SELECT '1' + '2';

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 3) SELECT * FROM r;

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1::int8 FROM r WHERE n < 3) SELECT * FROM r;

-- A real stays one.

SELECT r + r, r * 2, r + 1.0, -r, abs(r), r::float8, r::numeric, r IN (0.1, 0.2), r = 0.1 FROM t
    WHERE k = 1;

SELECT sum(r), avg(r), max(r) FROM t;

UPDATE t SET r = 1e-60::float8;

SELECT 3e38::real * 10::real;

-- The names of output columns.

SELECT true, 1::int, 1::integer, 1::bigint, 1::real, 1::double precision, 1::decimal, 't'::boolean,
    'a'::char(2), 'a'::varchar;

SELECT n::text, (n + 1)::text, CASE WHEN true THEN 1 END, CASE WHEN true THEN 1 ELSE n END,
    (ARRAY[n])[1], (SELECT 1 AS one) FROM t WHERE k = 1;

SELECT EXISTS (SELECT), NOT EXISTS (SELECT), trim(' a'), date '2020-01-01', interval '1 day',
    ROW(1, 2);

SELECT 1 and, 2 like, 3 is, 4 between;

SELECT (SELECT 1 AS a UNION SELECT 1), (VALUES (1)), (SELECT 1)::text, (NOT EXISTS (SELECT))::text,
    interval '1' days;

-- Precedence and the forms of literals.

SELECT 'ab' ~ 'a' || 'b';

SELECT ~ 1 + 1, @ -3 + 1, |/ 16 + 9, -2 ^ 2, 2 ^ 3 ^ 2, 1 | 2 & 2, 1 << 2 + 1;

SELECT 1 < 2 = true;

SELECT (1 < 2) = true, 1 = 1 IS TRUE, NOT 1 = 2, 2 BETWEEN SYMMETRIC 3 AND 1;

SELECT 1 == 1;

SELECT 0x10;

SELECT 1_000;

SELECT x'1f', B'101', char 'abc', 'abc'::char;

SELECT (date '2020-01-01', date '2020-02-01') OVERLAPS (date '2020-01-15', interval '1 day'),
    'a' IS NFC NORMALIZED;

-- Named and VARIADIC arguments.

SELECT make_interval(days => 2, hours := 3), make_interval(1, secs => 1.5), make_date(day => 3,
    month => 2, year => 2020);

SELECT make_interval(days => 1, 2);

SELECT make_interval(days => 1, days => 2);

SELECT make_interval(1, years => 2);

SELECT make_interval(fortnights => 1);

SELECT concat_ws(',', VARIADIC ARRAY['a', NULL, 'b']), format('%s-%s', VARIADIC ARRAY[1, 2]),
    num_nulls(VARIADIC ARRAY[1, NULL]);

SELECT jsonb_extract_path('{"a": {"b": 1}}', VARIADIC ARRAY['a', 'b']),
    json_build_array(VARIADIC ARRAY[1, 2]);

SELECT concat(VARIADIC ARRAY['a'], 'b');

-- WITHIN GROUP.

SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY n), percentile_disc(0.5)
    WITHIN GROUP (ORDER BY n DESC), mode() WITHIN GROUP (ORDER BY name) FROM t;

SELECT name, percentile_cont(ARRAY[0.25, 1]) WITHIN GROUP (ORDER BY k) FILTER (WHERE k < 9)
    FROM t GROUP BY name ORDER BY name;

SELECT rank(6) WITHIN GROUP (ORDER BY n), dense_rank('c') WITHIN GROUP (ORDER BY name),
    percent_rank(6) WITHIN GROUP (ORDER BY n NULLS FIRST), cume_dist('b', 1)
    WITHIN GROUP (ORDER BY name, k) FROM t;

SELECT rank(1) WITHIN GROUP (ORDER BY n), mode() WITHIN GROUP (ORDER BY n) FROM t WHERE false;

SELECT k, (SELECT rank(6) WITHIN GROUP (ORDER BY u.n) FROM t u WHERE u.k = t.k + 2) FROM t
    ORDER BY k;

SELECT percentile_cont(1.5) WITHIN GROUP (ORDER BY n) FROM t;

SELECT percentile_cont(0.5, n) FROM t;

SELECT sum() WITHIN GROUP (ORDER BY n) FROM t;

SELECT array_agg(DISTINCT name), string_agg(DISTINCT name, ',') FROM t;

-- Set-returning functions in FROM.

SELECT * FROM json_to_recordset('[{"a": 1, "b": "x"}, {"a": 2, "c": [1]}]') AS x (a int, b text,
    c int[]);

SELECT * FROM jsonb_to_record('{"a": 1.55, "b": {"c": 2}}') AS (a numeric(3, 1), b jsonb);

SELECT k, x.a FROM t, jsonb_to_record(jsonb_build_object('a', n)) AS x (a int) ORDER BY k;

SELECT * FROM json_to_record('{"a": 1}');

SELECT * FROM json_to_record('{"a": "x"}') AS x (a int);

SELECT * FROM generate_series(1, 2) AS x (a int);

SELECT * FROM json_each('{"z": 1, "a": [ 2 ]}') WITH ORDINALITY AS e (name, item, nth);

SELECT * FROM unnest(ARRAY[1, 2], ARRAY['a']) WITH ORDINALITY AS u (a, b);

SELECT (jsonb_each_text('{"a": 1, "b": null}')).*;

SELECT * FROM json_to_record('{"a": 1}') AS x (a int, a int);

-- Type modifiers, padding and whole rows.

CREATE TABLE sized AS SELECT coalesce(c, c), CASE WHEN true THEN c ELSE c END, (SELECT c) AS sub,
    interval '1' year AS years FROM (SELECT 'a'::char(3) AS c UNION SELECT 'b'::char(3)) x;

SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'sized'::regclass
    AND attnum BETWEEN 1 AND 4 ORDER BY attnum;

SELECT count(*) FROM (SELECT c FROM sized UNION SELECT 'a') x;

SELECT k, x, to_json(x) FROM t LEFT JOIN (SELECT NULL::int AS a) x ON k = 1 ORDER BY k;

SELECT count(x), count(y) FROM (SELECT NULL::int AS a) x FULL JOIN (SELECT NULL::int AS a) y
    USING (a);

CREATE VIEW literals AS SELECT bit '101', char 'abc', a[1:2][1] AS x, (a[1:2])[1] AS y
    FROM (SELECT ARRAY[[1, 2], [3, 4]] AS a) q;

SELECT * FROM literals;

-- json keeps its text, and has no equality.

CREATE TABLE docs (k int PRIMARY KEY, j json, b jsonb);

INSERT INTO docs VALUES (1, '{"zz":1,  "b":2, "aaa":3, "b":4}', '{"zz":1,  "b":2, "aaa":3, "b":4}');

SELECT j, b, j::jsonb, b::json, j -> 'b', md5(b::text), jsonb_object_keys(b) FROM docs;

SELECT row_to_json(t), json_build_object('z', 1, 'a', k), to_jsonb(t) FROM t WHERE k = 1;

SELECT column_name::text, data_type::text FROM information_schema.columns WHERE table_name = 'docs'
    ORDER BY 1;

INSERT INTO docs VALUES (2, '{"a":');

SELECT j = j FROM docs;

SELECT j FROM docs GROUP BY j;

SELECT j FROM docs ORDER BY j;

SELECT DISTINCT j FROM docs;

SELECT DISTINCT ON (j) k FROM docs;

SELECT count(DISTINCT j) FROM docs;

SELECT rank() OVER (PARTITION BY j) FROM docs;

SELECT j FROM docs UNION SELECT j FROM docs;

SELECT j FROM docs INTERSECT ALL SELECT j FROM docs;

WITH RECURSIVE r AS (SELECT j FROM docs UNION SELECT j FROM r) SELECT * FROM r;

SELECT j FROM docs UNION ALL SELECT j FROM docs;

CREATE INDEX ON docs (j);

SELECT xmax FROM docs;

SELECT 1 AS xmin FROM docs GROUP BY xmin ORDER BY xmin;
