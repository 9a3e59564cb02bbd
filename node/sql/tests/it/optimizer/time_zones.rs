//! Spans on dates and timestamps that are compared with a wider type, near changes of the offset.

use crate::harness::{Cluster, block_on, rows};

#[test]
fn an_index_finds_the_local_times_that_are_skipped_or_repeated() {
    let cluster = Cluster::new(1).upgraded();
    let mut session = cluster.session(0);
    let around = |day: &str| format!("timestamp '{day}' + n * interval '30 minutes'");
    // This zone changes at midnight, so dates are skipped too.
    block_on(rows(
        &mut session,
        &format!(
            "SET timezone = 'America/Sao_Paulo';
             CREATE TABLE t (at timestamp PRIMARY KEY, day date, INDEX (day, at));
             INSERT INTO t SELECT at, at::date
               FROM generate_series(-6, 6) n, LATERAL (VALUES ({}), ({})) v (at)",
            around("2018-02-18"),
            around("2018-11-04")
        ),
    ));
    let mut found = 0;
    for (day, hour) in
        ["2018-02-18", "2018-11-04"].into_iter().flat_map(|it| (1..5).map(move |h| (it, h)))
    {
        let value = format!("timestamptz '{day} 0{hour}:00+00'");
        for (index, column) in [("t_pkey", "at"), ("t_day_at_idx", "day")] {
            for condition in [
                format!("{column} IN ({value}, NULL, timestamptz 'infinity')"),
                format!("{column} = ANY (ARRAY[{value}, {value}])"),
                format!("({column}, 1) > ({value}, 0)"),
                format!("({column}, 1) <= ({value}, 1)"),
            ] {
                let query =
                    |filter: &str| format!("SELECT at FROM t@{index} WHERE {filter} ORDER BY 1");
                let plan = block_on(rows(&mut session, &format!("EXPLAIN {}", query(&condition))));
                assert!(!plan.concat().contains("FULL SCAN"), "{condition}: {plan:#?}");
                let unindexed = query(&format!("({condition})::text = 'true'"));
                let expected = block_on(rows(&mut session, &unindexed));
                assert_eq!(
                    block_on(rows(&mut session, &query(&condition))),
                    expected,
                    "{condition}"
                );
                found += usize::from(!expected.is_empty());
            }
        }
    }
    assert!(found > 40, "only {found} conditions had rows");
}
