//! The list-append workload: random transactions append unique elements to lists and read lists.
//! The crate `adya` checks the history.
//!
//! The dependencies between transactions are inferred from the lists that were read, and the
//! history is serializable if they have no cycle. Strict serializability is only reported as a
//! note.
//!
//! Some appends are rolled back to a savepoint, some of them after being cancelled in a lock wait.
//! No read may ever see them.
//!
//! There are few lists, so most transactions conflict. An append locks its list until the
//! transaction ends. Most transactions lock in a fixed order, because a deadlock blocks every
//! waiter on its lists until it is detected, and deadlocks would dominate the run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use adya::{History, Opts, Valid};
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde::{Serialize, Serializer};
use serde_json::json;

use crate::history::{Call, to_json_lines};
use crate::session::{Failure, Row, Session};
use crate::verdict::Verdict;
use crate::workload::{Padding, Table, Workload};

/// The number of lists in use at a time.
const ACTIVE: usize = 10;
/// The number of elements after which a list is replaced by a new one.
const SIZE: i64 = 40;
/// The number of tables over which the lists are spread.
const TABLES: i64 = 3;

/// A marker element that is always rolled back.
const OVERWRITTEN: i64 = 0;
/// The share of appends that are rolled back.
const ROLLED_BACK_SHARE: f64 = 0.15;
/// The share of transactions that take locks in random order.
const UNORDERED_SHARE: f64 = 0.02;
/// The timeout for the cycle search in each component of the dependency graph.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(60);

/// A step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Appends an element to a list.
    Append(i64, i64),
    /// Reads a list. The result is `None` until the read has succeeded.
    Read(i64, Option<Vec<i64>>),
    /// Appends an element to a list, and rolls back to a savepoint.
    RolledBack(i64, i64),
}

impl Step {
    fn list(&self) -> i64 {
        match self {
            Step::Append(list, _) | Step::Read(list, _) | Step::RolledBack(list, _) => *list,
        }
    }

    fn locks(&self) -> bool {
        !matches!(self, Step::Read(..))
    }
}

/// Serializes a step in the checker's input format.
impl Serialize for Step {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Step::Append(list, element) => json!(["append", list, element]),
            // Only in saved histories. The checker never gets these steps.
            Step::RolledBack(list, element) => json!(["rolled back", list, element]),
            Step::Read(list, seen) => json!(["r", list, seen]),
        }
        .serialize(serializer)
    }
}

/// A transaction.
pub type Op = Vec<Step>;

/// The list-append workload.
#[derive(Debug)]
pub struct ListAppend {
    prefix: String,
    state: Mutex<Lists>,
    padding: Padding,
}

/// The lists in use, each with its next element.
#[derive(Debug)]
struct Lists {
    active: Vec<(i64, i64)>,
    next: i64,
}

impl Workload for ListAppend {
    type Op = Op;
    const NAME: &'static str = "list-append";
    const OWN_ERRORS: &'static [&'static str] = &["57014"];

    fn new(prefix: &str) -> Self {
        let active: Vec<(i64, i64)> = (0_i64..).take(ACTIVE).map(|list| (list, 1)).collect();
        let next = active.len() as i64;
        ListAppend {
            prefix: format!("{prefix}list_append"),
            state: Mutex::new(Lists { active, next }),
            padding: Padding::default(),
        }
    }

    fn tables(&self) -> Vec<Table> {
        let columns = "k INT8 PRIMARY KEY, v TEXT NOT NULL, pad TEXT";
        let table = |n| Table { name: self.table(n), columns, keys: 0..200 };
        (0..TABLES).map(table).collect()
    }

    fn next(&self, rng: &mut StdRng) -> Op {
        let mut lists = self.state.lock();
        let mut steps: Op = (0..rng.random_range(1..=5)).map(|_| lists.step(rng)).collect();
        drop(lists);
        if !rng.random_bool(UNORDERED_SHARE) {
            order_appends(&mut steps);
        }
        steps
    }

    fn is_read(op: &Op) -> bool {
        op.iter().all(|step| matches!(step, Step::Read(..)))
    }

    async fn perform(&self, session: &mut Session, op: Op) -> Result<Op, Failure> {
        // A single step runs as an implicit transaction.
        let transaction = op.len() > 1 || op.iter().any(|s| matches!(s, Step::RolledBack(..)));
        if transaction {
            session.begin().await?;
        }
        let mut done = Vec::with_capacity(op.len());
        for step in op {
            done.push(self.step(session, step).await?);
        }
        if transaction {
            session.commit().await?;
        }
        Ok(done)
    }

    fn final_reads(&self) -> Vec<Op> {
        let lists = self.state.lock();
        // Read only the newest lists, in one transaction. Older ones were read many times during
        // the run.
        let first = (lists.next - 3 * ACTIVE as i64).max(0);
        vec![(first..lists.next).map(|list| Step::Read(list, None)).collect()]
    }

    fn check(&self, calls: &[Call<Op>]) -> Verdict {
        check(calls)
    }
}

