-- The content of a frozen store. A feature that stores something new adds a use of it here.
SET CLUSTER SETTING server.time_until_store_dead = '7m';
CREATE DATABASE shop;
CREATE TABLE shop.kinds (
    k INT PRIMARY KEY, s STRING, d DECIMAL(12, 4), f FLOAT, b BOOL, t TIMESTAMPTZ, i INTERVAL,
    j JSONB, y BYTES, a INT[], u UUID, day DATE
);
INSERT INTO shop.kinds
SELECT g, 'é' || md5(g::STRING), g / 7.0, g::FLOAT / 4, g % 2 = 0,
       '2026-01-01 00:00:00+00'::TIMESTAMPTZ + g * '1 hour'::INTERVAL, g * '1 minute'::INTERVAL,
       ('{"n": ' || g::STRING || '}')::JSONB, 'ab', ARRAY[g, NULL], md5(g::STRING)::UUID,
       '2026-01-01'::DATE + g
FROM generate_series(1, 200) g;
INSERT INTO shop.kinds (k) VALUES (0);
ALTER TABLE shop.kinds SPLIT AT VALUES (100);
UPDATE shop.kinds SET f = -f WHERE k % 3 = 0;
DELETE FROM shop.kinds WHERE k % 11 = 1;
CREATE TABLE shop.serial (id SERIAL PRIMARY KEY, v STRING DEFAULT 'none');
INSERT INTO shop.serial (v) SELECT g::STRING FROM generate_series(1, 50) g;
CREATE TABLE shop.keyless (a INT, b STRING);
INSERT INTO shop.keyless VALUES (1, 'x'), (1, 'x'), (NULL, NULL);
CREATE TABLE shop.pair (a STRING, b INT, v STRING, PRIMARY KEY (a, b DESC));
INSERT INTO shop.pair SELECT (g % 5)::STRING, g, repeat('v', g * 20) FROM generate_series(1, 200) g;
ALTER TABLE shop.pair CONFIGURE ZONE USING gc.ttlseconds = 1234;
ALTER TABLE shop.pair CONFIGURE ZONE USING constraints = '[-region=moon|mars]';
ALTER TABLE shop.pair SPLIT AT VALUES ('3');
ALTER TABLE shop.pair UNSPLIT AT VALUES ('3');
CREATE TABLE shop.users (id INT PRIMARY KEY, region STRING NOT NULL, name STRING)
PARTITION BY LIST (region) (PARTITION us VALUES IN ('us'), PARTITION eu VALUES IN ('eu'));
INSERT INTO shop.users
SELECT g, CASE g % 2 WHEN 0 THEN 'us' ELSE 'eu' END, g::STRING FROM generate_series(1, 100) g;
CREATE TABLE shop.rekeyed (id INT NOT NULL, v STRING);
INSERT INTO shop.rekeyed SELECT g, g::STRING FROM generate_series(1, 20) g;
ALTER TABLE shop.rekeyed ADD PRIMARY KEY (id);
CREATE TABLE shop.emptied (id INT PRIMARY KEY);
ALTER TABLE shop.emptied CONFIGURE ZONE USING gc.ttlseconds = 600;
INSERT INTO shop.emptied SELECT generate_series(1, 20);
TRUNCATE shop.emptied;
INSERT INTO shop.emptied VALUES (21);
CREATE TABLE shop.dropped (id INT PRIMARY KEY);
ALTER TABLE shop.dropped CONFIGURE ZONE USING gc.ttlseconds = 600;
INSERT INTO shop.dropped SELECT generate_series(1, 20);
DROP TABLE shop.dropped;
CREATE SEQUENCE shop.tickets INCREMENT BY 10 START WITH 100;
CREATE TABLE shop.orders (
    id INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    buyer INT REFERENCES shop.users ON DELETE CASCADE DEFERRABLE,
    ticket INT UNIQUE,
    total DECIMAL CHECK (total >= 0),
    note STRING,
    INDEX by_total (total DESC, buyer) STORING (note)
);
INSERT INTO shop.orders (buyer, ticket, total, note)
SELECT g, CASE WHEN g % 7 > 0 THEN nextval('shop.tickets') END, (g % 9) * 1.50, 'Note ' || g FROM generate_series(1, 60) g;
CREATE INDEX by_note ON shop.orders (lower(note)) WHERE total > 3;
CREATE UNIQUE INDEX by_name ON shop.users (name);
ANALYZE shop.orders;
ALTER DATABASE shop SET dialect = 'cockroachdb';
CREATE ROLE clerks;
CREATE USER clerk PASSWORD 'frozen' VALID UNTIL '2100-01-01 00:00:00+00' IN ROLE clerks;
GRANT SYSTEM VIEWJOB TO clerks;
GRANT CREATE ON DATABASE shop TO clerks;
GRANT SELECT, INSERT ON shop.orders TO clerks WITH GRANT OPTION;
GRANT USAGE ON SEQUENCE shop.tickets TO clerk;
ALTER TABLE shop.rekeyed OWNER TO clerk;
ALTER DEFAULT PRIVILEGES IN SCHEMA shop.public GRANT SELECT ON TABLES TO clerks;
CREATE SCHEMA shop.app;
CREATE TYPE shop.app.mood AS ENUM ('sad', 'happy');
ALTER TYPE shop.app.mood ADD VALUE 'calm' BEFORE 'happy';
SET database = shop;
CREATE TABLE app.altered (id INT PRIMARY KEY, gone INT, n TEXT, feeling app.mood, INDEX (feeling));
INSERT INTO app.altered VALUES (1, 2, '3', 'calm'), (2, 3, '4', 'sad');
ALTER TABLE app.altered ALTER n TYPE INT USING n::INT;
ALTER TABLE app.altered ADD twice INT GENERATED ALWAYS AS (n * 2) STORED;
ALTER TABLE app.altered DROP gone, ADD filled TEXT NOT NULL DEFAULT 'old';
INSERT INTO app.altered (id, n, feeling, filled) VALUES (3, 5, 'happy', 'new');
CREATE VIEW app.viewed AS SELECT id, twice, filled FROM app.altered WHERE feeling > 'sad';
SET dialect = postgresql15;
CREATE TABLE app.typed (tags TEXT[] PRIMARY KEY, doc JSONB UNIQUE, raw JSON, address INET, mac MACADDR, flags BIT(3), at TIMETZ,
    span INTERVAL DAY, grid INT[][], first TEXT GENERATED ALWAYS AS (substring(tags[1] FROM 'a|ab')) STORED);
