//! The types of setting values, with their parsing, validation and formatting.

use std::collections::BTreeSet;
use std::time::Duration;

use crdb_auth::Rules;

use crate::networks::Networks;
use crate::units::{format_bytes, format_duration, parse_bytes, parse_duration};
use crate::value::{ParseError, UNLIMITED, Value as _};
use crate::version::Version;

/// The type and valid range of a setting. Values fit into 64 bits, except for the lists.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// A boolean.
    Bool,
    /// An integer within a range.
    Int {
        /// The minimum value.
        min: i64,
        /// The maximum value.
        max: i64,
    },
    /// A non-negative float.
    Float,
    /// A duration.
    Duration {
        /// The minimum value.
        min: Duration,
    },
    /// A duration with an upper limit.
    DurationUpTo {
        /// The maximum value.
        max: Duration,
    },
    /// A duration, or `-1` for unlimited.
    Window,
    /// A number of bytes.
    ByteSize {
        /// The minimum value.
        min: u64,
        /// The maximum value.
        max: u64,
    },
    /// One of a fixed list of words.
    Enum(&'static [&'static str]),
    /// A cluster version.
    Version,
    /// A cluster version, or the empty string.
    OptionalVersion,
    /// A list of IP networks. Its bits are always zero; the list is stored separately.
    Networks {
        /// The maximum number of entries.
        max: usize,
    },
    /// Host-based authentication rules, which are stored like a list of networks.
    Rules,
    /// A comma-separated set of the names of settings, which is stored like a list of networks.
    /// Unknown names are allowed, since another release may have them.
    Names,
}

/// The maximum length of a value of [`Kind::Names`].
const NAMES_BYTES_MAX: usize = 16 << 10;

impl Kind {
    /// The letter for this type in SHOW CLUSTER SETTINGS.
    #[must_use]
    pub fn letter(self) -> &'static str {
        match self {
            Self::Bool => "b",
            Self::Int { .. } => "i",
            Self::Float => "f",
            Self::Duration { .. } | Self::DurationUpTo { .. } | Self::Window => "d",
            Self::ByteSize { .. } => "z",
            Self::Enum(_) => "e",
            Self::Version => "m",
            Self::OptionalVersion | Self::Networks { .. } | Self::Rules | Self::Names => "s",
        }
    }

    /// Validates `text` and returns the canonical form in which it is stored and shown.
    pub fn canonical(self, text: &str) -> Result<String, ParseError> {
        match self {
            Self::Networks { max } => Networks::parse(text, max).map(|list| list.text),
            Self::Rules => parse_rules(text).map(|rules| rules.text().to_owned()),
            Self::Names => parse_names(text),
            _ => self.parse(text).map(|bits| self.format(bits)),
        }
    }

    /// Parses `text` into bits, and checks that it is within the setting's range.
    pub fn parse(self, text: &str) -> Result<u64, ParseError> {
        let text = text.trim();
        let not = |ty: &str| ParseError(format!("could not parse \"{text}\" as type {ty}"));
        match self {
            Self::Bool => match text.to_ascii_lowercase().as_str() {
                "true" | "t" | "on" | "yes" | "1" => Ok(1),
                "false" | "f" | "off" | "no" | "0" => Ok(0),
                _ => Err(not("bool")),
            },
            Self::Int { min, max } => {
                let value: i64 = text.parse().map_err(|_| not("int"))?;
                if value < min || value > max {
                    return Err(ParseError(format!("{value} is not within {min} and {max}")));
                }
                Ok(value.cast_unsigned())
            }
            Self::Float => {
                let value: f64 = text.parse().map_err(|_| not("float"))?;
                if value.is_nan() || value < 0.0 {
                    return Err(ParseError(format!("cannot be set to a negative value: {value}")));
                }
                Ok(value.to_bits())
            }
            Self::Duration { min } => {
                if text.starts_with('-') && parse_duration(&text[1..]).is_some() {
                    return Err(ParseError(format!(
                        "cannot be set to a negative duration: {text}"
                    )));
                }
                let value = parse_duration(text).ok_or_else(|| not("duration"))?;
                if value < min {
                    let (value, min) = (format_duration(value), format_duration(min));
                    return Err(ParseError(format!(
                        "{value} is shorter than the minimum of {min}"
                    )));
                }
                u64::try_from(value.as_nanos()).map_err(|_| not("duration"))
            }
            Self::DurationUpTo { max } => {
                let nanos = Self::Duration { min: Duration::ZERO }.parse(text)?;
                if Duration::from_nanos(nanos) > max {
                    let (value, max) = (self.format(nanos), format_duration(max));
                    return Err(ParseError(format!("{value} is longer than the maximum of {max}")));
                }
                Ok(nanos)
            }
            Self::Window if text == "-1" => Ok(UNLIMITED),
            Self::Window => Self::Duration { min: Duration::ZERO }.parse(text),
            Self::ByteSize { min, max } => {
                let value = parse_bytes(text).ok_or_else(|| not("byte size"))?;
                if value < min {
                    let (value, min) = (format_bytes(value), format_bytes(min));
                    return Err(ParseError(format!("{value} is less than the minimum of {min}")));
                }
                if value > max {
                    let (value, max) = (format_bytes(value), format_bytes(max));
                    return Err(ParseError(format!("{value} is more than the maximum of {max}")));
                }
                Ok(value)
            }
            Self::Enum(words) => {
                let at = words.iter().position(|word| word.eq_ignore_ascii_case(text));
                at.and_then(|at| u64::try_from(at).ok()).ok_or_else(|| {
                    let words = words.join(", ");
                    ParseError(format!(
                        "invalid string value '{text}' for enum setting; it takes one of: {words}"
                    ))
                })
            }
            Self::Networks { max } => Networks::parse(text, max).map(|_| 0),
            Self::Rules => parse_rules(text).map(|_| 0),
            Self::Names => parse_names(text).map(|_| 0),
            Self::OptionalVersion if text.is_empty() => Ok(0),
            Self::Version | Self::OptionalVersion => {
                let version = text.parse::<Version>();
                version.map(Version::bits).map_err(|error| ParseError(error.to_string()))
            }
        }
    }

    /// Formats bits that [`Self::parse`] returned.
    #[must_use]
    pub fn format(self, bits: u64) -> String {
        match self {
            Self::Bool => (bits != 0).to_string(),
            Self::Int { .. } => bits.cast_signed().to_string(),
            Self::Float => f64::from_bits(bits).to_string(),
            Self::Window if bits == UNLIMITED => "-1".to_owned(),
            Self::Duration { .. } | Self::DurationUpTo { .. } | Self::Window => {
                format_duration(Duration::from_nanos(bits))
            }
            Self::ByteSize { .. } => format_bytes(bits),
            Self::Enum(words) => {
                let word = usize::try_from(bits).ok().and_then(|at| words.get(at));
                word.copied().unwrap_or_default().to_owned()
            }
            Self::OptionalVersion if bits == 0 => String::new(),
            Self::Version | Self::OptionalVersion => Version::from_bits(bits).to_string(),
            Self::Networks { .. } | Self::Rules | Self::Names => String::new(),
        }
    }
}

