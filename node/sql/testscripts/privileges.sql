-- Privileges and owners. `\connect USER [DATABASE]` logs in.

CREATE USER alice

CREATE USER bob

CREATE USER carol

CREATE DATABASE shop OWNER alice

CREATE DATABASE legacy OWNER postgres

SELECT database_name, owner FROM [SHOW DATABASES]

\connect alice shop

CREATE DATABASE other

CREATE TABLE defaultdb.t (k INT)

CREATE TABLE parent (k INT PRIMARY KEY, secret STRING UNIQUE, n INT CHECK (n > 0))

CREATE TABLE child (id INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, k INT REFERENCES parent ON DELETE CASCADE)

CREATE SEQUENCE s

CREATE TABLE numbered (n INT DEFAULT nextval('s'))

INSERT INTO parent VALUES (1, 'a', 1), (2, 'b', 2)

ANALYZE parent

GRANT INSERT ON child, numbered TO bob

GRANT UPDATE, DELETE, TRUNCATE ON parent TO bob

GRANT USAGE ON parent TO bob

GRANT SELECT ON parent TO public WITH GRANT OPTION

GRANT SELECT ON parent TO nosuch

GRANT SELECT ON SEQUENCE parent TO bob

GRANT USAGE ON SCHEMA nosuch TO bob

SHOW GRANTS

SELECT relname, pg_get_userbyid(relowner) AS owner, relacl FROM pg_class WHERE relkind IN ('r', 'S')

-- The query of psql's \dp.
SELECT n.nspname, c.relname, pg_catalog.array_to_string(c.relacl, E'\n') AS acl,
  pg_catalog.array_to_string(ARRAY(
    SELECT attname || E':\n  ' || pg_catalog.array_to_string(attacl, E'\n  ')
    FROM pg_catalog.pg_attribute a
    WHERE attrelid = c.oid AND NOT attisdropped AND attacl IS NOT NULL
  ), E'\n') AS columns
FROM pg_catalog.pg_class c LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r','v','m','S','f','p') AND n.nspname !~ '^pg_' AND pg_catalog.pg_table_is_visible(c.oid)
ORDER BY 1, 2

-- An identity column needs no privilege on its sequence, and another default does.

\connect bob shop

INSERT INTO child (k) VALUES (1), (2)

SELECT lastval()

INSERT INTO numbered VALUES (DEFAULT), (DEFAULT)

-- Errors show no values of a table that the user may not read.

INSERT INTO child (k) VALUES (3)

UPDATE parent SET n = 0

UPDATE parent SET secret = 'same'

UPDATE parent SET k = 7 LIMIT 1

-- A cascade needs no privilege on the referencing table, but TRUNCATE does.

TRUNCATE parent CASCADE

DELETE FROM parent LIMIT 1

SHOW TABLES

SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'

SELECT grantor, grantee, table_name, privilege_type, is_grantable FROM information_schema.table_privileges

SELECT reltuples FROM pg_class WHERE relname = 'parent'

SELECT sequencename, sequenceowner, last_value FROM pg_sequences

SELECT has_table_privilege('parent', 'select') AS a, has_table_privilege('parent', 'SELECT, UPDATE') AS b, has_table_privilege('parent', 'update with grant option') AS c, has_table_privilege('alice', 'parent'::REGCLASS, 'select') AS d, has_table_privilege('pg_class', 'select') AS e, has_table_privilege('pg_authid', 'select') AS f, has_table_privilege(99999, 'select') AS g

SELECT has_sequence_privilege('s', 'usage') AS a, has_schema_privilege('public', 'usage') AS b, has_schema_privilege('public', 'create') AS c, has_database_privilege('shop', 'connect') AS d, has_database_privilege('shop', 'create') AS e, has_column_privilege('parent', 'k', 'update') AS f

SELECT has_table_privilege('parent', 'connect')

GRANT UPDATE ON parent TO carol

-- Grant options.

\connect alice shop

SELECT count(*) FROM child

UPDATE parent SET n = 0

GRANT SELECT ON ALL TABLES IN SCHEMA public TO bob WITH GRANT OPTION

\connect bob shop

GRANT SELECT, UPDATE ON parent TO carol

\connect alice shop

SELECT relacl FROM pg_class WHERE relname = 'parent'

REVOKE SELECT ON parent FROM bob

REVOKE GRANT OPTION FOR SELECT ON parent FROM bob CASCADE

SHOW GRANTS ON parent

REVOKE DELETE ON parent FROM alice

DELETE FROM parent

-- The schema and the database guard their objects.

REVOKE USAGE ON SCHEMA public FROM public

\connect bob shop

SELECT * FROM child

\connect alice shop

GRANT USAGE, CREATE ON SCHEMA public TO bob

REVOKE ALL ON DATABASE shop FROM public

SELECT datname, datacl FROM pg_database WHERE datname = 'shop'

SELECT nspname, pg_get_userbyid(nspowner) AS owner, nspacl FROM pg_namespace WHERE nspname = 'public'

\connect bob shop

\connect bob

SELECT * FROM shop.child

SELECT count(*) FROM shop.pg_catalog.pg_class

USE shop

-- Default privileges.

\connect alice shop

GRANT CONNECT ON DATABASE shop TO bob

ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT ON TABLES TO carol

ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT USAGE ON SEQUENCES TO carol

ALTER DEFAULT PRIVILEGES REVOKE INSERT ON TABLES FROM carol

ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO carol

SELECT pg_get_userbyid(defaclrole) AS role, defaclobjtype, defaclacl FROM pg_default_acl

CREATE TABLE later (id INT GENERATED ALWAYS AS IDENTITY, v INT NOT NULL)

-- A rewrite and a TRUNCATE keep the privileges.

ALTER TABLE later ADD PRIMARY KEY (v)

TRUNCATE later

SHOW GRANTS ON later, later_id_seq

-- Owners.

ALTER TABLE later OWNER TO bob

\connect root shop

ALTER SEQUENCE later_id_seq OWNER TO bob

ALTER TABLE later OWNER TO bob

ALTER TABLE IF EXISTS nosuch OWNER TO bob

ALTER DATABASE system OWNER TO bob

SHOW GRANTS ON later, later_id_seq

DROP USER carol

REASSIGN OWNED BY alice TO carol

SHOW TABLES

SHOW SCHEMAS

DROP OWNED BY bob, alice

DROP USER alice, bob

SHOW GRANTS

DROP OWNED BY root
