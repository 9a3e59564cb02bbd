//! Zone configurations as YAML documents, as the `zone` command reads and prints them.

use serde_yaml::Value;

use crate::{Field, FieldValue, ZoneConfig, ZoneError, constraint};

/// The YAML key that groups the garbage collection fields.
const GC: &str = "gc";
const TTL: &str = "ttlseconds";

fn parse_error(why: impl std::fmt::Display) -> ZoneError {
    ZoneError::Invalid(format!("unable to parse zoneConfig file: {why}"))
}

/// Returns a hint if a document contains a typical copy-and-paste artifact that breaks parsing.
fn likely_cause(text: &str) -> Option<&'static str> {
    text.split(['\n', '\r']).map(|line| line.trim_start_matches(' ')).find_map(|line| {
        if line.starts_with('\t') {
            Some("a line is indented with a tab: use spaces")
        } else if line.starts_with("```") {
            Some("the document has a Markdown fence: remove the lines with ```")
        } else {
            line.contains('\u{a0}').then_some("a line has a no-break space: use a plain space")
        }
    })
}

impl ZoneConfig {
    /// Sets the fields that a YAML document names.
    ///
    /// # Errors
    /// If the document does not parse, or has an unknown field or an invalid value.
    pub(crate) fn set_from_yaml(&mut self, text: &str) -> Result<(), ZoneError> {
        // The library counts a byte order mark as indentation of the first line.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let document: Value =
            serde_yaml::from_str(text).map_err(|error| match likely_cause(text) {
                Some(cause) => parse_error(format!("{error}; {cause}")),
                None => parse_error(error),
            })?;
        let map = match document {
            Value::Null => return Ok(()),
            Value::Mapping(map) => map,
            _ => return Err(parse_error("expected a mapping of fields, such as num_replicas: 3")),
        };
        for (name, value) in &map {
            let name = name.as_str().ok_or_else(|| parse_error("a field has no name"))?;
            match (name, value) {
                (GC, Value::Mapping(fields)) => {
                    for (name, value) in fields {
                        let name = name.as_str().unwrap_or_default();
                        self.set_value(Field::find(&format!("{GC}.{name}"))?, value)?;
                    }
                }
                (name, value) => self.set_value(Field::find(name)?, value)?,
            }
        }
        Ok(())
    }

    fn set_value(&mut self, field: Field, value: &Value) -> Result<(), ZoneError> {
        match (field, value) {
            (field, Value::Null) => return Err(ZoneError::Null(field.name())),
            (Field::Constraints, value) => {
                self.constraints = Some(constraint::from_value(value)?);
            }
            (Field::VoterConstraints, value) => {
                self.voter_constraints = Some(constraint::from_value(value)?);
            }
            (Field::LeasePreferences, value) => {
                self.lease_preferences = Some(constraint::preferences_from_value(value)?);
            }
            (field, Value::Bool(value)) => self.set(field, &FieldValue::Bool(*value))?,
            (field, value) => {
                let number = value.as_i64().ok_or_else(|| {
                    let fix =
                        if value.is_string() { ": write it without quotes or units" } else { "" };
                    parse_error(format!("the value of {} has the wrong type{fix}", field.name()))
                })?;
                self.set(field, &FieldValue::Int(number))?;
            }
        }
        Ok(())
    }

    /// The fields that are set, as a YAML document. Empty lease preferences are left out.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut yaml = String::new();
        for field in Field::ALL {
            let Some(text) = self.text(field) else { continue };
            match field {
                Field::GcTtlSeconds => yaml.push_str(&format!("{GC}:\n  {TTL}: {text}\n")),
                Field::LeasePreferences if text == "[]" => {}
                field => yaml.push_str(&format!("{}: {text}\n", field.name())),
            }
        }
        if yaml.is_empty() { "{}\n".to_owned() } else { yaml }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_invisible_causes() {
        for (text, cause) in [
            ("gc:\n\tttlseconds: 600", "indented with a tab"),
            ("num_replicas:\u{a0}3\ngc: {}", "no-break space"),
            ("```yaml\nnum_replicas: 3\n```", "Markdown fence"),
            ("num_replicas: '3'", "without quotes"),
        ] {
            let error = ZoneConfig::default().set_from_yaml(text).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn line_ends_and_a_byte_order_mark_do_not_change_a_document() {
        let clean = "gc:\n  ttlseconds: 600\nnum_replicas: 5\nconstraints: [+region=eu]\n";
        for mark in ["", "\u{feff}", "\u{feff}# a comment\n"] {
            for end in ["\n", "\r\n", "\r"] {
                let text = format!("{mark}{}", clean.trim_end()).replace('\n', end);
                let mut config = ZoneConfig::default();
                config.set_from_yaml(&text).unwrap();
                assert_eq!(config.to_yaml(), clean, "{text:?}");
            }
        }
    }
}
