-- Regular expressions in PostgreSQL's spelling.

SELECT 'a cat' ~ '\mcat\M', 'scat' ~ '\mcat', 'é' ~ '^[[:alpha:]]$', '7' ~ '[[:digit:]]', '[' ~ '[[]', ']' ~ '[]]', '&' ~ '[a&&b]', '-' ~ '[a-]'

SELECT f, regexp_match(E'a\nb', '^b', f) IS NULL, regexp_match(E'a\nb', 'a.b', f) IS NULL, regexp_match(E'a\nb', 'a[^x]b', f) IS NULL FROM (VALUES ('n'), ('p'), ('s'), ('w')) AS t (f) ORDER BY f

SELECT regexp_replace('a.A', 'a', '\n\&\\$', 'gi'), regexp_replace('a.b', '.', '', 'q'), regexp_replace('a b', 'a [ ]', '', 'x'), substring('foo' from 'foo(bar)?')

SELECT regexp_split_to_array('ab c', '\s*'), regexp_split_to_array(',a,', ','), regexp_split_to_array('1X2', 'x', 'i')

SELECT regexp_match('a', 'a', 'z')

SELECT 'a' ~ '('

SELECT 'ab' ~ 'a(?=b)'

SELECT 'b' SIMILAR TO '[^a]', 'x' SIMILAR TO '[%_]', 'a\' SIMILAR TO 'a\' ESCAPE ''

SELECT 'AA' LIKE 'AA' ESCAPE 'AA'

-- format.

SELECT format('%2$s %s %1$I %%', 'A', 'b', 'c'), format('[%3s][%-3s]%L', 'é', 1, NULL)

SELECT format('%I', NULL)

SELECT format('%0$s', 1)

-- Bytes.

SELECT encode('\xff005c41'::bytea, 'escape'), ('\x' || '41')::bytea

-- NULL and arrays.

SELECT ARRAY[1] || NULL, ARRAY[1] || NULL::int, NULL::int[] || 2, 0 || ARRAY[1], ARRAY[1] || ARRAY[2.5], ARRAY[1, NULL] @> ARRAY[NULL::int], ARRAY[NULL::int] && ARRAY[NULL::int]

SELECT string_to_array('abc', NULL), string_to_array('a,*', ',', '*'), string_to_array(NULL, ',')

-- The length and the scale of an array's type apply to its elements.

CREATE TABLE tagged (tags VARCHAR(2)[], prices NUMERIC(3,1)[])

INSERT INTO tagged VALUES (ARRAY['abc'], NULL)

INSERT INTO tagged VALUES ('{abc}'::varchar(2)[], '{1.25}') RETURNING tags, prices
