-- The order in which writes call sequence functions.

SET dialect = postgresql15

CREATE SEQUENCE s

CREATE TABLE n (id serial PRIMARY KEY, slug text)

INSERT INTO n (slug) VALUES ('post-' || currval('n_id_seq')) RETURNING *

INSERT INTO n (slug) VALUES ('post-' || lastval()) RETURNING *

INSERT INTO n (slug) VALUES ((SELECT currval('n_id_seq'))) RETURNING *

INSERT INTO n (slug) VALUES (currval('n_id_seq')), (currval('n_id_seq')) RETURNING *

INSERT INTO n (slug) SELECT currval('n_id_seq') FROM generate_series(1, 3) RETURNING *

INSERT INTO n (slug) SELECT currval('n_id_seq') FROM n WHERE id < 3 RETURNING *

INSERT INTO n (slug) VALUES (nextval('s')) RETURNING *

SELECT lastval()

MERGE INTO n USING (VALUES (100), (101)) v (k) ON id = k WHEN NOT MATCHED THEN INSERT (slug) VALUES ('merged-' || currval('n_id_seq'))

SELECT * FROM n WHERE slug LIKE 'merged%' ORDER BY id

CREATE TABLE m (id serial PRIMARY KEY, root int)

ALTER TABLE m ALTER root SET DEFAULT currval('m_id_seq')

INSERT INTO m (id) VALUES (DEFAULT), (DEFAULT), (DEFAULT) RETURNING *

INSERT INTO m (id) VALUES (nextval('m_id_seq')), (nextval('m_id_seq')) RETURNING *

INSERT INTO m (id) SELECT nextval('m_id_seq') FROM generate_series(1, 3) RETURNING *

INSERT INTO m (id) SELECT nextval('m_id_seq') UNION ALL SELECT nextval('m_id_seq') RETURNING *

INSERT INTO m (id) SELECT nextval('m_id_seq') FROM n, generate_series(1, 2) g WHERE id < 3 ORDER BY g LIMIT 3 RETURNING *

INSERT INTO m SELECT id, currval('m_id_seq') FROM (SELECT nextval('m_id_seq') id FROM generate_series(1, 2)) q RETURNING *

INSERT INTO m (id) SELECT nextval('m_id_seq') FROM generate_series(1, 1100)

SELECT count(*), count(*) FILTER (WHERE id = root) FROM m

CREATE TABLE t (k int PRIMARY KEY, a int DEFAULT nextval('s'), b int, c int DEFAULT nextval('s'))

INSERT INTO t (b, k) VALUES (nextval('s'), 1) RETURNING *

INSERT INTO t (c, b, k) VALUES (DEFAULT, nextval('s') * 100 + (SELECT nextval('s')), 2) RETURNING *

INSERT INTO t (k, c, b) VALUES (3, DEFAULT, nextval('s')), (4, 0, setval('s', 100)) RETURNING *

INSERT INTO t (k, c, b) SELECT g, nextval('s'), nextval('s') FROM generate_series(5, 6) g RETURNING *

WITH x AS (SELECT nextval('s') v) INSERT INTO t (k, b) SELECT g, v FROM x, generate_series(7, 8) g RETURNING *

UPDATE t SET c = currval('s'), b = nextval('s'), a = DEFAULT WHERE k = 1 RETURNING *

UPDATE t SET (c, a) = (SELECT nextval('s'), k), b = (SELECT k + 1) WHERE k = 1 RETURNING *

INSERT INTO t (k) VALUES (1) ON CONFLICT (k) DO UPDATE SET b = nextval('s'), a = nextval('s') RETURNING *

INSERT INTO t (k) VALUES (1), (20), (2), (21) ON CONFLICT (k) DO UPDATE SET b = nextval('s') RETURNING *

INSERT INTO t (k, b) SELECT g, nextval('s') FROM generate_series(7, 9) g ON CONFLICT (k) DO UPDATE SET b = currval('s'), c = (SELECT currval('s')) RETURNING *

INSERT INTO t (k) VALUES (30), (30) ON CONFLICT (k) DO UPDATE SET b = nextval('s')

SELECT setval('s', 200)

MERGE INTO t USING (VALUES (40)) v (n) ON k = n WHEN NOT MATCHED THEN INSERT (b, k) VALUES ((SELECT nextval('s')), n)

