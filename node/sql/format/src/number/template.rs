//! The patterns of number templates, and the rules for combining them.

use crdb_value::{Result, SqlError};

use crate::numeral::Case;
use crate::quoting::{take_quoted, take_unquoted};

/// An element of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Nine,
    Zero,
    Point,
    GroupSeparator,
    Currency,
    /// `S`: a sign next to the digits.
    AnchoredSign,
    /// `MI`: a minus sign at this position.
    Minus,
    /// `PL`: a plus sign at this position.
    Plus,
    /// `SG`: either sign at this position.
    Sign,
    /// `PR`: angle brackets around a negative number.
    Brackets,
    Roman(Case),
    Ordinal(Case),
    /// `V`: multiplication by ten for each `9` that follows.
    Shift,
    Exponent,
    FillMode,
    /// `B`, whose only effect is to rule out `EEEE`.
    Blank,
    /// `C` and `SP`, which PostgreSQL accepts and does not implement.
    Ignored,
    Literal(char),
}

/// The patterns in upper and lower case. Each precedes the patterns that are a prefix of it.
const PATTERNS: &[(&[&str], Item)] = &[
    (&["9"], Item::Nine),
    (&["0"], Item::Zero),
    (&[".", "D", "d"], Item::Point),
    (&[",", "G", "g"], Item::GroupSeparator),
    (&["FM", "fm"], Item::FillMode),
    (&["L", "l"], Item::Currency),
    (&["MI", "mi"], Item::Minus),
    (&["PL", "pl"], Item::Plus),
    (&["SG", "sg"], Item::Sign),
    (&["PR", "pr"], Item::Brackets),
    (&["C", "c", "SP", "sp"], Item::Ignored),
    (&["S", "s"], Item::AnchoredSign),
    (&["RN"], Item::Roman(Case::Upper)),
    (&["rn"], Item::Roman(Case::Lower)),
    (&["TH"], Item::Ordinal(Case::Upper)),
    (&["th"], Item::Ordinal(Case::Lower)),
    (&["V", "v"], Item::Shift),
    (&["EEEE", "eeee"], Item::Exponent),
    (&["B", "b"], Item::Blank),
];

/// The place of an `S` in its template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignAnchor {
    /// Before any decimal point, after this many digit positions.
    Whole(usize),
    Fraction,
}

/// A valid template, with the properties that apply to all of it.
#[derive(Debug, Default)]
pub(super) struct Template {
    pub(super) items: Vec<Item>,
    /// The number of digit positions before the decimal point, without those of `shift`.
    pub(super) whole_digits: usize,
    pub(super) fraction_digits: usize,
    /// The number of `9` patterns after `V`, if there is a `V`.
    pub(super) shift: Option<usize>,
    /// The digit position from which leading zeros are written.
    pub(super) first_zero: Option<usize>,
    /// The number of digit positions up to and including the last `0`.
    pub(super) zeros_end: usize,
    pub(super) anchored_sign: Option<SignAnchor>,
    pub(super) has_point: bool,
    /// Whether there is an `MI` or `SG`.
    pub(super) has_minus: bool,
    /// Whether there is a `PL` or `SG`.
    pub(super) has_plus: bool,
    pub(super) has_brackets: bool,
    pub(super) is_roman: bool,
    pub(super) is_scientific: bool,
    pub(super) fill_mode: bool,
    has_leading_blank: bool,
}

