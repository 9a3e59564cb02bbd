-- Lazy and repeated evaluation of expressions and subqueries.

CREATE TABLE many (a INT PRIMARY KEY, b INT)

INSERT INTO many VALUES (1, 1), (2, 1), (3, 0)

-- A subquery fails only where its value is read.

SELECT CASE WHEN true THEN 1 ELSE (SELECT a FROM many) END

SELECT CASE WHEN false THEN 1 ELSE (SELECT a FROM many) END

SELECT COALESCE(1, (SELECT a FROM many)), COALESCE(1, (SELECT 1 / 0)), false AND (SELECT 1 / 0) = 1, true OR EXISTS (SELECT 1 / 0 FROM many WHERE 1 / b > 2)

SELECT COALESCE(NULL, (SELECT a FROM many))

SELECT (SELECT a FROM many) FROM many WHERE a > 3

SELECT 1 WHERE 1 IN (SELECT 1 / b FROM many)

SELECT CASE WHEN false THEN 1 IN (SELECT 1 / b FROM many) ELSE false END

-- The same holds for correlated subqueries.

SELECT a, CASE WHEN a = 3 THEN 0 ELSE (SELECT 1 / m.b FROM many m WHERE m.a = many.a) END FROM many ORDER BY a

SELECT a, COALESCE(NULLIF(b, 1), (SELECT m.a FROM many m WHERE m.b = many.b AND m.a = many.a)) FROM many ORDER BY a

SELECT a, COALESCE((SELECT NULL::int FROM many m WHERE m.a = many.a), a + 1, (SELECT m.a FROM many m WHERE m.a >= many.a)) FROM many ORDER BY a

SELECT a, CASE (SELECT b FROM many m WHERE m.a = many.a) WHEN 0 THEN 'none' WHEN 1 THEN (SELECT max(m.a)::text FROM many m WHERE m.b = many.b) END FROM many ORDER BY a

SELECT a, CASE WHEN a < 3 THEN 0 ELSE (SELECT 1 / m.b FROM many m WHERE m.a = many.a) END FROM many ORDER BY a

-- A volatile WITH query runs only once.

WITH s AS (SELECT random() AS r) SELECT a.r = b.r, a.r = (SELECT r FROM s) FROM s AS a, s AS b

WITH s AS (SELECT a, gen_random_uuid() AS id FROM many) SELECT count(*) FROM s AS x JOIN s AS y USING (id)

WITH s AS (SELECT random() AS r) SELECT count(DISTINCT (SELECT r FROM s WHERE many.a > 0)) FROM many

WITH s AS (SELECT 1), s AS (SELECT 2) SELECT * FROM s

SELECT (WITH c (f) AS (VALUES (t.x)) SELECT f FROM c) FROM (VALUES (1)) t (x)

SELECT (WITH c (f) AS (SELECT t.x) SELECT f FROM c) FROM (VALUES (1)) t (x)

SELECT (WITH c (f) AS (SELECT t.x) SELECT (SELECT f FROM c)) FROM (VALUES (1)) t (x)

-- Aggregates are detected anywhere in an expression.

SELECT pg_typeof(sum(a)), pg_typeof(count(*)) FROM many

SELECT pg_typeof(a) FROM many LIMIT 1

SELECT (SELECT sum(o.a)) FROM many o

-- A list of keys that a subquery yields is looked up.

SELECT * FROM many WHERE a IN (SELECT a - 1 FROM many) ORDER BY a

SELECT * FROM many WHERE a IN (SELECT NULL::int) OR a = 3

UPDATE many SET b = 5 WHERE a IN (SELECT b FROM many) RETURNING a

DELETE FROM many WHERE a NOT IN (SELECT b FROM many) RETURNING a

EXPLAIN SELECT * FROM many WHERE a IN (SELECT b FROM many)

-- Rejected statements.

SELECT DISTINCT ON (b) a FROM many ORDER BY a

SELECT DISTINCT ON (b) a FROM many ORDER BY b, a

SELECT DISTINCT ON (b, a) a FROM many ORDER BY a, b

SELECT a FROM many ORDER BY 'a'

SELECT string_agg(DISTINCT b::text, ',' ORDER BY a) FROM many

SELECT string_agg(DISTINCT b::text, ',' ORDER BY b::text) FROM many

INSERT INTO many VALUES (1, 1) ON CONFLICT DO UPDATE SET b = 2

-- Names of casts, blanks at the end of a char(n), a list with NULL.

SELECT 1::int8::text, CASE WHEN true THEN 1 ELSE 2 END::text, a::text, lower('a')::varchar, true::text, (1 + 1)::text, CASE WHEN true THEN a ELSE b END::text, current_schema FROM many LIMIT 1

CREATE TABLE padded (c CHAR(8) PRIMARY KEY)

INSERT INTO padded VALUES ('hello')

SELECT c = 'hello', c = 'hello  ', 'hello  ' = c, c IN ('x', 'hello '), c = 'hello  '::text, 'hello ' < c FROM padded

SELECT count(*) FROM padded WHERE c = 'hello  '

SELECT string_agg(DISTINCT c, ',' ORDER BY c) FROM padded

SELECT NULL IN (NULL, 1), 1 IN (NULL, 1), 2 IN (NULL, 1)

SELECT '2' * interval '1 day', interval '1 day' / '2'

-- A condition that reads no row guards the keys of a scan, and a correlation the values of an IN.

CREATE TABLE guarded (id INT PRIMARY KEY, kind INT, s TEXT)

INSERT INTO guarded VALUES (1, 1, '1'), (2, 1, '2'), (3, 9, 'none')

PREPARE by_key (INT) AS SELECT id FROM guarded WHERE $1 <> 0 AND id = 2 / $1

EXECUTE by_key (0)

EXECUTE by_key (1)

PREPARE by_union (INT) AS UPDATE guarded SET s = s WHERE $1 <> 0 AND (id > 2 / $1 OR id = 1 / $1)

EXECUTE by_union (0)

EXECUTE by_union (1)

SELECT n FROM generate_series(1, 2) n WHERE n IN (SELECT s::int FROM guarded WHERE kind = n)

SELECT n FROM generate_series(1, 2) n WHERE n NOT IN (SELECT s::int FROM guarded WHERE kind = n)

SELECT n FROM generate_series(1, 2) n WHERE 2 IN (SELECT s::int FROM guarded WHERE kind = n)

-- A subquery in the conditions of a derived table guards its select list.

CREATE TABLE kinds (id INT PRIMARY KEY, is_number BOOL)

INSERT INTO kinds VALUES (1, true), (9, false)

SELECT id FROM (SELECT id, s::int n FROM guarded WHERE EXISTS (SELECT FROM kinds k WHERE k.id = kind AND is_number)) v WHERE n > 1

SELECT id FROM (SELECT id, s::int n FROM guarded WHERE (SELECT is_number FROM kinds k WHERE k.id = kind) = true) v WHERE n > 1

SELECT id FROM kinds o WHERE id = 1 AND EXISTS (SELECT FROM (SELECT s::int n FROM guarded WHERE NOT EXISTS (SELECT FROM kinds k WHERE k.id = kind AND NOT is_number)) v WHERE n = o.id)

SELECT v.id FROM kinds o JOIN (SELECT id, s FROM guarded WHERE EXISTS (SELECT FROM kinds k WHERE k.id = kind AND is_number)) v ON s::int = o.id WHERE o.id < 5
