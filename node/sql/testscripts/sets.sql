-- Set-returning functions.

CREATE TABLE t (id INT PRIMARY KEY, tags STRING[])

INSERT INTO t VALUES (1, ARRAY['x', 'y']), (2, ARRAY['x']), (3, ARRAY[]), (4, NULL)

SELECT generate_series(1, 10, 2.5)

SELECT generate_series(2.5, 1, -0.5)

-- They may appear in GROUP BY and in the arguments of other functions.

SELECT unnest(tags), count(*) FROM t GROUP BY 1 ORDER BY 1

SELECT unnest(tags) AS tag, count(*) FROM t GROUP BY tag HAVING count(*) > 1

SELECT count(*) FROM t GROUP BY unnest(tags) ORDER BY 1

SELECT unnest(ARRAY['a', 'b']), count(*) FROM t

SELECT generate_series(1, generate_series(1, 3)), generate_series(10, 11)

SELECT pg_typeof(generate_series(1, 2))

SELECT id, generate_series(1, id) FROM t WHERE id < 3 ORDER BY generate_series(1, id), id DESC

-- Several arrays side by side.

SELECT * FROM unnest(ARRAY[1, 2, 3], ARRAY['a', 'b'])

SELECT n, s, ordinality FROM unnest(ARRAY[1, 2], ARRAY['a', 'b']) WITH ORDINALITY AS u (n, s)

SELECT t.id, u.* FROM t, unnest(t.tags, ARRAY[t.id]) AS u (tag, n) ORDER BY 1, 2

-- Where one value is wanted they are refused.

VALUES (generate_series(1, 2))

INSERT INTO t VALUES (generate_series(5, 6), NULL)

SELECT 1 FROM t WHERE generate_series(1, 2) = 1

SELECT count(*) FROM t HAVING generate_series(1, 2) = 1

SELECT 1 LIMIT generate_series(1, 2)

SELECT * FROM t JOIN t AS u ON generate_series(1, 2) = 1

UPDATE t SET id = generate_series(1, 2)

SELECT sum(generate_series(1, 2))

SELECT CASE WHEN true THEN generate_series(1, 2) END

SELECT COALESCE(generate_series(1, 2), 0)

SELECT * FROM generate_series(1, generate_series(1, 2))
