-- The trailing spaces that comparisons of char(n), varchar and text ignore, as in PostgreSQL.

CREATE TABLE z (c char(3), v varchar(3), t text)

INSERT INTO z VALUES ('a', 'a ', 'a ')

SELECT c = v AS with_varchar, c = t AS with_text, v = t AS without_char FROM z

-- Two or more items without a column take the type of the left side.

SELECT v IN ('a'::char(3), 'q'::char(3)) AS chars, v NOT IN ('a'::char(3), 'q') AS negated, c IN ('a '::text, 'q'::text) AS texts, c IN ('a '::varchar, 'q') AS varchars FROM z

-- Any other item is compared on its own.

SELECT v IN ('a'::char(3)) AS one, v IN (c, 'q'::char(3), 'r') AS col, c IN ('a '::text) AS one_text, c IN (t, 'q'::text, 'r') AS text_col FROM z

SELECT v = ANY (ARRAY['a'::char(3), 'q']) AS in_array, v IN (SELECT c FROM z) AS in_subquery FROM z

-- These functions turn a varchar into text, and the others do not.

SELECT c = (SELECT max(v) FROM z) AS of_max, c = min(v) OVER () AS of_window, c = nullif(v, '') AS of_nullif FROM z

SELECT c = coalesce(v, '') AS of_coalesce, c = greatest(v, '') AS of_greatest, c = nullif(v, 'q'::char(3)) AS of_nullif FROM z
