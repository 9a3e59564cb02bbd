-- Zone configurations: what there is from the start, inheritance, each form of a change, and what is
-- refused. The nodes of this cluster are in the regions eu and us.

SHOW ZONE CONFIGURATION FOR RANGE default

SHOW ZONE CONFIGURATION FROM RANGE meta

SELECT zone_id, target, raw_config_yaml FROM crdb_internal.zones WHERE target LIKE '%liveness'

CREATE DATABASE company

CREATE TABLE company.employees (id INT PRIMARY KEY)

SHOW ZONE CONFIGURATION FROM TABLE company.employees

ALTER TABLE company.employees CONFIGURE ZONE USING num_replicas = 5

SHOW ZONE CONFIGURATION FROM TABLE company.employees

-- Each field is inherited from the nearest zone that sets it.

ALTER DATABASE company CONFIGURE ZONE USING gc.ttlseconds = 600, num_replicas = 7, constraints = '[-region=us]'

ALTER RANGE default CONFIGURE ZONE USING range_min_bytes = 1 << 20, range_max_bytes = 1 << 30

SHOW ZONE CONFIGURATION FROM TABLE company.employees

SHOW ALL ZONE CONFIGURATIONS

ALTER TABLE company.employees CONFIGURE ZONE USING gc.ttlseconds = COPY FROM PARENT

ALTER DATABASE company CONFIGURE ZONE DISCARD

ALTER DATABASE company CONFIGURE ZONE DISCARD

SELECT raw_config_yaml, full_config_yaml FROM crdb_internal.zones WHERE table_name = 'employees' AND database_name = 'company'

SELECT zone_id, subzone_id, target, range_name, database_name, schema_name, table_name, index_name, partition_name, length(raw_config_protobuf) > 0 AS stored FROM crdb_internal.zones

ALTER TABLE company.employees CONFIGURE ZONE USING DEFAULT

SHOW ZONE CONFIGURATION FROM TABLE company.employees

ALTER TABLE company.employees CONFIGURE ZONE = '
num_replicas: 3
constraints: {"+region=eu": 2, "+region=us": 1}
gc: {ttlseconds: 60}'

SELECT raw_config_sql FROM [SHOW ZONE CONFIGURATION FROM TABLE company.employees]

ALTER TABLE company.employees CONFIGURE ZONE = NULL

SELECT target FROM [SHOW ZONE CONFIGURATION FROM TABLE company.employees]

-- A system zone reverts to its built-in values, and the default zone cannot be removed.

ALTER RANGE meta CONFIGURE ZONE USING num_replicas = 3

ALTER RANGE meta CONFIGURE ZONE DISCARD

ALTER RANGE default CONFIGURE ZONE DISCARD

ALTER RANGE default CONFIGURE ZONE USING DEFAULT

SELECT target, raw_config_yaml FROM crdb_internal.zones WHERE range_name IN ('default', 'meta')

-- A configuration is removed with its object.

ALTER TABLE company.employees CONFIGURE ZONE USING gc.ttlseconds = 60

ALTER DATABASE company CONFIGURE ZONE USING gc.ttlseconds = 70

TRUNCATE company.employees

SELECT target FROM crdb_internal.zones WHERE database_name = 'company'

DROP DATABASE company CASCADE

SELECT target FROM crdb_internal.zones WHERE zone_id > 100

-- Rejected statements.

CREATE TABLE t (a INT PRIMARY KEY)

ALTER TABLE company.employees CONFIGURE ZONE USING num_replicas = 5

SHOW ZONE CONFIGURATION FROM TABLE company.employees

ALTER DATABASE company CONFIGURE ZONE DISCARD

ALTER RANGE x CONFIGURE ZONE DISCARD

ALTER RANGE timeseries CONFIGURE ZONE USING num_replicas = 3

ALTER TABLE t CONFIGURE ZONE USING num_replicas = 2

ALTER TABLE t CONFIGURE ZONE USING num_replicas = 3, num_voters = 5

ALTER TABLE t CONFIGURE ZONE USING num_replicas = NULL

ALTER TABLE t CONFIGURE ZONE USING num_replicas = 'many'

ALTER TABLE t CONFIGURE ZONE USING replicas = 3

ALTER TABLE t CONFIGURE ZONE USING range_min_bytes = 0, range_max_bytes = 1000

ALTER TABLE t CONFIGURE ZONE USING constraints = '[+region=mars]'

ALTER TABLE t CONFIGURE ZONE USING global_reads = true

ALTER INDEX t@t_pkey CONFIGURE ZONE USING num_replicas = 5

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_replicas = 5

SHOW ZONE CONFIGURATION FROM INDEX t@t_pkey

ALTER TABLE pg_class CONFIGURE ZONE DISCARD

SET default_transaction_read_only = on

ALTER TABLE t CONFIGURE ZONE DISCARD
