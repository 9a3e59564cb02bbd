//! Internal limits: the sizes, counts and durations at which code stops, waits, drops or refuses.
//!
//! [`limits!`] generates the one struct in which a crate declares its limits, each with its
//! production value and its minimum. Unlike cluster settings, limits are changed only by tests.
//!
//! ```text
//! limits! { struct Limits { resolve_bytes: usize = 4 << 20, min 1; } }
//! Limits::default()     the production values
//! Limits::draw(..)      each limit at random: production, minimum, or in between
//! limits.set(name, n)   sets one limit by name
//! limits.changed()      "resolve_bytes=1"
//! ```
//!
//! Invariants:
//! 1. Every value from the minimum to the production value works: operations may be slower or be
//!    refused, but nothing is lost.
//! 2. The output of `changed` can be parsed back, so it reproduces a test run.

use std::fmt;
use std::time::Duration;

/// A type of limit that converts to and from a number: bytes, a count, or milliseconds.
pub trait LimitValue: Copy {
    /// Converts the limit to a number.
    fn number(self) -> u64;
    /// Converts a number to a limit, saturating at the type's maximum.
    fn from_number(number: u64) -> Self;
}

impl LimitValue for u64 {
    fn number(self) -> u64 {
        self
    }
    fn from_number(number: u64) -> Self {
        number
    }
}

impl LimitValue for u32 {
    fn number(self) -> u64 {
        self.into()
    }
    fn from_number(number: u64) -> Self {
        Self::try_from(number).unwrap_or(Self::MAX)
    }
}

impl LimitValue for usize {
    fn number(self) -> u64 {
        u64::try_from(self).unwrap_or(u64::MAX)
    }
    fn from_number(number: u64) -> Self {
        Self::try_from(number).unwrap_or(Self::MAX)
    }
}

/// In milliseconds.
impl LimitValue for Duration {
    fn number(self) -> u64 {
        u64::try_from(self.as_millis()).unwrap_or(u64::MAX)
    }
    fn from_number(number: u64) -> Self {
        Self::from_millis(number)
    }
}

/// The error for an invalid limit override.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LimitError {
    /// No limit has this name.
    Unknown(String),
    /// The value is below the limit's minimum.
    TooLow {
        /// The name of the limit.
        name: &'static str,
        /// The minimum value.
        least: u64,
    },
    /// The text is not of the form `NAME=NUMBER`.
    Malformed(String),
}

impl fmt::Display for LimitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name) => write!(f, "there is no limit {name:?}"),
            Self::TooLow { name, least } => write!(f, "the limit {name} is at least {least}"),
            Self::Malformed(text) => write!(f, "{text:?} is not NAME=NUMBER"),
        }
    }
}

impl std::error::Error for LimitError {}

/// Parses `name=number,...`.
pub fn pairs(text: &str) -> impl Iterator<Item = Result<(&str, u64), LimitError>> {
    text.split(',').map(str::trim).filter(|pair| !pair.is_empty()).map(|pair| {
        let malformed = || LimitError::Malformed(pair.to_owned());
        let (name, number) = pair.split_once('=').ok_or_else(malformed)?;
        Ok((name.trim(), number.trim().parse().map_err(|_| malformed())?))
    })
}

/// Draws a value between `least` and `production`; `below(n)` must return a random number below
/// `n`. Half of the draws return `production`, a sixth return `least`, and the rest are spread over
/// the orders of magnitude in between.
pub fn draw(least: u64, production: u64, below: &mut dyn FnMut(u64) -> u64) -> u64 {
    if production <= least || below(2) == 0 {
        return production;
    }
    if below(3) == 0 {
        return least;
    }
    let magnitudes = u64::from((production - least).ilog2()) + 1;
    let width = 1_u64 << below(magnitudes).min(62);
    least.saturating_add(below(width.saturating_mul(2))).min(production)
}

