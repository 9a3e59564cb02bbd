-- ORDER BY, LIMIT, and plans that use the order of a key.

CREATE TABLE p (id INT PRIMARY KEY, grp STRING, n INT, x FLOAT)

INSERT INTO p VALUES (1, 'a', 10, 1.5), (2, 'a', 20, 2.5), (3, 'b', NULL, 0.5), (4, 'b', 5, NULL), (5, NULL, 7, 7)

SELECT n + 1 AS m FROM p ORDER BY m DESC NULLS LAST

SELECT id FROM p ORDER BY n, id DESC

SELECT id FROM p LIMIT 2

SELECT id FROM p ORDER BY id OFFSET 3

SELECT id FROM p LIMIT -1

SELECT p.* FROM p WHERE id = 1

SELECT id FROM p WHERE id = 2.0

EXPLAIN SELECT * FROM p WHERE id = 2

EXPLAIN SELECT id FROM p ORDER BY id DESC LIMIT 1

CREATE TABLE events (day INT, n INT, what TEXT, PRIMARY KEY (day, n DESC))

INSERT INTO events VALUES (1, 1, 'a'), (1, 2, 'b'), (3, 1, 'c')

SELECT max(day), min(day), max(n) FROM events

SELECT max(day), min(day) FROM events

SELECT max(n) FROM events WHERE day = 1

SELECT max(day) FROM events WHERE day > 3

EXPLAIN SELECT max(day), min(day) FROM events WHERE what <> 'c'

EXPLAIN SELECT min(n) FROM events WHERE day = 1

EXPLAIN SELECT max(n) FROM events

EXPLAIN SELECT day, count(*) FROM events GROUP BY day ORDER BY day

EXPLAIN SELECT what, count(*) FROM events GROUP BY what ORDER BY what

EXPLAIN SELECT DISTINCT day FROM events

EXPLAIN SELECT DISTINCT n FROM events

EXPLAIN SELECT DISTINCT n FROM events WHERE day = 1 ORDER BY n

EXPLAIN SELECT * FROM events a JOIN events b USING (day, n)

EXPLAIN SELECT * FROM events a JOIN events b ON a.what = b.what

EXPLAIN SELECT count(*) FROM events WHERE day > 1

-- The count of FETCH FIRST may be an expression.

SELECT g FROM generate_series(1, 9) g ORDER BY g OFFSET (1) ROWS FETCH FIRST (1 + 1) ROWS ONLY

SELECT g FROM generate_series(1, 9) g ORDER BY g FETCH NEXT (SELECT 1 FETCH FIRST (1) ROW ONLY) ROW ONLY

SELECT g FROM generate_series(1, 9) g ORDER BY g FETCH FIRST (2) ROWS WITH TIES

-- Set-returning functions run after DISTINCT ON, if the rows are sorted by other keys.

SELECT DISTINCT ON (g % 2) g, unnest(ARRAY['x', 'y']) FROM generate_series(1, 4) g ORDER BY g % 2, g DESC

SELECT DISTINCT ON (1) g % 2 AS k, generate_series(2, g), count(*) OVER () FROM generate_series(1, 4) g ORDER BY 1, g

SELECT DISTINCT ON (g) g, unnest(ARRAY['x', 'y']) FROM generate_series(1, 2) g ORDER BY g, 2 DESC

SELECT DISTINCT ON (g) g, unnest(ARRAY['x', 'x']) FROM generate_series(1, 1) g
