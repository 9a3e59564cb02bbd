-- Partitioned tables. The results are those of PostgreSQL 15, except where a comment says otherwise.

SET dialect = 'postgresql15'

CREATE TABLE kinds (name TEXT PRIMARY KEY)

INSERT INTO kinds VALUES ('x'), ('y'), ('z')

CREATE TABLE p (id SERIAL, k INT NOT NULL, v TEXT DEFAULT 'x' REFERENCES kinds ON DELETE CASCADE CHECK (v <> ''), PRIMARY KEY (id, k)) PARTITION BY RANGE (k)

SELECT * FROM p

INSERT INTO p (k) VALUES (1)

UPDATE p SET k = 2

CREATE INDEX ON p (v) WHERE id > 0

CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (MINVALUE) TO (-5)

CREATE TABLE p2 PARTITION OF p (v NOT NULL DEFAULT 'y', CHECK (id > 0)) FOR VALUES FROM (1) TO (10)

CREATE TABLE IF NOT EXISTS p2 PARTITION OF p DEFAULT

CREATE TABLE bad PARTITION OF p FOR VALUES FROM (9) TO (20)

CREATE TABLE bad PARTITION OF p FOR VALUES FROM (20) TO (20)

CREATE TABLE bad PARTITION OF p FOR VALUES IN (20)

CREATE TABLE bad PARTITION OF p FOR VALUES FROM (NULL) TO (30)

CREATE TABLE bad PARTITION OF p FOR VALUES FROM (20, 1) TO (30, 1)

CREATE TABLE bad PARTITION OF p FOR VALUES FROM (k) TO (30)

CREATE TABLE bad PARTITION OF p FOR VALUES FROM (true) TO (30)

CREATE TABLE bad PARTITION OF kinds DEFAULT

CREATE TABLE bad (a INT PRIMARY KEY, b INT) PARTITION BY LIST (b)

CREATE TABLE bad (a INT, b INT) PARTITION BY LIST (a, b)

CREATE TABLE bad (a INT) PARTITION BY LIST (b)

CREATE TABLE bad (a INT, b INT GENERATED ALWAYS AS (a) STORED) PARTITION BY LIST (b)

-- A table to attach may have its columns in another order.

CREATE TABLE p3 (gone INT, v TEXT, k INT NOT NULL, id INT NOT NULL)

ALTER TABLE p ATTACH PARTITION p3 FOR VALUES FROM (10) TO (20)

ALTER TABLE p3 DROP COLUMN gone

ALTER TABLE p ATTACH PARTITION p3 FOR VALUES FROM (10) TO (20)

ALTER TABLE p3 ADD CONSTRAINT p_v_check CHECK (v <> '')

INSERT INTO p3 VALUES ('z', 20, 100), ('w', 11, 101)

ALTER TABLE p ATTACH PARTITION p3 FOR VALUES FROM (10) TO (20)

UPDATE p3 SET k = 19 WHERE k = 20

ALTER TABLE p ATTACH PARTITION p3 FOR VALUES FROM (10) TO (20)

DELETE FROM p3 WHERE v = 'w'

ALTER TABLE p ATTACH PARTITION p3 FOR VALUES FROM (10) TO (20)

ALTER TABLE p ATTACH PARTITION p3 FOR VALUES FROM (30) TO (40)

CREATE TABLE pd PARTITION OF p DEFAULT

CREATE TABLE bad PARTITION OF p DEFAULT

-- Routing.

INSERT INTO p (id, k) VALUES (1, 5), (2, -9), (3, 15), (4, 50), (5, 1), (6, 0) RETURNING tableoid::regclass, *

INSERT INTO p (id, k) VALUES (3, 15)

INSERT INTO p (id, k, v) VALUES (9, 15, 'w')

INSERT INTO p (id, k, v) VALUES (9, 5, NULL)

INSERT INTO p2 (id, k) VALUES (7, 9) RETURNING *

INSERT INTO p2 (id, k) VALUES (8, 10)

INSERT INTO pd (id, k) VALUES (8, 10)

UPDATE p2 SET k = 11 WHERE id = 7

CREATE TABLE p4 PARTITION OF p FOR VALUES FROM (40) TO (60)

SELECT tableoid::regclass, * FROM p ORDER BY id

SELECT count(*) FROM ONLY p

DELETE FROM ONLY p

SELECT a.id, b.id FROM p a LEFT JOIN p b ON b.k = a.k + 4 ORDER BY 1

SELECT id FROM p WHERE k IN (5, 15, 50) OR k < -5 ORDER BY id

SELECT id FROM p WHERE k >= 9 AND k <= 15 ORDER BY k DESC LIMIT 1

