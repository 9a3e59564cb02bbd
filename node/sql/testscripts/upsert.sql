-- The values that UPSERT and ON CONFLICT give to columns that they do not name.

CREATE TABLE t (k INT8 PRIMARY KEY, a INT8, n INT8 DEFAULT 7)

INSERT INTO t VALUES (1, 1, 1), (2, 2, 2)

UPSERT INTO t VALUES (1, 10)

UPSERT INTO t (k, a) VALUES (2, 20)

TABLE t

INSERT INTO t VALUES (1) ON CONFLICT (k) DO UPDATE SET n = n + 1
