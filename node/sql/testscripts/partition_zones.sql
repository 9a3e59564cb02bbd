-- Zone configurations of indexes and partitions, with one node in each of three regions.

SHOW REGIONS FROM CLUSTER

SHOW REGIONS

SHOW LOCALITY

CREATE TABLE t (a INT, b INT, PRIMARY KEY (a, b)) PARTITION BY LIST (a) (PARTITION p VALUES IN (1) PARTITION BY LIST (b) (PARTITION sub VALUES IN (1)), PARTITION q VALUES IN (2))

SELECT target FROM [SHOW ZONE CONFIGURATION FROM PARTITION p OF TABLE t]

ALTER TABLE t CONFIGURE ZONE USING gc.ttlseconds = 100

SELECT target FROM [SHOW ZONE CONFIGURATION FROM INDEX t@t_pkey]

ALTER INDEX t_pkey CONFIGURE ZONE USING num_replicas = 5

ALTER PARTITION p OF INDEX t@* CONFIGURE ZONE USING constraints = '[+region=eu-central-1]'

ALTER PARTITION q OF INDEX t@t_pkey CONFIGURE ZONE USING num_replicas = COPY FROM PARENT

ALTER PARTITION missing OF TABLE t CONFIGURE ZONE DISCARD

-- A subpartition inherits from its partition, field by field.

SHOW ZONE CONFIGURATION FROM PARTITION sub OF TABLE t

ALTER PARTITION sub OF TABLE t CONFIGURE ZONE = 'gc: {ttlseconds: 7}'

SHOW ZONE CONFIGURATION FROM PARTITION sub OF TABLE t

SHOW CREATE TABLE t

-- TRUNCATE keeps the index, and with it the ranges that are already in place.

INSERT INTO t VALUES (1, 1)

TRUNCATE t

SELECT index_id, (SELECT count(*) FROM t) FROM [SHOW RANGES FROM TABLE t WITH INDEXES]

-- A configuration stays with the name of its partition.

ALTER TABLE t PARTITION BY RANGE (a) (PARTITION q VALUES FROM (5) TO (9))

SELECT subzone_id, index_name, partition_name, raw_config_sql FROM crdb_internal.zones WHERE table_name IS NOT NULL

DROP TABLE t

-- Automatic configurations follow the values, until a user changes them.

SET CLUSTER SETTING sql.partition.auto_zones = 'on'

CREATE TABLE users (id SERIAL PRIMARY KEY, region STRING NOT NULL, name STRING NOT NULL) PARTITION BY LIST (region) (PARTITION us_users VALUES IN ('us-east', 'us-west'), PARTITION eu_users VALUES IN ('eu-central'))

ALTER TABLE users PARTITION BY LIST (region) (PARTITION us_users VALUES IN ('us-east', 'us-west'), PARTITION eu_users VALUES IN ('eu-central'))

ALTER PARTITION eu_users OF TABLE users CONFIGURE ZONE USING num_replicas = 1

ALTER TABLE users PARTITION BY LIST (region) (PARTITION us_users VALUES IN ('us-east'), PARTITION eu_users VALUES IN ('us-west'))

SELECT subzone_id, index_name, partition_name, raw_config_sql FROM crdb_internal.zones WHERE table_name IS NOT NULL

ALTER TABLE users PARTITION BY LIST (region) (PARTITION us_users VALUES IN ('us-east', 'mars'))

SELECT subzone_id, index_name, partition_name, raw_config_sql FROM crdb_internal.zones WHERE table_name IS NOT NULL

-- Constraints of the table are not overridden.

ALTER TABLE users CONFIGURE ZONE USING num_replicas = 1, constraints = '[+region=us-west-1]'

ALTER TABLE users PARTITION BY LIST (region) (PARTITION us_users VALUES IN ('us-east'))

SELECT start_key, zone_config FROM [SHOW CLUSTER RANGES WITH ZONE]

SHOW RANGES FROM TABLE users WITH EXPLAIN, DETAILS
