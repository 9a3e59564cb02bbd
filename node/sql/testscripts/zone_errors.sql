-- Each rule of zone configurations, with its message.

CREATE TABLE t (a INT PRIMARY KEY) PARTITION BY LIST (a) (PARTITION p VALUES IN (1))

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_replicas = 0

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_voters = 2

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_voters = 5

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING range_min_bytes = 1

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING range_min_bytes = 100000000, range_max_bytes = 100000000

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING gc.ttlseconds = 0

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING constraints = '{"+region=eu": 1}'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING voter_constraints = '[+region=eu]'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING lease_preferences = '[[+region=eu]]'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING constraints = '[region=eu]'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_replicas = 3, constraints = '{"+region=eu": 0}'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_replicas = 3, constraints = '{"-region=eu": 1}'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_replicas = 3, constraints = '{"+region=eu": 4}'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING constraints = '[+region=eu, +region=us]'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_voters = 3, voter_constraints = '[-region=eu]'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING constraints = '[]', lease_preferences = '[[]]'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING constraints = '7'

ALTER PARTITION p OF TABLE t CONFIGURE ZONE USING num_replicas = 3, num_replicas = 5

SET allow_unsafe_internals = on

SELECT lease_holder FROM [SHOW RANGES FROM TABLE t]

SELECT table_name FROM [SHOW RANGES]
