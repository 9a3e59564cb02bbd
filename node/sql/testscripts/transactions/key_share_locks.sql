-- In postgresql15 a foreign key check and an update of the parent's other columns do not wait.
a> SET dialect = postgresql15
b> SET dialect = postgresql15
a> CREATE TABLE p (k INT PRIMARY KEY, u INT UNIQUE, n INT)
a> CREATE TABLE c (k INT PRIMARY KEY, p INT REFERENCES p, u INT REFERENCES p (u))
a> CREATE INDEX ON c (p)
a> CREATE INDEX ON c (u)
a> INSERT INTO p VALUES (1, 1, 0), (2, 2, 0), (3, 3, 0), (4, 4, 0)
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> INSERT INTO c VALUES (1, 1, 1)
b> UPDATE p SET n = n + 1, u = u
b> BEGIN ISOLATION LEVEL READ COMMITTED
b> SELECT n FROM p WHERE k = 1 FOR NO KEY UPDATE
a> INSERT INTO c VALUES (2, 1, 1)
a> SET application_name = 'not run again'
a> COMMIT
b> COMMIT

-- FOR UPDATE waits without its row lock, so the holder can still update the row.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> SELECT k FROM p WHERE k = 2 FOR KEY SHARE
b> BEGIN ISOLATION LEVEL READ COMMITTED
b> SELECT k FROM p WHERE k IN (2, 3) FOR UPDATE SKIP LOCKED
b& SELECT n FROM p WHERE k = 2 FOR UPDATE
a> UPDATE p SET n = 10 WHERE k = 2
a> COMMIT
b.
a> SELECT k FROM p WHERE k = 2 FOR KEY SHARE NOWAIT
b> COMMIT

-- A change of the referenced key waits for the check, and a check for a deletion.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> INSERT INTO c VALUES (3, NULL, 2)
b> BEGIN ISOLATION LEVEL READ COMMITTED
b& UPDATE p SET u = 20 WHERE k = 2
a> COMMIT
b.
b> ROLLBACK
b> BEGIN ISOLATION LEVEL READ COMMITTED
b> DELETE FROM p WHERE k = 3
a> BEGIN ISOLATION LEVEL READ COMMITTED
a& INSERT INTO c VALUES (4, 3, NULL)
b> COMMIT
a.
a> ROLLBACK

-- Another dialect takes no key lock, so the commit finds that the parent is gone.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> INSERT INTO c VALUES (5, 4, NULL)
c> DELETE FROM p WHERE k = 4
a> COMMIT
c> TABLE c
