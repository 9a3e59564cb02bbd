//! Parses and prints constraints: `[+region=eu, -zone=b]` for all replicas, `{"+region=eu": 2}` for
//! some of them, and `[[+region=eu], [+region=us]]` for lease preferences. The syntax is YAML,
//! which includes JSON.

use crdb_allocator::{Conjunction, Constraint};
use serde_yaml::Value;

use crate::ZoneError;

const FORMAT: &str =
    "invalid constraints format. expected an array of strings or a map of strings to ints";
const PREFERENCES_FORMAT: &str =
    "invalid lease_preferences format. expected an array of arrays of strings";
const SIGN: &str = "constraints must either be required (prefixed with a '+') or prohibited \
                    (prefixed with a '-')";

/// Reads constraints from the text of a value in SQL.
pub(crate) fn parse(text: &str) -> Result<Vec<Conjunction>, ZoneError> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let value: Value = serde_yaml::from_str(text).map_err(|_| ZoneError::invalid(FORMAT))?;
    from_value(&value)
}

/// Reads lease preferences from the text of a value in SQL.
pub(crate) fn parse_preferences(text: &str) -> Result<Vec<Conjunction>, ZoneError> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let value = serde_yaml::from_str(text).map_err(|_| ZoneError::invalid(PREFERENCES_FORMAT))?;
    preferences_from_value(&value)
}

/// Parses constraints from a YAML value.
pub(crate) fn from_value(value: &Value) -> Result<Vec<Conjunction>, ZoneError> {
    match value {
        Value::Sequence(list) if list.is_empty() => Ok(Vec::new()),
        Value::Sequence(list) => {
            let constraints = strings(list, FORMAT)?.into_iter().map(parse_constraint);
            Ok(vec![Conjunction {
                replicas: None,
                constraints: constraints.collect::<Result<_, _>>()?,
            }])
        }
        Value::Mapping(map) => {
            let mut sets = Vec::with_capacity(map.len());
            for (text, replicas) in map {
                let (Some(text), Some(replicas)) = (text.as_str(), replicas.as_i64()) else {
                    return Err(ZoneError::invalid(FORMAT));
                };
                if replicas < 1 {
                    return Err(ZoneError::invalid(
                        "constraints must apply to at least one replica",
                    ));
                }
                let replicas =
                    Some(u32::try_from(replicas).map_err(|_| ZoneError::invalid(FORMAT))?);
                let constraints =
                    text.split(',').map(parse_constraint).collect::<Result<_, _>>()?;
                sets.push(Conjunction { replicas, constraints });
            }
            // Sort, so that equal constraints print the same in whatever order they were written.
            sets.sort_by(|a, b| a.constraints.cmp(&b.constraints));
            Ok(sets)
        }
        _ => Err(ZoneError::invalid(FORMAT)),
    }
}

/// Parses lease preferences from a YAML value.
pub(crate) fn preferences_from_value(value: &Value) -> Result<Vec<Conjunction>, ZoneError> {
    let bad = || ZoneError::invalid(PREFERENCES_FORMAT);
    let mut preferences = Vec::new();
    for preference in value.as_sequence().ok_or_else(bad)? {
        let list = strings(preference.as_sequence().ok_or_else(bad)?, PREFERENCES_FORMAT)?;
        if list.is_empty() {
            let message = "every lease preference must include at least one constraint";
            return Err(ZoneError::invalid(message));
        }
        let constraints = list.into_iter().map(parse_constraint).collect::<Result<_, _>>()?;
        preferences.push(Conjunction { replicas: None, constraints });
    }
    Ok(preferences)
}

fn strings<'v>(list: &'v [Value], format: &str) -> Result<Vec<&'v str>, ZoneError> {
    let text = |value: &'v Value| value.as_str().ok_or_else(|| ZoneError::invalid(format));
    list.iter().map(text).collect()
}

/// Reads `+key=value` or `-key=value`. The value may have alternatives, as in `a|b`.
fn parse_constraint(text: &str) -> Result<Constraint, ZoneError> {
    let text = text.trim();
    let (prohibited, condition) = match (text.strip_prefix('+'), text.strip_prefix('-')) {
        (Some(condition), _) => (false, condition),
        (_, Some(condition)) => (true, condition),
        _ => return Err(ZoneError::invalid(SIGN)),
    };
    match condition.split_once('=') {
        None if !condition.is_empty() => {
            Err(ZoneError::Unsupported("with constraints on attributes of nodes"))
        }
        Some((key, value)) if !key.is_empty() && !value.is_empty() && !value.contains('=') => {
            Ok(Constraint { prohibited, key: key.to_owned(), value: value.to_owned() })
        }
        _ => {
            Err(ZoneError::Invalid(format!("constraint \"{text}\" must have the form +key=value")))
        }
    }
}

/// The text of constraints, as YAML on one line.
pub(crate) fn text(sets: &[Conjunction]) -> String {
    let counted = sets.iter().filter_map(|set| {
        let joined: Vec<String> = set.constraints.iter().map(ToString::to_string).collect();
        Some(format!("{}: {}", scalar(&joined.join(",")), set.replicas?))
    });
    let counted: Vec<String> = counted.collect();
    if counted.is_empty() {
        let all = sets.iter().flat_map(|set| &set.constraints);
        let all: Vec<String> = all.map(|constraint| scalar(&constraint.to_string())).collect();
        return format!("[{}]", all.join(", "));
    }
    format!("{{{}}}", counted.join(", "))
}

/// The text of lease preferences, as YAML on one line.
pub(crate) fn preferences_text(preferences: &[Conjunction]) -> String {
    let each = preferences.iter().map(|preference| text(std::slice::from_ref(preference)));
    format!("[{}]", each.collect::<Vec<_>>().join(", "))
}

/// Formats a string for a YAML list or map, with quotes if necessary.
fn scalar(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "+-_./=".contains(c);
    if text.chars().all(plain) {
        return text.to_owned();
    }
    let mut quoted = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() => quoted.push_str(&format!("\\U{:08x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}
