//! The built-in functions and operators: their signatures and implementations.

pub(crate) mod agg;
mod builtin;
mod catalog;
mod checks;
mod dump;
mod encodings;
pub(crate) mod enums;
mod generators;
pub(crate) mod json;
mod math;
mod missing;
pub(crate) mod op;
mod privilege;
pub(crate) mod procs;
mod resolve;
mod string;
pub(crate) mod syntax;
mod system;
#[cfg(test)]
pub(crate) mod tests;
mod time;
mod to_char;
mod transcendental;
mod version;

pub(crate) use builtin::{Arg, BinaryFn, Builtin, Ret, array_at, int_at, str_at};
pub(crate) use resolve::resolve;
pub(crate) use string::{regexp_matches, regexp_split};
pub(crate) use time::FOLLOWER_READ_LAG;
pub(crate) use version::{CRDB_VERSION, POSTGRES_VERSION, version_text};
