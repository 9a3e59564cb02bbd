-- A temporary table hides a permanent one.

SET dialect = postgresql

CREATE TABLE t (k INT PRIMARY KEY)

INSERT INTO t VALUES (1), (2)

SELECT pg_my_temp_schema()

CREATE TEMP TABLE t AS SELECT (k * 10)::INT AS k FROM t

SELECT (SELECT sum(k) FROM t) AS found, (SELECT sum(k) FROM pg_temp.t) AS temporary, (SELECT sum(k) FROM public.t) AS permanent

SELECT oid::regclass, relpersistence, relnamespace = pg_my_temp_schema() AS own FROM pg_class WHERE relname = 't' ORDER BY 2

SELECT table_type FROM information_schema.tables WHERE table_name = 't' ORDER BY 1

CREATE TEMPORARY TABLE parent (k SERIAL PRIMARY KEY, v TEXT UNIQUE)

CREATE TEMP SEQUENCE s

INSERT INTO parent (v) VALUES (nextval('s')) RETURNING *

CREATE TEMP TABLE public.x (k INT)

CREATE TEMP TABLE x (k INT REFERENCES public.t)

CREATE TABLE x (k INT REFERENCES parent)

CREATE TABLE x (k INT) ON COMMIT DROP

ALTER TABLE parent SET SCHEMA public

DROP TABLE t

SELECT sum(k) FROM t

-- ON COMMIT DELETE ROWS.

CREATE TEMP TABLE emptied (k INT PRIMARY KEY) ON COMMIT DELETE ROWS

CREATE TEMP TABLE child (k INT REFERENCES emptied) ON COMMIT DELETE ROWS

CREATE TEMP TABLE x (k INT REFERENCES emptied)

SHOW CREATE TABLE emptied

INSERT INTO emptied VALUES (1) RETURNING k

SELECT count(*) FROM emptied

BEGIN

INSERT INTO emptied VALUES (1), (2)

INSERT INTO child VALUES (1)

INSERT INTO t SELECT k + 2 FROM emptied

COMMIT

SELECT (SELECT count(*) FROM emptied) AS emptied, (SELECT count(*) FROM child) AS child, count(*) FROM t

CREATE TEMP TABLE filled ON COMMIT DELETE ROWS AS TABLE t

SELECT count(*) FROM filled

-- ON COMMIT DROP.

CREATE TEMP TABLE dropped (k INT) ON COMMIT DROP

SELECT to_regclass('dropped')

BEGIN

CREATE TEMP TABLE dropped (k SERIAL PRIMARY KEY) ON COMMIT DROP

CREATE TEMP TABLE kept (k INT REFERENCES dropped) ON COMMIT PRESERVE ROWS

INSERT INTO dropped DEFAULT VALUES

INSERT INTO kept TABLE dropped

COMMIT

SELECT k, to_regclass('dropped'), to_regclass('dropped_k_seq') FROM kept

-- DISCARD TEMP is transactional.

BEGIN

DISCARD TEMP

SELECT to_regclass('kept')

ROLLBACK

SELECT count(*) FROM kept

DISCARD TEMP

SELECT relname FROM pg_class WHERE relpersistence = 't'

-- So is the first temporary table of a session.

BEGIN

CREATE TEMP TABLE x (k INT)

ROLLBACK

SELECT to_regclass('x')

SET search_path = pg_temp, public

CREATE TABLE x (k INT)

SELECT relpersistence FROM pg_class WHERE relname = 'x'

RESET search_path

-- It does not commit the transaction around it.

SET autocommit_before_ddl = on

BEGIN

CREATE TEMP TABLE work ON COMMIT DROP AS TABLE t

DELETE FROM t WHERE k IN (TABLE work)

ROLLBACK

SELECT count(*) FROM t

-- Each database has its own temporary schema.

CREATE DATABASE d

USE d

CREATE TEMP TABLE elsewhere ON COMMIT DELETE ROWS AS SELECT 1

CREATE TEMP TABLE y (k INT) ON COMMIT DELETE ROWS

USE defaultdb

CREATE TEMP TABLE y ON COMMIT DELETE ROWS AS SELECT 1

BEGIN READ ONLY

DISCARD TEMP

ROLLBACK

DISCARD ALL

SELECT to_regclass('x')

-- A read-only transaction may write them.

CREATE TEMP TABLE scratch (n int)

BEGIN READ ONLY

INSERT INTO scratch VALUES (1)

COMMIT

SELECT n FROM scratch
