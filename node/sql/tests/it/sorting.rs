//! Checks that the merge sort and the top-k sort agree with a plain stable sort.

use crdb_sql::{Datum, Session};

use crate::harness::{Cluster, block_on, run};

/// A query for `(position, value)` rows with few distinct values, so that most comparisons tie.
const ROWS: &str = "SELECT g, g * 7919 % 13 FROM generate_series(1, 5000) AS g";

fn pairs(session: &mut Session, sql: &str) -> Vec<(i64, i64)> {
    let rows = block_on(run(session, sql)).unwrap().rows;
    let pair = |row: &Vec<Datum>| match row.as_slice() {
        [Datum::Int(place), Datum::Int(value)] => (*place, *value),
        other => panic!("{other:?}"),
    };
    rows.iter().map(pair).collect()
}

#[test]
fn the_sort_is_stable() {
    let cluster = Cluster::new(1);
    let mut session = cluster.session(0);
    let mut expected = pairs(&mut session, ROWS);
    expected.sort_by_key(|(_, value)| *value);
    assert_eq!(pairs(&mut session, &format!("{ROWS} ORDER BY 2")), expected);
    expected.sort_by_key(|(place, value)| (-value, *place));
    assert_eq!(pairs(&mut session, &format!("{ROWS} ORDER BY 2 DESC")), expected);
}

#[test]
fn top_k_matches_the_full_sort() {
    let cluster = Cluster::new(1);
    let mut session = cluster.session(0);
    for order in ["2", "2 DESC", "2, 1 DESC", "1", "1 DESC"] {
        let all = pairs(&mut session, &format!("{ROWS} ORDER BY {order}"));
        for (limit, offset) in [
            (1, 0),
            (1, 1),
            (2, 0),
            (7, 30),
            (400, 0),
            (1000, 24),
            (1000, 25),
            (4999, 0),
            (10, 4995),
        ] {
            let first = format!("{ROWS} ORDER BY {order} LIMIT {limit} OFFSET {offset}");
            let expected: Vec<_> = all.iter().skip(offset).take(limit).copied().collect();
            assert_eq!(pairs(&mut session, &first), expected, "{first}");
        }
    }
}
