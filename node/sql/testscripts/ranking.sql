-- row_number, rank and dense_rank.

CREATE TABLE t (id INT8 PRIMARY KEY, g TEXT, v INT8)

INSERT INTO t VALUES (1, 'a', 5), (2, 'b', 5), (3, 'a', 5), (4, 'a', 1), (5, NULL, 2), (6, NULL, 3)

SELECT id, row_number() OVER (ORDER BY id DESC), rank() OVER (PARTITION BY g ORDER BY v DESC), dense_rank() OVER (ORDER BY v DESC), rank() OVER () FROM t ORDER BY id

SELECT g, rank() OVER (ORDER BY sum(v)) FROM t GROUP BY g ORDER BY g NULLS LAST

SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY g ORDER BY id) AS n FROM t) q WHERE n = 2 AND id > 2 ORDER BY id

SELECT row_number() OVER (ORDER BY id) FROM t ORDER BY id DESC LIMIT 1

SELECT id FROM t WHERE rank() OVER () = 1

SELECT rank() FROM t

SELECT sum(v) OVER () FROM t
