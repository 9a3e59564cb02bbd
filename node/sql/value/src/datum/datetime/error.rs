//! The errors of date, time and interval input.

use crate::error::{SqlError, SqlState};

/// The reason that a text is refused. The caller knows the text and the type, and adds them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InputError {
    Syntax,
    FieldOverflow,
    /// A month over 12 or a day over 31, which suggests that the field order is not the one meant.
    MonthOrDayOverflow,
    OffsetOverflow,
    UnknownZone(String),
}

/// The result of a step of date, time or interval input.
pub(crate) type InputResult<T> = Result<T, InputError>;

impl InputError {
    /// Builds the error for `text` as a value of the type `type_name`.
    pub(crate) fn report(self, type_name: &str, text: &str) -> SqlError {
        let field_overflow = || {
            let message = format!("date/time field value out of range: \"{text}\"");
            SqlError::new(SqlState::DATETIME_OVERFLOW, message)
        };
        match self {
            Self::Syntax => SqlError::new(
                SqlState::INVALID_DATETIME,
                format!("invalid input syntax for type {type_name}: \"{text}\""),
            ),
            Self::FieldOverflow => field_overflow(),
            Self::MonthOrDayOverflow => {
                field_overflow().with_hint("Check the order of the fields against DateStyle.")
            }
            Self::OffsetOverflow => SqlError::new(
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT,
                format!("time zone displacement out of range: \"{text}\""),
            ),
            Self::UnknownZone(name) => SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("time zone \"{name}\" not recognized"),
            ),
        }
    }
}

/// Fails with `error` unless `condition` holds.
pub(crate) fn require(condition: bool, error: InputError) -> InputResult<()> {
    if condition { Ok(()) } else { Err(error) }
}

/// Runs `pass` without the extensions and, if that fails and `strict` is not set, with them. The
/// error is always that of the first pass.
pub(crate) fn with_extensions<T>(
    strict: bool,
    pass: impl Fn(bool) -> InputResult<T>,
) -> InputResult<T> {
    pass(false).or_else(|error| if strict { Err(error) } else { pass(true).or(Err(error)) })
}