/// Sorts the appends by list, leaving the reads in place.
fn order_appends(steps: &mut [Step]) {
    let mut appends: Vec<Step> = steps.iter().filter(|step| step.locks()).cloned().collect();
    appends.sort_by_key(Step::list);
    for (place, append) in steps.iter_mut().filter(|step| step.locks()).zip(appends) {
        *place = append;
    }
}

impl Lists {
    fn step(&mut self, rng: &mut StdRng) -> Step {
        let place = rng.random_range(0..self.active.len());
        let Some((list, next)) = self.active.get_mut(place) else { return Step::Read(0, None) };
        if rng.random_bool(0.5) {
            return Step::Read(*list, None);
        }
        let step = match rng.random_bool(ROLLED_BACK_SHARE) {
            true => Step::RolledBack(*list, *next),
            false => Step::Append(*list, *next),
        };
        *next += 1;
        if *next > SIZE {
            (*list, *next) = (self.next, 1);
            self.next += 1;
        }
        step
    }
}

impl ListAppend {
    fn table(&self, list: i64) -> String {
        format!("{}{}", self.prefix, list % TABLES)
    }

    async fn step(&self, session: &mut Session, step: Step) -> Result<Step, Failure> {
        match step {
            Step::Read(list, _) => {
                let sql = format!("SELECT v FROM {} WHERE k = $1", self.table(list));
                let rows = session.rows(&sql, &[list.into()]).await?;
                let seen = rows.first().map(elements).transpose()?;
                Ok(Step::Read(list, Some(seen.unwrap_or_default())))
            }
            Step::Append(list, element) => {
                self.append(session, list, element).await?;
                Ok(step)
            }
            Step::RolledBack(list, element) => {
                session.query_unprepared("SAVEPOINT s").await?;
                let outcome = if element % 2 == 0 {
                    self.overwrite(session, list, element).await
                } else {
                    self.append(session, list, element).await
                };
                // After a failure, ROLLBACK TO SAVEPOINT either recovers or fails itself.
                match outcome {
                    Ok(()) | Err(Failure::Fail(_)) => {}
                    Err(unknown) => return Err(unknown),
                }
                session.query_unprepared("ROLLBACK TO SAVEPOINT s").await?;
                session.query_unprepared("RELEASE SAVEPOINT s").await?;
                Ok(step)
            }
        }
    }

    /// Blindly overwrites two lists, with a short timeout for lock waits. It is one statement, so
    /// that with a small write buffer the first write is sent before the commit. On PostgreSQL the
    /// UPSERT fails, which is harmless.
    async fn overwrite(
        &self,
        session: &mut Session,
        list: i64,
        element: i64,
    ) -> Result<(), Failure> {
        session.query_unprepared("SET LOCAL statement_timeout = '15ms'").await?;
        let (table, other) = (self.table(list), list + TABLES);
        let sql = format!(
            "UPSERT INTO {table} (k, v, pad) VALUES ({list}, '{element}', NULL), \
             ({other}, '{OVERWRITTEN}', NULL)"
        );
        session.query_unprepared(&sql).await?;
        Ok(())
    }

    async fn append(&self, session: &mut Session, list: i64, element: i64) -> Result<(), Failure> {
        let table = self.table(list);
        let sql = format!(
            "INSERT INTO {table} (k, v, pad) VALUES ($1, $2, $3) ON CONFLICT (k) \
             DO UPDATE SET v = {table}.v || ',' || excluded.v, pad = excluded.pad"
        );
        let text = element.to_string();
        let pad = self.padding.of(list * SIZE + element);
        session.execute(&sql, &[list.into(), text.as_str().into(), pad]).await?;
        Ok(())
    }
}

