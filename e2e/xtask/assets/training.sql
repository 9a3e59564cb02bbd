-- The bulk statements of the load for profile-guided optimisation.
DROP TABLE IF EXISTS events, kinds;
CREATE TABLE kinds (id INT PRIMARY KEY, name TEXT);
CREATE TABLE events (id INT PRIMARY KEY, kind INT, amount INT, note TEXT, at TIMESTAMPTZ);
INSERT INTO kinds SELECT n, 'kind ' || n::TEXT FROM generate_series(0, 99) AS n;
INSERT INTO events SELECT n, n % 100, n % 977, md5(n::TEXT), now() FROM generate_series(1, 60000) AS n;
SELECT count(*) FROM events;
SELECT count(*) FROM events WHERE note LIKE '%abc%';
SELECT kind, count(*), sum(amount), max(at) FROM events GROUP BY kind ORDER BY kind;
SELECT count(DISTINCT amount) FROM events WHERE kind < 50;
SELECT name, avg(amount) FROM events JOIN kinds ON kinds.id = kind GROUP BY name;
SELECT * FROM events ORDER BY note;
SELECT id, rank() OVER (PARTITION BY kind ORDER BY amount) FROM events WHERE id < 10000;
UPDATE events SET amount = amount + 1 WHERE kind < 10;
DELETE FROM events WHERE id > 50000;
CREATE INDEX ON events (kind, at);
SELECT note FROM events WHERE kind = 7;
