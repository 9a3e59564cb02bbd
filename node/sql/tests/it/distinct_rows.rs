//! IS DISTINCT FROM on row constructors.

use crate::access::{cluster, must};

#[test]
fn each_pair_of_fields_is_compared_as_it_would_be_alone() {
    let (_cluster, mut root) = cluster();
    must(
        &mut root,
        "CREATE TABLE c (a CHAR(3), b INT); INSERT INTO c VALUES ('b', 1), ('b', NULL)",
    );
    for (condition, count) in [
        ("(a, b) IS NOT DISTINCT FROM ('b'::CHAR(1), 1.0)", "1"),
        ("(a, b) IS NOT DISTINCT FROM ('b', NULL)", "1"),
        ("(a, b) IS DISTINCT FROM ('b', '1')", "1"),
        ("(a, b) IS DISTINCT FROM (NULL, b)", "2"),
        ("ROW(c.*) IS DISTINCT FROM (a, b)", "0"),
    ] {
        let query = format!("SELECT count(*) FROM c WHERE {condition}");
        assert_eq!(must(&mut root, &query), [count], "{condition}");
    }
}
