-- The tables that qualified names stand for. The results of `postgresql15` are PostgreSQL's.

SET dialect = postgresql15

CREATE SCHEMA auth

CREATE TABLE public.users (id int, name text)

CREATE TABLE auth.users (uid int, secret text)

CREATE VIEW named AS SELECT name FROM public.users

INSERT INTO public.users VALUES (1, 'ann'), (2, 'bob'), (3, 'cy'), (4, 'di') RETURNING public.users.*

INSERT INTO auth.users VALUES (1, 'x')

-- The schema of a wildcard counts.
SELECT public.users.* FROM public.users JOIN auth.users ON uid = id

SELECT x.* FROM auth.users, LATERAL (SELECT auth.users.* FROM public.users WHERE id = 3) x

SELECT public.named.* FROM named ORDER BY 1 LIMIT 1

SELECT count(*) FROM (SELECT pg_catalog.pg_namespace.* FROM pg_namespace WHERE nspname = 'auth') x

SELECT auth.users.* FROM public.users

SELECT users.* FROM public.users, auth.users

SELECT users FROM public.users, auth.users

-- A table hides the outer ones of its name.
DELETE FROM users WHERE id IN (SELECT users.id FROM auth.users)

SELECT (SELECT (SELECT u.id) FROM auth.users u) FROM users u

SELECT id FROM public.users WHERE id IN (SELECT public.users.id FROM auth.users WHERE uid = id)

-- The clauses after parentheses are those of the query inside.
(SELECT id FROM users LIMIT 2) ORDER BY id DESC

((SELECT id FROM users ORDER BY id LIMIT 2)) OFFSET 1

(SELECT id FROM users WHERE id < 3 UNION SELECT 9 LIMIT 2) ORDER BY 1 DESC

((SELECT id FROM users ORDER BY id LIMIT 1) UNION ALL SELECT 9) ORDER BY 1 DESC

((SELECT id FROM users LIMIT 2)) LIMIT 1

CREATE SCHEMA nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn

CREATE SEQUENCE nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn.nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn

SELECT nextval('nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn.nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn') AS n, to_regnamespace('nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn') IS NOT NULL AS found

SELECT length(set_config('search_path', 'nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn', false)) > 0 AS done

SELECT to_regclass('nnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnnn') IS NOT NULL AS found

RESET search_path

CREATE SEQUENCE é START 100

SELECT to_regclass('É') IS NULL AS missing

CREATE SEQUENCE É

CREATE TABLE drawn (n int8 DEFAULT nextval('É') + nextval('é'))

INSERT INTO drawn DEFAULT VALUES RETURNING n

ALTER SEQUENCE É RENAME TO capital

INSERT INTO drawn DEFAULT VALUES RETURNING n

-- A released dialect follows the schema too, unless no table has it.
SET dialect = cockroachdb

SELECT public.users.* FROM public.users JOIN auth.users ON uid = id

SELECT auth.u.* FROM auth.users u
