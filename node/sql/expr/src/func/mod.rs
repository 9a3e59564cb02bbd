//! The built-in functions and operators: their signatures and implementations.
//!
//! Each chapter of PostgreSQL's manual has a module with a `TABLE` of overloads, which `procs`
//! collects and `resolve` chooses from.

pub mod agg;
pub mod array;
mod binary_string;
mod bit_string;
mod builtin;
mod catalog;
mod checks;
pub mod collate;
mod crypto;
mod dump;
mod encodings;
pub mod enums;
mod generators;
pub mod json;
mod math;
mod missing;
mod network;
pub mod op;
pub mod operators;
pub mod overload;
mod printing;
mod privilege;
pub mod procs;
mod regexp;
mod resolve;
mod string;
pub mod syntax;
mod system;
#[cfg(test)]
pub(crate) mod tests;
mod time;
mod to_char;
mod transcendental;
mod trigonometry;
mod unicode;
pub mod user_types;
mod version;

pub use builtin::{Arg, BinaryFn, Builtin, Origin, Ret, array_at, int_at, integer_type, str_at};
pub use resolve::{Call, Resolved, Source, call_error, jsonb_twin, resolve, superseded_by};
pub use time::FOLLOWER_READ_LAG;
pub(crate) use version::POSTGRES_VERSION;
pub use version::{CRDB_VERSION, version_text};
