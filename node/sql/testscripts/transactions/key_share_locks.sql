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

-- A statement that has run again gives up the row lock of its first attempt, too.
d> SET dialect = postgresql15
a> CREATE TABLE r (k INT PRIMARY KEY, u INT UNIQUE, name TEXT, n INT)
a> INSERT INTO r SELECT g, g, 'n' || g, 0 FROM generate_series(1, 1200) g
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> SELECT k FROM r WHERE k = 20 FOR KEY SHARE
b> BEGIN ISOLATION LEVEL READ COMMITTED
b> UPDATE r SET n = n + 1 WHERE k = 20
d> BEGIN ISOLATION LEVEL READ COMMITTED
d& DELETE FROM r WHERE name = 'n20' RETURNING n
b> COMMIT
watch 100
a> UPDATE r SET n = n + 1 WHERE k = 20
a> SET application_name = 'not run again'
a> COMMIT
d.
d> COMMIT

-- An upsert that waits for one key lock after another does not run out of retries.
e> SET dialect = postgresql15
e> BEGIN ISOLATION LEVEL READ COMMITTED
e> SELECT k FROM r WHERE k = 1 FOR KEY SHARE
f> SET dialect = postgresql15
f> BEGIN ISOLATION LEVEL READ COMMITTED
f> SELECT k FROM r WHERE k = 2 FOR KEY SHARE
g> SET dialect = postgresql15
g> BEGIN ISOLATION LEVEL READ COMMITTED
g> SELECT k FROM r WHERE k = 3 FOR KEY SHARE
h> SET dialect = postgresql15
h> BEGIN ISOLATION LEVEL READ COMMITTED
h> SELECT k FROM r WHERE k = 4 FOR KEY SHARE
i> SET dialect = postgresql15
i> BEGIN ISOLATION LEVEL READ COMMITTED
i> SELECT k FROM r WHERE k = 5 FOR KEY SHARE
j> SET dialect = postgresql15
j> BEGIN ISOLATION LEVEL READ COMMITTED
j> SELECT k FROM r WHERE k = 6 FOR KEY SHARE
k> SET dialect = postgresql15
k> BEGIN ISOLATION LEVEL READ COMMITTED
k> SELECT k FROM r WHERE k = 7 FOR KEY SHARE
l> SET dialect = postgresql15
l> BEGIN ISOLATION LEVEL READ COMMITTED
l> SELECT k FROM r WHERE k = 8 FOR KEY SHARE
m> SET dialect = postgresql15
m> BEGIN ISOLATION LEVEL READ COMMITTED
m> SELECT k FROM r WHERE k = 9 FOR KEY SHARE
n> SET dialect = postgresql15
n> BEGIN ISOLATION LEVEL READ COMMITTED
n> SELECT k FROM r WHERE k = 10 FOR KEY SHARE
o> SET dialect = postgresql15
o> BEGIN ISOLATION LEVEL READ COMMITTED
o> SELECT k FROM r WHERE k = 11 FOR KEY SHARE
p> SET dialect = postgresql15
p> BEGIN ISOLATION LEVEL READ COMMITTED
p> SELECT k FROM r WHERE k = 12 FOR KEY SHARE
d> BEGIN ISOLATION LEVEL READ COMMITTED
d& INSERT INTO r (k, u) SELECT g, -g FROM generate_series(1, 12) g ON CONFLICT (k) DO UPDATE SET u = excluded.u
e> COMMIT
watch 30
f> COMMIT
watch 30
g> COMMIT
watch 30
h> COMMIT
watch 30
i> COMMIT
watch 30
j> COMMIT
watch 30
k> COMMIT
watch 30
l> COMMIT
watch 30
m> COMMIT
watch 30
n> COMMIT
watch 30
o> COMMIT
watch 30
p> COMMIT
d.
d> COMMIT

-- A cursor cannot run again, so an update of a row that it has yet to read must not fail it.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> DECLARE wide CURSOR FOR SELECT k, repeat(name, 1000) FROM r FOR KEY SHARE
a> MOVE 1 IN wide
b> UPDATE r SET n = n + 1 WHERE k = 1200
a> MOVE ALL IN wide
a> COMMIT

-- An older NO ACTION key refuses a deletion before a cascade waits, unless it is deferred.
a> CREATE TABLE kept (k INT PRIMARY KEY, r INT REFERENCES r DEFERRABLE)
a> CREATE TABLE part (k INT PRIMARY KEY, r INT REFERENCES r ON DELETE CASCADE)
a> INSERT INTO kept VALUES (1, 1)
a> INSERT INTO part VALUES (1, 1)
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> SELECT k FROM part FOR UPDATE
b> DELETE FROM r WHERE k = 1
b> BEGIN ISOLATION LEVEL READ COMMITTED
b> SET CONSTRAINTS ALL DEFERRED
b& DELETE FROM r WHERE k = 1
a> COMMIT
b.
b> DELETE FROM kept
b> COMMIT

-- A parent's deletion waits for that of its child, also without an index, and if it is deferred.
a> CREATE TABLE owner (k INT PRIMARY KEY)
a> CREATE TABLE pet (k INT PRIMARY KEY, o INT REFERENCES owner DEFERRABLE)
a> INSERT INTO owner VALUES (1), (2), (3)
a> INSERT INTO pet VALUES (1, 1), (2, 2), (3, 3)
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> DELETE FROM pet WHERE k = 1
b& DELETE FROM owner WHERE k = 1
a> COMMIT
b.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> DELETE FROM pet WHERE k = 2
b& DELETE FROM owner WHERE k = 2
a> ROLLBACK
b.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> DELETE FROM pet WHERE k = 3
b> BEGIN ISOLATION LEVEL READ COMMITTED
b> SET CONSTRAINTS ALL DEFERRED
b> DELETE FROM owner WHERE k = 3
b& COMMIT
a> COMMIT
b.
b> TABLE owner

-- An older ON CONFLICT that waits for a row does not block the commit that frees its unique value.
a> CREATE TABLE jobs (k INT PRIMARY KEY, u INT, v INT, UNIQUE (u) INCLUDE (v))
a> INSERT INTO jobs VALUES (1, 1, 0)
b> BEGIN ISOLATION LEVEL READ COMMITTED
b> SELECT 1
advance 10
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> UPDATE jobs SET u = 9 WHERE k = 1 RETURNING *
b& INSERT INTO jobs VALUES (2, 1, 5) ON CONFLICT (u) DO NOTHING
a> COMMIT
b.
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> UPDATE jobs SET v = v + 1 WHERE k = 1 RETURNING *
b& INSERT INTO jobs VALUES (3, 9, 5) ON CONFLICT (u) DO UPDATE SET v = jobs.v + 10
a> COMMIT
b.
b> COMMIT
b> BEGIN ISOLATION LEVEL READ COMMITTED
a> BEGIN ISOLATION LEVEL READ COMMITTED
a> DELETE FROM jobs WHERE k = 2
b& INSERT INTO jobs VALUES (4, 1, 5) ON CONFLICT (u) DO NOTHING
a> ROLLBACK
b.
a> UPDATE jobs SET u = 2 WHERE k = 2
b> COMMIT
a> SELECT * FROM jobs ORDER BY k
