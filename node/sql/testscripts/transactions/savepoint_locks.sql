-- ROLLBACK TO SAVEPOINT releases the locks taken since, and only those.
a> CREATE TABLE t (k INT PRIMARY KEY, v INT)
a> INSERT INTO t VALUES (1, 0), (2, 0), (3, 0), (10, 0)
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> UPDATE t SET v = 1 WHERE k = 2
a> SAVEPOINT s
a> UPDATE t SET v = 2 WHERE k = 10
a> SELECT pg_advisory_xact_lock(1)
b& UPDATE t SET v = v + 10 WHERE k = 10
a> ROLLBACK TO s
b.
b> SELECT pg_try_advisory_xact_lock(1)
a> SELECT k FROM t WHERE k < 5 FOR UPDATE
a> ROLLBACK TO s
b> SELECT k FROM t FOR UPDATE SKIP LOCKED
a> SET application_name = 'not run again'
a> COMMIT
b> TABLE t

-- A transaction that has lost a lock may see both versions of the row, so it cannot commit.
a> CREATE TABLE u (k INT PRIMARY KEY, n INT NOT NULL, INDEX ix (n))
a> INSERT INTO u VALUES (1, 0), (2, 0)
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> SAVEPOINT s
a> UPDATE u SET n = 1 WHERE k = 1
b> BEGIN PRIORITY HIGH
b> UPDATE u SET n = 10 WHERE k = 1
b> COMMIT
a> SELECT count(*) > 0 FROM u@ix
a> ROLLBACK TO s
a> ROLLBACK TO s
a> COMMIT

-- Nor does it get a false duplicate key.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> UPDATE u SET n = n + 1 WHERE k = 1
b> BEGIN PRIORITY HIGH
b> UPDATE u SET n = 20 WHERE k = 1
b> COMMIT
a> INSERT INTO u SELECT k + 100, n FROM u@ix
a> COMMIT
b> TABLE u
