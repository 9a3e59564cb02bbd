-- Session variables and sizes in `postgresql15`.

SET dialect = postgresql15

-- A custom variable exists from its first use on.

SELECT set_config('a.local', '1', true)

BEGIN

SET a.undone = 1

ROLLBACK

SET a.was_reset = 1

RESET a.was_reset

SELECT current_setting('a.local', true) = '', current_setting('a.undone') = '', current_setting('a.was_reset') = '', current_setting('a.never', true)

SET lock_timeout = '1.5s'

SET work_mem = 1024

SET statement_timeout = 60000

SHOW statement_timeout

RESET statement_timeout

SELECT current_setting('lock_timeout'), current_setting('work_mem'), current_setting('idle_session_timeout')

SELECT set_config('temp_buffers', '1024', false), set_config('effective_cache_size', '100kB', false), set_config('maintenance_work_mem', '1.5GB', false)

SELECT name, setting, unit, vartype, boot_val FROM pg_settings WHERE name IN ('lock_timeout', 'temp_buffers', 'work_mem') ORDER BY 1

SET transform_null_equals = off

SET timezone_abbreviations = 'Default'

SET transform_null_equals = on

SET timezone_abbreviations = 'India'

SET join_collapse_limit = 1

SET no_such_variable = 1

SELECT pg_size_pretty(n) FROM (VALUES (10.5), (10239.9), (10751.9), (-10752), (1e30), ('NaN'), ('-Infinity')) v (n)

SELECT query_to_xml('SELECT 1', true, true, '')

-- Three variables name their column in mixed case.

SHOW timezone

SHOW TIME ZONE

SHOW "DATESTYLE"

SHOW intervalstyle
