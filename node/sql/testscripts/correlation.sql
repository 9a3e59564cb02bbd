-- Subqueries that read enclosing queries: in groups, aggregates, joins and WITH.

CREATE TABLE t (id INT8 PRIMARY KEY, a INT8, s TEXT)

INSERT INTO t VALUES (1, 1, 'x'), (2, 5, 'y'), (3, 5, 'z')

SELECT (SELECT sum(o.a)) FROM t o

SELECT (SELECT count(o.a)) FROM t o WHERE false

SELECT a, (SELECT (SELECT s FROM t WHERE id = max(o.id))) FROM t o GROUP BY a ORDER BY a

SELECT id, (SELECT sum(o.a)) FROM t o

SELECT id FROM t o WHERE (SELECT sum(o.a)) > 1

SELECT (SELECT sum(o.a)) FROM t o GROUP BY 1

SELECT a FROM t o GROUP BY a HAVING sum(id) > ALL (SELECT id FROM t WHERE a = o.a)

SELECT sum((SELECT max(id) FROM t WHERE a = o.a)), array_agg(id ORDER BY (SELECT -o.id)) FROM t o

SELECT (SELECT o.s) FROM t o GROUP BY a

SELECT u.s, (SELECT u.a), count(*) FROM t JOIN t u ON u.a = t.a GROUP BY u.id ORDER BY 1

SELECT t.s FROM t JOIN t u ON u.a = t.a GROUP BY u.id

SELECT t.id, u.id FROM t LEFT JOIN t u ON u.id = (SELECT min(id) FROM t z WHERE z.id > t.id) ORDER BY 1

SELECT t.s, u.s FROM t FULL JOIN t u ON u.id = t.id AND EXISTS (SELECT FROM t z WHERE z.id = u.a) ORDER BY 1 NULLS LAST, 2

SELECT (WITH c (f) AS (VALUES (t.x)) SELECT (SELECT f FROM c)) FROM (VALUES (1), (2)) t (x)

SELECT (WITH c AS (SELECT o.s) SELECT string_agg(l.s || t.s, ',' ORDER BY id) FROM t, LATERAL (SELECT * FROM c) l) FROM t o ORDER BY id

SELECT EXISTS (SELECT 1 / (a - a) FROM t)

DELETE FROM t WHERE id = 3 RETURNING (SELECT count(*) FROM t)

SELECT * FROM t JOIN t u USING (id, id)

SELECT (WITH c AS (SELECT o.s), d AS (TABLE c) SELECT (TABLE d) FROM t WHERE id = 1) FROM t o ORDER BY id
