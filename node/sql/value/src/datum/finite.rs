//! The finite values of NUMERIC.
//!
//! Most have fewer than 19 digits, and are computed in machine integers without allocating. An
//! operation that would overflow those uses `bigdecimal`, with the same result and scale.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bigdecimal::{BigDecimal, ToPrimitive as _};

/// The largest scale of a [`Small`]. Any two can then be aligned within 128 bits.
const SMALL_SCALE_MAX: u8 = 18;

/// A finite decimal. Its scale is the count of digits shown after the point.
#[derive(Clone, Debug)]
pub struct FiniteDecimal(Repr);

#[derive(Clone, Debug)]
enum Repr {
    Small { digits: i64, scale: u8 },
    Big(Arc<BigDecimal>),
}

/// The number `digits / 10^scale`.
#[derive(Clone, Copy)]
pub(super) struct Small {
    pub(super) digits: i64,
    pub(super) scale: u8,
}

impl Small {
    /// Reads digits with an optional minus sign and point, which is how values are stored.
    #[inline]
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        if unsigned.len() > usize::from(SMALL_SCALE_MAX) || !unsigned.first()?.is_ascii_digit() {
            return None;
        }
        let (mut digits, mut scale) = (0_i64, None);
        for byte in unsigned {
            match (byte, &mut scale) {
                (b'0'..=b'9', scale) => {
                    digits = digits * 10 + i64::from(byte - b'0');
                    scale.iter_mut().for_each(|it| *it += 1);
                }
                (b'.', None) => scale = Some(0),
                _ => return None,
            }
        }
        let digits = if unsigned.len() < text.len() { -digits } else { digits };
        Some(Self { digits, scale: scale.unwrap_or(0) })
    }

    /// Returns the digits at a scale that is no smaller than its own.
    fn at(self, scale: u8) -> i128 {
        i128::from(self.digits) * i128::from(10_i64.pow(u32::from(scale - self.scale)))
    }

    pub(super) fn checked_add(self, other: Self) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        Some(Self { digits: (self.at(scale) + other.at(scale)).try_into().ok()?, scale })
    }

    pub(super) fn checked_mul(self, other: Self) -> Option<Self> {
        let scale = Some(self.scale + other.scale).filter(|it| *it <= SMALL_SCALE_MAX)?;
        Some(Self { digits: self.digits.checked_mul(other.digits)?, scale })
    }

    pub(super) fn checked_neg(self) -> Option<Self> {
        Some(Self { digits: self.digits.checked_neg()?, ..self })
    }

    /// Returns the value at a larger or equal scale, if it then has at most `precision` digits.
    pub(super) fn widened(self, precision: i32, scale: i32) -> Option<Self> {
        let scale =
            u8::try_from(scale).ok().filter(|it| (self.scale..=SMALL_SCALE_MAX).contains(it))?;
        let digits = i64::try_from(self.at(scale)).ok()?;
        let count = digits.unsigned_abs().checked_ilog10().map_or(0, |it| it + 1);
        (i64::from(count) <= i64::from(precision)).then_some(Self { digits, scale })
    }
}

impl FiniteDecimal {
    #[inline]
    pub(super) fn small(&self) -> Option<Small> {
        if let Repr::Small { digits, scale } = self.0 {
            Some(Small { digits, scale })
        } else {
            None
        }
    }

    /// Returns the value in the form that any operation accepts.
    #[must_use]
    pub fn to_big(&self) -> Cow<'_, BigDecimal> {
        match &self.0 {
            Repr::Small { digits, scale } => {
                Cow::Owned(BigDecimal::new((*digits).into(), i64::from(*scale)))
            }
            Repr::Big(big) => Cow::Borrowed(big),
        }
    }

    /// Returns the heap size in bytes.
    #[inline]
    pub(super) fn memory(&self) -> usize {
        let Repr::Big(big) = &self.0 else { return 0 };
        let words = big.as_bigint_and_scale().0.bits().div_ceil(64);
        usize::try_from(words * 8 + 72).unwrap_or(usize::MAX)
    }
}

