-- The logical plan before and after each rewrite that changes it.

CREATE TABLE a (id int PRIMARY KEY, x int, y int)

CREATE TABLE b (id int PRIMARY KEY, a int, z int)

CREATE TABLE days (d date)

INSERT INTO days VALUES ('-infinity'), ('1969-12-31'), ('1970-01-01'), ('1970-01-02'), ('infinity')

-- WITH queries

EXPLAIN (REWRITES) WITH w AS (SELECT id, x FROM a) SELECT x FROM w WHERE id = 1

-- Conditions

EXPLAIN (REWRITES) SELECT x FROM a, b WHERE a.id = b.a AND x = 1 AND z = 1 OR a.id = b.a AND x = 2 AND z = 2

-- Outer joins

EXPLAIN (REWRITES) SELECT x FROM a LEFT JOIN b ON a.id = b.a WHERE z = 1

EXPLAIN (REWRITES) SELECT x FROM a RIGHT JOIN b ON a.id = b.a

EXPLAIN (REWRITES) SELECT x, z FROM a LEFT JOIN b ON a.id = b.a WHERE b.id IS NULL

EXPLAIN (REWRITES) SELECT x FROM a LEFT JOIN b ON a.id = b.a WHERE z IS NULL

EXPLAIN (REWRITES) SELECT x FROM a FULL JOIN b USING (id) WHERE id = 1

-- Subqueries

EXPLAIN (REWRITES) SELECT x FROM a WHERE y = 1 AND EXISTS (SELECT 1 FROM b WHERE b.a = a.y)

EXPLAIN (REWRITES) SELECT x FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.a = a.id)

EXPLAIN (REWRITES) SELECT x FROM a WHERE NOT EXISTS (SELECT 1 FROM b WHERE b.a = a.id)

EXPLAIN (REWRITES) SELECT x FROM a WHERE y IN (SELECT z FROM b WHERE b.a = a.id)

EXPLAIN (REWRITES) SELECT (SELECT count(*) FROM b WHERE b.a = a.id) FROM a

EXPLAIN (REWRITES) SELECT x, z FROM a, LATERAL (SELECT z FROM b WHERE b.a = a.id) s

-- Conditions move through grouping, windows and equal columns.

EXPLAIN (REWRITES) SELECT n FROM a JOIN (SELECT a, count(*) AS n FROM b GROUP BY a) g ON g.a = a.id WHERE a.id = 1

EXPLAIN (REWRITES) SELECT * FROM (SELECT x, rank() OVER (PARTITION BY x ORDER BY y) FROM a) w WHERE x = 1 AND rank = 1

-- Row numbers become a limit, and a date is compared as a date.

EXPLAIN (REWRITES) SELECT * FROM (SELECT x, row_number() OVER (ORDER BY id) n FROM a) w WHERE n BETWEEN 3 AND 4

EXPLAIN (REWRITES) SELECT * FROM (VALUES (date '2020-01-01')) v (d) WHERE d < timestamp '2020-01-01 12:00'

SELECT t, count(*) FILTER (WHERE d < t) AS below, (SELECT count(*) FROM days WHERE d < timestamp '1969-12-31 12:00') AS folded
FROM days, (VALUES (timestamp '1969-12-31 12:00')) v (t) GROUP BY t

SELECT d FROM days WHERE timestamp '1969-12-31 12:00' <= d AND d <= timestamp '1970-01-02' ORDER BY d

-- Unused columns and joins

EXPLAIN (REWRITES) SELECT z FROM (SELECT z, x + 1 FROM b LEFT JOIN a ON a.id = b.a) s

-- The other options

EXPLAIN (FORMAT JSON) SELECT x FROM a WHERE id = 1

SET enable_optimizer = off

EXPLAIN SELECT x FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.a = a.id)

RESET enable_optimizer

-- A subquery in the ON of a left join moves to the left side, unless it may fail there.

EXPLAIN (REWRITES) SELECT l.id, r.x FROM a l LEFT JOIN a r ON r.id = (SELECT max(id) FROM a WHERE x = l.x)

EXPLAIN (REWRITES) SELECT l.id, r.x FROM a l LEFT JOIN a r ON r.id = (SELECT id FROM a WHERE x = l.x)
