-- VALUES, set operations, functions in FROM, and WITH.

CREATE TABLE p (id INT PRIMARY KEY, grp STRING, n INT, x FLOAT)

INSERT INTO p VALUES (1, 'a', 10, 1.5), (2, 'a', 20, 2.5), (3, 'b', NULL, 0.5), (4, 'b', 5, NULL), (5, NULL, 7, 7)

CREATE TABLE q (pid INT, note STRING, PRIMARY KEY (pid, note))

INSERT INTO q VALUES (1, 'one'), (1, 'uno'), (3, 'three'), (9, 'nine')

SELECT * FROM (VALUES (1, 'a'), (2, 'b')) AS v(n, s)

VALUES (1, 'x'), (2, NULL) ORDER BY 1 DESC

SELECT 1 UNION SELECT 2 UNION SELECT 1 ORDER BY 1

SELECT 1 UNION ALL SELECT 1

SELECT grp FROM p INTERSECT SELECT 'a'

SELECT id FROM p EXCEPT SELECT pid FROM q ORDER BY 1

SELECT 1 UNION SELECT 'a'

SELECT * FROM generate_series(1, 3)

SELECT i, i * i AS sq FROM generate_series(1, 10, 3) AS g(i)

SELECT generate_series(1, 3) AS g, 'x' AS c

SELECT unnest(ARRAY['a', 'b']), generate_series(1, 3)

SELECT * FROM generate_series(1, 2) WITH ORDINALITY

WITH big AS (SELECT id, n FROM p WHERE n >= 10) SELECT sum(n) FROM big
