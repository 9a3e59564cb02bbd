//! The inputs of an evaluation other than the path and the document.

use crdb_value::Json;
use crdb_value::civil::Civil;

/// The arguments and session state for one evaluation.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The object with the values of the variables. The `jsonb_path_*` functions default to an
    /// empty object. The operators `@?` and `@@` pass `None`, which makes every variable `null`.
    pub variables: Option<&'a Json>,
    /// Whether to suppress errors about missing members, types, numbers and datetimes.
    pub silent: bool,
    /// The session's offset at a local time, in seconds east of UTC. Only the `_tz` functions have
    /// it. Without it, comparing datetimes with and without a time zone is an error.
    pub zone: Option<&'a dyn Fn(Civil) -> i32>,
    /// The session's current date, which decides the offset of a time without a date.
    pub today: Civil,
    /// The limits on work and memory.
    pub limits: Limits,
}

/// The limits of one evaluation. Exceeding one fails with 54000.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of steps. Applying an accessor to an item or comparing two items is one
    /// step. Long strings, long numbers and regular expressions take more.
    pub steps: u64,
    /// The maximum memory of the results and the live intermediate sequences, in bytes.
    pub result_bytes: usize,
}
