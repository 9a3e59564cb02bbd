//! Pure comparison of a database's query results with the model.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;

use super::model::{Row, Summary, Table};
use super::statement::Keys;

/// The most differing rows that a finding lists.
const MAX_SHOWN: usize = 5;

/// A row as the database returned it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ActualRow {
    /// The integer key.
    pub(super) k: i64,
    /// The text part of the key, or empty for short keys.
    pub(super) t: String,
    /// The integer column that is summed.
    pub(super) n: i64,
    /// The text value.
    pub(super) v: String,
}

/// An abbreviated row, for messages.
struct AbbreviatedRow<'a>(i64, &'a str);

impl fmt::Display for AbbreviatedRow<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AbbreviatedRow(n, v) = self;
        let (head, more) = match v.get(..16) {
            Some(head) if v.len() > 16 => (head, "…"),
            _ => (*v, ""),
        };
        write!(f, "n {n}, {} bytes {head}{more}", v.len())
    }
}

/// Describes the first few differing rows and their total number. Returns `None` if all rows match.
pub(super) fn differences(expected: &Table, keys: Keys, seen: &[ActualRow]) -> Option<String> {
    let mut differences = Vec::new();
    let mut found: BTreeMap<i64, &ActualRow> = BTreeMap::new();
    for row in seen {
        if found.insert(row.k, row).is_some() {
            differences.push(format!("row {} is there twice", row.k));
        }
    }
    for (k, Row { n, v }) in expected.rows() {
        let Some(row) = found.remove(k) else {
            differences.push(format!("row {k} is missing: {}", AbbreviatedRow(*n, v)));
            continue;
        };
        if row.n != *n || row.v.as_str() != &**v {
            let (seen, expected) = (AbbreviatedRow(row.n, &row.v), AbbreviatedRow(*n, v));
            differences.push(format!("row {k} has {seen}, not {expected}"));
        }
        if row.t != keys.text(*k) {
            differences.push(format!("row {k} has a key text of {} bytes", row.t.len()));
        }
    }
    for (k, row) in found {
        differences.push(format!("row {k} should not be there: {}", AbbreviatedRow(row.n, &row.v)));
    }
    if differences.is_empty() {
        return None;
    }
    let total = differences.len();
    differences.truncate(MAX_SHOWN);
    Some(format!("{total} of {} rows differ: {}", expected.rows().len(), differences.join("; ")))
}

/// The successive states of a table, for checking a concurrent reader. The reader must see one
/// complete state, and none older than the last acknowledged before it began.
#[derive(Debug, Default)]
pub(super) struct StateHistory(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    table: String,
    /// The state after each transaction, or `None` for a transaction that failed.
    states: Vec<Option<Summary>>,
    /// The index of the last acknowledged state.
    acknowledged: usize,
}

/// The oldest state that a read may see, taken when the read begins.
#[derive(Clone, Debug)]
pub(super) struct ReadStart {
    /// The table to read.
    pub(super) table: String,
    state: usize,
}

impl StateHistory {
    /// Starts over with a new, empty table.
    pub(super) fn restart(&self, table: &str) {
        let (table, states) = (table.to_owned(), vec![Some(Summary::default())]);
        *self.0.lock() = Inner { table, states, acknowledged: 0 };
    }

    /// Records the state that the next transaction will produce.
    pub(super) fn propose(&self, after: Summary) {
        self.0.lock().states.push(Some(after));
    }

    /// Marks the last proposed state as committed.
    pub(super) fn acknowledge(&self) {
        let mut inner = self.0.lock();
        inner.acknowledged = inner.states.len() - 1;
    }

    /// Marks the last proposed state as certainly not committed.
    pub(super) fn withdraw(&self) {
        if let Some(last) = self.0.lock().states.last_mut() {
            *last = None;
        }
    }