SELECT id FROM p WHERE k = (SELECT max(k) FROM p)

PREPARE by_key (INT, INT[]) AS SELECT id FROM p WHERE k = $1 OR k = ANY ($2) ORDER BY id

EXECUTE by_key (5, '{15, 50}')

EXECUTE by_key (0, NULL)

INSERT INTO p (id, k, v) VALUES (3, 15, 'y'), (10, 2, 'y'), (11, 16, 'y'), (4, 50, 'y') ON CONFLICT DO NOTHING RETURNING id

INSERT INTO p AS t (id, k, v) VALUES (3, 15, 'y'), (12, 2, 'y'), (4, 50, 'z') ON CONFLICT (k, id) DO UPDATE SET v = excluded.v WHERE t.id < 4 RETURNING *

INSERT INTO p (id, k) VALUES (3, 15) ON CONFLICT (id, k) DO UPDATE SET k = 5

INSERT INTO p (id, k) VALUES (3, 15), (3, 15) ON CONFLICT ON CONSTRAINT p_pkey DO UPDATE SET v = 'x'

INSERT INTO p (id, k) VALUES (3, 15) ON CONFLICT (id) DO NOTHING

INSERT INTO p (id, k) SELECT id + 1000, k + 10 FROM p WHERE id < 3

-- An update moves a row to the partition of its new key.

UPDATE p SET k = k + 10 WHERE id IN (1, 3, 11) RETURNING tableoid::regclass, *

UPDATE p SET v = 'z' WHERE k = 2 AND id = 10 RETURNING *

UPDATE p SET v = kinds.name FROM kinds WHERE p.id = 1 AND kinds.name = 'y' RETURNING p.*, kinds.name

UPDATE p SET v = NULL, k = 3 WHERE id = 4

UPDATE p SET tableoid = 1

WITH next AS (SELECT id, k FROM p ORDER BY k DESC LIMIT 2 FOR UPDATE SKIP LOCKED) UPDATE p SET v = 'y' FROM next WHERE (p.id, p.k) = (next.id, next.k)

WITH gone AS (DELETE FROM p WHERE id > 1000 RETURNING *), moved AS (UPDATE p SET k = -k WHERE id = 2) INSERT INTO p SELECT id - 500, k, v FROM gone ON CONFLICT DO NOTHING

DELETE FROM p WHERE id = 6 RETURNING tableoid::regclass, *

DELETE FROM kinds WHERE name = 'z'

SELECT tableoid::regclass, * FROM p ORDER BY id

-- The catalogs.

SELECT relname, relkind, relispartition, relhassubclass, pg_get_expr(relpartbound, oid) FROM pg_class WHERE relname ~ '^p[0-9d]?(_pkey|_v_idx)?$' ORDER BY 1

SELECT inhrelid::regclass::text, inhparent::regclass::text FROM pg_inherits ORDER BY 1

SELECT partstrat, partnatts, partdefid::regclass, partattrs[array_lower(partattrs, 1)], pg_get_partkeydef(partrelid) FROM pg_partitioned_table

SELECT conname, conislocal, coninhcount, conparentid <> 0 FROM pg_constraint WHERE conrelid = 'p2'::regclass ORDER BY 1

SELECT pg_get_indexdef('p_v_idx'::regclass), pg_partition_root('p2'), pg_partition_root('kinds')

SELECT relid FROM pg_partition_ancestors('p2')

SELECT pg_get_partition_constraintdef('p2'::regclass), pg_get_partition_constraintdef('pd'::regclass)

-- A partition cannot change what it has inherited.

ALTER TABLE p2 ADD COLUMN n INT

ALTER TABLE p2 DROP COLUMN v

ALTER TABLE p2 RENAME COLUMN v TO w

ALTER TABLE p2 ALTER COLUMN v TYPE VARCHAR

ALTER TABLE p2 ALTER COLUMN k DROP NOT NULL

ALTER TABLE p2 DROP CONSTRAINT p_v_check

ALTER TABLE p2 DROP CONSTRAINT p2_pkey

ALTER TABLE p2 DROP CONSTRAINT p_v_fkey

DROP INDEX p2_v_idx

-- A change of the table reaches its partitions.

ALTER TABLE p DROP COLUMN k

ALTER TABLE p ALTER COLUMN k TYPE BIGINT

ALTER TABLE ONLY p ADD COLUMN n INT

ALTER TABLE p ADD COLUMN n INT NOT NULL DEFAULT 7 CHECK (n > 0)

ALTER TABLE p ALTER COLUMN n TYPE BIGINT USING n + id

ALTER TABLE p RENAME COLUMN k TO key

ALTER TABLE p ADD CONSTRAINT small CHECK (n < 100)

