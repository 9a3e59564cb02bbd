-- Workers that skip each other's rows do not fail each other. A SET between the statements keeps
-- the gateway from retrying a transaction automatically.
a> CREATE TABLE jobs (id INT PRIMARY KEY, state STRING)
a> INSERT INTO jobs VALUES (1, 'new'), (2, 'new'), (3, 'new')
a> BEGIN
b> BEGIN
c> BEGIN
a> SELECT id FROM jobs WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
b> SELECT id FROM jobs WHERE state = 'new' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
c> SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
a> SELECT locktype, relation::regclass, mode, granted, count(pid) FROM pg_locks GROUP BY 1, 2, 3, 4
a> SET application_name = 'a'
c> SET application_name = 'c'
b> UPDATE jobs SET state = 'b' WHERE id = 2
b> COMMIT
a> UPDATE jobs SET state = 'a' WHERE id = 1
a> COMMIT
c> UPDATE jobs SET state = 'c' WHERE id = 3
c> COMMIT
a> TABLE jobs
