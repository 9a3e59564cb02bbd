//! Counters of a node's statements and of their errors.

use std::sync::atomic::{AtomicU64, Ordering};

use crdb_sql::SqlState;

/// The numbers of statements since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatementCounts {
    /// All statements.
    pub total: u64,
    /// The statements that failed, except with a serialization failure, a deadlock, a cancellation
    /// or a shutdown.
    pub failed: u64,
    /// The failed statements whose error blames the server.
    pub server_errors: u64,
}

#[derive(Debug, Default)]
pub(crate) struct StatementCounters {
    total: AtomicU64,
    failed: AtomicU64,
    server_errors: AtomicU64,
}

impl StatementCounters {
    pub(crate) fn record_statement(&self) {
        self.total.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the error of a statement that was already counted.
    pub(crate) fn record_error(&self, code: SqlState) {
        let code = code.as_str();
        if matches!(code, "40001" | "40P01" | "57014" | "57P01") {
            return;
        }
        self.failed.fetch_add(1, Ordering::Release);
        if code == "40003" || ["53", "58", "XX"].iter().any(|class| code.starts_with(class)) {
            self.server_errors.fetch_add(1, Ordering::Release);
        }
    }

    /// Reads the counters in reverse order of their updates, so that no part exceeds its whole.
    pub(crate) fn read(&self) -> StatementCounts {
        let server_errors = self.server_errors.load(Ordering::Acquire);
        let failed = self.failed.load(Ordering::Acquire);
        StatementCounts { total: self.total.load(Ordering::Relaxed), failed, server_errors }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_by_their_class() {
        let counted = |codes: &[&'static str]| {
            let counters = StatementCounters::default();
            codes.iter().for_each(|code| counters.record_error(SqlState(code)));
            (counters.read().failed, counters.read().server_errors)
        };
        assert_eq!(counted(&["40001", "40P01", "57014", "57P01"]), (0, 0));
        assert_eq!(counted(&["23505", "42601", "57P03"]), (3, 0));
        assert_eq!(counted(&["40003", "53200", "58030", "XX000"]), (4, 4));
    }
}
