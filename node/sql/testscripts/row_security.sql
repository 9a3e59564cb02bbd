-- Row-level security. The comparison with PostgreSQL in the clients' tests covers the combinations.

CREATE USER alice

CREATE USER bob

CREATE TABLE docs (id INT8 PRIMARY KEY, owner TEXT, body TEXT, n INT8 UNIQUE)

INSERT INTO docs VALUES (1, 'alice', '1', 10), (2, 'bob', 'secret', 20)

GRANT ALL ON docs TO public

ALTER TABLE docs ENABLE ROW LEVEL SECURITY

SET ROLE alice

SELECT * FROM docs

CREATE POLICY mine ON docs USING (true)

RESET ROLE

CREATE POLICY own ON docs USING (owner = current_user)

CREATE POLICY own ON docs USING (true)

CREATE POLICY p ON docs FOR SELECT WITH CHECK (true)

CREATE POLICY p ON docs USING (count(*) > 0)

CREATE POLICY small ON docs AS RESTRICTIVE FOR INSERT TO alice WITH CHECK (id < 100)

SELECT * FROM pg_policies ORDER BY policyname

SET ROLE alice

-- No condition of the user sees a hidden row, through any index or join.

SELECT id FROM docs WHERE body::INT8 = 1

SELECT id FROM docs WHERE n = 20 AND body::INT8 = 1

SELECT id FROM docs@docs_n_key WHERE 1 / (n - 20) = 0

SELECT d.id FROM (VALUES (1), (2)) v (id) JOIN docs d ON d.id = v.id AND d.body::INT8 = v.id

SELECT count(*), sum(body::INT8) FROM docs

UPDATE docs SET n = n + 1 WHERE body::INT8 > 0 RETURNING id

DELETE FROM docs WHERE id = 2 AND body::INT8 = 1

INSERT INTO docs VALUES (3, 'bob')

INSERT INTO docs VALUES (100, 'alice')

INSERT INTO docs VALUES (3, 'alice', '3', 20)

INSERT INTO docs VALUES (2, 'alice') ON CONFLICT (id) DO UPDATE SET n = docs.body::INT8 WHERE docs.body::INT8 > 0

UPSERT INTO docs VALUES (2, 'alice', 'taken', 21)

UPDATE docs SET owner = 'bob'

INSPECT TABLE docs

SELECT row_security_active('docs')

SET row_security = off

SELECT * FROM docs

RESET row_security

RESET ROLE

-- A policy follows the renames of its columns, and depends on them and on its roles.

ALTER TABLE docs RENAME COLUMN owner TO author

SELECT qual FROM pg_policies WHERE policyname = 'own'

ALTER TABLE docs DROP COLUMN author

DROP USER alice

ALTER USER bob BYPASSRLS

SET ROLE bob

SELECT id, author FROM docs ORDER BY id

RESET ROLE

CREATE POLICY again ON docs USING (id IN (SELECT id FROM docs))

SET ROLE alice

SELECT * FROM docs

RESET ROLE

DROP POLICY again ON docs

-- The text of a policy keeps its meaning when an alias has the table's name.

CREATE TABLE kept (n INT8)

CREATE POLICY member ON kept USING (EXISTS (SELECT FROM docs d WHERE d.n = kept.n))

ALTER TABLE kept RENAME TO d

SELECT qual FROM pg_policies WHERE tablename = 'd'

-- Views.

CREATE VIEW barrier WITH (security_barrier) AS SELECT id, body FROM docs WHERE author || '' = current_user

CREATE VIEW invoker WITH (security_invoker) AS SELECT id FROM docs

GRANT SELECT ON barrier, invoker TO alice

SET ROLE alice

SELECT id FROM barrier WHERE body::INT8 = 1

SELECT id FROM invoker

RESET ROLE

SHOW CREATE VIEW barrier

SHOW CREATE TABLE docs
