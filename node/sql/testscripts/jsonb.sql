-- Numbers keep every digit and their scale, also in a table. Equal numbers are equal values.

CREATE TABLE docs (id INT PRIMARY KEY, doc JSONB)

INSERT INTO docs VALUES (1, '12345678901234567890123'), (2, '2.50'), (3, '2.5'), (4, '[1e2, -0, 1E-3]')

SELECT doc FROM docs ORDER BY id

SELECT count(DISTINCT doc), length('1e400'::jsonb::text), to_jsonb(0.10000000000000000001) FROM docs

-- Containment follows the structure.

SELECT '[1,[2,3]]'::jsonb @> '[2]', '[1,[2,3]]'::jsonb @> '[[2]]', '{"a":1.0}'::jsonb @> '{"a":1}', '[1]'::jsonb @> '1', '{"a":[1]}'::jsonb @> '{"a":1}', '[{}]'::jsonb @> '{}'

SELECT '"a"'::jsonb ? 'a', '{"a":1}'::jsonb ?| ARRAY['b','a'], '{"a":1}'::jsonb ?& ARRAY['b','a'], '["a"]'::jsonb ?& ARRAY['a',NULL]

-- Negative indexes count from the end.

SELECT '[1,2,3]'::jsonb - -1, '{"a":1,"b":2,"c":3}'::jsonb - ARRAY['a','c'], '[[1,2]]'::jsonb #> '{0,-1}', '{"a":[1,2]}'::jsonb #- '{a,-2}', '7'::jsonb -> 0

SELECT jsonb_set('{"a":[1]}', '{a,0}', '2'), jsonb_set('[1]', '{-9}', '2'), jsonb_set('[1]', '{9}', '2'), jsonb_set('{}', '{a}', '2', false), jsonb_set('{}', '{a,b}', '2')

SELECT jsonb_set('[1]', '{a}', '2')

SELECT '1'::jsonb - 'a'

SELECT '{}'::jsonb - 1

SELECT jsonb_extract_path_text('{"a":["x"]}', 'a', '0'), '{"a":1}'::jsonb || '{"a":2}', '1'::jsonb || '[2]'

SELECT key, value FROM jsonb_each('{"a":"x","b":null}')

SELECT e.key, e.value FROM jsonb_each_text('{"a":"x","b":null}') AS e

-- Texts.

SELECT jsonb_pretty('{"a":[1,{}],"b":2}')

SELECT to_jsonb('2024-01-02 03:04:05'::timestamp), to_jsonb('2024-01-02 03:04:05+00'::timestamptz), to_jsonb('NaN'::float8)

SELECT '"\u0000"'::jsonb

SELECT jsonb_build_object(ARRAY[1], 1)

-- A value that could not be parsed again is not stored, and exponents cannot exhaust memory.

INSERT INTO docs VALUES (5, (repeat('[', 200) || repeat(']', 200))::jsonb)

UPDATE docs SET doc = jsonb_build_array(doc) WHERE id = 5

SELECT length(doc::text) FROM docs WHERE id = 5

SELECT jsonb_typeof((repeat('[', 201) || repeat(']', 201))::jsonb)

SELECT jsonb_typeof(('[' || repeat('1e-16000,', 70) || '1]')::jsonb)
