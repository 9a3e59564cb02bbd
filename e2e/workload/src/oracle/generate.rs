//! Random transactions for a stream, determined by the seed and the table's contents.
//!
//! Sizes are drawn from several scales, so that each run falls on both sides of the database's
//! limits: a few short rows, thousands of them, megabytes of medium values, single rows of several
//! MiB, and many single-row statements.
//!
//! Invariants:
//! 1. A statement that must fail is followed by ROLLBACK or ROLLBACK TO SAVEPOINT.
//! 2. No table grows much beyond [`TABLE_BYTES`], so that a run stays fast.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::model::{Expected, Table, Transaction};
use super::statement::{
    Change, Conflict, Fill, Keys, Rows, Statement, VALUE_BYTES_ACCEPTED, VALUE_BYTES_REFUSED,
};
use crate::session::Isolation;

/// The exclusive upper limit of row keys.
pub(super) const KEY_COUNT: i64 = 8000;
/// The size above which the next statement shrinks the table.
pub(super) const TABLE_BYTES: usize = 24 << 20;
/// The most rows that one statement writes.
const MAX_ROWS: usize = 5000;

/// A statement and its expected result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) statement: Statement,
    pub(super) expected: Expected,
}

/// A generated transaction with its expected effect.
#[derive(Clone, Debug)]
pub(super) struct Script {
    /// The isolation level of an explicit transaction, or `None` for an implicit one.
    pub(super) isolation: Option<Isolation>,
    pub(super) steps: Vec<Step>,
    /// Whether the transaction commits. Otherwise it is rolled back, or its only statement fails.
    pub(super) commits: bool,
    /// The table's contents afterwards.
    pub(super) after: Table,
    /// The total size of the values that the statements write.
    pub(super) bytes: usize,
}

impl Script {
    fn new(
        isolation: Option<Isolation>,
        steps: Vec<Step>,
        commits: bool,
        before: &Table,
        open: Transaction,
    ) -> Script {
        let bytes = open.written();
        let after = if commits { open.commit() } else { before.clone() };
        Script { isolation, steps, commits, after, bytes }
    }
}

/// The size class of a statement's writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scale {
    /// Few rows.
    Few,
    /// Many short rows.
    Many,
    /// Several MiB in medium rows.
    Wide,
    /// One or two rows of several MiB.
    Huge,
}

/// A seeded generator of transactions.
#[derive(Debug)]
pub(super) struct Generator {
    rng: StdRng,
    keys: Keys,
    /// Whether the database must reject oversized values.
    refuses: bool,
    /// The divisor for the row counts and sizes of large statements.
    divisor: usize,
    savepoints: u32,
}

impl Generator {
    /// Creates a generator. `refuses` says whether the database rejects oversized values.
    pub(super) fn new(seed: u64, keys: Keys, refuses: bool) -> Generator {
        Generator { rng: StdRng::seed_from_u64(seed), keys, refuses, divisor: 1, savepoints: 0 }
    }

    /// Scales large statements down. Under tiny limits, full sizes only make a run slow.
    pub(super) fn scaled_down(self, divisor: usize) -> Generator {
        Generator { divisor, ..self }
    }

    pub(super) fn keys(&self) -> Keys {
        self.keys
    }

    /// Generates the next transaction on `table`.
    pub(super) fn next(&mut self, table: &Table) -> Script {
        if self.rng.random_bool(0.45) {
            return self.implicit_transaction(table);
        }
        let isolation = *[Isolation::Serializable, Isolation::ReadCommitted]
            .choose(&mut self.rng)
            .unwrap_or(&Isolation::Serializable);
        let mut open = Transaction::begin(table);
        let mut steps = Vec::new();
        if self.rng.random_bool(0.06) {
            self.single_row_inserts(&mut open, &mut steps);
        } else {
            for _ in 0..self.rng.random_range(1..=10) {
                let statement = self.statement(&open);
                let expected = open.perform(&statement);
                steps.push(Step { statement, expected });
                if open.has_failed() && !self.recover(&mut open, &mut steps) {
                    break;
                }
            }
        }
        let commits = !open.has_failed() && self.rng.random_bool(0.85);
        Script::new(Some(isolation), steps, commits, table, open)
    }

