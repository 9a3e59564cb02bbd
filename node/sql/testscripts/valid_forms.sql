-- Uncommon forms that PostgreSQL or CockroachDB accepts.

CREATE TABLE t (k int PRIMARY KEY, v int)

INSERT INTO t VALUES (1, 1), (2, 2)

SELECT date(timestamp '2020-01-02 03:04'), float8(k) FROM t ORDER BY k

SELECT k, count(*) FROM t LEFT JOIN t w USING (k) GROUP BY k ORDER BY k

SELECT (SELECT max(v) FROM t u WHERE u.k <= t.k) FROM t GROUP BY (SELECT max(v) FROM t u WHERE u.k <= t.k) ORDER BY 1

SELECT * FROM t a, LATERAL (SELECT a.*) b ORDER BY 1

SELECT k FROM t WHERE (k, v) = (SELECT 1, 1)

SELECT ((SELECT 1) UNION SELECT 1)

SELECT timestamptz '2020-01-01 10:00 PST', timestamptz '2020-01-01 10:00Z' AT TIME ZONE 'jst'

SELECT j['a'][1], j['a']['0'], j['b'] FROM (VALUES ('{"a": [5, 6]}'::jsonb)) v (j)

SELECT to_json(x) FROM (SELECT 1 AS a, 1 AS a) x

WITH RECURSIVE a AS (SELECT * FROM b), b AS (SELECT 1 AS n) SELECT * FROM a

SELECT * FROM generate_series(timestamptz '2020-01-01', 'infinity', interval '1 day') LIMIT 1

SELECT round(1.25::float8, 1), round(15, -1), round(1.25, 1), round('1.25', 1)

CREATE TABLE lists (l int[])

INSERT INTO lists VALUES (ARRAY[]), (ARRAY[NULL]) RETURNING l

SELECT DISTINCT ON ((SELECT max(v) FROM t u WHERE u.k >= t.k)) k FROM t
ORDER BY (SELECT max(v) FROM t u WHERE u.k >= t.k), k

WITH RECURSIVE r (x) AS (
  SELECT 1 UNION ALL (WITH w AS (SELECT * FROM r) SELECT x + 1 FROM w WHERE (SELECT max(x) FROM w) < 3)
) SELECT * FROM r

WITH RECURSIVE r (x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM r)
SELECT (SELECT x FROM r LIMIT 1), (SELECT x FROM r OFFSET 1 LIMIT 1)

WITH RECURSIVE r (x) AS MATERIALIZED (SELECT 1 UNION ALL SELECT x + 1 FROM r) SELECT x FROM r LIMIT 2

-- DISTINCT may repeat an uncorrelated subquery in ORDER BY.

SELECT DISTINCT k * 0 + (SELECT 1) FROM t ORDER BY k * 0 + (SELECT 1)

-- FILTER guards a correlated subquery in the argument.

SELECT sum((SELECT 2 / (t.k - 1) FROM t u WHERE u.k = t.k)) FILTER (WHERE k > 1) FROM t

-- A condition on an aggregate or a window guards a later one on its keys.

SELECT k FROM t GROUP BY k HAVING max(v) > 1 AND 2 / (k - 1) > 1

SELECT k FROM (SELECT k, max(v) OVER (PARTITION BY k) AS m FROM t) x WHERE m > 1 AND 2 / (k - 1) > 1

-- OF locks a whole item, or fails.

SELECT k FROM (SELECT k FROM t) t WHERE k = (SELECT 1 FROM t LIMIT 1) FOR UPDATE OF t

SELECT a.k FROM t a JOIN (SELECT k FROM t) b USING (k) WHERE k = 1 FOR UPDATE OF a

SELECT k FROM (SELECT k FROM t a JOIN t b USING (k)) b FOR UPDATE OF b