CREATE INDEX by_address ON app.typed (address, flags, at);
INSERT INTO app.typed VALUES ('{abc}', '{"zz": 1, "b": [1.50]}', '{"z":1, "a":2}', '10.1.2.3/8', '08:00:2b:01:02:03', B'101',
    '12:00-02', '1 day 2 hours', '{{1,2},{3,4}}');
CREATE VIEW app.counted AS SELECT 7 / 2 AS half, raw -> 'z' AS z FROM app.typed;
CREATE MATERIALIZED VIEW app.kept AS SELECT tags, first FROM app.typed;
CREATE TABLE app.parted (k int PRIMARY KEY, v text) PARTITION BY RANGE (k);
CREATE TABLE app.parted_low PARTITION OF app.parted FOR VALUES FROM (MINVALUE) TO (10);
CREATE TABLE app.parted_rest PARTITION OF app.parted DEFAULT;
INSERT INTO app.parted VALUES (1, 'low'), (10, 'rest');
CREATE TABLE app.collated (word text COLLATE "sv-x-icu" PRIMARY KEY);
INSERT INTO app.collated VALUES ('a'), ('B');
CREATE DOMAIN app.positive AS int NOT NULL DEFAULT 1 CHECK (VALUE > 0);
CREATE TYPE app.entry AS (n app.positive, s text);
CREATE TABLE app.entries (k app.positive PRIMARY KEY, one app.entry, many app.entry[]);
INSERT INTO app.entries (one, many) VALUES ('(2,a)', '{"(3,)",NULL}');
CREATE TABLE app.late (at timestamp PRIMARY KEY, zoned timestamptz);
CREATE INDEX ON app.late (zoned DESC);
INSERT INTO app.late VALUES ('294246-01-01', 'infinity'), ('294276-12-31', '294260-01-01 00:00+00');
RESET dialect;
COMMENT ON TABLE app.altered IS 'A comment';
RESET database;
SET CLUSTER SETTING cluster.managed_settings = 'server.time_until_store_dead';
CREATE EXTERNAL CONNECTION store AS 'file:///frozen';
GRANT USAGE ON EXTERNAL CONNECTION store TO clerks;
GRANT BACKUP ON DATABASE shop TO clerks;
GRANT pg_monitor TO clerks;
ALTER ROLE clerk BYPASSRLS CONNECTION LIMIT 7;
ALTER ROLE clerk IN DATABASE shop SET search_path = app;
ALTER ROLE clerk AUDIT SET WRITE;
ALTER TABLE shop.orders AUDIT SET READ WRITE;
GRANT UPDATE (note) ON shop.orders TO clerks;
ALTER TABLE shop.orders ENABLE ROW LEVEL SECURITY;
CREATE POLICY small ON shop.orders TO clerks USING (total < 5) WITH CHECK (buyer IN (SELECT id FROM shop.users));
ALTER VIEW shop.app.viewed SET (security_barrier, security_invoker);
CREATE SCHEDULE nightly FOR BACKUP DATABASE shop INTO 'external://store' RECURRING '@daily'
    WITH SCHEDULE OPTIONS first_run = '2100-01-01 00:00:00+00', retention = '14 days';
SET CLUSTER SETTING server.isolated_region.max_duration = '1m';
ALTER TABLE shop.kinds CONFIGURE ZONE USING global_reads = true;
CREATE TABLE shop.abandoned (id INT PRIMARY KEY, v STRING);
INSERT INTO shop.abandoned VALUES (1, 'committed');
