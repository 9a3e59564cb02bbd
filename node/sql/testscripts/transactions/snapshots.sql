-- In `postgresql15` the first query takes the snapshot, even if it reads no table.
-- Each `advance` passes the uncertainty interval.
a> SET dialect = postgresql15
a> CREATE TABLE t (k INT PRIMARY KEY, v INT)
a> CREATE TABLE log (k INT PRIMARY KEY)
a> BEGIN ISOLATION LEVEL REPEATABLE READ
a> SELECT 1
advance 1000
b> INSERT INTO t VALUES (1, 0)
a> SELECT count(*) FROM t
a> COMMIT

-- So does a write that reads nothing. It commits after the snapshot, by when the count has changed.
a> BEGIN ISOLATION LEVEL SERIALIZABLE
a> INSERT INTO log VALUES (1)
advance 1000
b> INSERT INTO t VALUES (2, 0)
a> SELECT count(*) FROM t
a> COMMIT

-- SET, SHOW, SAVEPOINT and LOCK do not.
a> BEGIN ISOLATION LEVEL REPEATABLE READ
a> SET application_name = 'report'
a> SHOW application_name
a> SAVEPOINT s
a> LOCK log IN ACCESS SHARE MODE
a> LOCK log IN SHARE MODE
advance 1000
b> INSERT INTO t VALUES (3, 0)
a> SELECT 1
advance 1000
b> INSERT INTO t VALUES (4, 0)
a> SELECT count(*) FROM t
a> COMMIT

-- An index that is newer than the snapshot has all its rows.
a> BEGIN ISOLATION LEVEL REPEATABLE READ
a> SELECT 1
advance 1000
b> CREATE INDEX by_v ON t (v)
a> SELECT count(*) FROM t WHERE v = 0
a> COMMIT

-- The snapshot can still be exported.
a> BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY
a> SELECT 1
advance 1000
b> INSERT INTO t VALUES (5, 0)
a> SELECT pg_export_snapshot() IS NOT NULL AS exported
a> SELECT count(*) FROM t
a> COMMIT

-- Under READ COMMITTED each statement has its own.
a> BEGIN
a> SELECT 1
advance 1000
b> INSERT INTO t VALUES (6, 0)
a> SELECT count(*) FROM t
a> COMMIT

-- In the other dialects the first read of a table takes it.
c> BEGIN
c> SELECT 1
advance 1000
b> INSERT INTO t VALUES (7, 0)
c> SELECT count(*) FROM t
c> COMMIT
