-- A query locks only the rows that are left after its joins, its sort and its LIMIT.
a> CREATE TABLE jobs (id INT PRIMARY KEY, queue INT, priority INT, state STRING, x INT, y INT, INDEX (x), INDEX (y))
a> CREATE TABLE queues (id INT PRIMARY KEY, paused BOOL)
a> INSERT INTO jobs SELECT g, g % 3, 100 - g, 'new', g, g FROM generate_series(1, 9) g
a> INSERT INTO queues VALUES (0, true), (1, false), (2, false)

-- Workers share a queue that has no index in its order. A SET prevents automatic retries.
a> EXPLAIN SELECT id FROM jobs WHERE state = 'new' ORDER BY priority LIMIT 2 FOR UPDATE SKIP LOCKED
a> BEGIN
b> BEGIN
a> SELECT id FROM jobs WHERE state = 'new' ORDER BY priority LIMIT 2 FOR UPDATE SKIP LOCKED
b> SELECT id FROM jobs WHERE state = 'new' ORDER BY priority LIMIT 2 FOR UPDATE SKIP LOCKED
c> SELECT * FROM (SELECT id FROM jobs ORDER BY priority LIMIT 1) first FOR UPDATE SKIP LOCKED
c> SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED
a> SET application_name = 'a'
b> UPDATE jobs SET state = 'b' WHERE id IN (6, 7)
b> COMMIT
a> UPDATE jobs SET state = 'a' WHERE id IN (8, 9)
a> COMMIT

-- A join, and an anti join.
a> BEGIN
a> SELECT j.id FROM jobs j JOIN queues q ON q.id = j.queue WHERE q.paused ORDER BY 1 FOR UPDATE OF j
b> SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED
b> SELECT j.id FROM jobs j JOIN queues q ON q.id = j.queue WHERE NOT q.paused ORDER BY 1 FOR UPDATE NOWAIT
b> SELECT j.id FROM jobs j JOIN queues q ON q.id = j.queue ORDER BY 1 FOR UPDATE NOWAIT
a> ROLLBACK
a> BEGIN
a> DELETE FROM jobs j WHERE NOT EXISTS (SELECT FROM queues q WHERE q.id = j.queue AND NOT q.paused)
b> SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED
a> ROLLBACK

-- A subquery that becomes a join with a further condition.
a> BEGIN
a> UPDATE jobs j SET x = x WHERE priority > (SELECT avg(priority) FROM jobs WHERE queue = j.queue)
b> SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED
a> ROLLBACK

-- An UPDATE with ORDER BY and LIMIT, and an index union with a further condition.
a> BEGIN
a> UPDATE jobs SET state = 'last' ORDER BY priority DESC LIMIT 1
a> SELECT id FROM jobs WHERE (x = 2 OR y = 3) AND queue = 0 FOR UPDATE
b> SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED
a> ROLLBACK

-- A worker that waits for the first job takes the next one once that is done.
a> BEGIN
a> UPDATE jobs SET state = 'a' WHERE id = 5
b> BEGIN ISOLATION LEVEL READ COMMITTED
b& SELECT id FROM jobs WHERE state = 'new' ORDER BY priority LIMIT 1 FOR UPDATE
a> COMMIT
b.
b> COMMIT
-- With an OFFSET, the rows after the page stay unlocked.
a> CREATE TABLE pages (id INT PRIMARY KEY, kind INT, rank INT, INDEX (rank))
a> INSERT INTO pages SELECT n, n % 3, -n FROM generate_series(1, 12) n
a> BEGIN
a> SELECT id FROM pages WHERE kind > 0 ORDER BY id LIMIT 3 OFFSET 0 FOR UPDATE SKIP LOCKED
a> SELECT id FROM pages@pages_rank_idx WHERE kind > 0 ORDER BY rank LIMIT 1 OFFSET 1 FOR UPDATE
b> SELECT array_agg(id) FROM (SELECT id FROM pages ORDER BY id FOR UPDATE SKIP LOCKED) free
a> COMMIT
