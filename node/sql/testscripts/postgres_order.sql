-- NaN is the largest number in the dialect postgresql15, although keys store it as the smallest.

SET dialect = postgresql15;

CREATE TABLE m (k int PRIMARY KEY, f float8, d numeric, plain float8);

CREATE INDEX m_f ON m (f);

CREATE INDEX m_d ON m (d DESC);

INSERT INTO m SELECT k, v::float8, v::numeric, v::float8 FROM unnest(ARRAY['1', 'NaN', NULL,
    '-Infinity', 'Infinity', '2', 'NaN']) WITH ORDINALITY AS u (v, k);

SELECT 'NaN'::float8 > 'Infinity', 'NaN'::numeric > 1, 'NaN'::real = 'NaN', greatest(1,
    'NaN'::float8), least(1, 'NaN'::numeric);

SELECT k, plain FROM m ORDER BY plain, k;

SELECT f FROM m ORDER BY f;

SELECT f FROM m ORDER BY f DESC LIMIT 4;

SELECT f FROM m ORDER BY f NULLS FIRST LIMIT 3;

SELECT d FROM m ORDER BY d LIMIT 5;

SELECT d FROM m ORDER BY d DESC NULLS LAST LIMIT 3;

EXPLAIN SELECT f FROM m ORDER BY f LIMIT 3;

SELECT min(f), max(f), min(d), max(d) FROM m;

SELECT min(plain), max(plain) FROM m;

SELECT max(f) FROM m WHERE f < 'NaN';

SELECT k FROM m WHERE f > 1 ORDER BY k;

EXPLAIN SELECT k FROM m WHERE f > 1;

SELECT k FROM m WHERE f < 2 ORDER BY k;

SELECT k FROM m WHERE f >= 'NaN' ORDER BY k;

SELECT k FROM m WHERE d < 'NaN' ORDER BY k;

SELECT k FROM m WHERE d BETWEEN 2 AND 'NaN' ORDER BY k;

SELECT k FROM m WHERE f > 2 OR f IS NULL ORDER BY k;

SELECT k FROM m WHERE NOT plain <= 2 ORDER BY k;

SELECT k FROM m WHERE (f, k) > ('Infinity', 9) ORDER BY f, k;

SELECT k FROM m WHERE f > ALL (ARRAY[1, 'Infinity']::float8[]) ORDER BY k;

SELECT k FROM m WHERE f >= ALL (SELECT plain FROM m WHERE plain IS NOT NULL) ORDER BY k;

SELECT a.k, count(*) FROM m a JOIN m b ON b.f > a.f GROUP BY a.k ORDER BY a.k;

SELECT a.f FROM m a JOIN m b ON a.f = b.f ORDER BY a.f;

SELECT f, count(*) FROM m GROUP BY f ORDER BY f;

SELECT DISTINCT d FROM m ORDER BY d DESC;

SELECT k, rank() OVER (ORDER BY f), max(d) OVER (ORDER BY k), count(*)
    OVER (ORDER BY f RANGE BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM m ORDER BY k;

SELECT k, count(*) OVER (ORDER BY f RANGE BETWEEN 'Infinity' PRECEDING AND 'Infinity' FOLLOWING)
    FROM m ORDER BY k;

SELECT array_agg(f ORDER BY f), percentile_disc(1) WITHIN GROUP (ORDER BY d) FROM m;

SELECT ARRAY[f] FROM m ORDER BY 1;

CREATE TABLE bounded (x numeric CHECK (x <= 100));

INSERT INTO bounded VALUES ('NaN');

-- The order of jsonb.

CREATE TABLE docs (b jsonb PRIMARY KEY);

INSERT INTO docs VALUES ('null'), ('"a"'), ('1'), ('true'), ('[]'), ('[1]'), ('[0, 0]'), ('{}'),
    ('{"b": 1, "aa": 1}'), ('{"c": 1, "d": 1}'), ('{"aa": 1, "c": 1}');

SELECT b FROM docs ORDER BY b;

SELECT b FROM docs WHERE b > '[1]' ORDER BY b DESC;

SELECT b FROM docs WHERE b <= ALL (SELECT b FROM docs) OR b >= ALL (SELECT b FROM docs) ORDER BY b;

-- The same indexes serve the released dialects in their own order.

SET dialect = cockroachdb;

SELECT f FROM m ORDER BY f;

SELECT k FROM m WHERE f > 1 ORDER BY k;

SELECT min(f), max(f), min(d), max(d) FROM m;

INSERT INTO bounded VALUES ('NaN');
