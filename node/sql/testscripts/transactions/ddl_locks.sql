-- The table locks of schema changes and of LOCK TABLE.

a> SET dialect = postgresql
b> SET dialect = postgresql
c> SET dialect = postgresql
a> CREATE TABLE t (k INT PRIMARY KEY, v INT)
a> CREATE TABLE u (k INT PRIMARY KEY)
a> INSERT INTO t VALUES (1, 1)

-- A new index stops writers but not readers, and the writers then maintain it.
a> BEGIN
a> CREATE INDEX by_v ON t (v)
b> SELECT * FROM t
b> INSERT INTO u VALUES (1)
b& INSERT INTO t VALUES (2, 2)
a> COMMIT
b.
b> SELECT v FROM t@by_v ORDER BY v

-- A drop stops readers and online changes too, until it is rolled back.
a> BEGIN
a> SAVEPOINT s
a> DROP TABLE t
b& SELECT count(*) FROM t
c& ALTER TABLE t ADD CHECK (v IS NOT NULL)
a> ROLLBACK TO s
b.
c.
a> COMMIT

-- A foreign key stops the writers of the referenced table.
a> BEGIN
a> CREATE TABLE child (k INT REFERENCES u)
a> INSERT INTO child VALUES (1)
b& DELETE FROM u
a> COMMIT
b.

-- A lock waits for earlier users, which can go on using the table.
b> BEGIN
b> SELECT count(*) FROM t
a> BEGIN
a> LOCK t NOWAIT
a> ROLLBACK
a> BEGIN
a> SET LOCAL lock_timeout = 100
a> LOCK t
a> ROLLBACK
a> BEGIN
a> LOCK TABLE t IN EXCLUSIVE MODE
b> SELECT count(*) FROM t
a> COMMIT
b> COMMIT

-- The weak modes conflict only with the strong ones.
a> BEGIN
a> LOCK TABLE ONLY t, u IN SHARE MODE
b> BEGIN
b> LOCK t IN ACCESS SHARE MODE NOWAIT
b> LOCK u IN ROW EXCLUSIVE MODE NOWAIT
b> ROLLBACK
b> SET lock_timeout = 20
b& DELETE FROM t
advance 20
b.
b> RESET lock_timeout
b> BEGIN
b& LOCK u
a> ROLLBACK
b.
b> COMMIT

a> LOCK t
a> BEGIN
a> LOCK missing
a> ROLLBACK
a> BEGIN READ ONLY
a> LOCK t IN ACCESS SHARE MODE
a> LOCK t
a> ROLLBACK
a> CREATE USER reader
a> GRANT SELECT ON t TO reader
a> SET ROLE reader
a> BEGIN
a> LOCK t IN ACCESS SHARE MODE
a> LOCK t
a> ROLLBACK
a> RESET ROLE

-- A query that has waited for a lock returns the new columns.
a> BEGIN
a> DROP TABLE child
a> CREATE TABLE child (x TEXT, y TEXT)
b& SELECT * FROM child
a> COMMIT
b.

-- In `postgresql15`, a rename or a new default waits for open writers even outside a transaction.
a> SET dialect = postgresql15
b> SET dialect = postgresql15
b> CREATE TABLE ledger (k INT PRIMARY KEY, v INT UNIQUE, w TEXT)
a> BEGIN
a> INSERT INTO ledger VALUES (1, 1)
b& ALTER TABLE ledger RENAME TO old_ledger
a> COMMIT
b.
a> BEGIN
a> INSERT INTO old_ledger VALUES (2, 2)
b& ALTER TABLE old_ledger ALTER w SET DEFAULT 'new'
a> COMMIT
b.
b> UPDATE old_ledger SET w = DEFAULT

-- A drop that reaches `lock_timeout` there has no effect.
a> BEGIN
a> SELECT count(*) FROM old_ledger
b> SET lock_timeout = '10ms'
b> ALTER TABLE old_ledger DROP COLUMN w
b> ALTER TABLE old_ledger DROP CONSTRAINT ledger_v_key
b> ALTER TABLE old_ledger DROP w, ADD x INT
b> DROP TABLE old_ledger
a> COMMIT
a> INSERT INTO old_ledger VALUES (3, 2)
a> TABLE old_ledger
b> RESET lock_timeout