fn elements(row: &Row) -> Result<Vec<i64>, Failure> {
    let text = row.text(0);
    let parsed: Result<Vec<i64>, _> = text.split(',').map(str::parse).collect();
    parsed.map_err(|_| Failure::Info(format!("a list holds {text:?}")))
}

fn check(calls: &[Call<Op>]) -> Verdict {
    let stays = |op: &Op| -> Op {
        op.iter().filter(|step| !matches!(step, Step::RolledBack(..))).cloned().collect()
    };
    let visible: Vec<Call<Op>> = calls
        .iter()
        .map(|call| Call { requested: stays(&call.requested), op: stays(&call.op), ..call.clone() })
        .filter(|call| !call.op.is_empty())
        .collect();
    let mut verdict = check_serializable(&to_json_lines(&visible, &[]));
    find_rolled_back_reads(calls, &mut verdict);
    verdict
}

/// Finds reads of rolled-back elements, inside or outside their transaction.
fn find_rolled_back_reads(calls: &[Call<Op>], verdict: &mut Verdict) {
    let rolled_back: BTreeSet<(i64, i64)> = calls
        .iter()
        .flat_map(|call| &call.requested)
        .filter_map(|step| match step {
            Step::RolledBack(list, element) => Some((*list, *element)),
            _ => None,
        })
        .collect();
    for step in calls.iter().filter(|call| call.is_ok()).flat_map(|call| &call.op) {
        let Step::Read(list, Some(seen)) = step else { continue };
        let rolled_back =
            |seen: &i64| *seen == OVERWRITTEN || rolled_back.contains(&(*list, *seen));
        if let Some(element) = seen.iter().copied().find(rolled_back) {
            verdict.find(format!("list {list} was read with {element}, which was rolled back"));
            return;
        }
    }
}

fn check_serializable(lines: &str) -> Verdict {
    let mut verdict = Verdict::valid();
    let history = match History::from_json(lines) {
        Ok(history) => history,
        Err(error) => {
            verdict.unknown(error);
            return verdict;
        }
    };
    let opts = |model: &str| Opts {
        models: vec![model.to_owned()],
        timeout: SEARCH_TIMEOUT,
        ..Opts::default()
    };
    let report = adya::check(&history, adya::Workload::ListAppend, &opts("serializable"));
    let anomalies: BTreeMap<&String, usize> =
        report.anomalies.iter().map(|(kind, found)| (kind, found.len())).collect();
    match report.valid {
        Valid::True => {}
        Valid::Unknown => verdict.unknown(format!("{anomalies:?}")),
        Valid::False => {
            verdict.find(format!("{anomalies:?}; not {}", report.not.join(", ")));
            for found in report.anomalies.values().filter_map(|found| found.first()) {
                verdict.find(format!("{}: {}", found.kind, found.explanation));
            }
        }
    }
    if report.valid != Valid::False {
        let strict =
            adya::check(&history, adya::Workload::ListAppend, &opts("strict-serializable"));
        let kinds: Vec<&str> = strict.anomaly_types.iter().map(String::as_str).collect();
        verdict.note(match strict.valid {
            Valid::True => "also strictly serializable".to_owned(),
            _ => format!("strictly serializable: no ({})", kinds.join(", ")),
        });
    }
    verdict
}

#[cfg(test)]
mod tests {
    use adya::sim::{Isolation, SimOpts, run};
    use rand::SeedableRng as _;

    use super::*;
    use crate::history::builder::HistoryBuilder;
    use crate::verdict::Validity;

    fn append(list: i64, element: i64) -> Step {
        Step::Append(list, element)
    }

    fn read(list: i64, seen: &[i64]) -> Step {
        Step::Read(list, Some(seen.to_vec()))
    }

    fn verdict_of(history: HistoryBuilder<Op>) -> Verdict {
        check(&history.calls())
    }

    #[test]
    fn a_valid_history_is_accepted() {
        let history = HistoryBuilder::new()
            .ok(vec![append(0, 1), read(1, &[])])
            .fail(vec![append(0, 2)])
            .info(vec![append(0, 3)])
            .ok(vec![read(0, &[1, 3]), append(1, 1)])
            .ok(vec![read(0, &[1, 3]), read(1, &[1])]);
        let verdict = verdict_of(history);
        assert!(verdict.is_valid(), "{verdict:?}");
        assert_eq!(verdict.notes, ["also strictly serializable"]);
    }

