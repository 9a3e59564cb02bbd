-- Functions of texts, numbers and times.

SELECT length('héllo'), upper('abc'), lower('ABC'), substring('hello' FROM 2 FOR 3), position('l' IN 'hello'), trim('  x '), replace('aXbX', 'X', '-'), split_part('a,b,c', ',', 2), lpad('7', 3, '0'), repeat('ab', 2), reverse('abc'), concat('a', NULL, 1), left('hello', 2), right('hello', 2), initcap('hi there')

SELECT abs(-3), round(2.567, 2), ceil(1.2), floor(-1.2), sqrt(16.0), power(2, 3), mod(7, 3), sign(-2.5), trunc(2.9)

SELECT md5('a'), to_hex(255), chr(65), ascii('A'), regexp_replace('foo123', '[0-9]+', 'X'), starts_with('abc', 'ab')

SELECT now(), current_date, current_timestamp = now()

SELECT date_trunc('month', timestamp '2024-05-17 10:11:12'), extract(year FROM date '2024-05-17'), extract(epoch FROM timestamptz '1970-01-02'), date_part('dow', date '2024-05-17'), to_char(timestamp '2024-05-17 10:11:12', 'YYYY-MM-DD HH24:MI:SS')

SELECT nosuch(1)

SELECT length(1)

SELECT pg_typeof(1), pg_typeof('a'::STRING), pg_typeof(1.5), pg_typeof(now()), version() LIKE '%CockroachDB%', current_database(), current_schema(), current_user

SELECT gen_random_uuid() <> gen_random_uuid(), unique_rowid() < unique_rowid()

-- A function that PostgreSQL has is named as missing, not as unknown.

SELECT make_interval(1)

SELECT jsonb_path_query('{}', '$')
