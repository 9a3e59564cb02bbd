//! Text forms of DATE, TIME, TIMETZ, TIMESTAMP and TIMESTAMPTZ, and the names of time zones.
//!
//! Input goes through these steps:
//! 1. `iso` reads the plain ISO 8601 forms without allocating. Other text takes the next two steps.
//! 2. `lexer` splits the text into tokens.
//! 3. `decoder` gives each token its meaning, and collects the calendar fields in `fields`.
//! 4. `input` applies the time zone and checks the range of the type.
//!
//! Invariants:
//! 1. With [`DateTimeContext::strict`], a text has the value or the SQLSTATE that it has in
//!    PostgreSQL 15.
//! 2. The extensions, each marked `Extension:`, apply only in a second pass over a text that the
//!    first has refused. So they never change a value that PostgreSQL gives.

mod abbreviations;
mod context;
mod decoder;
pub(super) mod error;
mod fields;
mod input;
mod iso;
mod keyword;
pub(super) mod lexer;
pub(super) mod number;
mod output;
mod posix;
mod range;
#[cfg(test)]
mod tests;
mod timestamp;
pub(super) mod unit;
mod zone;
mod zone_input;

pub use context::{DateOrder, DateTimeContext};
pub(crate) use input::parse_time;
pub use input::{parse_date, parse_time_with_zone, parse_timestamp};
pub use output::offset_text;
pub(crate) use output::{format_date, format_time, format_timestamp};
pub use range::{DATE_INFINITY, DATE_NEG_INFINITY};
pub use timestamp::SqlTimestamp;
pub use unit::{Unit, unit};
pub use zone::{
    fixed_zone, is_daylight_saving, local_to_utc, named_zones, offset_seconds, utc_to_local,
    zone_abbreviation,
};
pub use zone_input::{
    ZoneSyntax, is_zone_abbreviation, parse_zone, parse_zone_or_abbreviation, parse_zone_strict,
};
