-- Each expression is evaluated as often as SQL says.

SET dialect = postgresql

CREATE TABLE t (k int PRIMARY KEY, v int)

INSERT INTO t VALUES (1, 1), (2, 2)

CREATE SEQUENCE s

SELECT CASE nextval('s') WHEN 2 THEN 'two' WHEN 1 THEN 'one' END

SELECT count(CASE floor(random() * 2) WHEN 0 THEN 'a' WHEN 1 THEN 'b' END) FROM generate_series(1, 200)

SELECT count(*) FROM generate_series(1, 200) WHERE nullif(floor(random() * 2), 0) = 0

SELECT k, nextval('s') FROM t ORDER BY -k LIMIT 1

SELECT CASE WHEN k > 9 THEN (SELECT nextval('s')) END FROM t

SELECT currval('s')

SELECT count(*) FROM (SELECT 1 / (v - 1) FROM t) x

SELECT DISTINCT ON (k) k, unnest(ARRAY['x', 'y']) FROM t ORDER BY k

-- Invalid queries are refused.

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT max(n) + 1 FROM r WHERE n < 3) SELECT * FROM r

WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT max(n) + 1 FROM r HAVING max(n) < 3) SELECT * FROM r

WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT max(n) + 1 FROM r WHERE n < 3) SELECT * FROM r

SELECT generate_series(1, 'NaN'::numeric)

SELECT generate_series(1, 2, 'Infinity'::numeric)

UPDATE t SET v = 7 FROM t

-- A random condition of a join is tested once for each pair, and that of a subquery once for each of its rows.

SELECT count(*) BETWEEN 1 AND 199 FROM (VALUES (1)) a (k) JOIN (SELECT 1 FROM generate_series(1, 200)) b (k) ON random() < 0.5 AND a.k = b.k

SELECT count(*) % 200 FROM (SELECT 1 FROM generate_series(1, 20) WHERE random() < 0.5) a (k) JOIN (SELECT 1 FROM generate_series(1, 200)) b (k) USING (k)
