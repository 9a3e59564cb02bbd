-- The indexes of partitioned tables, and zone configurations of indexes.

CREATE TABLE t (id INT PRIMARY KEY, region TEXT NOT NULL, email TEXT UNIQUE, n INT, INDEX by_n (n));

INSERT INTO t VALUES (1, 'eu', 'a', 1), (2, 'us', 'b', 1), (3, 'eu', 'c', 2);

ALTER INDEX t@by_n CONFIGURE ZONE USING num_replicas = 5;

SELECT target FROM [SHOW ZONE CONFIGURATION FROM INDEX t@by_n];

SELECT target FROM [SHOW ZONE CONFIGURATION FROM INDEX t@t_email_key];

ALTER INDEX t@by_n CONFIGURE ZONE DISCARD;

ALTER TABLE t PARTITION BY LIST (region) (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us'));

ALTER INDEX t@by_n CONFIGURE ZONE USING num_replicas = 5;

-- Unique indexes hold across partitions.

INSERT INTO t VALUES (4, 'us', 'a', 1);

INSERT INTO t VALUES (4, 'us', 'd', 1), (5, 'eu', 'd', 1);

UPDATE t SET region = 'us' WHERE email = 'a';

SELECT * FROM t WHERE email = 'a';

INSERT INTO t VALUES (6, 'eu', 'a', 9) ON CONFLICT (email) DO UPDATE SET region = excluded.region, n = excluded.n RETURNING *;

CREATE UNIQUE INDEX ON t (n);

UPDATE t SET n = 2 WHERE id = 2;

EXPLAIN SELECT * FROM t WHERE email = 'a';

EXPLAIN SELECT * FROM t@by_n WHERE n > 0 AND region = 'us';

SELECT * FROM t@by_n WHERE n > 0 AND region = 'us';

SELECT n FROM t ORDER BY n LIMIT 2;

-- DEFAULT and RANGE partitions on implicit columns.

ALTER TABLE t PARTITION BY LIST (region) (PARTITION eu VALUES IN ('eu'), PARTITION rest VALUES IN (DEFAULT));

INSERT INTO t VALUES (7, 'mars', 'm', 7);

INSERT INTO t VALUES (7, 'venus', 'v', 8);

UPSERT INTO t VALUES (7, 'venus', 'v', 8);

INSERT INTO t VALUES (7, 'eu', 'w', 0) ON CONFLICT (id) DO UPDATE SET n = t.n + 10 RETURNING *;

EXPLAIN SELECT * FROM t WHERE id = 7;

ALTER TABLE t PARTITION BY LIST (region) (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us'));

ALTER TABLE t PARTITION BY NOTHING;

SELECT * FROM t ORDER BY id;

CREATE TABLE r (id INT PRIMARY KEY, day INT) PARTITION BY RANGE (day) (PARTITION old VALUES FROM (MINVALUE) TO (10), PARTITION new VALUES FROM (10) TO (MAXVALUE));

CREATE TABLE child (r INT REFERENCES r);

INSERT INTO r VALUES (1, 5), (2, 50);

INSERT INTO r VALUES (1, 60);

INSERT INTO child VALUES (2);

UPDATE r SET day = 1;

DELETE FROM r;
