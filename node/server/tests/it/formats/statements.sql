-- The stored bytes of these statements are frozen. Change none; new ones go at the end.
CREATE TABLE ascending (
    a BOOL, b INT, c FLOAT, d DECIMAL, e STRING, f BYTES, g DATE, h TIME, i TIMESTAMP,
    j TIMESTAMPTZ, k INTERVAL, l UUID, m OID,
    PRIMARY KEY (a, b, c, d, e, f, g, h, i, j, k, l, m)
);
INSERT INTO ascending VALUES
    (false, -70000, -1.5, -12.340, 'é', '\x00ff', '1969-07-20', '20:17:40', '1969-07-20 20:17:40.5',
     '1969-07-20 20:17:40+02', '-1 month 2 days 00:00:03', '00010203-0405-0607-0809-0a0b0c0d0e0f', 7);
INSERT INTO ascending SELECT true, 3, 'NaN', 'NaN', '', '', 'infinity', h, i, j, '0', l, m FROM ascending;
INSERT INTO ascending SELECT a, 9223372036854775807, 0, 1e30, e, f, g, h, i, j, k, l, m FROM ascending WHERE a;
CREATE TABLE descending (
    a BOOL, b INT, c FLOAT, d DECIMAL, e STRING, f BYTES, g DATE, h TIME, i TIMESTAMP,
    j TIMESTAMPTZ, k INTERVAL, l UUID, m OID,
    PRIMARY KEY (a DESC, b DESC, c DESC, d DESC, e DESC, f DESC, g DESC, h DESC, i DESC, j DESC,
                 k DESC, l DESC, m DESC)
);
INSERT INTO descending SELECT * FROM ascending;
CREATE TABLE payload (
    id INT PRIMARY KEY,
    a BOOL, b INT, c FLOAT, d DECIMAL, e STRING, f BYTES, g DATE, h TIME, i TIMESTAMP,
    j TIMESTAMPTZ, k INTERVAL, l UUID, m OID,
    n JSONB DEFAULT '{"b": [1.50, null], "a": "x"}', o INT[] DEFAULT ARRAY[1, NULL],
    p VARCHAR(5) NOT NULL DEFAULT 'a' || 'b', q DECIMAL(6, 2) DEFAULT 1 + 2 * 3, r INT2, s FLOAT4,
    t TIMESTAMP(3), u INTERVAL(2)
);
INSERT INTO payload (id, a, b, c, d, e, f, g, h, i, j, k, l, m) SELECT b, * FROM ascending;
CREATE TABLE keyless (a INT);
CREATE TABLE listed (id INT PRIMARY KEY, region STRING NOT NULL) PARTITION BY LIST (region) (
    PARTITION north VALUES IN ('no', 'se'),
    PARTITION south VALUES IN ('it')
);
INSERT INTO listed VALUES (1, 'se');
CREATE TABLE ranged (id INT PRIMARY KEY) PARTITION BY RANGE (id) (
    PARTITION low VALUES FROM (MINVALUE) TO (10),
    PARTITION high VALUES FROM (10) TO (MAXVALUE)
);
ALTER PARTITION low OF TABLE ranged CONFIGURE ZONE USING gc.ttlseconds = 1234;
ALTER TABLE payload CONFIGURE ZONE USING num_replicas = 5, constraints = '{+region=eu: 1}',
    lease_preferences = '[[+region=eu]]';
SET CLUSTER SETTING server.time_until_store_dead = '7m';
SET CLUSTER SETTING server.proxy_protocol.trusted_cidrs = '192.0.2.0/24';
SET CLUSTER SETTING sql.defaults.results_buffer.size = '32 KiB';
SET CLUSTER SETTING sql.txn.read_committed_isolation.enabled = false;
-- A read waits until the intents of these tables are versions.
SELECT count(*) FROM ascending, descending, payload, listed;
