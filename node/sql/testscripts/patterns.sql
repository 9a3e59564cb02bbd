-- LIKE and regular expressions with ANY and ALL; strings over two lines.

SELECT 'ab' LIKE ANY (ARRAY['b%', 'a%']), 'ab' NOT LIKE ALL (ARRAY['b%']), 'A' ILIKE ANY ('{a}'), 'a' ~ ALL (ARRAY['a', NULL]), NULL LIKE ANY ('{}'), 'a' ~~ '_'

SELECT 'ab' LIKE ANY (SELECT 'a%'), 'a'::char(3) = ANY ('{"a "}')

SELECT 'a'
'b'

-- Look-around and back references.

SELECT 'ab' ~ 'a(?=b)', 'ab' ~ 'a(?!b)', 'aa' ~ '(a)\1', regexp_replace('1234567', '(?<=\d)(?=(?:\d{3})+$)', ',', 'g')

SELECT repeat('a ', 2000000) ~ '\mb'

-- regexp_matches yields a row for the first match, or for each, and no more bytes than a string has.

SELECT regexp_matches('a1b2c', '([a-z])(\d)?', 'g')

SELECT * FROM regexp_matches('aBb', 'b', 'i')

SELECT regexp_matches('a', 'b')

SELECT count(*) FROM regexp_matches(repeat('a', 1000000), '((a))', 'g')

-- The padding of char(n) counts in patterns and in octet_length, and nowhere else.

CREATE TABLE padded (c CHAR(8) PRIMARY KEY)

INSERT INTO padded VALUES ('hello')

SELECT octet_length(c), length(c), bit_length(c), c = 'hello', c || '|' FROM padded

SELECT c LIKE 'hello', c LIKE 'hello___', c ILIKE 'HELLO', c SIMILAR TO 'hello', c ~ 'o$', c !~* 'O $', c ~~ 'hello', c LIKE ANY (ARRAY['hello']), c::text LIKE 'hello', 'hello' LIKE c FROM padded

SELECT count(*) FROM padded WHERE c LIKE 'hello %'

SELECT count(*) FROM padded WHERE c LIKE 'hello'

SELECT count(*) FROM padded WHERE c LIKE 'hello   '

-- An index is read only under the prefix that all matches have.

CREATE TABLE prefixed (s TEXT PRIMARY KEY)

INSERT INTO prefixed VALUES ('a'), ('ab'), ('abb'), ('abc'), ('ac'), ('a.c'), ('b'), ('xab')

SELECT (SELECT array_agg(s) FROM prefixed WHERE s ~ '^ab') AS plain, (SELECT array_agg(s) FROM prefixed WHERE s ~ '^ab*c') AS starred, (SELECT array_agg(s) FROM prefixed WHERE s ~ '^ab{0,1}$') AS counted, (SELECT array_agg(s) FROM prefixed WHERE s ~ '^ab|b') AS branched, (SELECT array_agg(s) FROM prefixed WHERE s ~ '^a\.') AS escaped, (SELECT array_agg(s) FROM prefixed WHERE s ~ 'ab') AS unanchored, (SELECT array_agg(s) FROM prefixed WHERE s ~ '^(ab)$') AS grouped, (SELECT array_agg(s) FROM prefixed WHERE s ~ '^(ab)*b') AS repeated

SELECT (SELECT array_agg(s) FROM prefixed WHERE s SIMILAR TO 'ab?c') AS optional, (SELECT array_agg(s) FROM prefixed WHERE s SIMILAR TO 'a_c') AS wildcard, (SELECT array_agg(s) FROM prefixed WHERE s SIMILAR TO 'ab.c' ESCAPE 'b') AS escaped, (SELECT array_agg(s) FROM prefixed WHERE starts_with(s, 'ab')) AS called, (SELECT array_agg(s) FROM prefixed WHERE s ~~ 'a\.%') AS operator