-- One such action locks the table for the whole statement. Online, it would not wait for a reader.
a> BEGIN
a> SELECT count(*) FROM old_ledger
b& ALTER TABLE old_ledger ALTER v SET DEFAULT 1, ALTER v SET NOT NULL
a> COMMIT
b.
a> INSERT INTO old_ledger VALUES (3, NULL)
b> SET lock_timeout = '10s'
b> ALTER TABLE old_ledger DROP w, ADD x INT DEFAULT 7
a> TABLE old_ledger
b> RESET lock_timeout
b> DROP TABLE old_ledger

-- Changes of views, sequences, types, policies and schemas have no effect after a timeout either.
b> CREATE SCHEMA s
b> CREATE SEQUENCE ids
b> CREATE TABLE s.items (id INT DEFAULT nextval('ids'), v INT NOT NULL)
b> CREATE TYPE mood AS ENUM ('ok')
b> CREATE VIEW shown AS SELECT 'ok'::mood::text AS m
b> CREATE MATERIALIZED VIEW kept AS SELECT 1 AS n
a> BEGIN
a> INSERT INTO s.items (v) VALUES (1)
a> SELECT * FROM shown, kept
b> SET lock_timeout = '10ms'
b> DROP SCHEMA s CASCADE
b> DROP SEQUENCE ids CASCADE
b> ALTER SEQUENCE ids RESTART 7
b> CREATE OR REPLACE VIEW shown AS SELECT 'new' AS m
b> ALTER VIEW shown RENAME TO hidden
b> DROP VIEW shown
b> DROP TYPE mood CASCADE
b> ALTER MATERIALIZED VIEW kept RENAME TO lost
b> DROP MATERIALIZED VIEW kept
b> CREATE POLICY nothing_shown ON s.items USING (false)
b> ALTER TABLE s.items ENABLE ROW LEVEL SECURITY
b> ALTER TABLE s.items ALTER v DROP NOT NULL
b> RESET lock_timeout

-- Without a timeout they wait, and the open transaction keeps its view and its default.
b& CREATE OR REPLACE VIEW shown AS SELECT 'new' AS m
a> SELECT * FROM shown, kept
a> COMMIT
b.
a> BEGIN
a> INSERT INTO s.items (v) VALUES (2)
b& DROP SEQUENCE ids CASCADE
a> INSERT INTO s.items (v) VALUES (3)
a> COMMIT
b.
a> SELECT count(id) FROM s.items

-- The columns of a table stay as they are until a transaction that has used it ends.
b> CREATE TABLE prices (id INT PRIMARY KEY, old INT, price INT, discount INT DEFAULT 0)
a> BEGIN
a> INSERT INTO prices VALUES (1, 10, 100)
b& ALTER TABLE prices DROP COLUMN old
a> INSERT INTO prices VALUES (2, 20, 200)
a> COMMIT
b.
a> BEGIN
a> TABLE prices
b& ALTER TABLE prices ADD COLUMN tax INT
a> TABLE prices
a> COMMIT
b.

-- So does its name, which would otherwise mean the next table in the search path.
b> CREATE SCHEMA tenant
b> CREATE TABLE tenant.prices (id INT)
b> CREATE TABLE tenant.items (id INT)
a> SET search_path = tenant, public
a> BEGIN
a> INSERT INTO prices VALUES (5)
b& DROP TABLE tenant.prices
a> DELETE FROM prices
a> COMMIT
b.
a> BEGIN
a> INSERT INTO items VALUES (5)
b& DROP SCHEMA tenant CASCADE
a> DELETE FROM items
a> COMMIT
b.
a> RESET search_path

-- A foreign key that fails its validation has cascaded nothing.
b> CREATE TABLE orders (id INT PRIMARY KEY, price INT)
b> INSERT INTO orders VALUES (1, 1), (2, 99)
a> BEGIN
a> INSERT INTO orders VALUES (3, 2)
b& ALTER TABLE orders ADD FOREIGN KEY (price) REFERENCES prices ON DELETE CASCADE
a> DELETE FROM prices WHERE id = 1
a> COMMIT
b.
a> TABLE orders
