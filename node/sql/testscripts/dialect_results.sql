-- Expressions in which the dialects, or releases, have given different answers without an error.

CREATE TABLE t (k int4 PRIMARY KEY, v int4);

INSERT INTO t VALUES (1, 1), (2, 2);

CREATE SEQUENCE s;

SET dialect = cockroachdb;

SELECT 0, n + 1, coalesce(n, 0), CASE WHEN n > 0 THEN 1 ELSE 0 END, length('ab')
    FROM (SELECT 5::int4 AS n) x;

SELECT sum(v + 0) / 2, sum(CASE WHEN v = 1 THEN 1 ELSE 0 END) * 100 / 3 FROM t;

SELECT 2147483647 + 1;

SELECT 1::int4 << 31, 1::int4 << 33, to_hex(-1);

SELECT '{"z":1, "a":2}'::json, json_build_object('z', 1, 'a', 2),
    '{"zz": 1, "b": 2, "aaa": 3}'::jsonb;

SELECT max(f), count(*) FILTER (WHERE f > 100) FROM unnest('{1,2,NaN}'::float8[]) f;

SELECT regexp_replace('abc', 'a|ab', 'X'), regexp_replace('ab', 'b*', '-', 'g'), substring('sunday'
    FROM 'sun|sunday'), 'Ab' ~* '[[:<:]]ab[[:>:]]';

SELECT 'x' ~ 'x{3,1}';

SELECT k FROM t WHERE 1 = 1 AND 1 > NULL;

SELECT setval('s', 1, false);

SELECT CASE nextval('s') WHEN 2 THEN 'two' WHEN 1 THEN 'one' END;

SELECT k, nextval('s') FROM t ORDER BY -k LIMIT 1;

SELECT CASE WHEN k > 9 THEN (SELECT nextval('s')) END FROM t;

SELECT nextval('s');

SELECT count(*) FROM (SELECT 1 / (v - 1) FROM t) x;

SELECT 'a'::char(2) = 'a '::varchar, 0.1::real IN (0.1, 0.2), abs(0.1::real);

SELECT 1e-60::float8::real;

SELECT DISTINCT ON (k) k, unnest(ARRAY['x', 'y']) FROM t ORDER BY k;

SELECT interval '1.3 years', timestamptz '2020-07-01 10:00 CET', date '1/2/3';

SELECT interval '1 hour 1 hour';

SELECT extract(julian FROM timestamp '2000-01-01 18:00'), extract(epoch FROM date '2000-01-01');

SELECT sha256('a');

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT max(n) + 1 FROM r WHERE n < 3) SELECT * FROM r;

SELECT generate_series(1, 'Infinity'::numeric) LIMIT 1;

UPDATE t SET v = 7 FROM t;

SELECT to_jsonb('pg_class'::regclass), width_bucket(0::float8, -1e50, 1, 4), to_char(5, 'FM99.'),
    '\101'::"char";

SELECT count(x) FROM t LEFT JOIN (SELECT NULL::int4 AS a) x ON k = 1;

SET dialect = postgresql;

SELECT 0, n + 1, coalesce(n, 0), CASE WHEN n > 0 THEN 1 ELSE 0 END, length('ab')
    FROM (SELECT 5::int4 AS n) x;

SELECT sum(v + 0) / 2, sum(CASE WHEN v = 1 THEN 1 ELSE 0 END) * 100 / 3 FROM t;

SELECT 2147483647 + 1;

SELECT 1::int4 << 31, 1::int4 << 33, to_hex(-1);

SELECT '{"z":1, "a":2}'::json, json_build_object('z', 1, 'a', 2),
    '{"zz": 1, "b": 2, "aaa": 3}'::jsonb;

SELECT max(f), count(*) FILTER (WHERE f > 100) FROM unnest('{1,2,NaN}'::float8[]) f;

SELECT regexp_replace('abc', 'a|ab', 'X'), regexp_replace('ab', 'b*', '-', 'g'), substring('sunday'
    FROM 'sun|sunday'), 'Ab' ~* '[[:<:]]ab[[:>:]]';

SELECT 'x' ~ 'x{3,1}';

SELECT k FROM t WHERE 1 = 1 AND 1 > NULL;

SELECT setval('s', 1, false);

SELECT CASE nextval('s') WHEN 2 THEN 'two' WHEN 1 THEN 'one' END;

SELECT k, nextval('s') FROM t ORDER BY -k LIMIT 1;