impl From<Small> for FiniteDecimal {
    fn from(Small { digits, scale }: Small) -> Self {
        Self(Repr::Small { digits, scale })
    }
}

impl From<BigDecimal> for FiniteDecimal {
    fn from(big: BigDecimal) -> Self {
        let (digits, scale) = big.as_bigint_and_scale();
        match digits.to_i64().zip(u8::try_from(scale).ok().filter(|it| *it <= SMALL_SCALE_MAX)) {
            Some((digits, scale)) => Self(Repr::Small { digits, scale }),
            None => Self(Repr::Big(Arc::new(big))),
        }
    }
}

impl Ord for FiniteDecimal {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.small(), other.small()) {
            (Some(a), Some(b)) if a.scale == b.scale => a.digits.cmp(&b.digits),
            (Some(a), Some(b)) => {
                let scale = a.scale.max(b.scale);
                a.at(scale).cmp(&b.at(scale))
            }
            _ => self.to_big().cmp(&other.to_big()),
        }
    }
}

impl PartialOrd for FiniteDecimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for FiniteDecimal {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for FiniteDecimal {}

impl Hash for FiniteDecimal {
    /// Hashes the digits without their trailing zeros, which equal values share.
    fn hash<H: Hasher>(&self, state: &mut H) {
        if let Some(Small { mut digits, scale }) = self.small() {
            let mut scale = if digits == 0 { 0 } else { i64::from(scale) };
            while digits != 0 && digits % 10 == 0 {
                (digits, scale) = (digits / 10, scale - 1);
            }
            return (digits, scale).hash(state);
        }
        let (digits, scale) = self.to_big().normalized().into_bigint_and_scale();
        match digits.to_i64() {
            Some(digits) => (digits, scale).hash(state),
            None => (digits, scale).hash(state),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::hash::BuildHasher as _;

    use super::*;
    use crate::Decimal;

    /// Returns numbers around the limits of the small form, each also in the big form.
    fn samples() -> Vec<[Decimal; 2]> {
        let all = [0, 1, 7, 10, 250, 999_999_999, 3_037_000_500, 10_i64.pow(18), i64::MAX];
        let signed = all.into_iter().flat_map(|it| [it, -it]).chain([i64::MIN]);
        let forms = |digits: i64, scale: i64| {
            let big = BigDecimal::new(digits.into(), scale);
            [big.clone().into(), Decimal::Finite(FiniteDecimal(Repr::Big(Arc::new(big))))]
        };
        signed
            .flat_map(|digits| [0, 1, 2, 9, 17, 18, 19].map(|scale| forms(digits, scale)))
            .collect()
    }

    #[test]
    fn both_forms_compute_compare_and_hash_alike() {
        let (samples, hasher) = (samples(), std::hash::RandomState::new());
        let shown = |result: crate::Result<Decimal>| result.map(|it| it.to_string());
        for [a, big_a] in &samples {
            let text = big_a.to_string();
            assert_eq!(a.to_string(), text);
            assert_eq!(shown(Decimal::parse(&text)), Ok(text.clone()));
            assert_eq!(a.neg().to_string(), big_a.neg().to_string());
            for (precision, scale) in [(1, 0), (3, 2), (2, 5), (4, -1), (19, 0), (20, 18), (40, 19)]
            {
                assert_eq!(
                    shown(a.fit(precision, scale)),
                    shown(big_a.fit(precision, scale)),
                    "{a}"
                );
            }
            for [b, big_b] in &samples {
                assert_eq!(a.add(b).unwrap().scale(), a.scale().max(b.scale()), "{a} and {b}");
                for op in [Decimal::add, Decimal::sub, Decimal::mul] {
                    assert_eq!(shown(op(a, b)), shown(op(big_a, big_b)), "{a} and {b}");
                }
                assert_eq!([a.cmp(b), a.cmp(big_b)], [big_a.cmp(big_b); 2], "{a} and {b}");
                assert_eq!(hasher.hash_one(a) == hasher.hash_one(big_b), a == b, "{a} and {b}");
            }
        }
    }
}
