-- The statements that drivers and frameworks send when they connect, with each spelling of an encoding.

SET client_encoding = 'utf-8'

SET client_encoding TO '''utf-8'''

SET NAMES 'utf_8'

SET client_encoding = 'UNICODE'

SET client_encoding = sql_ascii

SHOW client_encoding

SET client_encoding = 'LATIN1'

RESET client_encoding

-- The order of day and month where a date leaves it open.

SET datestyle = 'ISO, DMY'

SELECT '13/2/2003'::date, '1/2/2003'::timestamp, '2-Jan-03'::date, 'Jan-2-03'::date, '2003-01-02'::date

SET datestyle = 'ymd'

SELECT '01/02/03'::date, '01-02-03'::date

SHOW datestyle

SET datestyle = 'ISO'

SHOW datestyle

SET datestyle = 'US'

SELECT '01/02/03'::date, '01-02-03'::date

SELECT '13/2/2003'::date

SET datestyle = 'German'

-- Intervals as ISO 8601 writes them.

SET intervalstyle = iso_8601

SELECT interval '1 year 2 mons -3 days 04:05:06.789', interval '0', interval '-1.5 seconds', interval '-100 hours 1 s', interval '-0.5 s', interval '25 hours'

SET intervalstyle = postgres

-- PostgreSQL settings that are accepted but have no effect.

SET work_mem = '8MB'

SET work_mem = 'much'

SET geqo = off

SET plan_cache_mode = force_generic_plan

SET session_replication_role = replica

SET row_security = off

SET xmloption = content

SET check_function_bodies = false

SET no_such_setting = 1

-- set_config is SET as a function.

SELECT set_config('application_name', 'by function', false), current_setting('application_name')

SHOW application_name

SELECT set_config('work_mem', 'much', false)

SELECT set_config('my.own', 'x', true), current_setting('my.own', true)

SHOW my.own

SELECT set_config('timezone', 'Asia/Tokyo', false), '2024-01-01 00:00+00'::timestamptz

SELECT '2024-01-01 00:00+00'::timestamptz

SELECT set_config('timezone', NULL, false)

SELECT set_config(NULL, 'x', false)

-- The identity of the server and the session.

SELECT version(), current_setting('server_version'), current_setting('server_version_num')

SELECT * FROM crdb_internal.node_build_info

SELECT crdb_internal.increment_feature_counter('some framework')

-- Names to object ids, and back.

CREATE TABLE things (id INT PRIMARY KEY, price DECIMAL(10,2), at TIMESTAMPTZ)

SELECT to_regtype('integer'), to_regtype('int4[]'), to_regtype('nope'), to_regclass('things'), to_regclass('public.things'), to_regclass('nothing'), to_regnamespace('pg_catalog'), to_regnamespace('x')

SELECT 'array_in'::regproc, 'pg_catalog.date_recv'::regproc, 0::regproc

SELECT 'no_such_function'::regproc

SELECT pg_size_pretty(n) FROM (VALUES (0), (10239), (10240), (10751), (10752), (-10240), (10485247), (10485248), (1099511627776), (9223372036854775807)) AS v (n)

SELECT pg_advisory_unlock_all()

-- Types and the functions that read them, as drivers look them up.

SELECT oid, typname, typtype, typelem, typinput, typreceive, typalign FROM pg_type WHERE typname IN ('int4', '_int4', 'timestamptz', 'numeric', 'jsonb') ORDER BY typname

SELECT t.typname FROM pg_type t WHERE t.typinput = 'array_in'::regproc ORDER BY 1 LIMIT 3

SELECT t.typname, p.proname FROM pg_type t JOIN pg_proc p ON p.oid = t.typreceive WHERE t.typname IN ('uuid', '_uuid') ORDER BY 1

SELECT proname, provolatile, prorettype::regtype FROM pg_proc WHERE proname IN ('now', 'random', 'lower') ORDER BY 1

-- Catalog tables that exist but are always empty.

SELECT (SELECT count(*) FROM pg_sequence), (SELECT count(*) FROM pg_opclass), (SELECT count(*) FROM pg_views), (SELECT count(*) FROM pg_depend), (SELECT count(*) FROM information_schema.sequences), (SELECT count(*) FROM information_schema.referential_constraints)

SELECT spcname FROM pg_tablespace

SELECT usename, usesuper FROM pg_user

SELECT usename, application_name, state, starts_with('SEL', rtrim(left(query, 3), '…')) FROM pg_stat_activity

SELECT column_name, data_type, numeric_precision, numeric_precision_radix, numeric_scale, datetime_precision, is_identity, is_generated, is_updatable FROM information_schema.columns WHERE table_name = 'things' ORDER BY ordinal_position

SELECT table_name, column_name, constraint_name FROM information_schema.constraint_column_usage

SELECT constraint_name, is_deferrable, initially_deferred FROM information_schema.table_constraints

SELECT pg_try_advisory_lock(1)
