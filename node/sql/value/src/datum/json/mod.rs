//! JSONB values: their order, size and text.
//!
//! Numbers are NUMERICs, so they keep every digit and their scale. Keys are unique and sorted by
//! their bytes, as in CockroachDB.
//!
//! Invariant: no value nests deeper than `MAX_DEPTH`. Whatever puts one value into another calls
//! [`Json::checked`]; otherwise a row could be written that cannot be read again.

mod parse;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Write as _;

pub use parse::{parse, parse_stored};

use super::Decimal;
use crate::error::{Result, SqlError, SqlState};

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

    fn rank(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::String(_) => 1,
            Self::Number(_) => 2,
            Self::Bool(_) => 3,
            Self::Array(_) => 4,
            Self::Object(_) => 5,
        }
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, level: usize) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(value) => write!(f, "{value}"),
            Self::String(text) => write_string(f, text),
            Self::Array(items) => {
                write_members(f, ['[', ']'], items.iter().map(|item| (None, item)), level)
            }
            Self::Object(map) => {
                write_members(f, ['{', '}'], map.iter().map(|(key, v)| (Some(key), v)), level)
            }
        }
    }
}

fn write_members<'a>(
    f: &mut fmt::Formatter<'_>,
    [open, close]: [char; 2],
    members: impl Iterator<Item = (Option<&'a String>, &'a Json)>,
    level: usize,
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
            write_string(f, key)?;
            f.write_str(": ")?;
        }
        value.write(f, level + 1)?;
    }
    new_line(f, level)?;
    f.write_char(close)
}

fn write_string(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_str(&serde_json::to_string(text).map_err(|_| fmt::Error)?)
}

/// PostgreSQL's text form; `{:#}` gives that of `jsonb_pretty`.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, 0)
    }
}

impl PartialOrd for Json {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// PostgreSQL's order: by kind, then by the number of members, then member by member.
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