CREATE UNIQUE INDEX ON p (n)

CREATE UNIQUE INDEX ON p (key) WHERE key = 1

ALTER TABLE p ADD CONSTRAINT once UNIQUE (key, n)

UPDATE p3 SET n = 0

SELECT * FROM p3 ORDER BY id

SELECT conname FROM pg_constraint WHERE conrelid = 'p3'::regclass ORDER BY 1

ALTER TABLE p DROP CONSTRAINT once, DROP CONSTRAINT p_v_check, DROP CONSTRAINT p_v_fkey

ALTER TABLE p DROP CONSTRAINT p_pkey

DROP INDEX p_v_idx

ALTER TABLE p DROP COLUMN n

SELECT count(*) FROM pg_class WHERE relname ~ '^p[0-9d]?_.*(key|idx)$'

UPDATE p SET key = key + 10 WHERE key BETWEEN 0 AND 19

SELECT tableoid::regclass, * FROM p ORDER BY id

-- The steps of pg_dump.

ALTER TABLE ONLY p ADD CONSTRAINT p_pkey PRIMARY KEY (id, key)

CREATE INDEX p_v ON ONLY p (lower(v))

SELECT indisvalid FROM pg_index WHERE indrelid = 'p'::regclass

INSERT INTO p (id, key) VALUES (1, 1) ON CONFLICT (id, key) DO NOTHING

ALTER TABLE p DETACH PARTITION p1

ALTER TABLE p DETACH PARTITION p1

DROP TABLE p2, pd

ALTER TABLE ONLY p3 ADD CONSTRAINT p3_pkey PRIMARY KEY (id, key)

CREATE INDEX p3_v ON p3 (lower(v))

ALTER INDEX p_pkey ATTACH PARTITION p3_v

ALTER INDEX p_pkey ATTACH PARTITION p3_pkey

ALTER INDEX p_v ATTACH PARTITION p3_v

SELECT indisvalid FROM pg_index WHERE indrelid = 'p'::regclass

INSERT INTO p (id, key) VALUES (900, 10) ON CONFLICT (id, key) DO NOTHING

-- ONLY does not keep a key from being dropped with those of the partitions.

CREATE TABLE dumped (k INT PRIMARY KEY, v TEXT REFERENCES kinds, CONSTRAINT pair UNIQUE (k, v), CONSTRAINT positive CHECK (k > 0)) PARTITION BY LIST (k)

CREATE TABLE dumped1 PARTITION OF dumped DEFAULT

INSERT INTO dumped VALUES (1)

ALTER TABLE IF EXISTS ONLY dumped1 DROP CONSTRAINT IF EXISTS dumped1_pkey

ALTER TABLE IF EXISTS ONLY dumped DROP CONSTRAINT IF EXISTS dumped_pkey

ALTER TABLE IF EXISTS ONLY dumped DROP CONSTRAINT IF EXISTS pair

ALTER TABLE IF EXISTS ONLY dumped DROP CONSTRAINT IF EXISTS dumped_v_fkey

ALTER TABLE IF EXISTS ONLY dumped DROP CONSTRAINT IF EXISTS missing

ALTER TABLE IF EXISTS ONLY dumped DROP CONSTRAINT IF EXISTS positive

SELECT conrelid::regclass, conname FROM pg_constraint WHERE conrelid IN ('dumped'::regclass, 'dumped1'::regclass) ORDER BY 1, 2

INSERT INTO dumped VALUES (1, 'none'), (1, 'none')

-- Only a partition can have a CHECK with NO INHERIT.

CREATE TABLE bad (a INT CHECK (a > 0) NO INHERIT) PARTITION BY LIST (a)

ALTER TABLE dumped ADD CHECK (k < 9) NO INHERIT

ALTER TABLE dumped ADD n INT CHECK (n < 9) NO INHERIT

ALTER TABLE dumped1 ADD CHECK (k < 9) NO INHERIT

DROP TABLE dumped

-- Changes of partitions are transactional.

BEGIN

ALTER TABLE p DETACH PARTITION p3

CREATE TABLE p5 PARTITION OF p FOR VALUES FROM (0) TO (100)

INSERT INTO p (id, key) VALUES (1, 10) RETURNING tableoid::regclass

ROLLBACK

SELECT tableoid::regclass, count(*) FROM p GROUP BY 1

-- Lists, NULL, enums and keys of several columns.

CREATE TYPE mood AS ENUM ('low', 'fair', 'high')

CREATE TABLE l (m mood, n INT GENERATED ALWAYS AS IDENTITY, twice INT GENERATED ALWAYS AS (n * 2) STORED) PARTITION BY LIST (m)

