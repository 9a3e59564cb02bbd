//! The sequential workload: a client writes a chain of rows to several tables in order, and readers
//! read the chain in reverse.
//!
//! Checked: a reader that sees a row then also sees the rows that the same client wrote before it.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::row_groups::{Op, RowGroups};
use crate::history::Call;
use crate::session::{Failure, Isolation, Session};
use crate::verdict::Verdict;
use crate::workload::{Table, Workload};

/// The number of rows in a chain, each in its own table.
const LINKS: i64 = 4;

/// The sequential workload.
#[derive(Debug)]
pub struct Sequential(RowGroups);

impl Workload for Sequential {
    type Op = Op;
    const NAME: &'static str = "sequential";

    // At either level, a statement sees the writes acknowledged before it.
    fn holds_at(_: Isolation) -> bool {
        true
    }

    fn new(prefix: &str) -> Self {
        Sequential(RowGroups::new(format!("{prefix}sequential"), LINKS))
    }

    fn tables(&self) -> Vec<Table> {
        self.0.tables()
    }

    fn next(&self, rng: &mut StdRng) -> Op {
        if rng.random_bool(0.4) {
            return self.0.next_write();
        }
        // Prefer a chain that is still being written.
        let newest = self.0.writes();
        Op::Read((newest - rng.random_range(1..12)).max(0), Vec::new())
    }

    fn is_read(op: &Op) -> bool {
        matches!(op, Op::Read(..))
    }

    async fn perform(&self, session: &mut Session, op: Op) -> Result<Op, Failure> {
        match op {
            Op::Write(chain) => {
                for link in 0..LINKS {
                    let outcome = self.0.insert(session, link, chain).await;
                    // The earlier links were written, so the call had some effect.
                    outcome.map_err(|failure| match failure {
                        Failure::Fail(why) if link > 0 => Failure::Info(why),
                        other => other,
                    })?;
                }
                Ok(Op::Write(chain))
            }
            Op::Read(chain, _) => {
                let mut seen = Vec::new();
                for link in (0..LINKS).rev() {
                    seen.insert(0, self.0.exists(session, link, chain).await?);
                }
                Ok(Op::Read(chain, seen))
            }
        }
    }

    fn final_reads(&self) -> Vec<Op> {
        RowGroups::final_reads(self.0.writes())
    }

    fn check(&self, calls: &[Call<Op>]) -> Verdict {
        check(calls)
    }
}

fn check(calls: &[Call<Op>]) -> Verdict {
    let mut verdict = Verdict::valid();
    let mut written = std::collections::BTreeMap::new();
    for call in calls.iter().filter(|call| call.is_ok()) {
        if let Op::Write(chain) = call.op {
            written.insert(chain, call.completed);
        }
    }
    for call in calls.iter().filter(|call| call.is_ok()) {
        let Op::Read(chain, seen) = &call.op else { continue };
        let last = seen.iter().rposition(|seen| *seen);
        let first_missing = seen.iter().position(|seen| !*seen);
        if let (Some(last), Some(missing)) = (last, first_missing)
            && missing < last
        {
            verdict.find(format!("chain {chain}: link {last} was seen, later not {missing}"));
        }
        let due = written.get(chain).is_some_and(|completed| *completed < call.invoked);
        if due && first_missing.is_some() {
            verdict.find(format!("chain {chain} was acknowledged, later seen as {seen:?}"));
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::builder::HistoryBuilder;

    fn verdict_of(history: HistoryBuilder<Op>) -> Verdict {
        check(&history.calls())
    }

    #[test]
    fn a_valid_history_is_accepted() {
        let history = HistoryBuilder::new()
            .ok(Op::Write(0))
            .ok(Op::Read(0, vec![true; 4]))
            .ok(Op::Write(1))
            .ok(Op::Read(1, vec![true, true, false, false]))
            .overlapping(2)
            .ok(Op::Read(2, vec![false; 4]));
        let verdict = verdict_of(history);
        assert!(verdict.is_valid(), "{verdict:?}");
    }

    #[test]
    fn a_later_link_without_an_earlier_one_is_found() {
        let history = HistoryBuilder::new()
            .info(Op::Write(0))
            .ok(Op::Read(0, vec![true, false, true, false]));
        assert!(!verdict_of(history).is_valid());
    }

    #[test]
    fn a_stale_read_is_found() {
        let history =
            HistoryBuilder::new().ok(Op::Write(0)).ok(Op::Read(0, vec![true, true, true, false]));
        assert!(!verdict_of(history).is_valid());
    }
}
