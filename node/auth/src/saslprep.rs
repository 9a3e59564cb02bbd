//! SASLprep (RFC 4013): the normalization of a password before SCRAM hashes it.
//!
//! libpq checks the characters before it normalizes them, and the RFC afterwards. The two disagree
//! on a few passwords, such as those with a compatibility character that is newer than Unicode 3.2.
//! Both use a password as it is if they refuse it.

use std::borrow::Cow;

use stringprep::tables;
use unicode_normalization::UnicodeNormalization as _;

/// A variant of SASLprep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saslprep {
    /// That of PostgreSQL and libpq, which all new verifiers use.
    Libpq,
    /// That of the RFC, which the verifiers of earlier releases and of some drivers use.
    Rfc4013,
}

impl Saslprep {
    /// Returns the bytes to hash for a password.
    #[must_use]
    pub fn apply(self, password: &[u8]) -> Cow<'_, [u8]> {
        let prepared = std::str::from_utf8(password).ok().and_then(|text| match self {
            Self::Libpq => prepare_as_libpq(text),
            Self::Rfc4013 => stringprep::saslprep(text).ok().map(Cow::into_owned),
        });
        // A password that maps to nothing must not become the empty password.
        match prepared.filter(|text| !text.is_empty()) {
            Some(text) => Cow::Owned(text.into_bytes()),
            None => Cow::Borrowed(password),
        }
    }

    /// Whether the variants give different bytes for a password.
    #[must_use]
    pub fn is_ambiguous(password: &[u8]) -> bool {
        Self::Libpq.apply(password) != Self::Rfc4013.apply(password)
    }
}

fn prepare_as_libpq(password: &str) -> Option<String> {
    let mapped: String = password
        .chars()
        .map(|c| if tables::non_ascii_space_character(c) { ' ' } else { c })
        .filter(|c| !tables::commonly_mapped_to_nothing(*c))
        .collect();
    let is_valid = !mapped.contains(is_prohibited) && has_valid_direction(&mapped);
    is_valid.then(|| mapped.chars().nfkc().collect())
}

/// Whether a character is in the tables C.2 to C.9 or A.1 of RFC 3454. Those of C.1.2 have been
/// mapped, and a `char` is never a surrogate.
fn is_prohibited(c: char) -> bool {
    tables::ascii_control_character(c)
        || tables::non_ascii_control_character(c)
        || tables::private_use(c)
        || tables::non_character_code_point(c)
        || tables::inappropriate_for_plain_text(c)
        || tables::inappropriate_for_canonical_representation(c)
        || tables::change_display_properties_or_deprecated(c)
        || tables::tagging_character(c)
        || tables::unassigned_code_point(c)
}

/// Whether text meets the rules for right-to-left characters in section 6 of RFC 3454.
fn has_valid_direction(text: &str) -> bool {
    !text.contains(tables::bidi_r_or_al)
        || (text.starts_with(tables::bidi_r_or_al)
            && text.ends_with(tables::bidi_r_or_al)
            && !text.contains(is_left_to_right))
}

/// Whether a character is in table D.2, which is of Unicode 3.2. `stringprep` asks the current
/// version instead, in which the characters below have changed their direction.
fn is_left_to_right(c: char) -> bool {
    match u32::from(c) {
        0x17B4 | 0x17B5 | 0x1885 | 0x1886 => true,
        0x1D6C1 | 0x1D6DB | 0x1D6FB | 0x1D715 | 0x1D735 => true,
        0x1D74F | 0x1D76F | 0x1D789 | 0x1D7A9 | 0x1D7C3 => true,
        0x0CBF | 0x0CC6 | 0x1734 | 0x2132 | 0x2800..=0x28FF | 0x302E | 0x302F => false,
        _ => tables::bidi_l(c),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passwords, each with the text that libpq 15 hashes if that differs, and whether the RFC
    /// gives another result.
    const CASES: &[(&str, Option<&str>, bool)] = &[
        ("pencil", None, false),
        ("pä\u{a0}ß", Some("pä ß"), false),
        ("I\u{ad}X", Some("IX"), false),
        ("\u{2168}", Some("IX"), false),
        ("a\u{200b}b", Some("a b"), false),
        ("\u{aa}\u{7}", None, false),
        // Nothing is left after the mapping.
        ("\u{ad}", None, false),
        ("\u{ad}\u{200c}", None, false),
        // Unassigned or prohibited, but not after the normalization.
        ("x\u{2150}y", None, true),
        ("x\u{1d2c}y", None, true),
        ("x\u{1f130}y", None, true),
        ("xa\u{340}", None, true),
        // Invalid directions.
        ("\u{5d0}\u{a0}a", None, false),
        ("\u{5d0}\u{a0}1", None, false),
        // Directions that only the normalization makes invalid.
        ("\u{5d0}\u{2122}\u{5d0}", Some("\u{5d0}TM\u{5d0}"), true),
        ("\u{fb1d}", Some("\u{5d9}\u{5b4}"), true),
        ("\u{2135}a", Some("\u{5d0}a"), true),
        // Directions that have changed since Unicode 3.2.
        ("\u{5d0}\u{a0}\u{2800}\u{5d0}", Some("\u{5d0} \u{2800}\u{5d0}"), true),
        ("\u{5d0}\u{a0}\u{17b4}\u{5d0}", None, true),
    ];

    #[test]
    fn passwords_are_prepared_as_by_libpq() {
        for &(password, prepared, is_ambiguous) in CASES {
            let found = Saslprep::Libpq.apply(password.as_bytes());
            assert_eq!(&*found, prepared.unwrap_or(password).as_bytes(), "{password:?}");
            assert_eq!(Saslprep::is_ambiguous(password.as_bytes()), is_ambiguous, "{password:?}");
        }
    }

    #[test]
    fn a_password_that_is_not_utf8_is_used_as_it_is() {
        let password = b"\xc2\xad\xff".as_slice();
        for variant in [Saslprep::Libpq, Saslprep::Rfc4013] {
            assert_eq!(&*variant.apply(password), password);
        }
    }
}
