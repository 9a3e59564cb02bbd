//! The admin calls that manage users and databases.

use crdb_sql::{Actor, SqlError};
use tonic::Status;

use super::errors::invalid;
use crate::net::caller::Caller;

/// Returns the author of a change, under whose name the SQL layer audits it.
pub(super) fn actor(caller: &Caller) -> Actor {
    Actor { user: caller.principal.name().to_owned(), address: caller.address.to_string() }
}

/// Converts an error by its SQLSTATE.
pub(super) fn status(error: SqlError) -> Status {
    match error.code.0 {
        "42710" => Status::already_exists(&error.message),
        "42501" => Status::permission_denied(&error.message),
        // The cluster version is too old, the user owns objects, or the regions do not fit.
        "55000" | "2BP01" | "42P12" => Status::failed_precondition(&error.message),
        "42602" | "42622" | "42939" | "22023" | "0LP01" | "0A000" | "54000" => {
            invalid(&error.message)
        }
        _ => Status::unavailable(error.to_string()),
    }
}
