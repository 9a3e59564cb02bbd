-- The expressions that an index or a generated column may have. The results are those of
-- PostgreSQL 15, except where a comment says otherwise.

SET dialect = postgresql15

CREATE TABLE t (k INT PRIMARY KEY, j JSONB, s TEXT, f FLOAT8, b BYTEA, a INT[], path TEXT[], at TIMESTAMPTZ, ts TIMESTAMP, tm TIME, o OID,
  g FLOAT8 GENERATED ALWAYS AS ((j->>'a')::float8) STORED,
  n INT GENERATED ALWAYS AS (num_nulls(f, at) + 10 * num_nonnulls(VARIADIC a)) STORED,
  items TEXT GENERATED ALWAYS AS (a) STORED)

INSERT INTO t (k, j, s, a, path, tm, o) VALUES (1, '{"a": "1.5"}', '2.5', '{1,NULL}', '{a}', '10:00', 7)

SELECT g, n, items FROM t

CREATE INDEX floats ON t (((j->>'a')::float8), (s::float4))

CREATE INDEX texts ON t ((tm::text), (o::text::oid), quote_literal(k), quote_nullable(k))

CREATE INDEX times ON t (isfinite(at), ((at, at) OVERLAPS (at, at)))

CREATE INDEX listed ON t (jsonb_extract_path_text(j, VARIADIC ARRAY['a'::text]))

CREATE INDEX spread ON t (jsonb_extract_path_text(j, VARIADIC path))

SELECT jsonb_extract_path(j, VARIADIC '{}'), jsonb_extract_path(j, VARIADIC '{a}'), jsonb_extract_path(j, VARIADIC ARRAY['a', NULL]) FROM t

-- The form of pg_dump serves a query without VARIADIC. The plan is crdb's.

EXPLAIN SELECT k FROM t WHERE jsonb_extract_path_text(j, 'a') = '1.5'

SELECT k FROM t WHERE jsonb_extract_path_text(j, 'a') = '1.5'

-- Stable functions and casts.

CREATE INDEX ON t (concat(VARIADIC a))

CREATE INDEX ON t (quote_literal(at))

CREATE INDEX ON t ((s::time))

CREATE INDEX ON t ((a::text))

CREATE INDEX ON t ((s::int[]))

CREATE INDEX ON t ((ROW(k)::text))

CREATE INDEX ON t (array_to_string(a, ','))

CREATE INDEX ON t (to_char(ts, 'YYYY'))

CREATE INDEX ON t (convert_to(s, 'UTF8'))

CREATE INDEX ON t (pg_get_triggerdef(o))

ALTER TABLE t ADD bad TEXT GENERATED ALWAYS AS (to_char(k, '9')) STORED

-- PostgreSQL accepts these, although they depend on settings or on names.

CREATE INDEX ON t ((f::text))

CREATE INDEX ON t ((b::text))

CREATE INDEX ON t (age(at, at))

CREATE INDEX ON t (k) WHERE o::regclass = 't'::regclass

ALTER TABLE t ADD bad TEXT GENERATED ALWAYS AS (at) STORED

-- The other dialects refuse only what does depend on a setting, and keep their indexes.

SET dialect = cockroachdb

CREATE INDEX released ON t ((a::text), to_char(ts, 'YYYY'), (s::float8))

CREATE INDEX ON t ((f::text))

SET dialect = postgresql15

CREATE TABLE copied (LIKE t INCLUDING ALL)
