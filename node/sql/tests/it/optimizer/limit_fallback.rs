//! The plan that takes over from a scan under LIMIT whose matches lie at its far end.

use crdb_sql::Limits;

use crate::harness::{Cluster, block_on, rows};

const SCHEMA: &str = "CREATE TABLE parents (id int PRIMARY KEY, kind int);
    CREATE TABLE t (id int PRIMARY KEY, parent int, at int, tag int, v int,
        INDEX (parent), INDEX (at), INDEX (tag));
    INSERT INTO parents SELECT n, n / 20 FROM generate_series(0, 399) n;
    INSERT INTO t SELECT n, n / 10, n, n / 200, n FROM generate_series(0, 3999) n; ANALYZE";

#[test]
fn a_scan_that_does_not_stop_early_is_replaced() {
    let cluster =
        Cluster::with(1, (Limits::default(), crdb_kv::Limits::default()), |local| local).upgraded();
    let mut session = cluster.session(0);
    block_on(rows(&mut session, SCHEMA));
    let join = "FROM t JOIN parents p ON p.id = parent";
    let page = |condition| format!("SELECT v FROM t WHERE {condition} ORDER BY at LIMIT 2");
    let groups = "SELECT parent, count(*) FROM t WHERE tag = 19 GROUP BY 1 ORDER BY 1 LIMIT 1";
    for (query, expected, switches) in [
        (page("tag = 0"), "0, 1", false),
        (page("tag = 19") + " OFFSET 1", "3801, 3802", true),
        // The first plan finds one row in time, which must not be returned twice.
        (page("tag IN (0, 19) AND v NOT BETWEEN 1 AND 199"), "0, 3800", true),
        (groups.to_owned(), "380 10", true),
        (format!("SELECT max(at) {join} WHERE kind = 0"), "199", true),
        (format!("SELECT v, kind {join} WHERE kind = 19 ORDER BY at LIMIT 1"), "3800 19", true),
    ] {
        assert_eq!(block_on(rows(&mut session, &query)).join(", "), expected, "{query}");
        let plan = block_on(rows(&mut session, &format!("EXPLAIN ANALYZE {query}")));
        let has_switched = plan.iter().any(|it| it.ends_with("switched to a plan for all matches"));
        assert_eq!(has_switched, switches, "{query}: {plan:#?}");
        let read = plan.iter().find_map(|it| it.strip_prefix("total rows read: ")).unwrap();
        assert!(read.parse::<u64>().unwrap() < 4000, "{query}: {plan:#?}");
    }
}
