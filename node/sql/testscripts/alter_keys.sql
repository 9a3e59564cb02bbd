-- Changes of the primary key, and renames.

SET dialect = postgresql;

CREATE TABLE t (a int PRIMARY KEY, b int NOT NULL, c text);

CREATE INDEX by_c ON t (c);

INSERT INTO t VALUES (1, 10, 'x'), (2, 10, 'y');

CREATE TABLE child (a int REFERENCES t);

ALTER TABLE t DROP CONSTRAINT t_pkey;

DROP INDEX t_pkey;

ALTER TABLE t DROP CONSTRAINT t_pkey CASCADE, ADD PRIMARY KEY (b);

SELECT conname, pg_get_constraintdef(oid) AS def FROM pg_constraint WHERE conrelid = 'child'::regclass ORDER BY 1;

ALTER TABLE t DROP CONSTRAINT t_pkey CASCADE, ADD PRIMARY KEY (b, a);

INSERT INTO t VALUES (1, 20, 'z');

INSERT INTO t VALUES (1, 20, 'z');

ALTER TABLE t DROP CONSTRAINT t_pkey;

INSERT INTO t VALUES (1, 20, 'z');

ALTER TABLE t DROP CONSTRAINT t_pkey;

SELECT conname, pg_get_constraintdef(oid) AS def FROM pg_constraint WHERE conrelid = 't'::regclass ORDER BY 1;

SELECT attnum, attname, format_type(atttypid, atttypmod) AS type, attnotnull, attidentity, attgenerated
  FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY 1;

ALTER TABLE t ADD COLUMN id serial PRIMARY KEY;

SELECT a, b, c FROM t WHERE c > 'x' ORDER BY c;

SELECT attnum, attname, format_type(atttypid, atttypmod) AS type, attnotnull, attidentity, attgenerated
  FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 AND NOT attisdropped ORDER BY 1;

CREATE UNIQUE INDEX by_id ON t (b, id);

ALTER TABLE t ADD CONSTRAINT u UNIQUE USING INDEX by_c;

ALTER TABLE t DROP CONSTRAINT t_pkey, ADD CONSTRAINT pk PRIMARY KEY USING INDEX by_id;

ALTER TABLE t ADD CONSTRAINT u UNIQUE (id), ADD CONSTRAINT positive CHECK (a > 0);

ALTER TABLE t DROP CONSTRAINT u, ADD CONSTRAINT u UNIQUE (id, a);

ALTER TABLE t DROP CONSTRAINT positive, ADD CHECK (a > 1);

SELECT conname, pg_get_constraintdef(oid) AS def FROM pg_constraint WHERE conrelid = 't'::regclass ORDER BY 1;

-- Renames.

ALTER TABLE t RENAME TO child;

ALTER TABLE t RENAME TO by_c;

ALTER TABLE t RENAME TO renamed;

ALTER TABLE IF EXISTS t RENAME TO other;

SELECT count(*) FROM t;

ALTER TABLE renamed RENAME CONSTRAINT positive TO u;

ALTER TABLE renamed RENAME CONSTRAINT missing TO v;

ALTER TABLE renamed RENAME CONSTRAINT positive TO above_zero;

ALTER TABLE renamed RENAME CONSTRAINT u TO uq;

ALTER INDEX pk RENAME TO renamed_pkey;

ALTER INDEX by_c RENAME TO uq;

ALTER TABLE by_c RENAME TO c_idx;

ALTER INDEX by_c RENAME TO other;

ALTER INDEX IF EXISTS by_c RENAME TO other;

ALTER SEQUENCE renamed RENAME TO other;

ALTER SEQUENCE t_id_seq RENAME TO "Ids";

SELECT conname, pg_get_constraintdef(oid) AS def FROM pg_constraint WHERE conrelid = 'renamed'::regclass ORDER BY 1;

SELECT indexdef FROM pg_indexes WHERE tablename = 'renamed' ORDER BY indexname;

SELECT column_default FROM information_schema.columns WHERE table_name = 'renamed' AND column_name = 'id';

INSERT INTO renamed VALUES (1, 1) RETURNING id;

INSERT INTO renamed VALUES (0, 1);

-- Inside a transaction, two tables can exchange their names.

BEGIN;

ALTER TABLE renamed RENAME TO swap;

ALTER TABLE child RENAME TO renamed;

ALTER TABLE swap RENAME TO child;

ALTER SEQUENCE "Ids" RENAME TO ids;

ALTER TABLE child DROP CONSTRAINT renamed_pkey;

INSERT INTO child VALUES (5, 5);

ALTER TABLE child ADD PRIMARY KEY (id);

COMMIT;

SELECT (SELECT count(*) FROM child) AS child, (SELECT count(*) FROM renamed) AS renamed;

BEGIN;

ALTER TABLE child RENAME TO gone;

ALTER INDEX c_idx RENAME TO gone_idx;

ALTER TABLE gone DROP CONSTRAINT child_pkey;

ROLLBACK;

SELECT indexdef FROM pg_indexes WHERE tablename = 'child' ORDER BY indexname;

ALTER TABLE renamed ADD CONSTRAINT link FOREIGN KEY (a) REFERENCES child;

ALTER TABLE renamed ALTER CONSTRAINT link DEFERRABLE INITIALLY DEFERRED;

SELECT conname, pg_get_constraintdef(oid) AS def FROM pg_constraint WHERE conrelid = 'renamed'::regclass ORDER BY 1;

-- A renamed table keeps the name of its key, so its successor's gets another.

CREATE TABLE s (id int PRIMARY KEY);

ALTER TABLE s RENAME TO s1;

CREATE TABLE s (id int CONSTRAINT s_pkey PRIMARY KEY);

CREATE TABLE s (id int PRIMARY KEY);

CREATE TABLE IF NOT EXISTS s (id int CONSTRAINT s_pkey PRIMARY KEY);

ALTER TABLE s RENAME TO s2;

CREATE TABLE s (id int);

ALTER TABLE s ADD CONSTRAINT s_pkey PRIMARY KEY (id);

ALTER INDEX s_pkey RENAME TO s1_pkey;

ALTER TABLE s ADD PRIMARY KEY (id);

SELECT tablename, indexname FROM pg_indexes WHERE tablename IN ('s', 's1', 's2') ORDER BY 1;

-- An index may have the name of a check or a foreign key, as in the schemas that Knex creates.

CREATE TABLE twins (id int PRIMARY KEY, up int)

CREATE INDEX same ON twins (up)

ALTER TABLE twins ADD CONSTRAINT same FOREIGN KEY (up) REFERENCES twins

ALTER INDEX same RENAME TO other

ALTER TABLE twins RENAME CONSTRAINT same TO other

ALTER TABLE twins ADD CONSTRAINT other UNIQUE (up)

ALTER TABLE twins DROP CONSTRAINT other

ALTER TABLE twins DROP CONSTRAINT other

ALTER TABLE twins ADD CONSTRAINT other CHECK (up > 0)

DROP INDEX other

CREATE UNIQUE INDEX other ON twins (up)

ALTER TABLE twins ADD UNIQUE USING INDEX other

SELECT conname, contype FROM pg_constraint WHERE conrelid = 'twins'::regclass ORDER BY 1

SET dialect = postgresql15;

CREATE TABLE repeated (k int);

ALTER TABLE repeated ADD CONSTRAINT twice UNIQUE (k, k);

CREATE UNIQUE INDEX ON repeated (k, k);
