//! The session state that the input of dates and times depends on.

/// The order of month, day and year in ambiguous dates, as set by `DateStyle`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum DateOrder {
    #[default]
    /// January 2, 2003 is `1/2/03`.
    Mdy,
    /// January 2, 2003 is `2/1/03`.
    Dmy,
    /// January 2, 2003 is `03/1/2`.
    Ymd,
}

/// The session state that parsing a date or time depends on.
#[derive(Clone, Copy, Debug, Default)]
pub struct DateTimeContext {
    /// The field order for ambiguous dates such as `1/2/2003`.
    pub order: DateOrder,
    /// The value of `now`, in microseconds since 1970-01-01 UTC.
    pub utc_now: i64,
    /// The value of `now` as local time.
    pub local_now: i64,
    /// Whether to accept only what PostgreSQL accepts.
    pub strict: bool,
}
