-- Functions and tables about the server, its objects and the transaction.

CREATE TABLE t (k INT8 PRIMARY KEY, v TEXT)

CREATE TABLE "u.v" (k INT8 PRIMARY KEY, at DECIMAL)

INSERT INTO t SELECT g, repeat('x', 1000) FROM generate_series(1, 20) g

SELECT relname, pg_table_size(oid) / 1000 AS kb, pg_table_is_visible(oid) FROM pg_class WHERE relname IN ('t', 'u.v', 'schemata') ORDER BY 1

SELECT pg_get_userbyid(20), pg_type_is_visible(99999), pg_table_is_visible(99999)

BEGIN

INSERT INTO "u.v" VALUES (txid_current(), cluster_logical_timestamp())

SELECT pg_sleep(0.25), CASE WHEN false THEN pg_sleep(60) END, clock_timestamp() - now()

SELECT k = txid_current(), at = cluster_logical_timestamp() FROM "u.v"

COMMIT

SELECT k < txid_current(), at < cluster_logical_timestamp() FROM "u.v"

SELECT count(*) FROM postgres.information_schema.tables WHERE table_name = 't'

SELECT count(*) FROM defaultdb.information_schema.tables WHERE table_name = 't'

SELECT count(*) FROM nope.information_schema.tables

SELECT pg_current_wal_lsn()

SELECT pg_database_size('defaultdb') / 1000, '"pg_catalog"."int8"'::regtype, 'trigger'::regtype, pg_collation_is_visible(100)
