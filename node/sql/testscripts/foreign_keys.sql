-- Foreign keys: checks, actions, deferral and dependent objects.

CREATE TABLE p (id INT PRIMARY KEY, code TEXT UNIQUE, n INT);

CREATE TABLE c (id INT PRIMARY KEY, p INT REFERENCES p, code TEXT REFERENCES p (code) ON UPDATE CASCADE ON DELETE SET NULL);

INSERT INTO p VALUES (1, 'a', 0), (2, 'b', 0), (3, 'c', 0);

INSERT INTO c VALUES (1, 1, 'b'), (2, NULL, 'c'), (3, 1, NULL);

INSERT INTO c VALUES (4, 9, NULL);

UPDATE c SET code = 'z' WHERE id = 1;

DELETE FROM p WHERE id = 1;

UPDATE p SET id = 5 WHERE id = 1;

UPDATE p SET n = 1, id = id;

UPDATE p SET code = code || '2';

DELETE FROM p WHERE id = 3;

SELECT * FROM c ORDER BY id;

-- Definitions that are refused.

CREATE TABLE bad (a INT REFERENCES p (n));

CREATE TABLE bad (a TEXT REFERENCES p);

CREATE TABLE bad (a INT, b INT, FOREIGN KEY (a, b) REFERENCES p);

CREATE TABLE bad (a INT REFERENCES missing);

CREATE TABLE bad (a INT, FOREIGN KEY (b) REFERENCES p);

-- Dependent objects.

DROP TABLE p;

TRUNCATE p;

ALTER TABLE p DROP CONSTRAINT p_code_key;

ALTER TABLE p DROP CONSTRAINT p_code_key CASCADE;

BEGIN;

TRUNCATE p CASCADE;

SELECT count(*) FROM c;

ROLLBACK;

TRUNCATE p, c;

DROP TABLE p CASCADE;

INSERT INTO c VALUES (1, 9, 'z');

-- A table that references itself.

CREATE TABLE tree (id INT PRIMARY KEY, parent INT REFERENCES tree ON DELETE CASCADE ON UPDATE CASCADE);

INSERT INTO tree SELECT i, nullif(i / 2, 0) FROM generate_series(40, 1, -1) i;

UPDATE tree SET id = id + 100 WHERE id < 4;

SELECT * FROM tree WHERE id < 8 OR id > 100 ORDER BY id;

DELETE FROM tree WHERE id = 102;

SELECT count(*) FROM tree;

DELETE FROM tree WHERE id = 101;

SELECT count(*) FROM tree;

-- Several columns, MATCH FULL, SET DEFAULT and RESTRICT.

CREATE TABLE pair (a INT, b INT, PRIMARY KEY (a, b));

CREATE TABLE half (id INT PRIMARY KEY, a INT DEFAULT 0, b INT DEFAULT 0, FOREIGN KEY (b, a) REFERENCES pair (b, a) MATCH FULL ON DELETE SET DEFAULT ON UPDATE RESTRICT);

CREATE INDEX ON half (a);

INSERT INTO pair VALUES (0, 0), (1, 2), (2, 1);

INSERT INTO half VALUES (1, 1, 2), (2, NULL, NULL);

INSERT INTO half VALUES (3, 1, NULL);

UPDATE pair SET b = 7 WHERE a = 1;

DELETE FROM pair WHERE a = 1;

SELECT * FROM half ORDER BY id;

DELETE FROM pair WHERE a = 0;

-- A cycle with deferred checks.

CREATE TABLE hen (id INT PRIMARY KEY, egg INT NOT NULL);

CREATE TABLE egg (id INT PRIMARY KEY, hen INT NOT NULL REFERENCES hen DEFERRABLE);

ALTER TABLE hen ADD FOREIGN KEY (egg) REFERENCES egg DEFERRABLE INITIALLY DEFERRED;

INSERT INTO hen VALUES (1, 1);

BEGIN;

INSERT INTO hen VALUES (1, 1);

INSERT INTO egg VALUES (1, 1);

COMMIT;

BEGIN;

INSERT INTO egg VALUES (2, 2);

ROLLBACK;

BEGIN;

SET CONSTRAINTS egg_hen_fkey DEFERRED;

INSERT INTO egg VALUES (2, 2);

COMMIT;

BEGIN;

INSERT INTO hen VALUES (2, 2);

SET CONSTRAINTS ALL IMMEDIATE;

ROLLBACK;

BEGIN;

INSERT INTO hen VALUES (2, 2);

DELETE FROM hen WHERE id = 2;

COMMIT;

-- A rollback to a savepoint restores a violation.

BEGIN;

INSERT INTO hen VALUES (2, 2);

SAVEPOINT s;

INSERT INTO egg VALUES (2, 2);

SET CONSTRAINTS ALL IMMEDIATE;

ROLLBACK TO s;

COMMIT;

BEGIN;

SET CONSTRAINTS tree_parent_fkey DEFERRED;

ROLLBACK;

-- Adding to a filled table.

ALTER TABLE c ADD CONSTRAINT to_hen FOREIGN KEY (p) REFERENCES hen;

INSERT INTO c VALUES (2, 8, 'y');

