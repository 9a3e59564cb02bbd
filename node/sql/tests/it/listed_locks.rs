//! Advisory locks in `pg_locks`.

use crdb_sql::Session;
use futures::FutureExt as _;

use crate::harness::{Cluster, block_on, poll_for, rows};

const LOCKS: &str = "SELECT objid, mode, granted FROM pg_locks WHERE locktype = 'advisory' \
                     ORDER BY 1, 3";

fn one(session: &mut Session, script: &str) -> String {
    block_on(rows(session, script)).join(",")
}

#[test]
fn a_waiter_is_listed_until_it_gives_up() {
    let cluster = Cluster::new(1).upgraded();
    let (mut holder, mut waiter) = (cluster.session(0), cluster.session(0));
    one(&mut holder, "SET dialect = postgresql15");
    one(&mut holder, "SELECT pg_advisory_lock(7)");
    let mut waiting = rows(&mut waiter, "SELECT pg_advisory_lock_shared(7)").boxed();
    assert!(poll_for(&mut waiting, 100).is_none());
    assert_eq!(one(&mut holder, LOCKS), "7 ShareLock f,7 ExclusiveLock t");
    drop(waiting);
    assert_eq!(one(&mut holder, LOCKS), "7 ExclusiveLock t");
}
