-- Results at the edges of functions in the dialect postgresql15. All are PostgreSQL's.

SET dialect = 'postgresql15'

-- Functions that the other dialects define differently.

SELECT scale(1.50), array_ndims('{{1},{2}}'::int4[]), num_nulls(1, NULL), num_nonnulls(1), regexp_like('a', 'A', 'i'), similar_to_escape('a%')

SELECT to_char(timestamp '2024-01-02 03:04:05', t) FROM unnest(ARRAY['YYYY-MM-DDTHH24:MI:SSZ', 'DDTHHH24', '"THH"DD']) t

SELECT to_char(2.675::float8, '9.99'), to_char(2.5::float8, '9')

SELECT quote_ident('index'), quote_ident('a$'), format('%I', 'nothing')

SELECT log('NaN'::numeric, -1), power(0::numeric, 0.000000000000000000001), width_bucket(0.09::float8, 0, 1.1, 110)

SELECT '-Infinity'::numeric ^ 12345678901234567890123.45

SELECT date_part('epoch', interval '1 year 2 mons 3 days 04:05:06.789')

SELECT length('\xc3a9'::bytea, 'SQL_ASCII'), convert('\xc3a9', 'SQL_ASCII', 'LATIN1')

SELECT '[]'::jsonb #- '{a}', array_position('{}'::int4[], 1, NULL), 'a '::bpchar ~<~ 'a  '

SELECT sum(f), json_object_agg(i, 1) AS hosts, json_object_agg(c, 1) AS networks FROM (VALUES ('-0'::float8, '10.0.0.1'::inet, '10.0.0.1'::cidr)) t (f, i, c)

-- MAC addresses.

CREATE TABLE macs (m macaddr PRIMARY KEY, wide macaddr8, many macaddr[])

INSERT INTO macs VALUES ('0800.2B01.0203', '08002b:010203', '{8-0-2b-1-2-4}'), ('00:00:00:00:00:ff', '0102030405060708', NULL)

SELECT m, wide, many, trunc(m), ~m, m & '0f:0f:0f:0f:0f:0f', macaddr8_set7bit(m) FROM macs ORDER BY m

SELECT wide::macaddr FROM macs WHERE m = '08002b010203'

SELECT wide::macaddr FROM macs WHERE m < '01:00:00:00:00:00'

SELECT '08:00:2b:01:02'::macaddr
