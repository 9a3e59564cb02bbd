-- The meaning of checks, indexes, generated columns and defaults after ALTER COLUMN TYPE.

SET dialect = postgresql15;

SET timezone = 'America/New_York';

-- A literal keeps its type, and so is a local time.
CREATE TABLE times (d date CHECK (d >= '2020-01-01'), t timestamp CHECK (t BETWEEN '2020-01-01' AND '2020-12-31'));

INSERT INTO times VALUES ('2020-01-01', '2020-12-31');

ALTER TABLE times ALTER d TYPE timestamptz, ALTER t TYPE timestamptz;

INSERT INTO times (d) VALUES ('2019-12-31 21:00');

INSERT INTO times (t) VALUES ('2020-12-30 22:00');

CREATE TABLE recent (t timestamp);

CREATE INDEX ON recent (t) WHERE t > '2020-01-01';

ALTER TABLE recent ALTER t TYPE timestamptz;

-- The casts of operands stay, and one that did nothing goes.
CREATE TABLE numbers (a numeric CHECK (a / 2 <= 1), b numeric, c int CHECK (c::int < 3), d int CHECK (d > '9'));

CREATE UNIQUE INDEX ON numbers ((b / 2));

ALTER TABLE numbers ALTER a TYPE int, ALTER b TYPE int, ALTER c TYPE numeric;

INSERT INTO numbers (a) VALUES (3);

INSERT INTO numbers (b, c) VALUES (2, 2.9), (3, 2.9);

ALTER TABLE numbers ALTER d TYPE text;

CREATE TABLE partial (f real, c char(3), n numeric CHECK (n NOT IN (0.1, 0.2)), x int, y int);

CREATE UNIQUE INDEX ON partial (x) WHERE f = '0.1';

CREATE UNIQUE INDEX ON partial (y) WHERE c = 'a ';

INSERT INTO partial VALUES (0.1, 'a', NULL, 1, 1);

ALTER TABLE partial ALTER f TYPE float8, ALTER c TYPE text, ALTER n TYPE real;

INSERT INTO partial (f, x) VALUES (0.1::real, 1);

INSERT INTO partial (c, y) VALUES ('a', 1);

INSERT INTO partial (n) VALUES (0.1);

CREATE TABLE literals (k int, g int GENERATED ALWAYS AS ('007') STORED, c char(3) DEFAULT 'a ');

ALTER TABLE literals ALTER g TYPE text, ALTER c TYPE text;

INSERT INTO literals VALUES (1) RETURNING g, length(c);

-- An expression whose meaning stays keeps its text.
CREATE TABLE usual (s varchar(5) CHECK (s IN ('a', 'b') AND lower(s) <> ''), i int CHECK (i IN (1, 2) OR i >= 0), n int CHECK (n BETWEEN 0 AND 9), j text CHECK (j IS NOT NULL));

ALTER TABLE usual ALTER s TYPE text, ALTER i TYPE bigint, ALTER n TYPE numeric, ALTER j TYPE jsonb USING j::jsonb;

SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid IN ('usual'::regclass, 'numbers'::regclass) AND contype = 'c' ORDER BY 1;

-- The rows of this list need different casts of its left side.
CREATE TABLE pairs (a int, b int, CHECK ((a, b) IN ((1, 1), (1.5, 2))));

ALTER TABLE pairs ALTER a TYPE float8;

-- A released dialect only keeps a local time from being read as UTC.
SET dialect = postgresql;

CREATE TABLE released (t timestamp CHECK (t < '2021-01-01'), a int CHECK (a > '9'));

ALTER TABLE released ALTER t TYPE timestamptz, ALTER a TYPE text;

INSERT INTO released (t) VALUES ('2020-12-31 22:00');

INSERT INTO released (t) VALUES ('2021-01-01 00:00');

-- A check is validated under the settings of the statement.
CREATE TABLE visits (t timestamptz, d date);

INSERT INTO visits VALUES ('2020-01-01 22:00', '2020-01-01');

ALTER TABLE visits ADD CHECK (t::date > d);

ALTER TABLE visits ADD CHECK (t::date = d);

ALTER TABLE visits ADD CONSTRAINT late CHECK (extract(hour FROM t) = 22) NOT VALID;

ALTER TABLE visits VALIDATE CONSTRAINT late;

SET datestyle = 'ISO, DMY';

ALTER TABLE visits ADD COLUMN s text DEFAULT '02/01/2020';

ALTER TABLE visits ADD CHECK (s::date = d + 1);

BEGIN;

ALTER TABLE visits ADD CHECK (t::date > d);

ROLLBACK;

SELECT conname, convalidated FROM pg_constraint WHERE conrelid = 'visits'::regclass AND contype = 'c' ORDER BY 1;

CREATE TABLE trips (k int, t timestamptz) PARTITION BY LIST (k);

CREATE TABLE other_trips PARTITION OF trips DEFAULT;

INSERT INTO trips VALUES (1, '2020-01-01 22:00');

ALTER TABLE trips ADD CHECK (extract(hour FROM t) = 3);

ALTER TABLE trips ADD CHECK (extract(hour FROM t) = 22);