impl Template {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut rest = text;
        let mut template = Self::default();
        loop {
            if let Some(pattern) = take_pattern(&mut rest) {
                template.check(pattern)?;
                template.push(pattern);
            } else if let Some(quoted) = take_quoted(&mut rest) {
                template.items.extend(quoted.chars().map(Item::Literal));
            } else if let Some(literal) = take_unquoted(&mut rest) {
                template.items.push(Item::Literal(literal));
            } else {
                return Ok(template);
            }
        }
    }

    /// Returns the number of digit positions before the decimal point, with those after `V`.
    pub(super) fn shifted_whole_digits(&self) -> usize {
        self.whole_digits + self.shift.unwrap_or(0)
    }

    /// Checks that a pattern may follow the earlier ones.
    fn check(&self, pattern: Item) -> Result<()> {
        let anchored = self.anchored_sign.is_some();
        let positioned = self.has_minus || self.has_plus;
        let signed = anchored || positioned || self.has_brackets;
        let shifted = self.shift.is_some();
        let modified = self.has_leading_blank || self.fill_mode || self.is_roman;
        let message = match pattern {
            Item::Exponent if self.is_scientific => r#"cannot use "EEEE" twice"#,
            _ if self.is_scientific => r#""EEEE" must be the last pattern used"#,
            Item::Nine if self.has_brackets => r#""9" must be ahead of "PR""#,
            Item::Zero if self.has_brackets => r#""0" must be ahead of "PR""#,
            Item::Point if self.has_point => "multiple decimal points",
            Item::Point if shifted => r#"cannot use "V" and decimal point together"#,
            Item::Shift if self.has_point => r#"cannot use "V" and decimal point together"#,
            Item::AnchoredSign if anchored => r#"cannot use "S" twice"#,
            Item::AnchoredSign if signed => r#"cannot use "S" and "PL"/"MI"/"SG"/"PR" together"#,
            Item::Minus if anchored => r#"cannot use "S" and "MI" together"#,
            Item::Plus if anchored => r#"cannot use "S" and "PL" together"#,
            Item::Sign if anchored => r#"cannot use "S" and "SG" together"#,
            Item::Brackets if anchored || positioned => {
                r#"cannot use "PR" and "S"/"PL"/"MI"/"SG" together"#
            }
            Item::Exponent if signed || shifted || modified => {
                let detail =
                    r#""EEEE" may only be used together with digit and decimal point patterns."#;
                let error = SqlError::syntax(r#""EEEE" is incompatible with other formats"#);
                return Err(error.with_detail(detail));
            }
            _ => return Ok(()),
        };
        Err(SqlError::syntax(message))
    }

    fn push(&mut self, pattern: Item) {
        self.items.push(pattern);
        match pattern {
            Item::Nine => match &mut self.shift {
                Some(shift) => *shift += 1,
                None if self.has_point => self.fraction_digits += 1,
                None => self.whole_digits += 1,
            },
            Item::Zero => {
                if self.has_point {
                    self.fraction_digits += 1;
                } else {
                    self.first_zero.get_or_insert(self.whole_digits);
                    self.whole_digits += 1;
                }
                self.zeros_end = self.whole_digits + self.fraction_digits;
            }
            Item::Point => self.has_point = true,
            Item::AnchoredSign if self.has_point => self.anchored_sign = Some(SignAnchor::Fraction),
            Item::AnchoredSign => self.anchored_sign = Some(SignAnchor::Whole(self.whole_digits)),
            Item::Minus => self.has_minus = true,
            Item::Plus => self.has_plus = true,
            Item::Sign => (self.has_minus, self.has_plus) = (true, true),
            Item::Brackets => self.has_brackets = true,
            Item::Roman(_) => self.is_roman = true,
            Item::Shift => self.shift = self.shift.or(Some(0)),
            Item::Exponent => self.is_scientific = true,
            Item::FillMode => self.fill_mode = true,
            Item::Blank => self.has_leading_blank |= self.whole_digits + self.fraction_digits == 0,
            Item::GroupSeparator
            | Item::Currency
            | Item::Ordinal(_)
            | Item::Ignored
            | Item::Literal(_) => {}
        }
    }
}

fn take_pattern(rest: &mut &str) -> Option<Item> {
    PATTERNS.iter().find_map(|&(spellings, item)| {
        *rest = spellings.iter().find_map(|spelling| rest.strip_prefix(spelling))?;
        Some(item)
    })
}
