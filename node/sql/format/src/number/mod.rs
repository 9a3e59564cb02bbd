//! Templates for numbers.
//!
//! `template` splits a template into items and counts its digit positions. `digits` turns a value
//! into plain text of that precision, which `format` distributes over the items. `parse` collects
//! plain text from them.

mod digits;
mod format;
mod parse;
mod template;

pub use digits::Number;
pub use format::format_number;
pub use parse::parse_number;
