-- Writes of more rows than fit in a statement's memory.

CREATE TABLE large (k INT PRIMARY KEY, v TEXT)

INSERT INTO large SELECT i, repeat('x', 4000) FROM generate_series(1, 3000) AS g(i)

SELECT count(*), min(k), max(k), sum(length(v)) FROM large

INSERT INTO large SELECT i, 'y' FROM generate_series(4200, 3000, -1) AS g(i)

INSERT INTO large SELECT 3001 + i % 1500, 'y' FROM generate_series(1, 2000) AS g(i)

INSERT INTO large SELECT k + 3000, v FROM large WHERE k <= 1100

SELECT count(*), max(k) FROM large

SELECT generate_series(1, 9223372036854775807) LIMIT 2

SELECT a, generate_series(a, 3) FROM generate_series(1, 4) AS a

SELECT generate_series(NULL, 3), generate_series(9223372036854775806, 9223372036854775807)

DELETE FROM large WHERE k > 4000

DELETE FROM large WHERE v LIKE 'x%' LIMIT 10

SELECT count(*), min(k) FROM large

DELETE FROM large

SELECT count(*) FROM large

CREATE TABLE load (k INT, s TEXT, PRIMARY KEY (s, k DESC))

INSERT INTO load VALUES (2500, 'old'), (7, 'new')

INSERT INTO load SELECT g, 'old' FROM generate_series(1, 3000) AS g

INSERT INTO load SELECT g % 2999, 'twice' FROM generate_series(1, 3000) AS g

INSERT INTO load SELECT g, 'fine' FROM generate_series(1, 3000) AS g

SELECT s, count(*), min(k), max(k) FROM load GROUP BY s

CREATE TABLE exact (k DECIMAL PRIMARY KEY)

INSERT INTO exact VALUES (2500.00)

INSERT INTO exact SELECT g FROM generate_series(1, 3000) AS g

SELECT * FROM exact
