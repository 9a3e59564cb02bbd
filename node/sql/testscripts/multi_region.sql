-- Multi-region databases are not supported. Each form of the syntax reports that.

CREATE DATABASE d

CREATE TABLE t (k INT PRIMARY KEY, r STRING)

CREATE DATABASE m PRIMARY REGION "r" REGIONS "a","b" SURVIVE REGION FAILURE

ALTER DATABASE d PRIMARY REGION "r"

ALTER DATABASE d SET PRIMARY REGION "r"

ALTER DATABASE d ADD REGION IF NOT EXISTS "r"

ALTER DATABASE d DROP REGION "r"

ALTER DATABASE d SET SECONDARY REGION "r"

ALTER DATABASE d DROP SECONDARY REGION

ALTER DATABASE d SURVIVE ZONE FAILURE

ALTER DATABASE d PLACEMENT RESTRICTED

ALTER TABLE t SET LOCALITY GLOBAL

ALTER TABLE t SET LOCALITY REGIONAL BY TABLE IN PRIMARY REGION

ALTER TABLE t SET LOCALITY REGIONAL BY ROW AS r

CREATE TABLE u (k INT PRIMARY KEY) LOCALITY REGIONAL BY ROW

SHOW REGIONS

SHOW REGIONS FROM DATABASE d

SHOW SURVIVAL GOAL FROM DATABASE

SELECT crdb_internal.validate_multi_region_zone_configs()

SELECT gateway_region()

-- Zone configurations carry what they stand for: survival of a zone, of a region, a table in another
-- region, restricted placement. Only global tables are missing.

ALTER DATABASE d CONFIGURE ZONE USING num_replicas = 5, num_voters = 3, constraints = '{+region=a: 1, +region=b: 1, +region=c: 1}', voter_constraints = '[+region=a]', lease_preferences = '[[+region=a]]'

SHOW ZONE CONFIGURATION FROM DATABASE d

ALTER DATABASE d CONFIGURE ZONE USING num_voters = 5, voter_constraints = '{+region=a: 2}'

CREATE TABLE d.regional (k INT PRIMARY KEY)

ALTER TABLE d.regional CONFIGURE ZONE USING num_replicas = 5, constraints = COPY FROM PARENT, num_voters = 5, voter_constraints = '{+region=b: 2}', lease_preferences = '[[+region=b]]'

SHOW ZONE CONFIGURATION FROM TABLE d.regional

ALTER TABLE t CONFIGURE ZONE USING num_replicas = 3, num_voters = 3, constraints = '[+region=a]', voter_constraints = '[+region=a]', lease_preferences = '[[+region=a]]'

ALTER TABLE t CONFIGURE ZONE USING global_reads = true
