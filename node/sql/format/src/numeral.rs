//! Ordinal suffixes and Roman numerals, and the letter case in which they are written.

use crdb_value::{Result, SqlError, SqlState};

/// The letter case that the spelling of a pattern selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Case {
    Upper,
    Lower,
    /// The case in which the word is stored: `January`, or a zone's abbreviation.
    Unchanged,
}

impl Case {
    pub(crate) fn apply(self, word: &str) -> String {
        match self {
            Self::Upper => word.to_ascii_uppercase(),
            Self::Lower => word.to_ascii_lowercase(),
            Self::Unchanged => word.to_owned(),
        }
    }
}

/// Returns the English ordinal suffix of a number that is already formatted.
pub(crate) fn ordinal_suffix(number: &str, case: Case) -> Result<String> {
    let suffix = match number.as_bytes() {
        [.., b'1', b'0'..=b'9'] => "th",
        [.., b'1'] => "st",
        [.., b'2'] => "nd",
        [.., b'3'] => "rd",
        [.., b'0'..=b'9'] => "th",
        _ => {
            let message = format!("\"{number}\" is not a number");
            return Err(SqlError::new(SqlState::INVALID_TEXT, message));
        }
    };
    Ok(case.apply(suffix))
}

/// Returns the Roman numeral of a number from 1 to 3999.
pub(crate) fn roman(number: i32) -> Option<String> {
    const VALUES: [i32; 13] = [1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1];
    const SYMBOLS: [&str; 13] =
        ["M", "CM", "D", "CD", "C", "XC", "L", "XL", "X", "IX", "V", "IV", "I"];
    let mut rest = Some(number).filter(|number| (1..4000).contains(number))?;
    let mut numeral = String::new();
    for (value, symbol) in VALUES.into_iter().zip(SYMBOLS) {
        while rest >= value {
            numeral.push_str(symbol);
            rest -= value;
        }
    }
    Some(numeral)
}
