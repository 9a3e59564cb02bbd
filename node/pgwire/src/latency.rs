//! `SHOW LAST QUERY STATISTICS`, which shells use to separate execution time from network time.
//!
//! The connection handles this statement itself, because it measures the protocol's work and must
//! not count as the last statement.

use std::time::Duration;

use crdb_sql::{Column, Datum, Row, SqlError, SqlState, SqlType};

const STATEMENT: [&str; 4] = ["SHOW", "LAST", "QUERY", "STATISTICS"];

/// A column of the result, in the default order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Latency {
    Parse,
    Plan,
    Exec,
    Service,
    Jobs,
}

const ALL: [Latency; 5] =
    [Latency::Parse, Latency::Plan, Latency::Exec, Latency::Service, Latency::Jobs];

impl Latency {
    fn name(self) -> &'static str {
        match self {
            Latency::Parse => "parse_latency",
            Latency::Plan => "plan_latency",
            Latency::Exec => "exec_latency",
            Latency::Service => "service_latency",
            Latency::Jobs => "post_commit_jobs_latency",
        }
    }
}

/// The latencies of the last statement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latencies {
    pub(crate) parse: Duration,
    pub(crate) plan: Duration,
    pub(crate) exec: Duration,
}

impl Latencies {
    /// Returns the columns and the only row of the statement's result.
    pub(crate) fn result(self, wanted: &[Latency]) -> (Vec<Column>, Row) {
        let columns = wanted.iter().map(|latency| Column::new(latency.name(), SqlType::Text));
        let times = wanted.iter().map(|latency| clock_text(self.of(*latency)));
        (columns.collect(), times.map(|text| Datum::Text(text.into())).collect())
    }

    fn of(self, latency: Latency) -> Duration {
        match latency {
            Latency::Parse => self.parse,
            Latency::Plan => self.plan,
            Latency::Exec => self.exec,
            Latency::Service => self.parse + self.plan + self.exec,
            // Schema changes finish before their statement returns.
            Latency::Jobs => Duration::ZERO,
        }
    }
}

/// Returns the requested columns, or `None` if `text` is another statement.
pub(crate) fn parse_request(text: &str) -> Option<Result<Vec<Latency>, SqlError>> {
    let mut words = text.trim_end().trim_end_matches(';').split_whitespace();
    let next_is = |word: Option<&str>, expected: &str| {
        word.is_some_and(|word| word.eq_ignore_ascii_case(expected))
    };
    if !STATEMENT.iter().all(|expected| next_is(words.next(), expected)) {
        return None;
    }
    match words.next() {
        None => return Some(Ok(ALL.to_vec())),
        returning if next_is(returning, "RETURNING") => {}
        // Let the SQL parser report the syntax error.
        Some(_) => return None,
    }
    let names = words.collect::<Vec<_>>().join(" ");
    let find = |name: &str| {
        let name = name.trim();
        let found = ALL.into_iter().find(|latency| latency.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let message = format!("column \"{name}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })
    };
    Some(names.split(',').map(find).collect())
}

/// Formats a duration as `00:00:00.001234`.
fn clock_text(span: Duration) -> String {
    let seconds = span.as_secs();
    format!(
        "{:02}:{:02}:{:02}.{:06}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        span.subsec_micros()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statement_is_recognised_in_any_case() {
        assert_eq!(parse_request("show last  query statistics ; ").unwrap().unwrap(), ALL);
        let some =
            parse_request("SHOW LAST QUERY STATISTICS RETURNING exec_latency,Service_Latency");
        assert_eq!(some.unwrap().unwrap(), [Latency::Exec, Latency::Service]);
        let wrong = parse_request("SHOW LAST QUERY STATISTICS RETURNING a").unwrap().unwrap_err();
        assert_eq!(wrong.message, "column \"a\" does not exist");
        for other in ["", "SHOW LAST", "SELECT 1", "SHOW LAST QUERY STATISTICS FOR x"] {
            assert!(parse_request(other).is_none(), "{other}");
        }
    }

    #[test]
    fn durations_are_formatted_as_clock_times() {
        assert_eq!(clock_text(Duration::from_micros(3_723_000_042)), "01:02:03.000042");
    }
}