/// Generates the struct in which a crate declares its limits.
///
/// ```
/// crdb_settings::limits! {
///     /// The limits of a cache.
///     pub struct Limits {
///         /// The maximum number of entries.
///         pub entries_max: usize = 4, min 1;
///     }
/// }
/// let mut limits = Limits::default();
/// limits.set("entries_max", 2).unwrap();
/// assert_eq!(limits.changed(), "entries_max=2");
/// ```
#[macro_export]
macro_rules! limits {
    (
        $(#[$meta:meta])*
        $vis:vis struct $name:ident {
            $($(#[$doc:meta])* $fvis:vis $field:ident : $type:ty = $production:expr, min $least:expr;)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $vis struct $name {
            $($(#[$doc])* $fvis $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $production,)* }
            }
        }

        impl $name {
            /// The names of all limits.
            $vis const NAMES: &'static [&'static str] = &[$(stringify!($field)),*];

            /// Sets a limit by name; durations are in milliseconds.
            ///
            /// # Errors
            /// The name is unknown, or the value is below the minimum.
            $vis fn set(&mut self, name: &str, number: u64) -> Result<(), $crate::LimitError> {
                match name {
                    $(stringify!($field) => {
                        let least: $type = $least;
                        let least = $crate::LimitValue::number(least);
                        if number < least {
                            let name = stringify!($field);
                            return Err($crate::LimitError::TooLow { name, least });
                        }
                        self.$field = $crate::LimitValue::from_number(number);
                        Ok(())
                    })*
                    _ => Err($crate::LimitError::Unknown(name.to_owned())),
                }
            }

            /// Draws each limit independently; `below(n)` must return a random number below `n`.
            #[must_use]
            $vis fn draw(below: &mut dyn FnMut(u64) -> u64) -> Self {
                let production = Self::default();
                Self {
                    $($field: {
                        let least: $type = $least;
                        let (least, most) = (
                            $crate::LimitValue::number(least),
                            $crate::LimitValue::number(production.$field),
                        );
                        $crate::LimitValue::from_number($crate::draw_limit(least, most, below))
                    },)*
                }
            }

            /// Lists the name, production value and minimum of each limit.
            #[must_use]
            $vis fn list() -> Vec<(&'static str, u64, u64)> {
                let production = Self::default();
                vec![$({
                    let least: $type = $least;
                    let production = $crate::LimitValue::number(production.$field);
                    (stringify!($field), production, $crate::LimitValue::number(least))
                }),*]
            }

            /// Formats the limits that differ from production as `name=number,...`.
            #[must_use]
            $vis fn changed(&self) -> String {
                let production = Self::default();
                let mut changed: Vec<String> = Vec::new();
                $(if self.$field != production.$field {
                    let number = $crate::LimitValue::number(self.$field);
                    changed.push(format!("{}={number}", stringify!($field)));
                })*
                changed.join(",")
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    limits! {
        /// Sample limits.
        struct Limits {
            /// A size.
            bytes: usize = 4 << 20, min 1;
            /// A duration.
            pause: Duration = Duration::from_secs(2), min Duration::from_millis(5);
            /// A limit whose minimum equals its production value.
            fixed: u64 = 7, min 7;
        }
    }

    /// A deterministic random number generator.
    fn numbers(mut state: u64) -> impl FnMut(u64) -> u64 {
        move |below| {
            state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            (state >> 33) % below
        }
    }

    #[test]
    fn a_limit_is_set_by_its_name() {
        let mut limits = Limits::default();
        assert_eq!(limits.changed(), "");
        limits.set("bytes", 64).unwrap();
        limits.set("pause", 250).unwrap();
        assert_eq!((limits.bytes, limits.pause), (64, Duration::from_millis(250)));
        assert_eq!(limits.changed(), "bytes=64,pause=250");
        let error = limits.set("pause", 4).unwrap_err();
        assert_eq!(error.to_string(), "the limit pause is at least 5");
        let error = limits.set("byte", 4).unwrap_err();
        assert_eq!(error.to_string(), "there is no limit \"byte\"");
        assert_eq!(Limits::NAMES, ["bytes", "pause", "fixed"]);
        assert_eq!(Limits::list()[1], ("pause", 2_000, 5));
    }

    #[test]
    fn printed_limits_parse_back() {
        let mut next = numbers(1);
        let drawn = Limits::draw(&mut next);
        let text = drawn.changed();
        let mut read = Limits::default();
        for pair in pairs(&text) {
            let (name, number) = pair.unwrap();
            read.set(name, number).unwrap();
        }
        assert_eq!(read, drawn, "{text}");
        assert!(pairs("a=1,b").any(|pair| pair.is_err()));
    }

    #[test]
    fn draws_cover_the_range_and_stay_within_it() {
        let mut next = numbers(2);
        let mut seen = [0_u32; 3];
        for _ in 0..2000 {
            let limits = Limits::draw(&mut next);
            assert!(limits.bytes >= 1 && limits.bytes <= 4 << 20, "{limits:?}");
            assert!(limits.pause >= Duration::from_millis(5), "{limits:?}");
            assert_eq!(limits.fixed, 7);
            let place = match limits.bytes {
                1 => 0,
                bytes if bytes < 4 << 20 => 1,
                _ => 2,
            };
            seen[place] += 1;
        }
        assert!(seen.iter().all(|count| *count > 200), "{seen:?}");
    }
}
