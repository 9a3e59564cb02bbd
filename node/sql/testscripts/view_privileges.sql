-- A view reads its tables with the privileges of its owner. PostgreSQL 15 has the same results.

CREATE USER alice

CREATE USER bob

GRANT CREATE ON SCHEMA public TO alice

CREATE TABLE secrets (id INT8, owner TEXT)

INSERT INTO secrets VALUES (1, 'bob'), (2, 'carol')

CREATE TYPE roots AS ENUM ('a')

CREATE VIEW all_ids AS SELECT id FROM secrets

SET ROLE bob

CREATE VIEW v AS SELECT 1

CREATE TYPE e AS ENUM ()

SELECT 'a'::roots

SET ROLE alice

CREATE VIEW own AS SELECT id FROM secrets WHERE owner = current_user

CREATE VIEW on_view AS SELECT * FROM all_ids

CREATE TYPE alices AS ENUM ('a')

SELECT * FROM own

SELECT * FROM on_view

CREATE OR REPLACE VIEW all_ids AS SELECT 1::int8 AS id

ALTER VIEW all_ids RENAME TO mine

ALTER VIEW all_ids OWNER TO alice

COMMENT ON VIEW all_ids IS 'x'

DROP VIEW all_ids

ALTER TYPE roots ADD VALUE 'b'

ALTER TYPE roots RENAME TO mine

ALTER TYPE roots OWNER TO alice

COMMENT ON TYPE roots IS 'x'

DROP TYPE roots

ALTER TYPE alices ADD VALUE 'b'

GRANT SELECT ON own TO bob

RESET ROLE

GRANT SELECT ON all_ids TO alice

SET ROLE alice

SELECT * FROM on_view ORDER BY id

RESET ROLE

GRANT SELECT ON secrets TO alice

SET ROLE bob

SELECT * FROM own

SELECT * FROM own, secrets

SELECT * FROM own FOR UPDATE

SELECT * FROM on_view

SELECT table_name, view_definition FROM information_schema.views WHERE table_schema = 'public'

RESET ROLE

ALTER VIEW own OWNER TO bob

ALTER VIEW secrets OWNER TO bob

ALTER TYPE roots OWNER TO bob

SET ROLE bob

SELECT * FROM own

ALTER TYPE roots ADD VALUE 'b'

RESET ROLE

DROP USER bob

REASSIGN OWNED BY bob TO alice

DROP OWNED BY alice

SELECT relname FROM pg_class WHERE relname IN ('own', 'on_view', 'all_ids') UNION ALL SELECT typname FROM pg_type WHERE typtype = 'e'

DROP USER alice, bob

-- Replacing a view needs its ownership and CREATE on its schema, but no USAGE.

CREATE USER carol

CREATE SCHEMA unusable

GRANT CREATE ON SCHEMA unusable TO carol

CREATE VIEW unusable.theirs AS SELECT 1 AS n

SET ROLE carol

CREATE VIEW unusable.own AS SELECT 1 AS n

CREATE OR REPLACE VIEW unusable.own AS SELECT 2 AS n

CREATE OR REPLACE VIEW unusable.theirs AS SELECT 2 AS n
