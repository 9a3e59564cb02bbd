-- The collations of languages.

SET dialect = postgresql15

CREATE TABLE w (k int PRIMARY KEY, de text COLLATE "de-DE-x-icu" UNIQUE, sv varchar(9) COLLATE "sv-x-icu", c text COLLATE "C", plain text)

INSERT INTO w SELECT k, s, s, s, s FROM unnest(ARRAY['Zug', 'Äpfel', 'apfel', 'Öl', 'Apfel', 'ober', NULL]) WITH ORDINALITY AS u (s, k)

-- Ordering.

SELECT de FROM w ORDER BY de

SELECT sv FROM w ORDER BY 1 DESC LIMIT 3

SELECT ARRAY(SELECT de FROM w ORDER BY de COLLATE "C"), ARRAY(SELECT plain FROM w ORDER BY plain COLLATE "en-x-icu")

SELECT array_agg(k ORDER BY de), array_agg(k ORDER BY sv), string_agg(DISTINCT de, ' ') FROM w

SELECT DISTINCT ON (lower(de)) de FROM w ORDER BY lower(de), de DESC

SELECT k, rank() OVER (ORDER BY sv), min(de) OVER (ORDER BY k), max(sv) OVER () FROM w ORDER BY k

SELECT min(de), max(de), max(sv), max(c), max(ARRAY[de]), min(de::char(6)) FROM w

SELECT (SELECT max(w.de)) FROM w

SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY de), mode() WITHIN GROUP (ORDER BY de), rank('b') WITHIN GROUP (ORDER BY sv) FROM w

SELECT greatest(de, 'b'), least(sv, 'b', NULL), width_bucket(de, ARRAY['b', 'P']) FROM w ORDER BY k

-- Comparisons. The index serves none but equality.

SELECT k FROM w WHERE de < 'b' ORDER BY k

SELECT k FROM w WHERE de BETWEEN 'Apfel' AND 'P' ORDER BY k

SELECT k, (de, k) < ('Apfel', 6), ARRAY[de] >= '{b}', de < ALL ('{b,Ö}'), de > ANY (SELECT 'b') FROM w ORDER BY k

SELECT k FROM w WHERE de = 'apfel' OR de LIKE 'Ö%' ORDER BY k

SELECT U&'a\0308' COLLATE "und-x-icu" = 'ä', U&'a\0308' COLLATE "und-x-icu" < 'ä', 'ch' COLLATE "cs-x-icu" > 'h'

-- Case.

SELECT upper('straße' COLLATE "de-x-icu"), upper('i' COLLATE "tr-x-icu"), lower('ΟΔΟΣ' COLLATE "el-x-icu"), upper('äb' COLLATE "C")

SELECT initcap('ijssel o''neil 1st a:b' COLLATE "nl-x-icu"), initcap('äb cD' COLLATE "C")

SELECT 'I' COLLATE "tr-x-icu" ILIKE 'i', 'I' COLLATE "tr-x-icu" ~~* 'ı', 'I' COLLATE "tr-x-icu" ILIKE ANY ('{i}'), 'Ä%' COLLATE "de-x-icu" ILIKE 'äX%' ESCAPE 'X'

-- Derivation.

SELECT array_agg(k ORDER BY de || plain), array_agg(k ORDER BY CASE c WHEN '' THEN '' ELSE de END), array_agg(k ORDER BY de || sv COLLATE "C") FROM w

WITH q AS (SELECT de AS s FROM w UNION SELECT 'b') SELECT max(s), max((SELECT q.s)), max((q).s) FROM q

SELECT max(s) FROM w, unnest(ARRAY[de]) AS s

SELECT s FROM (VALUES ('B'), ('a' COLLATE "en-x-icu")) AS v (s) ORDER BY s

SELECT de || sv FROM w WHERE k = 1

SELECT de < sv FROM w

SELECT de = c FROM w

SELECT upper(de || sv) FROM w

SELECT k FROM w ORDER BY de || sv

SELECT de FROM w UNION SELECT sv FROM w

SELECT de FROM w UNION ALL SELECT sv FROM w ORDER BY 1

SELECT de COLLATE "C" < sv COLLATE "en-x-icu" FROM w

WITH RECURSIVE r (s) AS (SELECT 'a' UNION SELECT de FROM r, w) SELECT * FROM r

SELECT 1 COLLATE "en-x-icu"

SELECT DISTINCT de FROM w ORDER BY de COLLATE "C"

SELECT max(de) FROM json_populate_recordset(NULL::w, '[{"de": "a"}, {"de": "B"}]')

SELECT 'a' COLLATE "haw-x-icu"

SELECT COLLATION FOR (de) FROM w

SELECT k FROM w ORDER BY w

-- Definitions.

CREATE VIEW v AS SELECT de, plain COLLATE "sv-x-icu" AS sv, length(de) FROM w

CREATE MATERIALIZED VIEW m AS SELECT * FROM v

CREATE TABLE copy AS SELECT de || '' AS de, c, plain FROM w

SELECT max(v.de), max(v.sv), max(m.de), max(copy.de) FROM v, m, copy

SELECT relname, attname, collname, collprovider, colliculocale FROM pg_attribute JOIN pg_class AS r ON r.oid = attrelid JOIN pg_collation AS c ON c.oid = attcollation WHERE relname IN ('v', 'm', 'copy') ORDER BY 1, 2

CREATE OR REPLACE VIEW v AS SELECT plain AS de, plain COLLATE "sv-x-icu" AS sv, length(de) FROM w

CREATE TABLE mixed AS SELECT de || sv FROM w

ALTER TABLE copy ADD CHECK (de < 'zz')

INSERT INTO copy VALUES ('ZZZ')

CREATE UNIQUE INDEX upper_de ON copy (upper(de), plain)

ALTER TABLE copy ALTER plain TYPE text COLLATE "sv-x-icu"

SELECT max(plain) FROM copy

-- No order of a language is stored.

ALTER TABLE copy ALTER de TYPE text

CREATE INDEX ON w (k) WHERE de < 'b'

CREATE INDEX ON w (greatest(de, 'b'))

CREATE INDEX ON w (plain COLLATE "en-x-icu")

ALTER TABLE w ADD early bool GENERATED ALWAYS AS (de < 'b') STORED

CREATE TABLE parts (s text COLLATE "en-x-icu" PRIMARY KEY) PARTITION BY RANGE (s) (PARTITION a VALUES FROM (MINVALUE) TO ('b'))

-- The other dialects have the same collations, and still let those of bytes mix.

SET dialect = cockroachdb

SELECT max(de), max(ARRAY[sv]), upper('ä' COLLATE "C"), 'a' COLLATE "C" < 'B' COLLATE "POSIX" FROM w

DELETE FROM copy ORDER BY de LIMIT 1 RETURNING de
