-- The advisory locks of one session: counting, sharing and release.

SELECT pg_advisory_lock(1), pg_try_advisory_lock(1), pg_advisory_lock_shared(1);

SELECT pg_advisory_unlock(1), pg_advisory_unlock(1), pg_advisory_unlock(1);

SELECT pg_advisory_unlock_shared(1), pg_advisory_unlock_shared(1);

SELECT pg_advisory_lock_shared(1, 2), pg_try_advisory_lock(1, 2), pg_advisory_unlock(1);

SELECT pg_advisory_unlock_all(), pg_advisory_unlock(1, 2);

-- A lock of the session outlives a rollback.

BEGIN;

SELECT pg_advisory_lock(3), pg_advisory_xact_lock(3), pg_advisory_xact_lock_shared(4);

ROLLBACK;

SELECT pg_advisory_unlock(3), pg_advisory_unlock_shared(4);

BEGIN;

SELECT pg_advisory_xact_lock(5);

SELECT pg_advisory_lock(5);

ROLLBACK;
