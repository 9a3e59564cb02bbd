//! The actions of foreign keys that share a column and reference the same table.

use crate::access::{cluster, must};

#[test]
fn a_row_follows_its_parent_only_once() {
    for second in [
        "(f) REFERENCES p ON UPDATE CASCADE",
        "(f) REFERENCES p ON UPDATE SET NULL",
        "(f, k) REFERENCES p (id, k) ON UPDATE CASCADE",
    ] {
        for key in ["x", "f, x"] {
            let (_cluster, mut root) = cluster();
            let script = format!(
                "CREATE TABLE p (id INT PRIMARY KEY, k INT, UNIQUE (id, k));
                 CREATE TABLE c (f INT REFERENCES p ON UPDATE CASCADE, k INT, x TEXT, PRIMARY KEY ({key}));
                 ALTER TABLE c ADD FOREIGN KEY {second}; INSERT INTO p VALUES (1, 7), (2, 7);
                 INSERT INTO c VALUES (1, 7, 'one'), (2, 7, 'two'); UPDATE p SET id = id - 1;
                 SELECT f, x FROM c ORDER BY x"
            );
            assert_eq!(must(&mut root, &script), ["0 one", "1 two"], "{second}, {key}");
        }
    }
}