    #[test]
    fn write_skew_is_found() {
        let history = HistoryBuilder::new()
            .ok(vec![read(0, &[]), append(1, 1)])
            .ok(vec![read(1, &[]), append(0, 1)])
            .overlapping(2)
            .ok(vec![read(0, &[1]), read(1, &[1])]);
        assert_eq!(verdict_of(history).validity, Validity::Invalid);
    }

    #[test]
    fn a_read_of_a_failed_append_is_found() {
        let history = HistoryBuilder::new().fail(vec![append(0, 1)]).ok(vec![read(0, &[1])]);
        assert_eq!(verdict_of(history).validity, Validity::Invalid);
    }

    #[test]
    fn a_read_of_a_rolled_back_append_is_found() {
        let rolled_back = || Step::RolledBack(0, 2);
        let right = HistoryBuilder::new()
            .ok(vec![append(0, 1), rolled_back(), read(0, &[1])])
            .ok(vec![rolled_back()])
            .ok(vec![read(0, &[1])]);
        let verdict = verdict_of(right);
        assert!(verdict.is_valid(), "{verdict:?}");
        let wrong = HistoryBuilder::new()
            .ok(vec![append(0, 1), rolled_back()])
            .ok(vec![append(0, 3)])
            .ok(vec![read(0, &[1, 2, 3])]);
        assert_eq!(verdict_of(wrong).validity, Validity::Invalid);
    }

    #[test]
    fn a_lost_append_is_found() {
        let history = HistoryBuilder::new()
            .ok(vec![append(0, 1)])
            .ok(vec![append(0, 2)])
            .ok(vec![read(0, &[1, 2])])
            .ok(vec![read(0, &[2])]);
        assert_eq!(verdict_of(history).validity, Validity::Invalid);
    }

    #[test]
    fn an_empty_history_is_inconclusive() {
        assert_eq!(verdict_of(HistoryBuilder::new()).validity, Validity::Unknown);
    }

    fn simulated(isolation: Isolation, seed: u64) -> Verdict {
        check_serializable(&run(&SimOpts { isolation, txns: 1500, seed, ..SimOpts::default() }))
    }

    #[test]
    fn weak_isolation_levels_are_distinguished_from_serializable() {
        let mut skewed = 0;
        for seed in 0..3 {
            let serializable = simulated(Isolation::Serializable, seed);
            assert!(serializable.is_valid(), "seed {seed}: {serializable:?}");
            for weak in
                [Isolation::ReadUncommitted, Isolation::ReadCommitted, Isolation::LostUpdate]
            {
                let verdict = simulated(weak, seed);
                assert_eq!(verdict.validity, Validity::Invalid, "seed {seed}, {weak:?}");
            }
            let snapshot = simulated(Isolation::SnapshotIsolation, seed);
            skewed += u32::from(snapshot.validity == Validity::Invalid);
        }
        assert!(skewed > 0, "no seed shows write skew under snapshot isolation");
    }

    #[test]
    fn twenty_thousand_transactions_are_checked() {
        // As contended as a real run, with transactions of unknown outcome.
        let opts = SimOpts {
            isolation: Isolation::Serializable,
            processes: 30,
            txns: 20_000,
            info_rate: 0.02,
            seed: 1,
            ..SimOpts::default()
        };
        let verdict = check_serializable(&run(&opts));
        assert!(verdict.is_valid(), "{verdict:?}");
    }

    #[test]
    fn appends_are_ordered_and_reads_stay() {
        let mut steps = vec![append(2, 1), read(0, &[]), append(1, 1), append(2, 2)];
        order_appends(&mut steps);
        assert_eq!(steps, [append(1, 1), read(0, &[]), append(2, 1), append(2, 2)]);
    }

    #[test]
    fn elements_are_unique_and_lists_are_retired() {
        let workload = ListAppend::new("");
        let mut rng = StdRng::seed_from_u64(3);
        let mut seen = std::collections::BTreeSet::new();
        for step in (0..1000).flat_map(|_| workload.next(&mut rng)) {
            if let Step::Append(list, element) | Step::RolledBack(list, element) = step {
                assert!(seen.insert((list, element)));
                assert!(element <= SIZE);
            }
        }
        assert!(workload.final_reads().concat().len() >= ACTIVE);
    }
}
