-- In postgresql15 a statement that runs again keeps no lock on the key of a row that is gone.
a> SET dialect = postgresql15
b> SET dialect = postgresql15
c> SET dialect = postgresql15
a> SET default_transaction_isolation = 'read committed'
b> SET default_transaction_isolation = 'read committed'
c> SET default_transaction_isolation = 'read committed'
a> CREATE TABLE p (k INT PRIMARY KEY, u INT UNIQUE, n INT)
a> CREATE TABLE c (k INT PRIMARY KEY, p INT REFERENCES p, u INT REFERENCES p (u))
a> INSERT INTO p SELECT g, g, 0 FROM generate_series(1, 9) g

-- An update follows its row to another primary key.
a> BEGIN
a> UPDATE p SET k = 11 WHERE k = 1
b> BEGIN
b& UPDATE p SET n = n + 1 WHERE u = 1 RETURNING *
a> COMMIT
b.
c> DELETE FROM p WHERE k = 1
c> SELECT k FROM p WHERE k = 11 FOR SHARE NOWAIT
b> COMMIT

-- FOR KEY SHARE releases the key lock.
a> BEGIN
a> UPDATE p SET k = 13 WHERE k = 3
b> BEGIN
b& SELECT k FROM p WHERE u = 3 FOR KEY SHARE
a> COMMIT
b.
c> INSERT INTO p VALUES (3, NULL, 0)
c> DELETE FROM p WHERE k = 3
c> SELECT k FROM p WHERE k = 13 FOR UPDATE NOWAIT
b> COMMIT

-- A foreign key check locks the row at its new key.
a> BEGIN
a> UPDATE p SET k = 14 WHERE k = 4
b> BEGIN
b& INSERT INTO c VALUES (1, NULL, 4)
a> COMMIT
b.
c> INSERT INTO p VALUES (4, NULL, 0)
c> DELETE FROM p WHERE k = 4
c> SELECT k FROM p WHERE k = 14 FOR UPDATE NOWAIT
b> COMMIT

-- The holder of a key lock deletes the row for which a deletion waits.
a> BEGIN
a> SELECT k FROM p WHERE k = 5 FOR KEY SHARE
b> BEGIN
b& DELETE FROM p WHERE k = 5
watch 100
a> DELETE FROM p WHERE k = 5
a> COMMIT
b.
c> INSERT INTO p VALUES (5, 5, 0)
c> INSERT INTO c VALUES (2, 5, NULL)
b> COMMIT

-- A row that only no longer matches stays locked, as in PostgreSQL.
a> BEGIN
a> UPDATE p SET u = 16 WHERE k = 6
b> BEGIN
b& UPDATE p SET n = n + 1 WHERE u = 6
a> COMMIT
b.
c> SELECT k FROM p WHERE k = 6 FOR SHARE NOWAIT
b> COMMIT

-- A restart releases no lock of an earlier statement, and does not undo its deletion.
b> BEGIN
b> DELETE FROM p WHERE k = 7
a> BEGIN
a> UPDATE p SET n = 1 WHERE k = 8
b& UPDATE p SET n = n + 1 WHERE k IN (7, 8) AND (SELECT n FROM p WHERE k = 8) < 5 RETURNING *
a> COMMIT
b.
c> SELECT k FROM p WHERE k = 7 FOR KEY SHARE NOWAIT
c> SELECT k FROM p WHERE k = 7 FOR SHARE NOWAIT
b> COMMIT

-- These two transactions hold the same locks and store the same version, so a check that waits
-- cannot tell them apart. PostgreSQL fails the second check with 23503.
a> BEGIN
a> SELECT k FROM p WHERE k = 9 FOR UPDATE
a> UPDATE p SET n = 0 WHERE k = 9
b> BEGIN
b& INSERT INTO c VALUES (3, 9, NULL)
a> COMMIT
b.
b> ROLLBACK
a> BEGIN
a> DELETE FROM p WHERE k = 9
a> INSERT INTO p VALUES (9, 9, 0)
b> BEGIN
b& INSERT INTO c VALUES (3, 9, NULL)
a> COMMIT
b.
b> ROLLBACK
