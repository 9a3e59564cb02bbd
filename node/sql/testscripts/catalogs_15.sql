-- The catalogs of the dialect postgresql15.

SELECT datlocprovider FROM pg_database

SELECT count(*) FROM pg_stat_user_tables

CREATE DATABASE bytes TEMPLATE template0 LOCALE 'POSIX' LC_CTYPE 'C.utf8'

SELECT datcollate, datctype FROM pg_database WHERE datname = 'bytes'

SET dialect = postgresql15

SHOW server_version_num

SELECT datname, datcollate, datctype, datlocprovider, daticulocale FROM pg_database WHERE datname IN ('bytes', 'postgres') ORDER BY 1

CREATE DATABASE english LC_COLLATE 'en_US.UTF-8'

SELECT collname, collprovider, collisdeterministic, collcollate FROM pg_collation WHERE collprovider <> 'i' ORDER BY oid

SELECT name, unit, context, vartype, source, min_val, enumvals, boot_val FROM pg_settings WHERE name IN ('bytea_output', 'lock_timeout', 'max_identifier_length') ORDER BY 1

SELECT attname FROM pg_attribute WHERE attrelid = 'pg_database'::regclass AND attnum > 12 ORDER BY attnum

SELECT schemaname, tablename FROM pg_tables WHERE tablename IN ('pg_extension', 'pg_locks')

SELECT name, abbrev, utc_offset, is_dst FROM pg_timezone_names WHERE name = 'Asia/Kolkata'

-- A view keeps the columns of its dialect.

CREATE VIEW providers AS SELECT datlocprovider, numbackends > 0 AS is_used FROM pg_database JOIN pg_stat_database ON datid = oid WHERE oid = 1

SET dialect = cockroachdb

SELECT * FROM providers

SET dialect = postgresql15

-- Statistics.

CREATE TABLE t (id serial PRIMARY KEY, n int)

CREATE INDEX ON t (n, n)

INSERT INTO t (n) SELECT nullif(i % 4, 0) FROM generate_series(1, 40) AS i

ANALYZE t

SELECT relname, seq_scan, n_live_tup, last_analyze IS NOT NULL AS is_analyzed FROM pg_stat_user_tables

SELECT relname, indexrelname, idx_scan FROM pg_stat_user_indexes ORDER BY 2

SELECT relname, blks_read FROM pg_statio_user_sequences

SELECT attname, null_frac, n_distinct FROM pg_stats WHERE tablename = 't' ORDER BY 1

-- Advisory locks.

SELECT pg_advisory_lock(-2), pg_advisory_lock_shared(3, -4)

BEGIN

SELECT pg_advisory_xact_lock(5)

SAVEPOINT s

SELECT pg_advisory_xact_lock(6)

ROLLBACK TO s

SELECT classid, objid, objsubid, mode, granted, pid = pg_backend_pid() AS is_own FROM pg_locks WHERE locktype = 'advisory' ORDER BY 1, 2

COMMIT

SELECT pg_advisory_unlock_all()

SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'

-- Generated names.

CREATE TABLE aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa (id serial PRIMARY KEY, ééééééééééééééééééééééééé int UNIQUE REFERENCES t CHECK (ééééééééééééééééééééééééé > 0), CHECK (ééééééééééééééééééééééééé < 9))

SELECT relname FROM pg_class WHERE relname LIKE 'aaa%' ORDER BY 1

SELECT conname FROM pg_constraint WHERE conname LIKE 'aaa%' ORDER BY 1

-- A catalog that only PostgreSQL has is unsupported. Other names are undefined.

SELECT * FROM pg_aggregate

SELECT * FROM information_schema.domains

SELECT * FROM domains

SELECT * FROM pg_catalog.pg_nothing
