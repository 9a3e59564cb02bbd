-- Attempts to use a right that the user lacks.

CREATE USER u

CREATE USER w

CREATE SCHEMA mine AUTHORIZATION w

CREATE TABLE secret (k TEXT PRIMARY KEY, v TEXT)

INSERT INTO secret VALUES ('bob', '42')

CREATE SEQUENCE seq START 5000

CREATE TABLE par (p INT8 PRIMARY KEY)

INSERT INTO par VALUES (1), (5)

GRANT REFERENCES ON par TO w

\connect u

-- The check is on the object that the statement then uses.

SET search_path = pg_temp, public

CREATE VIEW perms AS SELECT 1

CREATE TYPE mood AS ENUM ('a')

RESET search_path

BEGIN

SET LOCAL search_path = ''

ALTER TABLE secret UNSPLIT ALL

ROLLBACK

-- The default of a new column draws with the rights of the table's owner.

CREATE TEMP TABLE m AS SELECT 1 AS a

ALTER TABLE m ADD d INT8 DEFAULT nextval(('public.seq' || '')::REGCLASS)

\connect w

-- Stored expressions run with the rights of their owner, whoever triggers them.

CREATE SEQUENCE mine.box

CREATE VIEW mine.report AS SELECT setval('mine.box', (SELECT v::INT8 FROM public.secret)) > 0 AS ok

CREATE TABLE mine.child (p INT8 DEFAULT setval('public.seq', 5) REFERENCES public.par ON DELETE SET DEFAULT)

INSERT INTO mine.child VALUES (1)

CREATE VIEW mine.hashes AS SELECT setval('mine.box', length(rolpassword)) FROM pg_authid

\connect root

TABLE mine.hashes

TABLE mine.report

DELETE FROM par WHERE p = 1

SELECT nextval('seq')
