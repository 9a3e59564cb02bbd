-- Zones by name and by offset, repeated and skipped hours, precision, and to_char.

SET TIME ZONE 'America/Chicago'

SELECT '2024-03-10 02:30'::timestamptz, '2024-11-03 01:30'::timestamptz, '2024-11-03 00:30'::timestamptz, '2024-03-10 03:00'::timestamptz

SELECT to_char('2024-11-03 01:40:01-06'::timestamptz, 'TZ tz OF TZH:TZM SSSS'), to_char('infinity'::timestamp, 'YYYY')

SET TIME ZONE '+1:00'

SELECT '2024-01-01 00:00Z'::timestamptz

SET TIME ZONE +3

SELECT '2024-01-01 00:00Z'::timestamptz

SET TIME ZONE -3.5

SELECT '2024-01-01 00:00Z'::timestamptz

SET TIME ZONE 'GMT-02:00'

SELECT '2024-01-01 00:00Z'::timestamptz

SET TIME ZONE INTERVAL '+02:30' HOUR TO MINUTE

SELECT '2024-01-01 00:00Z'::timestamptz

SET TIME ZONE 'UTC'

SELECT '2024-01-01 00:00Z'::timestamptz

SELECT t AT TIME ZONE '+02:00', t AT TIME ZONE INTERVAL '2 hours', t::timestamp AT TIME ZONE INTERVAL '-1:30' FROM (VALUES ('2024-01-01 00:00Z'::timestamptz)) v (t)

SELECT now() AT TIME ZONE INTERVAL '1 day'

SELECT '2562047788 hours'::interval, '-1.5 s'::interval(0), INTERVAL '3' DAY, INTERVAL '1 2:03:04' DAY TO HOUR, INTERVAL '14 months' YEAR

CREATE TABLE rounded (at TIMESTAMP(3) PRIMARY KEY, clock TIME(0), zoned TIMESTAMPTZ(1)[])

INSERT INTO rounded VALUES ('2020-01-01 00:00:00.1235', '10:00:00.5', '{"1990-01-01 00:00:00.25Z",infinity}') RETURNING *

SELECT count(*) FROM rounded WHERE at = '2020-01-01 00:00:00.1235'

SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'rounded'::regclass AND attnum > 0 ORDER BY attnum

SELECT current_timestamp(0) = now()::timestamptz(0)

SELECT to_char(n, '9,999.99'), to_char(n, 'FM9G990D09'), to_char(n, 'S0999'), to_char(n, 'FM999.99'), to_char(n, '99') FROM (VALUES (1234.5), (-0.125), (0), (12), (-99999)) v (n)

SELECT to_char(7, '009'), to_char(1.5::float8, '9.99')

SELECT to_char(timestamp '2024-01-02 03:04:05', t) FROM unnest(ARRAY['YYYY-MM-DDTHH24:MI:SSZ', 'DDTHHH24', '"THH"DD']) t

SELECT to_char(2.675::float8, '9.99'), to_char(2.5::float8, '9')

SELECT to_char(7, 'RN')

SELECT INTERVAL(0) '1 day 1.6 s', TIME(1) '01:00:00.26'
