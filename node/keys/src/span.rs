//! Keys as byte strings and half-open spans of them.

use bytes::Bytes;

/// A key of the ordered key space. Cheap to clone.
pub type Key = Bytes;

/// The keys from `start` (inclusive) to `end` (exclusive); an empty `end` means the single key
/// `start`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    /// First key.
    pub start: Key,
    /// The exclusive end key, or empty for a point.
    pub end: Key,
}

impl Span {
    /// The span from `start` up to, not including, `end`.
    pub fn new(start: impl Into<Key>, end: impl Into<Key>) -> Self {
        Self { start: start.into(), end: end.into() }
    }

    /// The span that holds `key` alone.
    pub fn point(key: impl Into<Key>) -> Self {
        Self { start: key.into(), end: Key::new() }
    }

    /// The span from `start` to `end`, or the key `start` alone if `end` is empty.
    pub fn or_point(start: &Key, end: &Key) -> Self {
        if end.is_empty() {
            Self::point(start.clone())
        } else {
            Self::new(start.clone(), end.clone())
        }
    }

    /// Whether this span is a single key.
    #[must_use]
    pub fn is_point(&self) -> bool {
        self.end.is_empty()
    }

    /// Whether `key` lies in the span.
    #[must_use]
    pub fn contains_key(&self, key: &[u8]) -> bool {
        if self.is_point() { *self.start == *key } else { *self.start <= *key && *key < *self.end }
    }

    /// Whether the two spans share a key.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self.is_point(), other.is_point()) {
            (true, _) => other.contains_key(&self.start),
            (_, true) => self.contains_key(&other.start),
            _ => self.start < other.end && other.start < self.end,
        }
    }
}

/// The kind of access that a request makes to a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    /// Only reads the span.
    Read,
    /// Resolves committed intents. This does not conflict with reads, which already treat them as
    /// versions.
    Resolve,
    /// Reads and writes the span.
    Write,
}

impl Access {
    /// Whether two accesses to the same key must not run concurrently.
    #[must_use]
    pub fn conflicts(self, other: Self) -> bool {
        !matches!(
            (self, other),
            (Self::Read, Self::Read | Self::Resolve) | (Self::Resolve, Self::Read)
        )
    }
}
