//! The built-in functions and operators: their signatures and implementations.

pub mod agg;
mod builtin;
mod catalog;
mod checks;
mod dump;
mod encodings;
pub mod enums;
mod generators;
pub mod json;
mod math;
mod missing;
pub mod op;
mod privilege;
pub mod procs;
mod resolve;
mod string;
pub mod syntax;
mod system;
#[cfg(test)]
pub(crate) mod tests;
mod time;
mod to_char;
mod transcendental;
mod version;

pub use builtin::{Arg, BinaryFn, Builtin, Ret, array_at, int_at, str_at};
pub use resolve::resolve;
pub use string::{regexp_matches, regexp_split};
pub use time::FOLLOWER_READ_LAG;
pub(crate) use version::POSTGRES_VERSION;
pub use version::{CRDB_VERSION, version_text};
