-- Inner, outer and cross joins.

CREATE TABLE p (id INT PRIMARY KEY, grp STRING, n INT, x FLOAT)

INSERT INTO p VALUES (1, 'a', 10, 1.5), (2, 'a', 20, 2.5), (3, 'b', NULL, 0.5), (4, 'b', 5, NULL), (5, NULL, 7, 7)

CREATE TABLE q (pid INT, note STRING, PRIMARY KEY (pid, note))

INSERT INTO q VALUES (1, 'one'), (1, 'uno'), (3, 'three'), (9, 'nine')

SELECT p.id, q.note FROM p JOIN q ON p.id = q.pid ORDER BY 1, 2

SELECT p.id, q.note FROM p LEFT JOIN q ON p.id = q.pid ORDER BY 1, 2

SELECT p.id, q.pid FROM p RIGHT JOIN q ON p.id = q.pid ORDER BY 2, 1

SELECT p.id, q.pid FROM p FULL JOIN q ON p.id = q.pid ORDER BY 1, 2

SELECT count(*) FROM p, q

SELECT a.id, b.id FROM p a JOIN p b ON a.id < b.id AND a.grp = b.grp ORDER BY 1

SELECT * FROM p JOIN q USING (id)

SELECT id, note FROM p JOIN (SELECT pid AS id, note FROM q) s USING (id) ORDER BY id, note

SELECT q.note, p.id FROM q, p WHERE q.pid = p.id AND p.n > 5 AND q.note LIKE 'u%'

EXPLAIN SELECT p.id FROM p JOIN q ON p.id = q.pid WHERE p.id > 2 ORDER BY n
