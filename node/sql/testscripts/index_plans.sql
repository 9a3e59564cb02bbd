-- The plans that use secondary indexes and statistics.

CREATE TABLE users (id INT PRIMARY KEY, email TEXT NOT NULL UNIQUE, team INT, age INT NOT NULL, active BOOL, bio TEXT, INDEX by_team (team, age), INDEX by_age (age DESC) STORING (bio));

CREATE TABLE teams (id INT PRIMARY KEY, name TEXT UNIQUE);

CREATE TABLE posts (id INT PRIMARY KEY, author INT NOT NULL, title TEXT, INDEX by_author (author));

CREATE INDEX by_active ON users (active);

CREATE INDEX lower_email ON users (lower(email)) WHERE team IS NOT NULL;

INSERT INTO teams SELECT i, 'team' || i FROM generate_series(1, 120) i;

INSERT INTO users SELECT i, 'U' || i, nullif(i % 121, 0), i % 80, i % 2 = 0, 'bio' FROM generate_series(1, 600) i;

INSERT INTO posts SELECT i, i % 600 + 1, 'post' FROM generate_series(1, 1000) i;

EXPLAIN SELECT * FROM users WHERE email = 'U7';

EXPLAIN SELECT id, age FROM users WHERE team = 3 AND age > 10;

EXPLAIN SELECT id FROM users WHERE team = 3 FOR UPDATE;

EXPLAIN SELECT bio FROM users ORDER BY age LIMIT 3;

EXPLAIN SELECT * FROM users ORDER BY age;

EXPLAIN SELECT * FROM users WHERE team = 3 ORDER BY age DESC LIMIT 1;

EXPLAIN SELECT * FROM users WHERE email = 'U7' OR team = 4 OR id = 9;

EXPLAIN SELECT * FROM users WHERE email = 'U7' OR bio = 'x';

EXPLAIN SELECT * FROM users WHERE email LIKE 'U12%';

EXPLAIN SELECT * FROM users WHERE lower(email) = 'u7' AND team > 0;

EXPLAIN SELECT * FROM users WHERE lower(email) = 'u7';

EXPLAIN SELECT max(age) FROM users;

EXPLAIN SELECT count(*) FROM users WHERE team IS NULL;

EXPLAIN UPDATE users SET bio = '' WHERE email = 'U7';

SELECT id FROM users WHERE email = 'U7' OR team = 4 OR id = 9 ORDER BY id DESC;

SELECT min(team), max(team) FROM users;

-- Hints.

EXPLAIN SELECT * FROM users@primary WHERE email = 'U7';

EXPLAIN SELECT * FROM users@{FORCE_INDEX=by_age} WHERE email = 'U7';

SELECT * FROM users@lower_email;

SELECT * FROM users@nothing;

-- Statistics change the choice.

EXPLAIN SELECT * FROM users WHERE active;

ANALYZE;

EXPLAIN SELECT * FROM users WHERE active;

EXPLAIN SELECT p.title, u.email FROM posts p JOIN users u ON u.id = p.author JOIN teams t ON t.id = u.team WHERE t.name = 'team3';

SELECT p.id, u.email, t.name FROM posts p JOIN users u ON u.id = p.author JOIN teams t ON t.id = u.team WHERE t.name = 'team3' ORDER BY 1;

EXPLAIN SELECT * FROM posts p JOIN users u ON u.id = p.author;

EXPLAIN ANALYZE SELECT u.id, p.id FROM users u LEFT JOIN posts p ON p.author = u.id WHERE u.email = 'U7';

EXPLAIN ANALYZE DELETE FROM posts WHERE author = 7;

SELECT count(*) FROM posts WHERE author = 7;

EXPLAIN ANALYZE SHOW TABLES;

-- A prefix of the key also finds the rows with NULL in the next column.
CREATE TABLE sparse (id INT PRIMARY KEY, a INT, b INT, INDEX up (a, b), INDEX down (a, b DESC));

INSERT INTO sparse VALUES (1, 1, NULL), (2, 1, 5), (3, 2, NULL);

SELECT id FROM sparse@up WHERE a = 1 ORDER BY id;

SELECT id FROM sparse@down WHERE a = 1 ORDER BY id;
