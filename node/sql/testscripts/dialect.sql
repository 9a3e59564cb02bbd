-- The differences between the dialects.

SHOW dialect;

CREATE TABLE c (id SERIAL PRIMARY KEY, n INTEGER);

SET dialect = postgresql;

SELECT version() LIKE 'PostgreSQL %', pg_typeof(1::integer), current_setting('default_int_size');

CREATE TABLE p (id SERIAL PRIMARY KEY, big BIGSERIAL, n INTEGER);

INSERT INTO p (n) VALUES (2), (NULL), (1) RETURNING *;

INSERT INTO p (n) VALUES (3000000000);

INSERT INTO c (n) VALUES (3000000000) RETURNING id > 1000000, n;

CREATE INDEX ON p (n);

SELECT n FROM p ORDER BY n;

SELECT n FROM p ORDER BY n DESC LIMIT 2;

SELECT array_agg(n ORDER BY n) FROM p;

SELECT id, rank() OVER (ORDER BY n) FROM p ORDER BY id;

EXPLAIN SELECT * FROM p ORDER BY id DESC LIMIT 1;

CREATE INDEX p_n_idx ON c (n);

SET dialect = cockroachdb;

SELECT n FROM p ORDER BY n;

CREATE INDEX p_n_idx ON c (n);

DROP INDEX p_n_idx;

DROP INDEX c@p_n_idx;

SET dialect = oracle;

-- A default works from another database.

CREATE DATABASE other;

SET database = other;

INSERT INTO defaultdb.p (n) VALUES (7) RETURNING id;

ALTER DATABASE other SET dialect = postgresql;

ALTER DATABASE other SET dialect = oracle;

ALTER DATABASE other SET nothing = 1;

ALTER DATABASE missing SET dialect = postgresql;

ALTER DATABASE other RESET ALL;

-- The name of a type follows the dialect at once, without a change of the catalog.

SET dialect = cockroachdb;

SELECT 'integer'::regtype::oid;

SET dialect = postgresql;

SELECT 'integer'::regtype::oid;
