//! The words of the C locale.

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

pub(super) const WEEKDAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

pub(super) const ROMAN_MONTHS: [&str; 12] =
    ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// Returns the name of a month or weekday, or its first three letters.
pub(super) fn spell(name: &str, abbreviated: bool) -> &str {
    name.get(..3).filter(|_| abbreviated).unwrap_or(name)
}

/// Returns the words for before and after noon.
pub(super) fn meridiems(periods: bool) -> [&'static str; 2] {
    if periods { ["A.M.", "P.M."] } else { ["AM", "PM"] }
}

/// Returns the words for the current era and the one before it.
pub(super) fn eras(periods: bool) -> [&'static str; 2] {
    if periods { ["A.D.", "B.C."] } else { ["AD", "BC"] }
}
