-- The types timetz, inet, cidr, bit, varbit and jsonpath, and arrays of several dimensions.

SET dialect = postgresql15;

CREATE TABLE v (k int PRIMARY KEY, at timetz(1), host inet, net cidr, flags bit(4), bits varbit(6),
    path jsonpath);

INSERT INTO v VALUES (1, '10:00:00.26+02', '10.1.2.3/8', '10.1/16', B'1010', B'1',
    '$.a[*] ? (@ > 1)'), (2, '09:00+00', '::1', '2001:db8::/32', x'f', '', 'strict $'), (3,
    '08:00:00.3+00', '10.1.2.3', '10/8', '0001', '100', NULL);

SELECT * FROM v ORDER BY k;

SELECT column_name::text, data_type::text FROM information_schema.columns WHERE table_name = 'v'
    ORDER BY ordinal_position;

UPDATE v SET flags = B'101';

UPDATE v SET bits = B'1010101';

UPDATE v SET net = '10.1.2.3/8';

UPDATE v SET host = 'nowhere';

UPDATE v SET path = '$.';

SELECT k, host << net, host = net, flags & B'0110', ~flags, flags || bits, flags::int,
    '{"a": [1, 2]}'::jsonb @? path FROM v ORDER BY k;

SELECT min(at), max(at), min(host), max(host), bit_or(flags) FROM v;

CREATE INDEX ON v (at);

CREATE UNIQUE INDEX ON v (host DESC, net);

CREATE INDEX ON v (bits, flags);

CREATE INDEX ON v (path);

SELECT at FROM v WHERE at > '08:00+00' ORDER BY at;

SELECT host, net FROM v WHERE host >= '10.1.2.3' ORDER BY host DESC;

SELECT bits, flags FROM v WHERE bits IN ('', '100') ORDER BY bits;

INSERT INTO v (k, host, net) VALUES (4, '::1', '2001:db8::/32');

CREATE TABLE hosts (address inet PRIMARY KEY, seen int);

CREATE TABLE visits (address inet REFERENCES hosts ON UPDATE CASCADE);

INSERT INTO hosts VALUES ('10.0.0.1', 1), ('10.0.0.1/8', 1), ('9.0.0.0', 1), ('::', 1);

INSERT INTO hosts VALUES ('10.0.0.1/32', 1)
    ON CONFLICT (address) DO UPDATE SET seen = hosts.seen + 1;

INSERT INTO visits VALUES ('9.0.0.0');

INSERT INTO visits VALUES ('9.0.0.1');

UPDATE hosts SET address = address + 1 WHERE address = '9.0.0.0';

SELECT * FROM hosts LEFT JOIN visits USING (address) ORDER BY address;

-- ALTER TYPE.

CREATE TABLE c (k int PRIMARY KEY, a text, n int, j jsonb, t time);

INSERT INTO c VALUES (1, '10.1.2.3/8', 5, '{"aa": 1, "b": 2}', '10:00');

CREATE INDEX ON c (a);

ALTER TABLE c ALTER a TYPE inet;

ALTER TABLE c ALTER a TYPE inet USING a::inet, ALTER n TYPE bit(4) USING n::bit(4),
    ALTER j TYPE json, ALTER t TYPE timetz;

SELECT * FROM c WHERE a = '10.1.2.3/8';

ALTER TABLE c ALTER n TYPE bit(5);

ALTER TABLE c ALTER a TYPE cidr, ALTER n TYPE varbit, ALTER j TYPE text, ALTER t TYPE time;

SELECT * FROM c;

-- Arrays of several dimensions.

CREATE TABLE g (k int PRIMARY KEY, a int[][], words varchar(2)[]);

INSERT INTO g VALUES (1, ARRAY[[1, 2], [3, 4]], '{a}'), (2, '[0:1]={7,8}', NULL);

SELECT a, a[2][1], a[1], a[1:2][2:2], a[2:2][1], a[:1], array_dims(a), cardinality(a) FROM g
    ORDER BY k;

SELECT (a[2:2])[1][2], (a[1:2])[1:1], 4 = ANY (a), a::text[] FROM g ORDER BY k;

SELECT unnest(a) FROM g WHERE k = 1;

SELECT array_agg(ARRAY[k, k + 1] ORDER BY k), ARRAY(SELECT ARRAY[k] FROM g ORDER BY k) FROM g;

SELECT ARRAY[[1, 2], [3]];

SELECT '{{1,2},{3}}'::int[];

UPDATE g SET a[1][2] = 9, a[2][1] = NULL, words[3] = 'c' WHERE k = 1 RETURNING *;

UPDATE g SET a[-1] = 6, words[2] = 'b' WHERE k = 2 RETURNING *;

UPDATE g SET a[0:1] = ARRAY[0, 1] WHERE k = 2 RETURNING a;

INSERT INTO g VALUES (2, '{5}') ON CONFLICT (k) DO UPDATE SET a[2] = excluded.a[1] RETURNING a;

UPDATE g SET a[3][1] = 1 WHERE k = 1;

UPDATE g SET a[NULL] = 1;

UPDATE g SET words[1] = 'long';

UPDATE g SET a[1] = 1, a = NULL;

UPDATE g SET k[1] = 1;

-- Arrays and jsonb as keys.

CREATE TABLE keyed (a int[] PRIMARY KEY, b jsonb UNIQUE, d numeric[]);

CREATE INDEX ON keyed (d DESC);

INSERT INTO keyed VALUES ('{1,2}', '{"a": 1.0}', '{1.0}'), ('{}', '[1]', '{1.00,2}'), ('{1,NULL}',
    'null', '{NaN}'), ('{{1,2}}', '"a"', NULL), ('[0:1]={1,2}', NULL, '{1}');

INSERT INTO keyed VALUES ('{1,2}');

INSERT INTO keyed VALUES ('{9}', '{"a": 1}');

SELECT * FROM keyed ORDER BY a;

SELECT a, b FROM keyed WHERE b = '{"a": 1.00}';

SELECT a, d FROM keyed WHERE d = '{1}' ORDER BY a;

SELECT a FROM keyed WHERE a > '{1,2}' ORDER BY a DESC;

DELETE FROM keyed WHERE a = '{{1,2}}' RETURNING b;

-- The released dialects have the types and keys too, except that json is jsonb.

SET dialect = cockroachdb;

SELECT * FROM v ORDER BY host;

SELECT a, d FROM keyed WHERE a > '{}' ORDER BY a;

SELECT d FROM keyed ORDER BY d, a;

SELECT a[1][2], a[1:2][1:1], '{"b":1, "a":2}'::json FROM g ORDER BY k;
