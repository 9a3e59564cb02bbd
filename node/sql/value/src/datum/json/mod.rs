//! JSONB values: their order, size and text.
//!
//! Numbers are NUMERICs, so they keep every digit and their scale. Keys are unique, and stored in
//! the order of their bytes, as in CockroachDB. PostgreSQL's semantics show shorter ones first.
//!
//! Invariant: no value nests deeper than `MAX_DEPTH`. Whatever puts one value into another calls
//! [`Json::checked`]; otherwise a row could be written that cannot be read again.

mod parse;
pub mod raw;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Write as _;

pub use parse::{parse, parse_stored, parse_under};

use super::Decimal;
use crate::error::{Result, SqlError, SqlState};
use crate::semantics::Semantics;

/// The maximum nesting depth of arrays and objects. It is part of the stored format, so it is not
/// configurable.
const MAX_DEPTH: usize = 200;

/// A value of type JSONB.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Json {
    /// `null`, which is not SQL's NULL.
    Null,
    /// A string.
    String(String),
    /// A finite number.
    Number(Decimal),
    /// `true` or `false`.
    Bool(bool),
    /// An array.
    Array(Vec<Json>),
    /// An object.
    Object(BTreeMap<String, Json>),
}

fn too_deep() -> SqlError {
    let message = format!("a JSON value has more than {MAX_DEPTH} levels");
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
}

impl Json {
    /// Builds an object from named counters.
    pub fn counters(counters: &[(&str, i128)]) -> Self {
        let pairs = counters.iter().map(|&(name, n)| (name.to_owned(), Self::Number(n.into())));
        Self::Object(pairs.collect())
    }

    /// Returns the value, or an error if it is nested too deeply.
    pub fn checked(self) -> Result<Self> {
        if self.depth() <= MAX_DEPTH { Ok(self) } else { Err(too_deep()) }
    }

    fn depth(&self) -> usize {
        match self {
            Self::Array(items) => 1 + items.iter().map(Self::depth).max().unwrap_or(0),
            Self::Object(map) => 1 + map.values().map(Self::depth).max().unwrap_or(0),
            _ => 0,
        }
    }

    /// Whether the value is neither an array nor an object.
    pub fn is_scalar(&self) -> bool {
        !matches!(self, Self::Array(_) | Self::Object(_))
    }

    /// Returns the text of a JSON string, or `None` for any other value.
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// Returns the approximate size in memory, in bytes.
    pub fn memory(&self) -> usize {
        48 + match self {
            Self::String(text) => text.len(),
            Self::Number(number) => number.memory(),
            Self::Array(items) => items.iter().map(Self::memory).sum(),
            Self::Object(map) => map.iter().map(|(key, v)| 48 + key.len() + v.memory()).sum(),
            Self::Null | Self::Bool(_) => 0,
        }
    }

    /// Returns the position of the value's kind in the order of values.
    pub fn rank(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::String(_) => 1,
            Self::Number(_) => 2,
            Self::Bool(_) => 3,
            Self::Array(_) => 4,
            Self::Object(_) => 5,
        }
    }

    /// Returns the text form. `{:#}` gives that of `jsonb_pretty`.
    pub fn display(&self, semantics: Semantics) -> impl fmt::Display {
        fmt::from_fn(move |f| self.write(f, (0, semantics)))
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, place: (usize, Semantics)) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(value) => write!(f, "{value}"),
            Self::String(text) => f.write_str(&quoted(text)),
            Self::Array(items) => {
                write_members(f, ['[', ']'], items.iter().map(|item| (None, item)), place)
            }
            Self::Object(map) => {
                let members = members(map, place.1).into_iter().map(|(key, v)| (Some(key), v));
                write_members(f, ['{', '}'], members, place)
            }
        }
    }

    /// Compares in PostgreSQL's order, in which an empty array at the top is the smallest value.
    pub(super) fn postgres_cmp(&self, other: &Self) -> Ordering {
        let is_empty = |it: &Self| matches!(it, Self::Array(items) if items.is_empty());
        is_empty(other).cmp(&is_empty(self)).then_with(|| self.postgres_cmp_nested(other))
    }

    fn postgres_cmp_nested(&self, other: &Self) -> Ordering {
        let differing = match (self, other) {
            (Self::Array(a), Self::Array(b)) if a.len() == b.len() => {
                a.iter().zip(b).map(|(a, b)| a.postgres_cmp_nested(b)).find(|it| it.is_ne())
            }
            (Self::Object(a), Self::Object(b)) if a.len() == b.len() => {
                let [a, b] = [a, b].map(|it| members(it, Semantics::Postgres));
                let pairs = a.into_iter().zip(b);
                pairs
                    .map(|(a, b)| a.0.cmp(b.0).then_with(|| a.1.postgres_cmp_nested(b.1)))
                    .find(|it| it.is_ne())
            }
            _ => return self.cmp(other),
        };
        differing.unwrap_or(Ordering::Equal)
    }
}

/// Lists the members of an object in the order in which they are shown.
pub fn members(map: &BTreeMap<String, Json>, semantics: Semantics) -> Vec<(&String, &Json)> {
    let mut members = Vec::from_iter(map);
    if semantics.is_postgres() {
        members.sort_by_key(|(key, _)| key.len());
    }
    members
}

fn write_members<'a>(
    f: &mut fmt::Formatter<'_>,
    [open, close]: [char; 2],
    members: impl Iterator<Item = (Option<&'a String>, &'a Json)>,
    (level, semantics): (usize, Semantics),
) -> fmt::Result {
    let new_line = |f: &mut fmt::Formatter<'_>, level: usize| {
        if f.alternate() { write!(f, "\n{:1$}", "", 4 * level) } else { Ok(()) }
    };
    f.write_char(open)?;
    for (position, (key, value)) in members.enumerate() {
        if position > 0 {
            f.write_str(if f.alternate() { "," } else { ", " })?;
        }
        new_line(f, level + 1)?;
        if let Some(key) = key {
            f.write_str(&quoted(key))?;
            f.write_str(": ")?;
        }
        value.write(f, (level + 1, semantics))?;
    }
    new_line(f, level)?;
    f.write_char(close)
}

/// Returns a string in quotes, with JSON's escapes.
pub fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// The stored text form.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, (0, Semantics::Cockroach))
    }
}

impl PartialOrd for Json {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The order of stored keys: by kind, then by the number of members, then member by member.
impl Ord for Json {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::String(a), Self::String(b)) => a.cmp(b),
            (Self::Number(a), Self::Number(b)) => a.cmp(b),
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => (a.len(), a).cmp(&(b.len(), b)),
            (Self::Object(a), Self::Object(b)) => (a.len(), a).cmp(&(b.len(), b)),
            (a, b) => a.rank().cmp(&b.rank()),
        }
    }
}
