-- Truncation within a day keeps the offset, also in an hour that is repeated.

SET timezone = 'America/Chicago'

SELECT date_trunc('hour', '2024-11-03 01:40-06'::timestamptz), date_trunc('day', '2024-11-03 01:40-06'::timestamptz), date_trunc('minute', '2024-11-03 01:40:30-05'::timestamptz), date_trunc('hour', 'infinity'::timestamptz)

RESET timezone

-- Infinite times stay infinite and cannot be subtracted. Their monotonic fields are infinite.

SELECT 'infinity'::date + 5, '-infinity'::date - 5, 5 + 'infinity'::date

SELECT 'infinity'::date - '2000-01-01'::date

SELECT 'infinity'::timestamp - '2000-01-01'::timestamp

SELECT u, date_part(u, 'infinity'::timestamp), date_part(u, '-infinity'::timestamptz), date_part(u, 'infinity'::date) FROM unnest(ARRAY['epoch', 'year', 'century', 'julian', 'month', 'hour', 'dow']) AS u

SELECT extract(epoch FROM 'infinity'::timestamp)

SELECT extract(parsec FROM 'infinity'::timestamp)

-- There is no year 0, nor a century 0.

SELECT '0000-01-01'::date

SELECT y, extract(century FROM y), extract(millennium FROM y), extract(decade FROM y), extract(year FROM y), extract(isoyear FROM y) FROM (VALUES ('0044-01-01 BC'::timestamp), ('0001-01-01 BC'), ('0100-01-01 BC'), ('0101-01-01 BC'), ('0001-01-01'), ('0100-01-01'), ('0101-01-01'), ('2000-01-01'), ('2001-01-01'), ('1001-01-01 BC'), ('0012-01-01 BC')) AS v (y)

SELECT date 'January 8, 99 BC', date '08-Jan-99 BC', date '8 January 99', date 'Jan 8 0099'

-- Forms of intervals.

SELECT interval '1h30m', interval 'P0001-02-03T04:05:06', interval '34h2s', interval '1d2h', interval 'P1Y2M', interval 'P0001-02-03', interval 'PT1H30M', interval '1 day ago'

SELECT extract(epoch FROM interval '1000000000 days')

SELECT interval '1 millennium', interval '2 millennia 1 c 1 dec', interval '3 mseconds 4 useconds'

-- The basic format of ISO 8601.

SELECT '20240102T030405'::timestamp, '20240102 030405.25'::timestamp, '2024-01-02T0304'::timestamp, '20240102T030405Z'::timestamptz, '20240102T030405+0130'::timestamptz, '20240102T030405'::date

SELECT '040506'::time, 'T040506.5'::time, '0405'::time

SELECT '20240102T036005'::timestamp

SELECT '20240102T03040'::timestamp
