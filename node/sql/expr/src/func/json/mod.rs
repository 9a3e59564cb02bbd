//! The functions and operators of `json`, `jsonb` and `jsonpath`.

mod build;
mod convert;
mod jsonb;
pub(super) mod operators;
mod path;
pub(super) mod path_language;
pub mod records;
pub(super) mod text;

pub use self::convert::to_jsonb;
pub(super) use self::convert::{to_json_text, to_key, value_of};
use super::builtin::Builtin;

pub(super) const TABLES: [&[Builtin]; 5] =
    [jsonb::TABLE, build::TABLE, text::TABLE, records::TABLE, path_language::TABLE];
