//! The Rust types of setting values, and their conversion from the stored bits.

use std::time::Duration;

/// A setting type that can be stored in 64 bits.
pub trait Value: Copy {
    /// Converts the stored bits to a value.
    fn from_bits(bits: u64) -> Self;
}

/// A number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

/// The error for an invalid setting value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError(pub(crate) String);

impl std::fmt::Display for ParseError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ParseError {}

impl Value for bool {
    fn from_bits(bits: u64) -> Self {
        bits != 0
    }
}

impl Value for i64 {
    fn from_bits(bits: u64) -> Self {
        bits.cast_signed()
    }
}

impl Value for f64 {
    fn from_bits(bits: u64) -> Self {
        Self::from_bits(bits)
    }
}

impl Value for Duration {
    fn from_bits(bits: u64) -> Self {
        Self::from_nanos(bits)
    }
}

/// The bits of `-1`, the unlimited value of an optional duration.
pub(crate) const UNLIMITED: u64 = u64::MAX;

impl Value for Option<Duration> {
    fn from_bits(bits: u64) -> Self {
        (bits != UNLIMITED).then(|| Duration::from_nanos(bits))
    }
}

impl Value for ByteSize {
    fn from_bits(bits: u64) -> Self {
        Self(bits)
    }
}
