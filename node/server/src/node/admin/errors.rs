//! The gRPC statuses that several admin calls return.

use crdb_sql::SqlError;
use tonic::{Code, Status};

use crate::status_detail::{INVALID_ARGUMENT, UNKNOWN_OBJECT, ZONE_NOT_OWNED, status};

pub(super) fn invalid(text: &str) -> Status {
    status(Code::InvalidArgument, INVALID_ARGUMENT, text, "")
}

/// Converts the error of a catalog operation by its SQLSTATE.
pub(super) fn from_sql(error: SqlError) -> Status {
    match error.code.0 {
        "3D000" | "42P01" | "42704" => status(Code::NotFound, UNKNOWN_OBJECT, &error.message, ""),
        "42501" => status(Code::FailedPrecondition, ZONE_NOT_OWNED, &error.message, ""),
        // The caller's errors: the configuration is invalid, or no stores can satisfy it.
        "23514" | "22023" | "0A000" => invalid(&error.message),
        _ => Status::unavailable(error.to_string()),
    }
}
