-- ON CONFLICT and UPSERT with secondary indexes.

CREATE TABLE t (id INT PRIMARY KEY, email TEXT UNIQUE, nick TEXT, gone BOOL DEFAULT false, hits INT DEFAULT 0);

CREATE UNIQUE INDEX t_nick ON t (lower(nick)) WHERE NOT gone;

INSERT INTO t (id, email, nick) VALUES (1, 'a', 'A'), (2, 'b', 'B');

INSERT INTO t (id, email) VALUES (3, 'a'), (4, 'c') ON CONFLICT (email) DO UPDATE SET hits = t.hits + 1 RETURNING id, hits;

INSERT INTO t (id, email) VALUES (1, 'new') ON CONFLICT (email) DO NOTHING;

INSERT INTO t (id, email) VALUES (1, 'x'), (5, 'b'), (6, 'd'), (7, 'd'), (6, 'e') ON CONFLICT DO NOTHING RETURNING id;

INSERT INTO t (id, email) VALUES (8, 'f'), (9, 'f') ON CONFLICT (email) DO UPDATE SET hits = 1;

INSERT INTO t (id, email) VALUES (8, 'a'), (9, 'a') ON CONFLICT (email) DO UPDATE SET hits = 1 WHERE false;

INSERT INTO t (id, email) VALUES (8, 'a') ON CONFLICT ON CONSTRAINT t_email_key DO UPDATE SET email = 'b';

INSERT INTO t (id, email) VALUES (8, 'a'), (9, 'a') ON CONFLICT (email) DO UPDATE SET email = 'moved' RETURNING id, email;

INSERT INTO t (id, nick) VALUES (10, 'b') ON CONFLICT (lower(nick)) DO NOTHING;

INSERT INTO t (id, nick) VALUES (10, 'b') ON CONFLICT (lower(nick)) WHERE NOT gone DO UPDATE SET id = 20 RETURNING id, email;

INSERT INTO t (id, email) VALUES (11, NULL), (12, NULL) ON CONFLICT (email) DO NOTHING;

INSERT INTO t (id) VALUES (13) ON CONFLICT (hits) DO NOTHING;

SELECT * FROM t ORDER BY id;

-- UPSERT reads the old row if the table has an index.

UPSERT INTO t VALUES (20, 'z', 'Z', false, 0);

SELECT id FROM t WHERE email = 'b';

SELECT id FROM t WHERE email = 'z';

UPSERT INTO t (id, email) VALUES (21, 'z');

-- A conflict target may use the table's alias.

CREATE TABLE aliased (k INT PRIMARY KEY, name TEXT, live BOOL, UNIQUE INDEX (lower(name)) WHERE live)

INSERT INTO aliased VALUES (1, 'a', true)

INSERT INTO aliased AS x VALUES (2, 'A', true) ON CONFLICT (lower(x.name)) WHERE x.live DO UPDATE SET name = x.name || '!' RETURNING k, name