CREATE TABLE l1 PARTITION OF l FOR VALUES IN ('low', NULL, 'low')

CREATE TABLE l2 PARTITION OF l (PRIMARY KEY (n)) FOR VALUES IN ('high')

CREATE TABLE bad PARTITION OF l FOR VALUES IN ('fair', NULL)

INSERT INTO l (m) VALUES ('high'), (NULL), ('low') RETURNING tableoid::regclass, *

INSERT INTO l (m) VALUES ('fair')

ALTER TYPE mood RENAME VALUE 'low' TO 'poor'

UPDATE l SET m = CASE WHEN m = 'high' THEN NULL ELSE 'high'::mood END

SELECT tableoid::regclass, * FROM l WHERE m IS NULL OR m > 'poor' ORDER BY n

SELECT pg_get_expr(relpartbound, oid) FROM pg_class WHERE relname = 'l1'

CREATE TABLE r (a BIGINT, d DATE) PARTITION BY RANGE (a, d)

CREATE TABLE r1 PARTITION OF r FOR VALUES FROM (1, '2020-01-01') TO (5, MAXVALUE)

CREATE TABLE r2 PARTITION OF r FOR VALUES FROM (1, MINVALUE) TO (1, '2020-01-01')

CREATE TABLE bad PARTITION OF r FOR VALUES FROM (MINVALUE, '2020-01-01') TO (0, MAXVALUE)

INSERT INTO r VALUES (1, '2019-12-31'), (1, '2020-01-01'), (5, 'infinity') RETURNING tableoid::regclass

INSERT INTO r VALUES (2, NULL)

SELECT count(*) FILTER (WHERE a = 1), (SELECT count(*) FROM r WHERE a = 1), (SELECT count(*) FROM r WHERE a >= 5) FROM r

SELECT pg_get_expr(relpartbound, oid), pg_get_partition_constraintdef(oid) FROM pg_class WHERE relname IN ('r1', 'r2') ORDER BY relname

-- Only the privileges and policies of the named table apply.

CREATE ROLE part_clerk

GRANT SELECT, INSERT, UPDATE, TRUNCATE ON r TO part_clerk

ALTER TABLE r ENABLE ROW LEVEL SECURITY

CREATE POLICY small ON r USING (a < 5)

SET ROLE part_clerk

SELECT * FROM r ORDER BY d FOR UPDATE

SELECT * FROM r1

INSERT INTO r VALUES (5, '2021-01-01')

UPDATE r SET d = '2021-01-01' RETURNING tableoid::regclass

CREATE TABLE bad PARTITION OF r DEFAULT

BEGIN

TRUNCATE r

ROLLBACK

RESET ROLE

CREATE VIEW all_r AS SELECT a FROM r

CREATE VIEW only_r AS SELECT a FROM ONLY r

CREATE TABLE r3 PARTITION OF r DEFAULT

INSERT INTO r VALUES (9, NULL)

SELECT (SELECT count(*) FROM all_r), (SELECT count(*) FROM only_r)

TRUNCATE ONLY r

TRUNCATE r

SELECT count(*) FROM r1

DROP TABLE r

DROP TABLE r CASCADE

SELECT to_regclass('r1'), to_regclass('r3')

-- A CHECK needs the ownership of the partitions too.

CREATE TABLE lent (a INT) PARTITION BY LIST (a)

CREATE TABLE lent1 PARTITION OF lent DEFAULT

ALTER TABLE lent OWNER TO part_clerk

SET ROLE part_clerk

ALTER TABLE lent ADD CHECK (a > 0)

RESET ROLE

DROP TABLE lent

DROP ROLE part_clerk

-- These have results of their own.

EXPLAIN SELECT * FROM l WHERE m = 'high'

EXPLAIN SELECT * FROM l ORDER BY n LIMIT 1 FOR UPDATE SKIP LOCKED

SHOW CREATE TABLE l

SHOW CREATE TABLE l2

CREATE TABLE bad (a INT) PARTITION BY HASH (a)

CREATE TABLE bad (a INT) PARTITION BY LIST ((a + 1))

CREATE TABLE bad PARTITION OF l DEFAULT PARTITION BY LIST (n)

CREATE TABLE bad (id INT, key INT, FOREIGN KEY (id, key) REFERENCES p)

CREATE TEMP TABLE bad (a INT) PARTITION BY LIST (a)

ALTER TABLE p DETACH PARTITION p3 CONCURRENTLY

ALTER TABLE p ADD COLUMN s SERIAL

ALTER TABLE p CONFIGURE ZONE USING gc.ttlseconds = 1000

CREATE VIEW bad AS SELECT tableoid FROM p
