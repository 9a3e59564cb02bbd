-- Aggregates, GROUP BY, HAVING and DISTINCT.

CREATE TABLE p (id INT PRIMARY KEY, grp STRING, n INT, x FLOAT)

INSERT INTO p VALUES (1, 'a', 10, 1.5), (2, 'a', 20, 2.5), (3, 'b', NULL, 0.5), (4, 'b', 5, NULL), (5, NULL, 7, 7)

SELECT grp, count(*), sum(n), avg(n), min(n), max(x) FROM p GROUP BY grp ORDER BY grp

SELECT grp, count(*) FROM p GROUP BY grp HAVING count(*) > 1 ORDER BY 2 DESC, 1

SELECT count(*), count(n), count(DISTINCT grp), sum(n) FILTER (WHERE n > 6), string_agg(grp, ',' ORDER BY id DESC), array_agg(n ORDER BY id), bool_and(n > 1) FROM p

SELECT count(*), sum(n) FROM p WHERE false

SELECT grp FROM p GROUP BY n

SELECT id, sum(n) FROM p

SELECT id, grp, count(*) FROM p GROUP BY id ORDER BY id LIMIT 2

SELECT DISTINCT grp FROM p ORDER BY grp

SELECT DISTINCT ON (grp) grp, id FROM p ORDER BY grp, id DESC

SELECT max(n) - min(n) AS spread, round(avg(x)::DECIMAL, 2) FROM p

SELECT grp || '!' AS g, sum(n) FROM p GROUP BY g ORDER BY g

-- An output name takes precedence over an outer query's column, unless it is an aggregate.

SELECT (SELECT count(*) FROM (SELECT n % 2 AS a FROM generate_series(1, 3) n GROUP BY a) z) FROM (VALUES (7)) o (a)

SELECT (SELECT count(*) AS a FROM generate_series(1, 3) n GROUP BY a) FROM (VALUES (7)) o (a)
