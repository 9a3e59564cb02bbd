-- Privileges on columns.

CREATE USER alice

CREATE TABLE staff (id INT8 PRIMARY KEY, name TEXT, pay INT8 CHECK (pay > 0))

INSERT INTO staff VALUES (1, 'a', 100)

GRANT SELECT (id, name), UPDATE (name), INSERT (id) ON staff TO alice

GRANT DELETE (id) ON staff TO alice

GRANT SELECT (missing) ON staff TO alice

SELECT column_name, privilege_type FROM information_schema.column_privileges WHERE grantee = 'alice' ORDER BY 1, 2

CREATE INDEX by_pay ON staff (pay)

CREATE INDEX by_name ON staff (name)

SET ROLE alice

SELECT id FROM staff@by_name

SELECT id FROM staff@by_pay

GRANT SELECT ON staff TO public

SELECT id, name FROM staff

SELECT count(*) FROM staff

SELECT * FROM staff

SELECT staff FROM staff

SELECT id FROM staff ORDER BY pay

SELECT id FROM staff a NATURAL JOIN staff b

SELECT (SELECT s.pay) FROM staff s

UPDATE staff SET name = 'b' WHERE id = 1 RETURNING name

UPDATE staff SET name = pay::TEXT

UPDATE staff SET name = 'c' RETURNING pay

UPDATE staff SET pay = 1

INSERT INTO staff (id) VALUES (2)

INSERT INTO staff (id) VALUES (2)

INSERT INTO staff VALUES (3, 'c')

UPSERT INTO staff (id, name) VALUES (1, 'x')

RESET ROLE

-- A new column of the same name has no grants.

ALTER TABLE staff DROP COLUMN name

ALTER TABLE staff ADD COLUMN name TEXT

SELECT has_column_privilege('alice', 'staff', 'name', 'select'), has_any_column_privilege('alice', 'staff', 'select')

DROP USER alice

REVOKE ALL ON staff FROM alice

DROP USER alice
