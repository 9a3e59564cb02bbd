//! Planning that starves no other session, and that a cancellation or a timeout can stop.
//!
//! The planner cannot yield. So a long statement, or one that it does not finish within
//! `planning_slice`, is planned on a thread whose other tasks have moved elsewhere.
//!
//! Nor does the planner count its memory. It stays on one thread, so the allocator's counters for
//! that thread measure all of it, whatever the shape of the statement.

use std::time::Duration;

use crdb_sql_plan::analyze::{AnalysisContext, Analyzed, analyze};
use crdb_sql_plan::interrupt::Interrupt;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::memory::Account;
use crdb_sqlfront::Parsed;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};
use parking_lot::Mutex;

use super::Session;

/// The growth of the calling thread's heap since planning began.
#[derive(Clone, Copy)]
struct HeapGrowth {
    read: fn() -> i64,
    before: i64,
}

impl HeapGrowth {
    fn bytes(self) -> usize {
        usize::try_from((self.read)().wrapping_sub(self.before)).unwrap_or(0)
    }
}

impl Session {
    /// Analyzes and plans a statement, and returns the bytes of its plan. See [`analyze`] for
    /// `given` and `values`.
    pub(super) fn plan_statement(
        &self,
        snapshot: &Snapshot,
        parsed: &Parsed,
        given: &[Option<SqlType>],
        values: Option<&[Datum]>,
    ) -> Result<(Analyzed, usize)> {
        let node = &self.info.node;
        let heap = HeapGrowth { read: node.thread_heap_bytes, before: (node.thread_heap_bytes)() };
        let uncounted = node.limits.uncounted_planning_bytes;
        let new_account = || {
            let limit = node.limits.memory_bytes.max(node.limits.planning_bytes);
            Account::new(&self.info.memory, &node.limits).with_limit(limit)
        };
        let with_size = |analyzed: Analyzed| {
            let bytes = heap.bytes();
            if bytes > uncounted {
                new_account().resize_to(bytes - uncounted)?;
            }
            Ok((analyzed, bytes))
        };
        let plan = |interrupt: &Interrupt| {
            let info = AnalysisContext { interrupt, ..self.info.analysis() };
            analyze(info, snapshot, &parsed.statement, parsed.placeholders.into(), given, values)
        };
        let began = node.clock.wall_nanos();
        let deadline = |(limit, message): (Duration, &'static str)| {
            let (clock, end) = (node.clock.clone(), began.saturating_add(crdb_keys::nanos(limit)));
            move || match clock.wall_nanos() < end {
                true => Ok(()),
                false => Err(SqlError::new(SqlState::QUERY_CANCELED, message)),
            }
        };
        if parsed.text.len() <= node.limits.inline_planning_bytes {
            let slice =
                Interrupt::new(deadline((node.limits.planning_slice, "the slice has ended")));
            let planned = plan(&slice);
            if !slice.was_raised() {
                return planned.and_then(with_size);
            }
        }
        let (cancel, timeout) = (self.cancel_flag(), self.time_limit().map(deadline));
        let account = Mutex::new(new_account());
        let interrupt = Interrupt::new(move || {
            cancel.check()?;
            account.lock().resize_to(heap.bytes().saturating_sub(uncounted))?;
            timeout.as_ref().map_or(Ok(()), |check| check())
        });
        let mut planned = None;
        node.timer.run_blocking(&mut || planned = Some(plan(&interrupt)));
        drop(interrupt);
        with_size(planned.ok_or_else(|| SqlError::internal("the planner has not run"))??)
    }
}
