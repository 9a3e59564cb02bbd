-- Roles, their attributes and their members. `\connect USER [DATABASE]` logs in.

SHOW USERS

CREATE USER alice WITH PASSWORD 'secret' CREATEDB VALID UNTIL '2030-01-01'

CREATE ROLE readers

CREATE USER bob NOSUPERUSER INHERIT CONNECTION LIMIT -1 IN ROLE readers

CREATE USER "Carol O'Neil" CREATEROLE PASSWORD ''

CREATE USER alice

CREATE USER IF NOT EXISTS alice NOLOGIN

CREATE USER node

CREATE USER public

CREATE USER pg_monitor

CREATE USER ''

CREATE USER dave SUPERUSER

CREATE USER dave LOGIN NOLOGIN

CREATE USER dave PASSWORD 'SCRAM-SHA-256$oops'

CREATE USER dave PASSWORD 'md50123456789abcdef0123456789abcdef'

CREATE USER dave VALID UNTIL 'soon'

CREATE USER dave PASSWORD secret

ALTER USER dave LOGIN

ALTER USER IF EXISTS dave LOGIN

ALTER USER root NOLOGIN

ALTER ROLE admin LOGIN

ALTER USER bob RENAME TO rob

SHOW ROLES

SELECT rolname, rolsuper, rolcreaterole, rolcreatedb, rolcanlogin, rolvaliduntil, rolpassword FROM pg_roles

SELECT rolname, left(rolpassword, 19) FROM pg_authid

SELECT usename, usesuper, passwd FROM pg_user

-- Membership.

GRANT readers TO alice WITH ADMIN OPTION

GRANT readers TO alice

GRANT alice TO readers

GRANT readers TO readers

GRANT readers TO public

REVOKE alice FROM bob

REVOKE admin FROM root

SHOW GRANTS ON ROLE

SELECT pg_get_userbyid(roleid) AS role, pg_get_userbyid(member) AS member, admin_option FROM pg_auth_members

SELECT pg_has_role('bob', 'readers', 'member') AS a, pg_has_role('bob', 'readers', 'member with admin option') AS b, pg_has_role('bob', 'alice', 'usage') AS c, pg_has_role('alice', 'member') AS d

GRANT SYSTEM VIEWJOB, VIEWACTIVITY TO readers

GRANT SYSTEM VIEWEVERYTHING TO readers

SHOW SYSTEM GRANTS FOR bob

-- SET ROLE.

\connect bob

SELECT * FROM information_schema.enabled_roles

SELECT * FROM information_schema.applicable_roles

SET ROLE alice

SET ROLE nosuch

SET ROLE readers

RESET ALL

SELECT current_user, session_user, current_setting('role') AS role, current_setting('is_superuser') AS super

DISCARD ALL

BEGIN

SET LOCAL ROLE readers

COMMIT

SELECT current_user

ALTER USER bob PASSWORD 'new'

ALTER USER bob VALID UNTIL 'infinity'

\connect root

BEGIN

SET ROLE bob

CREATE TABLE t (k INT)

ROLLBACK

SHOW is_superuser

BEGIN

SET LOCAL ROLE alice

CREATE DATABASE mine

ROLLBACK

SET ROLE alice

CREATE DATABASE mine

ALTER DATABASE mine SET role = root

SET ROLE NONE

-- DROP ROLE.

GRANT CREATE ON SCHEMA public TO alice

DROP USER alice

DROP USER root

DROP USER IF EXISTS dave

DROP DATABASE mine

DROP OWNED BY alice

DROP ROLE alice, readers

SHOW USERS

\connect alice

SELECT 1

\connect root

SELECT "eventType", info::JSONB->>'User' AS who, info::JSONB->>'ClientAddress' AS address, info::JSONB->>'Statement' AS statement FROM system.eventlog ORDER BY 1, 4