    /// Generates a small transaction with one statement of each kind. With tiny limits on a slow
    /// machine a run has only dozens of transactions, too few to cover every kind by chance.
    pub(super) fn one_of_each_kind(&mut self, table: &Table) -> Script {
        let (n, fill) = (self.number(), self.value_pattern(100));
        let series = |to, conflict| Statement::Series {
            from: 0,
            to,
            step: 1,
            n,
            fill: fill.clone(),
            conflict,
        };
        let statements = [
            series(5, Conflict::Upsert),
            Statement::Truncate,
            series(1, Conflict::Fail),
            series(2, Conflict::Nothing),
            series(3, Conflict::Update),
            Statement::Copy { keys: vec![4, 6], n, fill: fill.clone() },
            Statement::Savepoint(0),
            Statement::Update(Rows::All, Change::Add(1)),
            Statement::RollbackTo(0),
            Statement::Delete(Rows::One(1)),
            Statement::Read,
        ];
        let mut open = Transaction::begin(table);
        let steps =
            statements.map(|statement| Step { expected: open.perform(&statement), statement });
        Script::new(Some(Isolation::Serializable), steps.into(), true, table, open)
    }

    /// Generates an implicit transaction.
    fn implicit_transaction(&mut self, table: &Table) -> Script {
        let mut open = Transaction::begin(table);
        let statement = self.change(&open);
        let expected = open.perform(&statement);
        let commits = !open.has_failed();
        Script::new(None, vec![Step { statement, expected }], commits, table, open)
    }

    /// Rolls back to a savepoint after a failure. Returns false if there is none.
    fn recover(&mut self, open: &mut Transaction, steps: &mut Vec<Step>) -> bool {
        let savepoints: Vec<u32> = open.savepoints().collect();
        let Some(name) = savepoints.choose(&mut self.rng) else { return false };
        let statement = Statement::RollbackTo(*name);
        let expected = open.perform(&statement);
        steps.push(Step { statement, expected });
        true
    }

    /// Generates many single-row INSERTs, which together exceed the limits of a batch.
    fn single_row_inserts(&mut self, open: &mut Transaction, steps: &mut Vec<Step>) {
        let (count, bytes) = *[(300, 20_000), (600, 8_000), (1500, 30)]
            .choose(&mut self.rng)
            .unwrap_or(&(300, 20_000));
        let first = self.rng.random_range(0..KEY_COUNT);
        let fill = self.value_pattern(bytes);
        for k in (first..).take(count / self.divisor) {
            let (keys, n, conflict) = (vec![k % KEY_COUNT], self.number(), Conflict::Upsert);
            let written_out = self.rng.random_bool(0.5);
            let fill = fill.clone();
            let statement = Statement::Insert { keys, n, fill, conflict, written_out };
            let expected = open.perform(&statement);
            steps.push(Step { statement, expected });
        }
    }

    /// Generates a statement for an explicit transaction.
    fn statement(&mut self, open: &Transaction) -> Statement {
        let savepoints: Vec<u32> = open.savepoints().collect();
        match self.rng.random_range(0..100) {
            0..12 => {
                self.savepoints += 1;
                return Statement::Savepoint(self.savepoints);
            }
            12..18 => {
                if let Some(name) = savepoints.choose(&mut self.rng) {
                    return Statement::RollbackTo(*name);
                }
            }
            18..22 => {
                if let Some(name) = savepoints.choose(&mut self.rng) {
                    return Statement::Release(*name);
                }
            }
            22..34 => return Statement::Read,
            _ => {}
        }
        self.change(open)
    }

