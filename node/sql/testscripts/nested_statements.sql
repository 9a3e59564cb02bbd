-- Statements that run within another, through crdb_internal.execute.

CREATE TABLE t (k INT PRIMARY KEY, v TEXT)

CREATE TABLE log (k INT PRIMARY KEY, note TEXT)

INSERT INTO t VALUES (1, 'one'), (2, 'two'), (3, NULL)

-- A query with parameters, and one for each row.
SELECT crdb_internal.execute('SELECT k, v FROM t WHERE k >= $1 ORDER BY k', 2)

SELECT tablename, crdb_internal.execute('SELECT count(*) FROM ' || quote_ident(tablename))
FROM pg_tables WHERE schemaname = 'public' ORDER BY 1

SELECT name, crdb_internal.execute('SELECT count(*) FROM ' || quote_ident(name)) -> 'rows' -> 0
FROM (VALUES ('t'), ('log')) tables (name)

SELECT crdb_internal.execute(NULL), crdb_internal.execute('SELECT $1 IS NULL AS n', NULL)

-- Writes are part of the enclosing statement, and see those of earlier nested ones.
SELECT k, crdb_internal.execute('INSERT INTO log SELECT $1, count(*) FROM log RETURNING note', k)
FROM t ORDER BY k

UPDATE t SET v = crdb_internal.execute('DELETE FROM log WHERE k >= $1', k) ->> 'count' WHERE k = 2

SELECT crdb_internal.execute('INSERT INTO log VALUES (10 + $1, (1 / (3 - $1))::TEXT)', k) FROM t

SELECT (SELECT crdb_internal.execute('INSERT INTO log SELECT 20 + k, 1 / (3 - k) FROM t'))
FROM t WHERE k > 100

SELECT crdb_internal.execute('INSERT INTO log VALUES (1)')

BEGIN

SAVEPOINT s

SELECT crdb_internal.execute('DELETE FROM log')

ROLLBACK TO s

COMMIT

TABLE log

EXPLAIN SELECT crdb_internal.execute('DELETE FROM log')

SELECT crdb_internal.execute('SELECT statement_timestamp() = $1 AS same', statement_timestamp())

-- A table that an enclosing statement uses cannot be written.
SELECT crdb_internal.execute('INSERT INTO t VALUES ($1 + 10)', k) FROM t

-- Only one query or write, with all its parameters.
SELECT crdb_internal.execute('COMMIT')

SELECT crdb_internal.execute('DROP TABLE log')

SELECT crdb_internal.execute('SELECT 1; SELECT 2')

SELECT crdb_internal.execute('SELECT * FROM t AS OF SYSTEM TIME ''-1s''')

SELECT crdb_internal.execute('SELECT $2::INT + $1', 1)

SELECT crdb_internal.execute('SELECT missing')

BEGIN READ ONLY

SELECT crdb_internal.execute('DELETE FROM log')

ROLLBACK

-- The depth is limited.
SELECT length(crdb_internal.execute(q, q, 31)::TEXT) > 0
FROM (VALUES ('SELECT CASE WHEN $2 > 0 THEN crdb_internal.execute($1, $1, $2 - 1) -> ''count'' END')) v (q)

SELECT crdb_internal.execute(q, q) FROM (VALUES ('SELECT crdb_internal.execute($1, $1)')) v (q)

-- A deferred constraint is checked at the commit.
CREATE TABLE child (k INT REFERENCES log DEFERRABLE INITIALLY DEFERRED)

BEGIN

SELECT crdb_internal.execute('INSERT INTO child VALUES (7)')

INSERT INTO log VALUES (7)

COMMIT

SELECT crdb_internal.execute('INSERT INTO child VALUES (8)')

TABLE child

-- A cursor runs them when it is declared.
BEGIN

DECLARE c CURSOR FOR SELECT crdb_internal.execute('SELECT $1 AS k', k) FROM t ORDER BY k

FETCH 2 FROM c

COMMIT

-- The privileges are those of the current user, so no stored expression may call it.
CREATE ROLE reader

GRANT SELECT ON t TO reader

SET ROLE reader

SELECT crdb_internal.execute('SELECT count(*) FROM t')

SELECT crdb_internal.execute('DELETE FROM log')

RESET ROLE

CREATE VIEW v AS SELECT crdb_internal.execute('DELETE FROM log')

CREATE TABLE d (j JSONB DEFAULT crdb_internal.execute('DELETE FROM log'))

ALTER TABLE t ADD COLUMN j JSONB DEFAULT crdb_internal.execute('DELETE FROM log')

ALTER TABLE t ADD CHECK (crdb_internal.execute('DELETE FROM log') IS NULL)

CREATE POLICY p ON t USING (crdb_internal.execute('DELETE FROM log') IS NULL)

ALTER TABLE t ALTER v TYPE JSONB USING crdb_internal.execute('DELETE FROM log')
