-- Arithmetic, logic, comparisons and their errors.

SELECT 1 + 2 * 3, 7 / 2, 7 % 3, -5, 2 ^ 10, 7.0 / 2, 1 / 3.0

SELECT 1 / 0

SELECT 9223372036854775807 + 1

SELECT 300::INT2 * 300::INT2

SELECT 'a' || 'b' || 1, 'x' LIKE '_', 'abc' LIKE 'a%', 'ABC' ILIKE 'a%', 'abc' ~ '^a.c$', 'a%' LIKE 'a\%'

SELECT NULL AND false, NULL OR true, NOT NULL::BOOL, NULL = NULL, NULL IS NULL, 1 IS DISTINCT FROM NULL

SELECT 1 IN (1, 2), 3 IN (1, NULL), 1 NOT IN (2, 3), 2 BETWEEN 1 AND 3, (1, 2) = (1, 2), (1, 2) < (1, 3)

SELECT CASE WHEN 1 > 2 THEN 'a' ELSE 'b' END, CASE 3 WHEN 3 THEN 'three' END, coalesce(NULL, 2), nullif(1, 1), greatest(1, 5, 3), least(2, NULL, 1)

SELECT date '2024-02-29' + 1, date '2024-03-01' - date '2024-02-01', timestamp '2024-01-31 10:00' + interval '1 month', timestamptz '2024-01-01 00:00+02', interval '1 day 02:03:04'

SELECT '{"a": [1, 2, {"b": null}]}'::JSONB, '{"b":1,"a":2}'::JSONB -> 'a', '{"a":{"b":"x"}}'::JSONB #>> '{a,b}', '{"a":1}'::JSONB @> '{"a":1}', jsonb_typeof('[1]')

SELECT ARRAY[1, 2, 3], ARRAY[1, 2][1], array_length(ARRAY[1, 2], 1), 2 = ANY(ARRAY[1, 2]), ARRAY['a', NULL, 'b c'], '{1,2}'::INT[]

SELECT 'x' + 1
