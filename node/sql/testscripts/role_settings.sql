-- The defaults and the connection limits of roles.

CREATE USER alice CONNECTION LIMIT 5

CREATE USER bob CONNECTION LIMIT 0

CREATE ROLE team

CREATE DATABASE d

ALTER ROLE alice CONNECTION LIMIT -2

ALTER ROLE ALL SET extra_float_digits = 2

ALTER ROLE ALL SET idle_session_timeout = '1h'

ALTER ROLE ALL IN DATABASE d SET idle_session_timeout = '2h'

ALTER ROLE ALL IN DATABASE d SET application_name = 'of d'

ALTER ROLE alice SET idle_session_timeout = '3h'

ALTER ROLE alice IN DATABASE d SET idle_session_timeout = '4h'

ALTER ROLE alice SET role = team

ALTER ROLE alice SET idle_session_timeout = 'soon'

ALTER ROLE alice SET missing = 1

ALTER ROLE alice SET database = d

ALTER ROLE alice IN DATABASE missing RESET ALL

SELECT rolname, rolconnlimit, rolconfig FROM pg_roles WHERE rolcanlogin ORDER BY 1

SELECT datname, rolname, setconfig FROM pg_db_role_setting
  LEFT JOIN pg_database d ON d.oid = setdatabase LEFT JOIN pg_roles r ON r.oid = setrole ORDER BY 1, 2

SHOW USERS

\connect bob

\connect alice d

SELECT current_user, current_setting('idle_session_timeout'), current_setting('extra_float_digits'), current_setting('application_name')

ALTER ROLE bob SET lock_timeout = 1

ALTER ROLE ALL RESET ALL

ALTER ROLE alice CONNECTION LIMIT -1

ALTER ROLE CURRENT_USER IN DATABASE d RESET idle_session_timeout

\connect root

GRANT team TO alice

ALTER ROLE alice SET app.tenant = 7

\connect alice d

DISCARD ALL

SET app.tenant = 8

RESET app.tenant

SHOW app.tenant

SELECT current_user, current_setting('idle_session_timeout')

\connect root

-- The predefined roles.

CREATE TABLE t (k INT8)

GRANT pg_read_all_data, pg_monitor TO team

DROP ROLE pg_monitor

SET ROLE team

SELECT count(*) FROM t

INSERT INTO t VALUES (1)

SELECT count(*) > 0 FROM crdb_internal.cluster_settings

SELECT count(*) FROM pg_authid

SELECT pg_cancel_backend(12345), pg_terminate_backend(12345), pg_terminate_backend(NULL)
