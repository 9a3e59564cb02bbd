//! Planning that starves no other session, and that a cancellation or a timeout can stop.
//!
//! The planner cannot yield. So a long statement, or one that it does not finish within
//! `planning_slice`, is planned on a thread whose other tasks have moved elsewhere.

use std::time::Duration;

use crdb_sql_plan::analyze::{AnalysisContext, Analyzed, analyze};
use crdb_sql_plan::interrupt::Interrupt;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sqlfront::Parsed;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::Session;

impl Session {
    /// Analyzes and plans a statement. See [`analyze`] for `given` and `values`.
    pub(super) fn plan_statement(
        &self,
        snapshot: &Snapshot,
        parsed: &Parsed,
        given: &[Option<SqlType>],
        values: Option<&[Datum]>,
    ) -> Result<Analyzed> {
        let node = &self.info.node;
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
                return planned;
            }
        }
        let (cancel, timeout) = (self.cancel_flag(), self.time_limit().map(deadline));
        let interrupt = Interrupt::new(move || {
            cancel.check()?;
            timeout.as_ref().map_or(Ok(()), |check| check())
        });
        let mut planned = None;
        node.timer.run_blocking(&mut || planned = Some(plan(&interrupt)));
        planned.unwrap_or_else(|| Err(SqlError::internal("the planner has not run")))
    }
}
