-- Rows as values, their fields, slices, and the vectors of pg_catalog.

CREATE TABLE t (s TEXT, id INT8, n INT8, PRIMARY KEY (id, n))

INSERT INTO t VALUES ('a "b"', 1, 1), (NULL, 2, 2), ('', 3, 3)

SELECT t, (t).id, to_jsonb(t), t IS NULL, t IS NOT NULL FROM t ORDER BY id

SELECT ROW(1, 'a b', NULL, ARRAY[1, 2], ROW('x y')), (ROW(1, 2)).f2, (ROW(3, 4)).*

SELECT count(u), count(u.*), count(DISTINCT (t.id > 1, t.n > 1)), jsonb_agg(u ORDER BY t.id) FROM t LEFT JOIN t u ON u.id = t.id + 1

SELECT (SELECT row_to_json(t) ->> 'id'), ROW(t.*, 0) FROM t ORDER BY id

SELECT (q.r).id, (r).* FROM (SELECT t AS r FROM t) q ORDER BY 1

SELECT count(*) FROM t, t u WHERE t = u

SELECT (t).nope FROM t

SELECT (id).nope FROM t

SELECT ROW(ROW(ROW(ROW(ROW(1)))))

SELECT (ARRAY[1, 2, 3])[2:3], (ARRAY[1, 2, 3])[:1], (ARRAY[1, 2, 3])[-1:], (ARRAY[1])[3:2]

SELECT indkey, indkey[0], indkey[1], 3 = ANY (indkey), array_lower(indkey, 1), array_length(indkey, 1), indkey::text, indoption FROM pg_index WHERE indrelid = 't'::regclass

SELECT unnest(indkey), generate_subscripts(indkey, 1) FROM pg_index WHERE indrelid = 't'::regclass

SELECT (k.pair).x, (k.pair).n FROM (SELECT information_schema._pg_expandarray(indkey) AS pair FROM pg_index WHERE indrelid = 't'::regclass) k

SELECT e, e.value, value FROM jsonb_array_elements('[1]') e

SELECT jsonb_each('{"a": 1}'), (jsonb_each('{"b": 2}')).key

SELECT word, catcode FROM pg_get_keywords() WHERE word = 'select'

SELECT * FROM generate_series(1, (SELECT max(id) FROM t))