ALTER TABLE c ADD CONSTRAINT to_hen FOREIGN KEY (p) REFERENCES hen ON DELETE CASCADE NOT VALID;

INSERT INTO c VALUES (3, 7, 'x');

ALTER TABLE c VALIDATE CONSTRAINT to_hen;

UPDATE c SET p = 1;

ALTER TABLE c VALIDATE CONSTRAINT to_hen;

BEGIN;

DELETE FROM egg;

DELETE FROM hen;

COMMIT;

SELECT count(*) FROM c;

-- A cascade converts to the referencing type.

CREATE TABLE wide (k VARCHAR(10) PRIMARY KEY);

CREATE TABLE narrow (k VARCHAR(2) NOT NULL REFERENCES wide ON UPDATE CASCADE ON DELETE SET NULL);

INSERT INTO wide VALUES ('ab');

INSERT INTO narrow VALUES ('ab');

UPDATE wide SET k = 'abc';

DELETE FROM wide;

CREATE TABLE padded (k CHAR(4) PRIMARY KEY);

INSERT INTO padded VALUES ('a'), ('a  b'), ('é'), ('');

CREATE TABLE to_padded (i INT PRIMARY KEY, t TEXT REFERENCES padded ON UPDATE CASCADE ON DELETE CASCADE, v VARCHAR REFERENCES padded ON UPDATE CASCADE ON DELETE SET NULL, c CHAR(6) REFERENCES padded ON UPDATE CASCADE, INDEX (t), INDEX (v DESC), INDEX (c));

INSERT INTO to_padded VALUES (1, 'a', 'a', 'a'), (2, 'a      ', 'a ', 'é'), (3, 'a  b', 'a  b ', ''), (4, ' ', 'é  ', NULL), (5, 'é ', '', NULL);

INSERT INTO to_padded (i, t) VALUES (6, 'a  bc');

INSERT INTO to_padded (i, c) VALUES (6, 'b');

UPDATE padded SET k = upper(k) WHERE k LIKE 'a%';

DELETE FROM padded WHERE k = 'é';

UPDATE to_padded SET c = NULL WHERE i = 2;

DELETE FROM padded WHERE k = 'é';

SELECT i, row(t, v, c) FROM to_padded ORDER BY i;

CREATE TABLE to_padded_later (t TEXT);

INSERT INTO to_padded_later VALUES ('A'), ('A  B  ');

ALTER TABLE to_padded_later ADD FOREIGN KEY (t) REFERENCES padded;

DELETE FROM padded WHERE k = 'A  B';

CREATE TABLE unpadded (k TEXT PRIMARY KEY);

INSERT INTO unpadded VALUES ('a'), ('a   '), ('b   ');

CREATE TABLE to_unpadded (c CHAR(4) PRIMARY KEY REFERENCES unpadded ON UPDATE CASCADE ON DELETE CASCADE);

INSERT INTO to_unpadded VALUES ('a');

INSERT INTO to_unpadded VALUES ('b');

DELETE FROM unpadded WHERE k = 'a   ';

UPDATE unpadded SET k = 'a ' WHERE k = 'a';

UPDATE unpadded SET k = 'c' WHERE k = 'a';

SELECT row(c) FROM to_unpadded;

DELETE FROM unpadded;

SELECT count(*) FROM to_unpadded;

CREATE TABLE any_padding (k BPCHAR, n INT, PRIMARY KEY (k, n));

INSERT INTO any_padding VALUES ('a ', 1), ('a', 2);

CREATE TABLE to_any_padding (n INT, k TEXT, PRIMARY KEY (n, k), FOREIGN KEY (k, n) REFERENCES any_padding);

INSERT INTO to_any_padding VALUES (1, 'a  ');

INSERT INTO to_any_padding VALUES (3, 'a');

DELETE FROM any_padding WHERE n = 2;

DELETE FROM any_padding;

CREATE TABLE letters (c CHAR(1) PRIMARY KEY, t TEXT UNIQUE);

CREATE TABLE to_letters (c TEXT REFERENCES letters, t TEXT REFERENCES letters (t));

ALTER TABLE letters ALTER c TYPE TEXT;

ALTER TABLE to_letters ALTER t TYPE CHAR(2);

ALTER TABLE to_letters ALTER c TYPE CHAR(1);

ALTER TABLE letters ALTER c TYPE TEXT;

-- A VARCHAR is compared with a CHAR(n) as its foreign key compares it, and a TEXT exactly.
CREATE TABLE pads (k CHAR(4) PRIMARY KEY);

CREATE TABLE to_pads (id INT PRIMARY KEY, k VARCHAR(6) REFERENCES pads);

INSERT INTO pads VALUES ('a');

INSERT INTO to_pads VALUES (1, 'a'), (2, 'a ');

SELECT id FROM to_pads JOIN pads ON pads.k = to_pads.k ORDER BY id;

SELECT c.k IN (p.k), p.k IN (c.k), c.k = ANY (ARRAY[p.k]), p.k = ANY (ARRAY[c.k]), c.k IN (SELECT k FROM pads), c.k::TEXT = p.k
FROM to_pads c, pads p WHERE id = 2;
