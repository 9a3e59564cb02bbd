//! The error type of the load generator.

use crdb_shell::QueryError;

const SERIALIZATION_FAILURE: &str = "40001";
const DEADLOCK_DETECTED: &str = "40P01";
const UNDEFINED_TABLE: &str = "42P01";
const UNKNOWN_DATABASE: &str = "3D000";
const TOO_MANY_CONNECTIONS: &str = "53300";

/// The error for a command that failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A flag has an invalid value, or two contradict each other.
    #[error("{0}")]
    InvalidFlags(String),
    /// A login failed.
    #[error(transparent)]
    Connect(QueryError),
    /// A statement failed.
    #[error("{0}{sqlstate}", sqlstate = sqlstate_line(.0))]
    Sql(#[from] QueryError),
    /// The tables do not hold what the workload wrote.
    #[error("{0}")]
    UnexpectedData(String),
    /// Any other failure.
    #[error("{message}")]
    Failed {
        /// The description.
        message: String,
        /// A suggested remedy.
        hint: &'static str,
    },
}

fn sqlstate_line(error: &QueryError) -> String {
    error.sqlstate.as_ref().map(|code| format!("\nSQLSTATE: {code}")).unwrap_or_default()
}

impl Error {
    /// A suggested remedy.
    #[must_use]
    pub fn hint(&self) -> Option<&str> {
        match self {
            Self::InvalidFlags(_) => None,
            Self::Connect(error) | Self::Sql(error) => match self.sqlstate() {
                Some(UNDEFINED_TABLE | UNKNOWN_DATABASE) => {
                    Some("run 'crdb workload init' for this workload and database first.")
                }
                Some(TOO_MANY_CONNECTIONS) => Some("lower --concurrency."),
                _ => error.hint.as_deref(),
            },
            Self::UnexpectedData(_) => Some(
                "if the load was interrupted or the tables were changed, run 'crdb workload init' \
                 again with --drop.",
            ),
            Self::Failed { hint, .. } => Some(hint),
        }
    }

    fn sqlstate(&self) -> Option<&str> {
        match self {
            Self::Connect(error) | Self::Sql(error) => error.sqlstate.as_deref(),
            _ => None,
        }
    }

    /// Whether the transaction lost a conflict, and so certainly did not commit.
    pub(crate) fn is_retryable(&self) -> bool {
        matches!(self.sqlstate(), Some(SERIALIZATION_FAILURE | DEADLOCK_DETECTED))
    }

    pub(crate) fn is_unknown_database(&self) -> bool {
        self.sqlstate() == Some(UNKNOWN_DATABASE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transactions_that_certainly_failed_are_retried() {
        let error = |code: Option<&str>| {
            let sqlstate = code.map(str::to_owned);
            Error::Sql(QueryError { message: "no".to_owned(), hint: None, sqlstate })
        };
        assert!(error(Some("40001")).is_retryable() && error(Some("40P01")).is_retryable());
        for code in [Some("40003"), Some("57P01"), Some("23505"), None] {
            assert!(!error(code).is_retryable(), "{code:?}");
        }
        assert_eq!(error(Some("40003")).to_string(), "no\nSQLSTATE: 40003");
    }
}
