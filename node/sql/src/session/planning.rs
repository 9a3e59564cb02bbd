//! Planning that starves no other session, and that a cancellation or a timeout can stop.
//!
//! The planner cannot yield. So a statement that it does not finish within `planning_slice` is
//! planned again, on a thread whose other tasks have moved elsewhere.

use std::time::Duration;

use crdb_sql_plan::analyze::{AnalysisContext, Analyzed, analyze};
use crdb_sql_plan::interrupt::Interrupt;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sqlfront::ast::Statement;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Session;

impl Session {
    /// Analyzes and plans a statement. The arguments are those of [`analyze`].
    pub(super) fn plan_statement(
        &self,
        snapshot: &Snapshot,
        statement: &Statement,
        (placeholders, given): (usize, &[Option<SqlType>]),
        values: Option<&[Datum]>,
    ) -> Result<Analyzed> {
        let node = &self.info.node;
        let plan = |interrupt: &Interrupt| {
            let info = AnalysisContext { interrupt, ..self.info.analysis() };
            analyze(info, snapshot, statement, placeholders, given, values)
        };
        let began = node.clock.wall_nanos();
        let deadline = |(limit, message): (Duration, &'static str)| {
            let (clock, end) = (node.clock.clone(), began.saturating_add(crdb_keys::nanos(limit)));
            move || match clock.wall_nanos() < end {
                true => Ok(()),
                false => Err(SqlError::new(SqlState::QUERY_CANCELED, message)),
            }
        };
        let slice = Interrupt::new(deadline((node.limits.planning_slice, "the slice has ended")));
        let mut planned = plan(&slice);
        if slice.was_raised() {
            let (cancel, timeout) = (self.cancel_flag(), self.time_limit().map(deadline));
            let interrupt = Interrupt::new(move || {
                cancel.check()?;
                timeout.as_ref().map_or(Ok(()), |check| check())
            });
            node.timer.run_blocking(&mut || planned = plan(&interrupt));
        }
        planned
    }
}
