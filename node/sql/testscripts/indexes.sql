-- Unique indexes and constraints.

CREATE TABLE u (id INT PRIMARY KEY, a INT UNIQUE, b TEXT, c NUMERIC, UNIQUE (b, c));

INSERT INTO u VALUES (1, 1, 'x', 1.0), (2, NULL, 'x', NULL), (3, NULL, 'x', NULL);

INSERT INTO u VALUES (4, 1, 'y', 1);

INSERT INTO u VALUES (4, 4, 'x', 1.00);

INSERT INTO u VALUES (1, 1, 'x', 1.0);

INSERT INTO u VALUES (5, 5, 'a', 1), (6, 5, 'b', 1);

UPDATE u SET a = 1 WHERE id = 2;

UPDATE u SET a = id;

UPDATE u SET id = id + 10;

SELECT id, c FROM u WHERE b = 'x' AND c = 1;

SELECT id FROM u WHERE b = 'x' AND c IS NULL ORDER BY id;

DELETE FROM u WHERE a = 1;

INSERT INTO u VALUES (4, 1, 'x', 1);

BEGIN;

UPDATE u SET id = 12 WHERE id = 13;

ROLLBACK;

BEGIN;

DELETE FROM u WHERE a = 2;

INSERT INTO u VALUES (20, 2, 'z', 0);

SELECT id FROM u WHERE a = 2;

ROLLBACK;

SELECT id FROM u WHERE a = 2;

-- Building on a filled table. A failed build leaves nothing.

CREATE TABLE t (id INT PRIMARY KEY, k INT, name TEXT, live BOOL, payload TEXT);

INSERT INTO t SELECT i, i % 7, 'Name' || i, i % 2 = 0, repeat('p', i % 5) FROM generate_series(1, 300) i;

CREATE UNIQUE INDEX t_k ON t (k) WHERE id IN (1, 8);

CREATE INDEX t_k ON t (k DESC) INCLUDE (payload);

CREATE INDEX t_k ON t (name);

CREATE INDEX IF NOT EXISTS t_k ON t (name);

CREATE UNIQUE INDEX CONCURRENTLY ON t (lower(name)) WHERE live;

CREATE INDEX t_inverse ON t ((10 / k));

CREATE INDEX t_name ON t (name varchar_pattern_ops);

SELECT count(*), sum(length(payload)) FROM t WHERE k = 3;

INSERT INTO t VALUES (301, 0, 'NAME2', true, '');

INSERT INTO t VALUES (301, 0, 'NAME2', false, '');

UPDATE t SET live = true WHERE id = 301;

SELECT id FROM t WHERE lower(name) = 'name2' AND live;

-- An update through an index changes each row once.

UPDATE t SET k = k + 1 WHERE k >= 5 AND k < 100;

SELECT k, count(*) FROM t WHERE k > 4 GROUP BY k ORDER BY k;

-- Definitions that are refused.

CREATE INDEX ON t (nothing);

CREATE INDEX ON missing (a);

CREATE INDEX ON t ((random()));

CREATE INDEX ON t (k) WHERE now() > '2020-01-01';

CREATE INDEX ON t (k) WHERE k;

CREATE INDEX ON t (name no_such_ops);

-- Dropping.

DROP INDEX t_k;

DROP INDEX t_k;

DROP INDEX IF EXISTS t_k;

DROP INDEX u_a_key;

ALTER TABLE u DROP CONSTRAINT u_a_key;

ALTER TABLE u DROP CONSTRAINT u_a_key;

ALTER TABLE u DROP CONSTRAINT IF EXISTS u_a_key;

INSERT INTO u VALUES (30, 2, 'q', 0);

ALTER TABLE u ADD CONSTRAINT again UNIQUE (a);

TRUNCATE t;

SELECT count(*) FROM t WHERE name = 'Name2';

INSERT INTO t VALUES (2, 0, 'Name2', true, '');

SELECT id FROM t WHERE name = 'Name2';

-- Duplicates that are too far apart for one transaction of the backfill.

CREATE TABLE far (id INT PRIMARY KEY, a INT);

INSERT INTO far SELECT i, i % 2500 FROM generate_series(0, 2500) i;

CREATE UNIQUE INDEX far_a ON far (a);

DELETE FROM far WHERE id = 0;

CREATE UNIQUE INDEX far_a ON far (a);
