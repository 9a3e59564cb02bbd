//! Templates for dates, times and intervals.
//!
//! `template` splits a template into items. `format` writes them. In the other direction, `parse`
//! matches them against the text with a `scanner`, and `fields` combines what was read.

mod fields;
mod format;
mod julian;
mod names;
mod parse;
mod scanner;
mod template;

pub use format::{Zone, format_interval, format_timestamp};
pub use parse::{Parsed, parse_timestamp};
pub use template::Mode;