    /// Generates a statement that changes rows.
    fn change(&mut self, open: &Transaction) -> Statement {
        let bytes = open.table().bytes();
        if bytes > TABLE_BYTES {
            return self.shrink(open);
        }
        match self.rng.random_range(0..100) {
            0..25 => self.insert(),
            25..40 => self.series(),
            40..50 => self.copy(open),
            50..75 => self.update(open),
            75..94 => self.delete(open),
            94..98 if self.refuses => self.oversized_insert(open),
            _ => Statement::Truncate,
        }
    }

    fn shrink(&mut self, open: &Transaction) -> Statement {
        match self.rng.random_range(0..6) {
            0 => Statement::Truncate,
            1 => Statement::Delete(Rows::All),
            2 => Statement::Delete(Rows::Range(
                0,
                KEY_COUNT - self.rng.random_range(1..KEY_COUNT / 4),
            )),
            3 => Statement::Update(Rows::All, Change::Cut(self.rng.random_range(1..100))),
            4 => {
                let fill = self.value_pattern_for_rows(open, Rows::All, TABLE_BYTES / 8);
                Statement::Update(Rows::All, Change::Fill(self.number(), fill))
            }
            _ => Statement::Delete(Rows::Every(self.rng.random_range(1..3), 0)),
        }
    }

    fn scale(&mut self) -> Scale {
        match self.rng.random_range(0..100) {
            0..58 => Scale::Few,
            58..78 => Scale::Many,
            78..96 => Scale::Wide,
            _ => Scale::Huge,
        }
    }

    /// Draws a row count and a value size.
    fn size(&mut self) -> (usize, usize) {
        match self.scale() {
            Scale::Few => (self.rng.random_range(1..=10), self.log_uniform(1, 4000)),
            Scale::Many => {
                (self.log_uniform(50, MAX_ROWS / self.divisor), self.log_uniform(1, 120))
            }
            Scale::Wide => {
                let (bytes, total) =
                    (self.log_uniform(1000, 250_000), self.log_uniform(1 << 20, 12 << 20));
                ((total / self.divisor / bytes).max(1), bytes)
            }
            Scale::Huge => {
                let bytes = self.log_uniform(1 << 20, VALUE_BYTES_ACCEPTED) / self.divisor;
                (self.rng.random_range(1..=2), bytes)
            }
        }
    }