SELECT CASE WHEN k > 9 THEN (SELECT nextval('s')) END FROM t;

SELECT nextval('s');

SELECT count(*) FROM (SELECT 1 / (v - 1) FROM t) x;

SELECT 'a'::char(2) = 'a '::varchar, 0.1::real IN (0.1, 0.2), abs(0.1::real);

SELECT 1e-60::float8::real;

SELECT DISTINCT ON (k) k, unnest(ARRAY['x', 'y']) FROM t ORDER BY k;

SELECT interval '1.3 years', timestamptz '2020-07-01 10:00 CET', date '1/2/3';

SELECT interval '1 hour 1 hour';

SELECT extract(julian FROM timestamp '2000-01-01 18:00'), extract(epoch FROM date '2000-01-01');

SELECT sha256('a');

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT max(n) + 1 FROM r WHERE n < 3) SELECT * FROM r;

SELECT generate_series(1, 'Infinity'::numeric) LIMIT 1;

UPDATE t SET v = 7 FROM t;

SELECT to_jsonb('pg_class'::regclass), width_bucket(0::float8, -1e50, 1, 4), to_char(5, 'FM99.'),
    '\101'::"char";

SELECT count(x) FROM t LEFT JOIN (SELECT NULL::int4 AS a) x ON k = 1;

SET dialect = postgresql15;

SELECT 0, n + 1, coalesce(n, 0), CASE WHEN n > 0 THEN 1 ELSE 0 END, length('ab')
    FROM (SELECT 5::int4 AS n) x;

SELECT sum(v + 0) / 2, sum(CASE WHEN v = 1 THEN 1 ELSE 0 END) * 100 / 3 FROM t;

SELECT 2147483647 + 1;

SELECT 1::int4 << 31, 1::int4 << 33, to_hex(-1);

SELECT '{"z":1, "a":2}'::json, json_build_object('z', 1, 'a', 2),
    '{"zz": 1, "b": 2, "aaa": 3}'::jsonb;

SELECT max(f), count(*) FILTER (WHERE f > 100) FROM unnest('{1,2,NaN}'::float8[]) f;

SELECT regexp_replace('abc', 'a|ab', 'X'), regexp_replace('ab', 'b*', '-', 'g'), substring('sunday'
    FROM 'sun|sunday'), 'Ab' ~* '[[:<:]]ab[[:>:]]';

SELECT 'x' ~ 'x{3,1}';

SELECT k FROM t WHERE 1 = 1 AND 1 > NULL;

SELECT setval('s', 1, false);

SELECT CASE nextval('s') WHEN 2 THEN 'two' WHEN 1 THEN 'one' END;

SELECT k, nextval('s') FROM t ORDER BY -k LIMIT 1;

SELECT CASE WHEN k > 9 THEN (SELECT nextval('s')) END FROM t;

SELECT nextval('s');

SELECT count(*) FROM (SELECT 1 / (v - 1) FROM t) x;

SELECT 'a'::char(2) = 'a '::varchar, 0.1::real IN (0.1, 0.2), abs(0.1::real);

SELECT 1e-60::float8::real;

SELECT DISTINCT ON (k) k, unnest(ARRAY['x', 'y']) FROM t ORDER BY k;

SELECT interval '1.3 years', timestamptz '2020-07-01 10:00 CET', date '1/2/3';

SELECT interval '1 hour 1 hour';

SELECT extract(julian FROM timestamp '2000-01-01 18:00'), extract(epoch FROM date '2000-01-01');

SELECT sha256('a');

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT max(n) + 1 FROM r WHERE n < 3) SELECT * FROM r;

SELECT generate_series(1, 'Infinity'::numeric) LIMIT 1;

UPDATE t SET v = 7 FROM t;

SELECT to_jsonb('pg_class'::regclass), width_bucket(0::float8, -1e50, 1, 4), to_char(5, 'FM99.'),
    '\101'::"char";

SELECT count(x) FROM t LEFT JOIN (SELECT NULL::int4 AS a) x ON k = 1;

CREATE TABLE u AS SELECT * FROM t;

BEGIN;

SAVEPOINT a;

SET TRANSACTION READ ONLY;

RELEASE a;

SHOW transaction_read_only;

SAVEPOINT b;

SET TRANSACTION READ ONLY;

ROLLBACK TO b;

DELETE FROM u;

SHOW transaction_isolation;

COMMIT;

SHOW max_identifier_length;
