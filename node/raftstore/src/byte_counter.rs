//! Accounting of bytes against a limit, with reservations that are released on drop.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A shared counter of bytes in use. Each reservation counts until it is dropped.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByteCounter(Arc<AtomicUsize>);

impl ByteCounter {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn reserve(&self, bytes: usize) -> ByteReservation {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        ByteReservation { counter: self.clone(), bytes }
    }

    /// Whether `bytes` more bytes stay within `max`. The first reservation always fits.
    pub(crate) fn has_room(&self, bytes: usize, max: usize) -> bool {
        let taken = self.bytes();
        taken == 0 || taken.saturating_add(bytes) <= max
    }
}

/// Bytes that count in a [`ByteCounter`] until this value is dropped.
#[derive(Debug)]
pub(crate) struct ByteReservation {
    counter: ByteCounter,
    bytes: usize,
}

impl Drop for ByteReservation {
    fn drop(&mut self) {
        self.counter.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
