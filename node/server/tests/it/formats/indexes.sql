-- Like statements.sql, for the versions from 0.1-6 on.
CREATE SEQUENCE counted AS INT4 INCREMENT BY 5 MINVALUE -10 MAXVALUE 90 START WITH 20 CYCLE;
CREATE TABLE indexed (
    id INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    a INT DEFAULT nextval('counted') UNIQUE CHECK (a > 0),
    d DECIMAL,
    e STRING,
    listed INT REFERENCES listed ON DELETE SET NULL DEFERRABLE,
    INDEX covering (d DESC, e) STORING (a),
    INDEX partial (lower(e)) WHERE d > 0
);
INSERT INTO indexed (d, e, listed) VALUES (1.50, 'É', 1);
INSERT INTO indexed (a) VALUES (NULL);
CREATE TABLE spread (id INT PRIMARY KEY, n INT NOT NULL, a INT UNIQUE) PARTITION BY RANGE (n) (
    PARTITION low VALUES FROM (MINVALUE) TO (10)
);
INSERT INTO spread VALUES (1, 5, 7), (2, 50, NULL);
-- A scan waits until the intents of an index are versions.
SELECT count(*) FROM indexed@primary x, indexed@indexed_a_key y, indexed@covering z;
SELECT count(*) FROM indexed@partial WHERE d > 0;
SELECT count(*) FROM spread@primary x, spread@spread_a_key y;
