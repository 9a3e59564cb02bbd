-- A new primary key rebuilds the indexes, and drops the hidden column.

CREATE TABLE t (a INT, b TEXT UNIQUE, c INT CHECK (c > 0), INDEX (c));

CREATE TABLE child (b TEXT REFERENCES t (b));

INSERT INTO t VALUES (1, 'x', 1), (2, 'y', 1), (NULL, 'z', 2);

ALTER TABLE t ADD PRIMARY KEY (a);

UPDATE t SET a = 1 WHERE a IS NULL;

ALTER TABLE t ADD PRIMARY KEY (a);

UPDATE t SET a = 3 WHERE b = 'z';

ALTER TABLE t ADD PRIMARY KEY (a);

SELECT rowid FROM t;

SELECT * FROM t WHERE c = 1 ORDER BY a;

INSERT INTO t VALUES (1, 'w', 1);

INSERT INTO t VALUES (4, 'x', 1);

INSERT INTO child VALUES ('x');

DELETE FROM t WHERE a = 1;

UPDATE t SET c = 5;

SELECT * FROM t WHERE c = 5 ORDER BY a;