    /// Draws a number from a log-uniform distribution.
    fn log_uniform(&mut self, from: usize, to: usize) -> usize {
        let (low, high) = ((from as f64).ln(), (to as f64).ln());
        let drawn = self.rng.random_range(low..=high).exp();
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it lies between two numbers of the type"
        )]
        let drawn = drawn as usize;
        drawn.clamp(from, to)
    }

    /// Draws a value pattern of at most about `bytes` bytes.
    fn value_pattern(&mut self, bytes: usize) -> Fill {
        // Most patterns include the key, which takes up to four characters.
        let numbered = bytes >= 64 && self.rng.random_bool(0.8);
        let most = (bytes / 8).clamp(1, 12);
        let unit: String = (0..self.rng.random_range(1..=most))
            .map(|_| char::from(self.rng.random_range(b'a'..=b'z')))
            .collect();
        let width = unit.len() + if numbered { 4 } else { 0 };
        Fill { times: (bytes / width).max(1), unit, numbered }
    }

    /// Draws a value pattern for existing rows, so that together they get at most about `most`
    /// bytes.
    fn value_pattern_for_rows(&mut self, open: &Transaction, rows: Rows, most: usize) -> Fill {
        let count = open.table().rows().keys().filter(|k| rows.matches_row(**k)).count().max(1);
        let (_, bytes) = self.size();
        self.value_pattern(bytes.min(most / self.divisor / count).max(1))
    }

    fn number(&mut self) -> i64 {
        self.rng.random_range(0..1_000_000)
    }

    fn conflict(&mut self) -> Conflict {
        let all = [Conflict::Fail, Conflict::Nothing, Conflict::Update, Conflict::Upsert];
        *all.choose(&mut self.rng).unwrap_or(&Conflict::Upsert)
    }

    /// Draws distinct keys, either close together or far apart.
    fn distinct_keys(&mut self, count: usize) -> Vec<i64> {
        let first = self.rng.random_range(0..KEY_COUNT);
        let step = *[1, 1, 3, 7, 501].choose(&mut self.rng).unwrap_or(&1);
        // The steps are coprime to `KEY_COUNT`, so no key repeats.
        (0..KEY_COUNT).take(count).map(|n| (first + n * step) % KEY_COUNT).collect()
    }

    fn insert(&mut self) -> Statement {
        let (count, bytes) = self.size();
        // The length of a statement is limited, too.
        let count = count.min(300);
        let (n, fill, conflict) = (self.number(), self.value_pattern(bytes), self.conflict());
        // Literal values count towards the size limit of the message.
        let written_out = count * bytes < VALUE_BYTES_ACCEPTED / 2 && self.rng.random_bool(0.5);
        Statement::Insert { keys: self.distinct_keys(count), n, fill, conflict, written_out }
    }

    fn series(&mut self) -> Statement {
        let (count, bytes) = self.size();
        let step = self.rng.random_range(1..4);
        let from = self.rng.random_range(0..KEY_COUNT - 1);
        let count = i64::try_from(count).unwrap_or(1);
        let to = (from + (count - 1) * step).min(KEY_COUNT - 1);
        let (n, fill, conflict) = (self.number(), self.value_pattern(bytes), self.conflict());
        Statement::Series { from, to, step, n, fill, conflict }
    }

    /// Generates a COPY, usually of new keys only, because one duplicate fails the whole statement.
    fn copy(&mut self, open: &Transaction) -> Statement {
        let (count, bytes) = self.size();
        let mut keys = self.distinct_keys(count);
        if self.rng.random_bool(0.9) {
            keys.retain(|k| !open.table().rows().contains_key(k));
        }
        Statement::Copy { keys, n: self.number(), fill: self.value_pattern(bytes) }
    }

    fn rows(&mut self, open: &Transaction) -> Rows {
        let from = self.rng.random_range(0..KEY_COUNT);
        match self.rng.random_range(0..10) {
            0..4 => {
                let keys: Vec<i64> =
                    open.table().rows().range(from..).map(|(k, _)| *k).take(1).collect();
                Rows::One(keys.first().copied().unwrap_or(from))
            }
            4..7 => {
                let width = self.log_uniform(1, KEY_COUNT.unsigned_abs().try_into().unwrap_or(1));
                Rows::Range(from, from.saturating_add(i64::try_from(width).unwrap_or(1)))
            }
            7 => {
                let divisor = self.rng.random_range(2..20);
                Rows::Every(divisor, self.rng.random_range(0..divisor))
            }
            _ => Rows::All,
        }
    }

    fn update(&mut self, open: &Transaction) -> Statement {
        let rows = self.rows(open);
        let matched = open.table().rows().keys().filter(|k| rows.matches_row(**k)).count().max(1);
        let change = match self.rng.random_range(0..10) {
            0..5 => {
                let fill = self.value_pattern_for_rows(open, rows, TABLE_BYTES / 2);
                Change::Fill(self.number(), fill)
            }
            5..7 => Change::Add(self.number()),
            7..9 => {
                let longest = open.table().rows().values().map(|row| row.v.len()).max();
                let left = VALUE_BYTES_ACCEPTED.saturating_sub(longest.unwrap_or_default());
                let (_, bytes) = self.size();
                let times = bytes.min(TABLE_BYTES / 4 / self.divisor / matched).min(left) / 3;
                Change::Append("+=.".to_owned(), times)
            }
            _ => Change::Cut(self.log_uniform(1, 20_000)),
        };
        Statement::Update(rows, change)
    }

    fn delete(&mut self, open: &Transaction) -> Statement {
        let rows = self.rows(open);
        // Usually delete only half, or tables would never grow large.
        if rows == Rows::All && self.rng.random_bool(0.6) {
            return Statement::Delete(Rows::Every(2, self.rng.random_range(0..2)));
        }
        Statement::Delete(rows)
    }

    /// Generates an INSERT of a value that exceeds the row size limit.
    fn oversized_insert(&mut self, open: &Transaction) -> Statement {
        let fill = Fill {
            unit: "0123456789".to_owned(),
            times: VALUE_BYTES_REFUSED / 10,
            numbered: false,
        };
        let free =
            (0..KEY_COUNT).find(|k| !open.table().rows().contains_key(k)).unwrap_or(KEY_COUNT);
        let n = self.number();
        Statement::Insert {
            keys: vec![free],
            n,
            fill,
            conflict: Conflict::Fail,
            written_out: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::model::{PROGRAM_LIMIT, UNIQUE_VIOLATION};
    use super::super::statement::KINDS;
    use super::*;

    /// Generates `count` transactions against the model alone.
    fn scripts(seed: u64, count: usize) -> Vec<Script> {
        let mut generator = Generator::new(seed, Keys::Long, true);
        let (mut table, mut scripts) = (Table::default(), Vec::new());
        for _ in 0..count {
            let script = generator.next(&table);
            table = script.after.clone();
            assert!(table.bytes() < 4 * TABLE_BYTES, "{} bytes in a table", table.bytes());
            scripts.push(script);
        }
        scripts
    }

    #[test]
    fn the_first_transaction_has_every_kind_and_no_failure() {
        let steps = Generator::new(1, Keys::Short, true).one_of_each_kind(&Table::default()).steps;
        assert!(KINDS.iter().all(|kind| steps.iter().any(|step| step.statement.kind() == *kind)));
        assert!(!steps.iter().any(|step| matches!(step.expected, Expected::Refused(_))));
    }

    #[test]
    fn no_key_comes_twice_however_many_are_asked_for() {
        let mut keys = Generator::new(1, Keys::Short, true).distinct_keys(20_000);
        let count = keys.len();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!(keys.len(), count);
    }

    #[test]
    fn the_seed_determines_the_transactions() {
        let steps = |seed| scripts(seed, 20).into_iter().map(|s| s.steps).collect::<Vec<_>>();
        assert_eq!(steps(3), steps(3));
        assert_ne!(steps(3), steps(4));
    }

    #[test]
    fn a_run_has_all_kinds_and_sizes_on_both_sides_of_the_limits() {
        let scripts = scripts(1, 300);
        for kind in KINDS {
            let has = |script: &&Script| script.steps.iter().any(|s| s.statement.kind() == kind);
            let committed = scripts.iter().filter(|script| script.commits).filter(has).count();
            assert!(committed > 1, "{committed} transactions with {kind} commit");
        }
        let with = |bytes: std::ops::Range<usize>| {
            scripts.iter().filter(|s| s.commits && bytes.contains(&s.bytes)).count()
        };
        assert!(with(1..1000) > 10 && with(4 << 20..8 << 20) > 5 && with(8 << 20..1 << 30) > 5);
        let longest = scripts.iter().map(|script| script.steps.len()).max();
        assert!(longest > Some(200), "at most {longest:?} statements");
        let refused = |state| {
            let expected = Expected::Refused(state);
            scripts.iter().flat_map(|s| &s.steps).filter(|s| s.expected == expected).count()
        };
        assert!(refused(UNIQUE_VIOLATION) > 3 && refused(PROGRAM_LIMIT) > 1);
    }

    #[test]
    fn nothing_follows_a_refusal_but_a_rollback() {
        for script in scripts(2, 300) {
            let mut steps = script.steps.iter().peekable();
            while let Some(step) = steps.next() {
                let refused = matches!(step.expected, Expected::Refused(_));
                match steps.peek() {
                    Some(next) if refused => {
                        assert!(matches!(next.statement, Statement::RollbackTo(_)), "{next:?}");
                    }
                    None if refused => assert!(!script.commits),
                    _ => {}
                }
            }
        }
    }
}