    /// Returns the oldest state that a read beginning now may see.
    pub(super) fn now(&self) -> ReadStart {
        let inner = self.0.lock();
        ReadStart { table: inner.table.clone(), state: inner.acknowledged }
    }

    /// Checks the result of a read that has just ended, and describes the anomaly if there is one.
    pub(super) fn check(&self, since: &ReadStart, seen: Summary) -> Option<String> {
        let inner = self.0.lock();
        if inner.table != since.table {
            return None;
        }
        let allowed = inner.states.get(since.state..).unwrap_or_default();
        if allowed.iter().flatten().any(|state| *state == seen) {
            return None;
        }
        let earlier = inner.states.iter().take(since.state).flatten().any(|state| *state == seen);
        let kind = if earlier { "an old state" } else { "a state that never existed" };
        let allowed: Vec<&Summary> = allowed.iter().flatten().take(4).collect();
        Some(format!("a reader saw {kind}: {seen:?}, allowed were {allowed:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::model::Transaction;
    use crate::oracle::statement::{Conflict, Fill, Statement};

    fn table(rows: i64) -> Table {
        let fill = Fill { unit: ".".to_owned(), times: 100, numbered: true };
        let (n, conflict) = (7, Conflict::Fail);
        let series = Statement::Series { from: 0, to: rows - 1, step: 1, n, fill, conflict };
        let mut open = Transaction::begin(&Table::default());
        open.perform(&series);
        open.commit()
    }

    fn seen(table: &Table, keys: Keys) -> Vec<ActualRow> {
        let row = |(k, row): (&i64, &Row)| ActualRow {
            k: *k,
            t: keys.text(*k),
            n: row.n,
            v: row.v.to_string(),
        };
        table.rows().iter().map(row).collect()
    }

    #[test]
    fn matching_rows_are_accepted() {
        let table = table(50);
        assert_eq!(differences(&table, Keys::Short, &seen(&table, Keys::Short)), None);
        assert_eq!(differences(&table, Keys::Long, &seen(&table, Keys::Long)), None);
    }

    #[test]
    fn each_kind_of_difference_is_found() {
        let table = table(50);
        type Damage = fn(&mut Vec<ActualRow>);
        let damages: [(Damage, &str); 6] = [
            (|rows| drop(rows.remove(7)), "row 7 is missing"),
            (
                |rows| rows.push(ActualRow { k: 90, ..rows[0].clone() }),
                "row 90 should not be there",
            ),
            (|rows| rows.push(rows[3].clone()), "row 3 is there twice"),
            (|rows| rows[4].n += 1, "row 4 has n 8"),
            (|rows| rows[5].v.push('x'), "row 5 has n 7, 201 bytes"),
            (|rows| rows[40].t.clear(), "row 40 has a key text of 0 bytes"),
        ];
        for (damage, message) in damages {
            let mut rows = seen(&table, Keys::Long);
            damage(&mut rows);
            let found = differences(&table, Keys::Long, &rows).expect(message);
            assert!(found.contains(message), "{found}");
            assert!(found.starts_with("1 of 50 rows"), "{found}");
        }
    }

    #[test]
    fn a_reader_may_see_an_unacknowledged_state_but_no_stale_one() {
        let (states, of) =
            (StateHistory::default(), |count| Summary { count, ..Summary::default() });
        states.restart("a");
        let since = states.now();
        states.propose(of(5));
        assert_eq!(states.check(&since, of(0)), None);
        assert_eq!(states.check(&since, of(5)), None);
        assert!(states.check(&since, of(3)).expect("half").contains("never existed"));
        states.acknowledge();
        assert_eq!(states.check(&since, of(0)), None, "the read began before the commit");
        let since = states.now();
        assert!(states.check(&since, of(0)).expect("stale").contains("an old state"));
        states.propose(of(9));
        states.withdraw();
        assert!(states.check(&since, of(9)).is_some(), "it failed");
        states.restart("b");
        assert_eq!(states.check(&since, of(1)), None, "another table");
    }
}