SELECT * FROM t WHERE k = 40

CREATE TABLE i (a int, id int GENERATED ALWAYS AS IDENTITY, b int, twice int GENERATED ALWAYS AS (id * 2) STORED)

INSERT INTO i (b, id) VALUES (currval('i_id_seq'), DEFAULT) RETURNING *

INSERT INTO i (id, b) VALUES (DEFAULT, currval('i_id_seq')), (DEFAULT, currval('i_id_seq')) RETURNING *

INSERT INTO i (id, b) OVERRIDING USER VALUE VALUES (DEFAULT, lastval()), (9, lastval()) RETURNING *

INSERT INTO i (id, a) OVERRIDING USER VALUE VALUES (nextval('i_id_seq'), lastval()) RETURNING *

CREATE TABLE p (k int PRIMARY KEY, a int, b int DEFAULT currval('s')) PARTITION BY RANGE (k)

CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (2)

CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (2) TO (9)

INSERT INTO p (k, a) SELECT g, nextval('s') FROM generate_series(1, 3) g RETURNING *

INSERT INTO p (k, a) SELECT g, nextval('s') FROM generate_series(0, 4) g ON CONFLICT (k) DO UPDATE SET a = nextval('s') RETURNING *

INSERT INTO n (slug) VALUES ('x') RETURNING currval('n_id_seq')

INSERT INTO n (slug) VALUES ('x') RETURNING (SELECT currval('n_id_seq'))

INSERT INTO n (slug) VALUES ('x'), ('y') RETURNING slug, id, lastval(), nextval('n_id_seq'), (SELECT currval('n_id_seq') + count(*) FROM n)

INSERT INTO p (k, a) SELECT g, nextval('s') FROM generate_series(5, 6) g RETURNING k, currval('s')

INSERT INTO t (k) VALUES (1), (50), (50), (51) ON CONFLICT DO NOTHING RETURNING k, c, currval('s')

UPDATE t SET b = (SELECT currval('s')), a = nextval('s') WHERE k > 49 RETURNING *

UPDATE t SET b = 0 FROM (VALUES (50)) v (n) WHERE k = n RETURNING n, b, nextval('s')

DELETE FROM t WHERE k > 49 RETURNING k, nextval('s'), currval('s')

-- Calls that cannot run in PostgreSQL's order.

INSERT INTO m (id) SELECT v FROM (VALUES (nextval('m_id_seq')), (nextval('m_id_seq'))) q (v)

WITH x AS (SELECT nextval('m_id_seq') v FROM generate_series(1, 2)) INSERT INTO m (id) SELECT v FROM x

INSERT INTO t (k, b) VALUES (1, nextval('s')), (2, nextval('s')) ON CONFLICT (k) DO UPDATE SET b = nextval('s')

UPDATE t SET a = currval('s') WHERE nextval('s') > 0

UPDATE t SET a = nextval('s') WHERE k > (SELECT currval('s'))

UPDATE t SET a = nextval('s') RETURNING currval('s')

INSERT INTO n (id) VALUES (DEFAULT), (DEFAULT) RETURNING lastval()

INSERT INTO n (slug) VALUES ('x') RETURNING ARRAY(SELECT currval('n_id_seq'))

CREATE TABLE own (id serial, root int DEFAULT currval('own_id_seq'))

MERGE INTO t USING (SELECT nextval('s') n FROM generate_series(1, 2)) v ON k = n WHEN NOT MATCHED THEN INSERT (k) VALUES (n)

WITH x AS (INSERT INTO n (slug) VALUES ('x')) SELECT currval('n_id_seq')

-- The released dialects evaluate listed values before defaults, but finish each row first.

SET dialect = postgresql

TRUNCATE m RESTART IDENTITY

INSERT INTO m (id) VALUES (DEFAULT), (DEFAULT) RETURNING *

INSERT INTO m (id) SELECT nextval('m_id_seq') FROM generate_series(1, 2) RETURNING *

INSERT INTO m (root) VALUES (currval('m_id_seq')), (currval('m_id_seq')) RETURNING *

UPDATE t SET b = nextval('s'), a = nextval('s') WHERE k = 1 RETURNING a - b
