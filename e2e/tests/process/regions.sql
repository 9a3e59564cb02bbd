\set errexit false
\set echo true
-- Databases
SHOW REGIONS FROM CLUSTER;
CREATE DATABASE app PRIMARY REGION mars;
CREATE DATABASE app REGIONS us;
CREATE DATABASE app PRIMARY REGION us REGIONS eu SURVIVE REGION FAILURE;
CREATE TABLE plain (k INT PRIMARY KEY) LOCALITY GLOBAL;
CREATE DATABASE app PRIMARY REGION us REGIONS eu;
USE app;
ALTER DATABASE app ADD REGION eu;
ALTER DATABASE app ADD REGION IF NOT EXISTS ap;
ALTER DATABASE app SET SECONDARY REGION us;
ALTER DATABASE app SET SECONDARY REGION eu;
ALTER DATABASE app DROP REGION eu;
SHOW REGIONS FROM DATABASE;
ALTER DATABASE app DROP SECONDARY REGION;
ALTER DATABASE app ADD SUPER REGION old VALUES eu, ap;
ALTER DATABASE app SURVIVE REGION FAILURE;
SHOW SUPER REGIONS FROM DATABASE;
SHOW CREATE DATABASE app;
ALTER DATABASE app DROP SUPER REGION old;
ALTER DATABASE app CONFIGURE ZONE USING num_replicas = 7;
ALTER TYPE crdb_internal_region ADD VALUE 'mars';
SELECT gateway_region(), default_to_database_primary_region('mars');
-- Rows in regions
CREATE TABLE users (id INT PRIMARY KEY, email TEXT UNIQUE) LOCALITY REGIONAL BY ROW;
INSERT INTO users VALUES (1, 'a');
INSERT INTO users (id, email, crdb_region) VALUES (2, 'b', 'eu');
INSERT INTO users (id, email, crdb_region) VALUES (1, 'c', 'ap');
INSERT INTO users (id, email, crdb_region) VALUES (3, 'b', 'ap');
INSERT INTO users VALUES (2, 'd') ON CONFLICT (id) DO UPDATE SET email = excluded.email;
SELECT crdb_region, * FROM users ORDER BY id;
ALTER DATABASE app DROP REGION eu;
-- The default follows the table's database, and not the session's.
CREATE DATABASE other PRIMARY REGION ap;
USE other;
INSERT INTO app.users VALUES (7, 'from other') RETURNING crdb_region;
USE defaultdb;
UPDATE app.users SET crdb_region = DEFAULT WHERE id = 7 RETURNING crdb_region;
USE app;
DELETE FROM users WHERE id = 7;
DROP DATABASE other;
-- A child takes its parent's region, and follows it.
CREATE TABLE posts (id INT PRIMARY KEY, author INT NOT NULL) LOCALITY REGIONAL BY ROW;
ALTER TABLE posts ADD CONSTRAINT home FOREIGN KEY (crdb_region, author) REFERENCES users (crdb_region, id) ON UPDATE CASCADE ON DELETE CASCADE;
ALTER TABLE posts SET (infer_rbr_region_col_using_constraint = home);
INSERT INTO posts VALUES (1, 1), (2, 2);
INSERT INTO posts VALUES (3, 9);
UPDATE users SET crdb_region = 'ap' WHERE id = 2;
SELECT crdb_region, * FROM posts ORDER BY id;
ALTER DATABASE app DROP REGION eu;
INSERT INTO users (id, crdb_region) VALUES (5, 'eu');
ALTER DATABASE app ADD REGION eu;
-- Migrations
SET autocommit_before_ddl = off;
BEGIN;
CREATE UNIQUE INDEX by_author ON posts (author);
COMMIT;
INSERT INTO posts VALUES (4, 2);
ALTER TABLE posts DROP CONSTRAINT posts_pkey, ADD PRIMARY KEY (author, id);
SHOW CREATE TABLE posts;
SELECT crdb_region, * FROM posts ORDER BY id;
CREATE TABLE keyed (r crdb_internal_region, id INT, PRIMARY KEY (r, id)) LOCALITY REGIONAL BY ROW AS r;
INSERT INTO keyed VALUES ('us', 1), ('ap', 1);
ALTER TABLE keyed ALTER PRIMARY KEY USING COLUMNS (id);
DELETE FROM keyed WHERE r = 'ap';
ALTER TABLE keyed ALTER PRIMARY KEY USING COLUMNS (id);
INSERT INTO keyed VALUES ('ap', 1);
ALTER TABLE keyed DROP CONSTRAINT keyed_pkey, ADD PRIMARY KEY (r, id);
INSERT INTO keyed VALUES ('ap', 1);
DROP TABLE keyed;
-- A computed region narrows reads, and keeps the key unique.
CREATE TABLE stock (shop INT, item INT, home crdb_internal_region NOT NULL GENERATED ALWAYS AS (CASE shop % 2 WHEN 0 THEN 'us' ELSE 'eu' END) STORED, PRIMARY KEY (shop, item)) LOCALITY REGIONAL BY ROW AS home;
INSERT INTO stock VALUES (1, 1), (2, 1), (2, 2);
INSERT INTO stock VALUES (2, 2);
INSERT INTO stock VALUES (1, 1) ON CONFLICT (shop, item) DO UPDATE SET shop = 4;
EXPLAIN SELECT item FROM stock WHERE shop = 2;
SELECT * FROM stock WHERE shop = 2 ORDER BY item;
SELECT * FROM stock WHERE shop = 4;
ALTER TABLE stock ALTER COLUMN home DROP EXPRESSION;
-- Every locality becomes every other.
CREATE TABLE moved (k INT PRIMARY KEY, v INT UNIQUE);
INSERT INTO moved VALUES (1, 1);
ALTER TABLE moved SET LOCALITY GLOBAL;
INSERT INTO moved VALUES (2, 2);
ALTER TABLE moved SET LOCALITY REGIONAL BY ROW;
INSERT INTO moved VALUES (3, 3);
ALTER TABLE moved SET LOCALITY REGIONAL BY TABLE IN eu;
ALTER DATABASE app DROP REGION eu;
SELECT * FROM moved ORDER BY v;
SELECT table_name, locality FROM [SHOW TABLES];
ALTER DATABASE app PLACEMENT RESTRICTED;
ALTER DATABASE app SURVIVE REGION FAILURE;
SHOW ZONE CONFIGURATION FROM TABLE moved;
CREATE TABLE copied AS SELECT * FROM moved;
EXPLAIN SELECT * FROM users WHERE email = 'a';
