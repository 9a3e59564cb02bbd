//! SQL values in their text form: cells of results, arrays and amounts of money.

use std::fmt::{self, Display};
use std::str::FromStr;

use crdb_shell::QueryResult;
use crdb_shell::render::Cell;

use crate::error::Error;

/// Returns the first row of a result. `subject` names the row if there is none.
pub(crate) fn first_row(result: QueryResult, subject: &str) -> Result<Vec<Cell>, Error> {
    let row = result.rows.into_iter().next();
    row.ok_or_else(|| Error::UnexpectedData(format!("the row of {subject} is missing")))
}

/// Parses a column of a row. NULL is `None`.
pub(crate) fn nullable<T: FromStr>(row: &[Cell], column: usize) -> Result<Option<T>, Error> {
    let Some(Some(text)) = row.get(column) else { return Ok(None) };
    let invalid = |_| Error::UnexpectedData(format!("a query returned the invalid value {text:?}"));
    text.parse().map(Some).map_err(invalid)
}

/// Parses a column of a row that must not be NULL.
pub(crate) fn column<T: FromStr>(row: &[Cell], column: usize) -> Result<T, Error> {
    let null = || Error::UnexpectedData("a query returned an unexpected NULL".to_owned());
    nullable(row, column)?.ok_or_else(null)
}

/// Formats an array of any element type.
pub(crate) fn array<T: Display>(elements: impl IntoIterator<Item = T>) -> String {
    let mut text = String::from("{");
    for element in elements {
        text.push_str(if text.len() == 1 { "\"" } else { ",\"" });
        text.push_str(&element.to_string().replace('\\', "\\\\").replace('"', "\\\""));
        text.push('"');
    }
    text + "}"
}

/// An amount of money that is not negative. Its text is that of a `numeric` with a scale of 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cents(pub(crate) u64);

impl Display for Cents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:02}", self.0 / 100, self.0 % 100)
    }
}

impl FromStr for Cents {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (whole, cents) = text.split_once('.').filter(|(_, cents)| cents.len() == 2).ok_or(())?;
        let (whole, cents) = whole.parse::<u32>().ok().zip(cents.parse::<u8>().ok()).ok_or(())?;
        Ok(Self(u64::from(whole) * 100 + u64::from(cents)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_of_arrays_are_quoted() {
        assert_eq!(array([0; 0]), "{}");
        assert_eq!(array(["a,b", "\\x00", "\"", "NULL"]), r#"{"a,b","\\x00","\"","NULL"}"#);
    }

    #[test]
    fn amounts_are_exact() {
        for (cents, text) in [(0, "0.00"), (7, "0.07"), (123_450, "1234.50")] {
            assert_eq!(Cents(cents).to_string(), text);
            assert_eq!(text.parse(), Ok(Cents(cents)));
        }
        for bad in ["", "1", "1.5", "-1.00", "NaN", "99999999999999999999.00"] {
            assert_eq!(bad.parse::<Cents>(), Err(()), "{bad}");
        }
    }

    #[test]
    fn a_missing_or_invalid_cell_is_an_error() {
        let row = [Some("7".to_owned()), None, Some("x".to_owned())];
        assert_eq!(column::<u32>(&row, 0).unwrap(), 7);
        assert_eq!(nullable::<u32>(&row, 1).unwrap(), None);
        assert!((1..=3).all(|index| column::<u32>(&row, index).is_err()));
    }
}