/// Returns the names sorted, without duplicates and spaces.
fn parse_names(text: &str) -> Result<String, ParseError> {
    if text.len() > NAMES_BYTES_MAX {
        return Err(ParseError(format!("the list is longer than {NAMES_BYTES_MAX} bytes")));
    }
    let names: BTreeSet<_> = text.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    Ok(Vec::from_iter(names).join(","))
}

fn parse_rules(text: &str) -> Result<Rules, ParseError> {
    Rules::parse(text).map_err(|error| ParseError(error.to_string()))
}

#[cfg(test)]
mod tests {
    use expect_test::expect_file;

    use super::*;

    fn table(kind: Kind, texts: &[&str]) -> String {
        let line = |text: &&str| match kind.parse(text) {
            Ok(bits) => {
                let shown = kind.format(bits);
                assert_eq!(kind.parse(&shown), Ok(bits), "{text} -> {shown}");
                format!("{text:?} -> {shown}\n")
            }
            Err(error) => format!("{text:?}: {error}\n"),
        };
        texts.iter().map(line).collect()
    }

    #[test]
    fn values_are_parsed_and_range_checked() {
        let duration = Kind::Duration { min: Duration::from_millis(10) };
        let durations = [
            "3s",
            "1m30s",
            "1.5s",
            "200ms",
            "10 ms",
            "1500us",
            "90 seconds",
            "5 minutes",
            "48h",
            "00:05:00",
            "1:02:03.5",
            "1h0.25s",
            "0",
            "9ms",
            "-1s",
            "3",
            "s",
            "1x",
            "",
            ".s",
            "99999999999h",
            "1:99:00",
            "1:2:3:4",
        ];
        let bytes = [
            "0",
            "1023",
            "1024",
            "1536",
            "64KiB",
            "1.5 MiB",
            "10MB",
            "2gib",
            "4.0 MiB",
            "1e9",
            "-1",
            "x",
            "99999999999999 TiB",
        ];
        let out = [
            table(Kind::Bool, &["true", "OFF", "1", "maybe", ""]),
            table(Kind::Int { min: 1, max: 10 }, &["1", "10", "0", "11", "1.5", "x"]),
            table(Kind::Float, &["0.05", "1e3", "-1", "NaN", "x"]),
            table(duration, &durations),
            table(Kind::DurationUpTo { max: Duration::from_secs(10) }, &["0", "10s", "10m", "-1s"]),
            table(Kind::Window, &["-1", "0", "10m", "-2", "-1s", "soon"]),
            table(Kind::ByteSize { min: 0, max: u64::MAX }, &bytes),
            table(Kind::ByteSize { min: 1024, max: 2048 }, &["1023", "2048", "2049"]),
            table(Kind::Enum(&["auto", "on", "off"]), &["On", "auto", "never"]),
        ];
        expect_file!["values.expected"].assert_eq(&out.concat());
    }
}
