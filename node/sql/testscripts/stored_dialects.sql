-- A stored expression keeps the meaning of the dialect that created it.

SET dialect = postgresql15;

CREATE TABLE new (k int PRIMARY KEY, n int, f float8, b jsonb, hex text DEFAULT to_hex(-1),
    doc text DEFAULT json_build_object('z', 1, 'a', 2), shifted int8 GENERATED ALWAYS
    AS (n << 31) STORED, shown text GENERATED ALWAYS AS (b::text) STORED,
    CONSTRAINT small CHECK (n * 1000000 <> 7), CONSTRAINT positive CHECK (f > 0));

CREATE UNIQUE INDEX new_text ON new ((b::text));

CREATE INDEX new_large ON new (k) WHERE f > 100;

CREATE VIEW new_view AS SELECT k, n + 1 AS next, f > 100 AS large, b::text AS shown,
    '{"z":1, "a":2}'::json AS doc, x'f' AS bits FROM new;

INSERT INTO new (k, n, f, b) VALUES (1, 1, 'NaN', '{"aa": 1, "b": 1}');

SET dialect = cockroachdb;

CREATE TABLE old (k int4 PRIMARY KEY, n int4, f float8, b jsonb, hex text DEFAULT to_hex(-1),
    doc text DEFAULT json_build_object('z', 1, 'a', 2)::text, wide int8 GENERATED ALWAYS
    AS (n * 1000000) STORED, shown text GENERATED ALWAYS AS (b::text) STORED,
    CONSTRAINT bounded CHECK (f < 1000));

CREATE UNIQUE INDEX old_text ON old ((b::text));

CREATE INDEX old_large ON old (k) WHERE f > 100;

CREATE VIEW old_view AS SELECT k, n + 1 AS next, f > 100 AS large, b::text AS shown,
    '{"z":1, "a":2}'::json AS doc, x'0f' AS bytes FROM old;

INSERT INTO old (k, n, f, b) VALUES (1, 5000, 'NaN', '{"aa": 1, "b": 1}');

-- CockroachDB's dialect uses the table of PostgreSQL's.

INSERT INTO new (k, n, f, b) VALUES (2, 1, 'NaN', '{"aa": 2, "b": 2}') RETURNING *;

INSERT INTO new (k, n) VALUES (3, 5000);

INSERT INTO new (k, b) VALUES (3, '{"aa": 1, "b": 1}') ON CONFLICT ((b::text)) DO NOTHING;

SELECT k FROM new WHERE f > 100 ORDER BY k;

SELECT k FROM new WHERE b::text = '{"aa": 1, "b": 1}';

SELECT * FROM new_view ORDER BY k;

SHOW CREATE TABLE new;

CREATE TABLE new_copy (LIKE new INCLUDING ALL);

INSERT INTO new_copy (k, n, f, b) VALUES (1, 1, 'NaN', '{"aa": 1, "b": 1}') RETURNING *;

ALTER TABLE new RENAME n TO renamed;

UPDATE new SET renamed = 3 WHERE k = 2 RETURNING shifted;

-- And the reverse.

SET dialect = postgresql15;

INSERT INTO old (k, n, f, b) VALUES (2, 5000, 'NaN', '{"aa": 2, "b": 2}') RETURNING *;

INSERT INTO old (k, b) VALUES (3, '{"aa": 1, "b": 1}') ON CONFLICT ((b::text)) DO NOTHING;

SELECT k FROM old WHERE f > 100 ORDER BY k;

SELECT k FROM old WHERE b::text = '{"b": 1, "aa": 1}';

SELECT k FROM new WHERE f > 100 ORDER BY k;

EXPLAIN SELECT k FROM new WHERE b::text = '{"b": 1, "aa": 1}';

SELECT * FROM old_view ORDER BY k;

CREATE TABLE old_copy (LIKE old INCLUDING ALL);

INSERT INTO old_copy (k, n, f, b) VALUES (1, 5000, 'NaN', '{"aa": 1, "b": 1}') RETURNING *;

SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'new'::regclass
    ORDER BY conname;

SELECT indexdef FROM pg_indexes WHERE tablename = 'new' ORDER BY indexname;

-- A new column or constraint is computed for the existing rows in its own dialect.

ALTER TABLE old ADD late text GENERATED ALWAYS AS (b::text) STORED,
    ADD filled text DEFAULT to_hex(-1);

ALTER TABLE old ADD CHECK (f < 1000);

ALTER TABLE old ALTER hex TYPE varchar USING to_hex(-k);

SELECT shown, late, filled, hex FROM old ORDER BY k;

-- Policies.

CREATE ROLE reader;

GRANT SELECT ON new, old TO reader;

ALTER TABLE new ENABLE ROW LEVEL SECURITY;

ALTER TABLE old ENABLE ROW LEVEL SECURITY;

CREATE POLICY large ON new USING (f > 100);

SET dialect = cockroachdb;

CREATE POLICY large ON old USING (f > 100);

SET ROLE reader;

SELECT (SELECT count(*) FROM new) AS new, (SELECT count(*) FROM old) AS old;

SET dialect = postgresql15;

SELECT (SELECT count(*) FROM new) AS new, (SELECT count(*) FROM old) AS old;
