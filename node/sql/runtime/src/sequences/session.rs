//! The sequence values of one session: its caches, `currval`, and the log for automatic retries.

use std::collections::{BTreeMap, VecDeque};

use crdb_sql_catalog::SequenceDesc;
use crdb_value::Result;
use parking_lot::Mutex;

use super::counter::Run;
use crate::node::NodeRuntime;

/// The sequence values of one session.
#[derive(Default)]
pub struct SessionSequences(Mutex<State>);

#[derive(Default)]
struct State {
    current: CurrentValues,
    /// The values that CACHE reserved, with the descriptor version under which that happened.
    cached: BTreeMap<u64, (u64, Run)>,
    /// The values that the running statement draws first: those of a failed attempt, or reserved
    /// ones.
    ready: BTreeMap<u64, VecDeque<Run>>,
    /// The draws of the earlier statements of the transaction.
    transaction: DrawLog,
    statement: DrawLog,
}

/// The results of `currval` and `lastval`.
#[derive(Clone, Default)]
struct CurrentValues {
    by_sequence: BTreeMap<u64, i64>,
    last_sequence: Option<u64>,
}

/// A log of drawn values. If it is full, a retry draws new values for the rest.
#[derive(Default)]
struct DrawLog {
    runs: Vec<(u64, Run)>,
    /// The current values before the first draw, or `None` if nothing was drawn.
    before: Option<CurrentValues>,
}

impl State {
    fn end_statement(&mut self) {
        let DrawLog { mut runs, before } = std::mem::take(&mut self.statement);
        self.transaction.runs.append(&mut runs);
        self.transaction.before = self.transaction.before.take().or(before);
    }

    fn rewind(&mut self, log: DrawLog) {
        for (sequence, run) in log.runs.into_iter().rev() {
            self.ready.entry(sequence).or_default().push_front(run);
        }
        if let Some(before) = log.before {
            self.current = before;
        }
    }

    /// Takes a ready value, and logs it unless the logs have `max_runs` runs.
    fn draw(&mut self, sequence: &SequenceDesc, max_runs: usize) -> Option<i64> {
        let (sequence, counter) = (sequence.id, sequence.restarts);
        let ready = self.ready.get_mut(&sequence)?;
        // The sequence may have been restarted since the attempt that drew these values.
        while ready.front()?.counter != counter {
            ready.pop_front();
        }
        let drawn = ready.front_mut()?.take(1);
        if ready.front().is_some_and(|run| run.count == 0) {
            ready.pop_front();
        }
        self.statement.before.get_or_insert_with(|| self.current.clone());
        let has_room = self.statement.runs.len() + self.transaction.runs.len() < max_runs;
        let mut recent = self.statement.runs.iter_mut().rev().take(self.ready.len());
        match recent.find(|(id, _)| *id == sequence) {
            Some((_, run)) if run.end() == drawn.first && run.step == drawn.step => run.count += 1,
            _ if has_room => self.statement.runs.push((sequence, drawn)),
            _ => {}
        }
        self.current.by_sequence.insert(sequence, drawn.first);
        self.current.last_sequence = Some(sequence);
        Some(drawn.first)
    }

    /// Moves cached values to `ready` until it has `count`, and returns the number still missing.
    fn fill_from_cache(&mut self, sequence: &SequenceDesc, count: u64) -> u64 {
        let ready = self.ready.entry(sequence.id).or_default();
        let mut missing = count;
        for run in ready.iter() {
            missing = missing.saturating_sub(run.count);
            if missing == 0 {
                return 0;
            }
        }
        let Some((modified, mut cached)) = self.cached.remove(&sequence.id) else { return missing };
        if modified != sequence.modified {
            return missing;
        }
        let taken = cached.take(missing);
        ready.push_back(taken);
        if cached.count > 0 {
            self.cached.insert(sequence.id, (modified, cached));
        }
        missing - taken.count
    }
}

impl SessionSequences {
    /// Starts a statement. `continues` says that earlier statements may still be replayed.
    pub fn begin_statement(&self, continues: bool) {
        let mut state = self.0.lock();
        state.ready.clear();
        state.end_statement();
        if !continues {
            state.transaction = DrawLog::default();
        }
    }

    /// Prepares a retry of the running statement.
    pub fn rewind_statement(&self) {
        let mut state = self.0.lock();
        let log = std::mem::take(&mut state.statement);
        state.rewind(log);
    }

    /// Prepares a replay of the transaction.
    pub fn rewind_transaction(&self) {
        let mut state = self.0.lock();
        state.end_statement();
        let log = std::mem::take(&mut state.transaction);
        state.rewind(log);
    }

    /// Attributes the draws so far to earlier statements, after those were replayed.
    pub fn end_replay(&self) {
        self.0.lock().end_statement();
    }

    /// Allocates the values for `count` calls of `nextval` in one request.
    pub async fn reserve(
        &self,
        node: &NodeRuntime,
        sequence: &SequenceDesc,
        count: u64,
    ) -> Result<()> {
        let missing = self.0.lock().fill_from_cache(sequence, count);
        if missing > 0 {
            let run =
                node.allocate_values(sequence, missing.max(sequence.cache.unsigned_abs())).await?;
            let mut state = self.0.lock();
            state.cached.insert(sequence.id, (sequence.modified, run));
            state.fill_from_cache(sequence, count);
        }
        Ok(())
    }

    /// Implements `nextval`.
    pub async fn next_value(&self, node: &NodeRuntime, sequence: &SequenceDesc) -> Result<i64> {
        loop {
            let drawn = self.0.lock().draw(sequence, node.limits.sequence_runs);
            match drawn {
                Some(value) => return Ok(value),
                None => self.reserve(node, sequence, 1).await?,
            }
        }
    }

    /// Returns the last value that the session drew from a sequence.
    pub fn current_value(&self, sequence: u64) -> Option<i64> {
        self.0.lock().current.by_sequence.get(&sequence).copied()
    }

    /// Lists the sequences that the running statement has drawn from.
    pub fn drawn_by_statement(&self) -> Vec<u64> {
        self.0.lock().statement.runs.iter().map(|(sequence, _)| *sequence).collect()
    }

    /// Returns the sequence that the session last drew from.
    pub fn last_sequence(&self) -> Option<u64> {
        self.0.lock().current.last_sequence
    }

    /// Discards the reserved values of a sequence that was set, and sets its `currval` if given.
    pub fn record_set(&self, sequence: u64, current: Option<i64>) {
        let mut state = self.0.lock();
        state.cached.remove(&sequence);
        state.ready.remove(&sequence);
        state.current.by_sequence.extend(current.map(|value| (sequence, value)));
    }

    /// Runs DISCARD SEQUENCES.
    pub fn discard(&self) {
        *self.0.lock() = State::default();
    }
}
