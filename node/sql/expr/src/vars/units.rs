//! The units of durations and amounts of memory in session variables.

use super::{VarKind, Vars, find};

/// The units of a duration, in milliseconds.
const TIME_UNITS: &[(&str, u64)] =
    &[("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];
/// The units of an amount of memory, in kB.
const SIZE_UNITS: &[(&str, u64)] = &[("TB", 1 << 30), ("GB", 1 << 20), ("MB", 1 << 10), ("kB", 1)];

/// Parses an amount of memory as a count of `unit` kB, which is also what a bare number means.
#[expect(clippy::cast_precision_loss, reason = "the factors are powers of two")]
pub(super) fn size(text: &str, unit: u32) -> Option<u64> {
    let text = text.trim();
    let at = text.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(text.len());
    let (number, name) = text.split_at_checked(at)?;
    let factor = match name.trim() {
        "" => f64::from(unit),
        "B" => 1.0 / 1024.0,
        name => SIZE_UNITS.iter().find(|it| it.0 == name)?.1 as f64,
    };
    let count = number.parse::<f64>().ok()? * factor / f64::from(unit);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    Some(count.round_ties_even() as u64)
}

/// Formats an amount in the largest unit that divides it. Zero has no unit.
fn in_largest_unit(amount: u64, units: &[(&str, u64)]) -> String {
    match units.iter().find(|(_, factor)| amount > 0 && amount.is_multiple_of(*factor)) {
        Some((name, factor)) => format!("{}{name}", amount / factor),
        None => amount.to_string(),
    }
}

impl Vars {
    /// Returns the kind of a variable, if the dialect shows units as PostgreSQL does.
    fn shown_kind(&self, name: &str) -> Option<VarKind> {
        let variable = find(name).ok().filter(|_| self.dialect().rules().has_postgres_values);
        variable.map(|it| it.kind)
    }

    /// Formats a value of a variable for SHOW and `current_setting`.
    pub fn shown(&self, name: &str, value: &str) -> String {
        let shown = match self.shown_kind(name) {
            Some(VarKind::Duration) => value.parse().ok().map(|it| in_largest_unit(it, TIME_UNITS)),
            Some(VarKind::Size(unit)) => size(value, unit)
                .map(|count| in_largest_unit(count.saturating_mul(unit.into()), SIZE_UNITS)),
            _ => None,
        };
        shown.unwrap_or_else(|| value.to_owned())
    }

    /// Formats a value of a variable for `pg_settings`, which has the unit in another column.
    pub fn listed(&self, name: &str, value: &str) -> String {
        match self.shown_kind(name) {
            Some(VarKind::Size(unit)) if let Some(count) = size(value, unit) => count.to_string(),
            _ => value.to_owned(),
        }
    }
}
