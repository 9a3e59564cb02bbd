-- Implicit partition columns: the declared key stays unique, and look-ups by it fan out.

CREATE TABLE users (id SERIAL PRIMARY KEY, region STRING NOT NULL, name STRING NOT NULL) PARTITION BY LIST (region) (PARTITION us_users VALUES IN ('us-east', 'us-west'), PARTITION eu_users VALUES IN ('eu-central'))

SHOW CREATE TABLE users

SELECT column_name, storing, implicit FROM [SHOW INDEXES FROM users]

SELECT column_name FROM information_schema.key_column_usage WHERE table_name = 'users'

INSERT INTO users VALUES (1, 'us-east', 'a'), (2, 'eu-central', 'b'), (3, 'us-west', 'c')

INSERT INTO users VALUES (1, 'eu-central', 'twin')

INSERT INTO users VALUES (4, 'eu-central', 'd'), (4, 'us-east', 'twin')

INSERT INTO users SELECT 10 + n % 1100, CASE WHEN n < 1100 THEN 'us-east' ELSE 'us-west' END, '' FROM generate_series(0, 1100) AS n

INSERT INTO users VALUES (4, 'mars', 'd')

UPDATE users SET region = 'mars' WHERE id = 1

UPDATE users SET id = 2 WHERE id = 1

UPSERT INTO users VALUES (1, 'eu-central', 'moved')

INSERT INTO users VALUES (2, 'us-east', 'x') ON CONFLICT (id) DO UPDATE SET region = excluded.region

INSERT INTO users VALUES (2, 'us-east', 'x') ON CONFLICT (region, id) DO NOTHING

SELECT id, region, name FROM users GROUP BY id ORDER BY id

EXPLAIN SELECT * FROM users WHERE id = 1

EXPLAIN SELECT * FROM users WHERE id = 1 AND region = 'us-east'

EXPLAIN SELECT * FROM users WHERE id > 1 ORDER BY id

SHOW RANGE FROM TABLE users FOR ROW (1)

SELECT count(*) FROM [SHOW RANGE FROM TABLE users FOR ROW ('us-east', 1)]

-- ALTER rewrites the rows, and leaves the table as it was if one does not fit.

CREATE TABLE c (id INT PRIMARY KEY, tier STRING DEFAULT 'a', v INT)

INSERT INTO c VALUES (1, 'a', 0), (2, 'b', 0), (3, NULL, 0)

ALTER TABLE c PARTITION BY LIST (tier) (PARTITION p VALUES IN ('a', 'b'))

DELETE FROM c WHERE id = 3

ALTER TABLE c PARTITION BY LIST (tier) (PARTITION p VALUES IN ('a'))

ALTER TABLE c PARTITION BY LIST (tier) (PARTITION p VALUES IN ('a', 'b', 'c'))

-- An UPSERT that does not name the partition column leaves the row in its partition.

UPSERT INTO c (id, v) VALUES (2, 7), (3, 7) RETURNING *

-- A value can be added, and removed if no row has it.

ALTER TABLE c PARTITION BY LIST (tier) (PARTITION p VALUES IN ('a', 'c'))

ALTER TABLE c PARTITION BY LIST (tier) (PARTITION p VALUES IN ('a'), PARTITION q VALUES IN ('b', 'd'))

INSERT INTO c VALUES (4, 'd', 0)

ALTER TABLE c PARTITION BY NOTHING

SELECT * FROM c

-- New rows of one statement cannot share a key, however they are written.

CREATE TABLE twins (id INT PRIMARY KEY, r INT NOT NULL, u INT UNIQUE) PARTITION BY LIST (r) (PARTITION a VALUES IN (1), PARTITION b VALUES IN (2))

INSERT INTO twins VALUES (4, 2, 10), (4, 1, 11) ON CONFLICT (u) DO NOTHING

WITH a AS (INSERT INTO twins VALUES (4, 2, 10), (4, 1, 11) ON CONFLICT (u) DO NOTHING) SELECT 1

WITH a AS (INSERT INTO twins VALUES (4, 2, 10), (4, 1, 11)) SELECT 1

WITH a AS (DELETE FROM twins) INSERT INTO twins SELECT 4, g, g FROM generate_series(1, 2) g ON CONFLICT (u) DO UPDATE SET u = 0

SELECT count(*) FROM twins
