//! Queries that read only the beginning of an input, whatever its estimate.

use crdb_sql::Limits;

use crate::harness::{Cluster, block_on, rows};

#[test]
fn a_join_reads_an_endless_recursion_only_as_far_as_it_needs_to() {
    let cluster = Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local);
    let mut session = cluster.session(0);
    block_on(rows(
        &mut session,
        "CREATE TABLE ring (src int, dst int); INSERT INTO ring VALUES (1, 2), (2, 3), (3, 1)",
    ));
    let walk =
        "WITH RECURSIVE walk (n) AS (SELECT 1 UNION ALL SELECT dst FROM ring JOIN walk ON src = n)";
    for _with_statistics in [false, true] {
        for (query, expected) in [
            ("src FROM ring WHERE EXISTS (SELECT FROM walk WHERE n = src) ORDER BY 1", "1, 2, 3"),
            ("count(*) FROM ring WHERE NOT EXISTS (SELECT FROM walk WHERE n >= src)", "0"),
            ("EXISTS (SELECT FROM walk WHERE n = src) FROM ring WHERE src = 3", "t"),
            ("dst FROM walk JOIN ring ON src = n LIMIT 4", "2, 3, 1, 2"),
            (
                "n FROM ring, LATERAL (SELECT n FROM walk WHERE n = src) w WHERE src = 3 LIMIT 2",
                "3, 3",
            ),
        ] {
            let found = block_on(rows(&mut session, &format!("{walk} SELECT {query}")));
            assert_eq!(found.join(", "), expected, "{query}");
        }
        block_on(rows(&mut session, "ANALYZE ring"));
    }
}
