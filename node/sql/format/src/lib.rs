//! The templates of `to_char`, `to_number`, `to_date` and `to_timestamp`, with the results and
//! errors of PostgreSQL 15 when `lc_time`, `lc_numeric` and `lc_monetary` are `C`.
//!
//! There are two template languages, one for dates and times and one for numbers. Each call
//! splits its template into patterns and literal characters, and then walks them once, writing
//! output or consuming input. Dates cross the interface as calendar fields, so the crate knows
//! neither the epoch of timestamps nor the rules of time zones.
//!
//! Invariants:
//! 1. No template, value or text causes a panic, and the work is linear in their size.
//! 2. A result is PostgreSQL's, even for a template that makes no sense. The few accidents that
//!    are not reproduced fail with 0A000.

mod datetime;
mod number;
mod numeral;
mod quoting;

pub use datetime::{Mode, Parsed, Zone, format_interval, format_timestamp, parse_timestamp};
pub use number::{Number, format_number, parse_number};
