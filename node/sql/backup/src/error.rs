//! The conversion of the errors of destinations and backup files into SQL errors.

use crdb_backup::{Error, ErrorKind};
use crdb_value::{SqlError, SqlState};

/// Converts an error of `crdb-backup`. A transient one becomes 57P03, which jobs retry.
#[must_use]
pub fn backup_error(error: Error) -> SqlError {
    let code = match error.kind() {
        ErrorKind::Transient => SqlState::CANNOT_CONNECT_NOW,
        ErrorKind::Invalid | ErrorKind::Passphrase => SqlState::INVALID_PARAMETER_VALUE,
        ErrorKind::Refused | ErrorKind::Missing => SqlState::SYSTEM_ERROR,
        ErrorKind::Damaged => SqlState::DATA_CORRUPTED,
        ErrorKind::Conflict => SqlState::OBJECT_NOT_IN_STATE,
        ErrorKind::Unsupported => SqlState::FEATURE_NOT_SUPPORTED,
        ErrorKind::Limit => SqlState::PROGRAM_LIMIT,
    };
    SqlError::new(code, error.to_string())
}
