//! The long-fork workload: independent single-row writes, and transactions that read small groups
//! of them.
//!
//! Checked: of any two reads of a group, one sees a superset of the other. So no reader sees write
//! A without B while another sees B without A. Also, no read misses an acknowledged write.

use std::collections::BTreeMap;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::row_groups::{Op, RowGroups};
use crate::history::Call;
use crate::session::{Failure, Session};
use crate::verdict::Verdict;
use crate::workload::{Table, Workload};

/// The number of keys in a group, each in its own table.
const GROUP: i64 = 3;

/// The long-fork workload.
#[derive(Debug)]
pub struct LongFork(RowGroups);

impl Workload for LongFork {
    type Op = Op;
    const NAME: &'static str = "long-fork";

    fn new(prefix: &str) -> Self {
        LongFork(RowGroups::new(format!("{prefix}long_fork"), GROUP))
    }

    fn tables(&self) -> Vec<Table> {
        self.0.tables()
    }

    fn next(&self, rng: &mut StdRng) -> Op {
        if rng.random_bool(0.4) {
            return self.0.next_write();
        }
        let newest = self.0.writes();
        Op::Read((newest - rng.random_range(0..6)).max(0) / GROUP, Vec::new())
    }

    fn is_read(op: &Op) -> bool {
        matches!(op, Op::Read(..))
    }

    async fn perform(&self, session: &mut Session, op: Op) -> Result<Op, Failure> {
        match op {
            Op::Write(key) => {
                self.0.insert(session, key % GROUP, key).await?;
                Ok(Op::Write(key))
            }
            Op::Read(group, _) => {
                session.begin().await?;
                let mut seen = Vec::new();
                for n in 0..GROUP {
                    seen.push(self.0.exists(session, n, group * GROUP + n).await?);
                }
                session.commit().await?;
                Ok(Op::Read(group, seen))
            }
        }
    }

    fn final_reads(&self) -> Vec<Op> {
        RowGroups::final_reads(self.0.writes() / GROUP + 1)
    }

    fn check(&self, calls: &[Call<Op>]) -> Verdict {
        check(calls)
    }
}

fn check(calls: &[Call<Op>]) -> Verdict {
    let mut verdict = Verdict::valid();
    let mut writes = BTreeMap::new();
    let mut groups: BTreeMap<i64, BTreeMap<&[bool], u64>> = BTreeMap::new();
    for call in calls {
        match &call.op {
            Op::Write(key) => {
                writes.insert(*key, call);
            }
            Op::Read(group, seen) if call.is_ok() => {
                groups.entry(*group).or_default().entry(seen.as_slice()).or_insert(call.invoked);
            }
            Op::Read(..) => {}
        }
    }
    for call in calls.iter().filter(|call| call.is_ok()) {
        let Op::Read(group, seen) = &call.op else { continue };
        for (seen, key) in seen.iter().zip(group * GROUP..) {
            let write = writes.get(&key);
            if !seen && write.is_some_and(|write| write.precedes(call)) {
                verdict.find(format!("key {key} was acknowledged before a read missed it"));
            }
            if *seen && !write.is_some_and(|write| write.may_have_happened()) {
                verdict.find(format!("key {key} was refused or never written and is there"));
            }
        }
    }
    for (group, reads) in &groups {
        for (n, (a, first)) in reads.iter().enumerate() {
            for (b, second) in reads.iter().skip(n + 1) {
                if is_fork(a, b) {
                    verdict.find(format!(
                        "group {group}: call {first} saw {a:?} and call {second} saw {b:?}"
                    ));
                }
            }
        }
    }
    verdict
}

/// Whether each of two reads saw something that the other did not.
fn is_fork(a: &[bool], b: &[bool]) -> bool {
    let more = |a: &[bool], b: &[bool]| a.iter().zip(b).any(|(a, b)| *a && !*b);
    more(a, b) && more(b, a)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::builder::HistoryBuilder;

    fn read(seen: [bool; 3]) -> Op {
        Op::Read(0, seen.to_vec())
    }

    fn verdict_of(history: HistoryBuilder<Op>) -> Verdict {
        check(&history.calls())
    }

    #[test]
    fn a_valid_history_is_accepted() {
        let history = HistoryBuilder::new()
            .ok(Op::Write(0))
            .ok(Op::Write(1))
            .ok(read([true, false, false]))
            .ok(read([true, true, false]))
            .overlapping(3);
        let verdict = verdict_of(history);
        assert!(verdict.is_valid(), "{verdict:?}");
    }

    #[test]
    fn a_fork_is_found() {
        let history = HistoryBuilder::new()
            .ok(Op::Write(0))
            .ok(Op::Write(1))
            .ok(read([true, false, false]))
            .ok(read([false, true, false]))
            .overlapping(4);
        assert!(!verdict_of(history).is_valid());
    }

    #[test]
    fn a_stale_read_and_a_refused_row_are_found() {
        assert!(
            !verdict_of(HistoryBuilder::new().ok(Op::Write(0)).ok(read([false; 3]))).is_valid()
        );
        let refused = HistoryBuilder::new().fail(Op::Write(0)).ok(read([true, false, false]));
        assert!(!verdict_of(refused).is_valid());
    }
}
