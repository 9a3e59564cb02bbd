-- An advisory lock is held to the end of its transaction, across gateways.
a> BEGIN
a> SELECT pg_advisory_xact_lock(1), pg_try_advisory_xact_lock(1)
b> SELECT pg_try_advisory_xact_lock(1), pg_try_advisory_xact_lock(2), pg_try_advisory_xact_lock(1, 0)
c> SET database = postgres
c> SELECT pg_try_advisory_xact_lock(1)
c> SELECT durability FROM crdb_internal.cluster_locks WHERE durability = 'Replicated' LIMIT 1
b& SELECT pg_advisory_xact_lock(1)
a> COMMIT
b.
a> SELECT pg_try_advisory_xact_lock(1)
