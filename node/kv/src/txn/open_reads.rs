//! Tracks the oldest timestamp at which a node's open transactions may read.
//!
//! Garbage collection keeps the versions that they can see. A transaction is registered at its
//! start time, or at its historical read timestamp; its later snapshots are never lower.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_keys::Timestamp;
use parking_lot::Mutex;

/// The transactions that are open, by the lowest timestamp they may read at.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenReads {
    from: Arc<Mutex<BTreeMap<Timestamp, u32>>>,
}

impl OpenReads {
    /// Counts a transaction until the guard is dropped.
    pub(super) fn open(&self, from: Timestamp) -> OpenRead {
        *self.from.lock().entry(from).or_default() += 1;
        OpenRead { all: self.clone(), from }
    }

    /// The lowest timestamp that an open transaction may read at.
    pub(super) fn oldest(&self) -> Option<Timestamp> {
        self.from.lock().first_key_value().map(|(from, _)| *from)
    }
}

/// A guard that keeps one transaction registered until it is dropped.
#[derive(Debug)]
pub(super) struct OpenRead {
    all: OpenReads,
    from: Timestamp,
}

impl Drop for OpenRead {
    fn drop(&mut self) {
        let from = &mut *self.all.from.lock();
        if let Some(count) = from.get_mut(&self.from) {
            *count -= 1;
            if *count == 0 {
                from.remove(&self.from);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_stays_until_its_last_guard_is_dropped() {
        let open = OpenReads::default();
        assert_eq!(open.oldest(), None);
        let at = |seconds| Timestamp::new(seconds, 0);
        let (a, b, c) = (open.open(at(5)), open.open(at(3)), open.open(at(3)));
        assert_eq!(open.oldest(), Some(at(3)));
        drop(b);
        assert_eq!(open.oldest(), Some(at(3)));
        drop(c);
        assert_eq!(open.oldest(), Some(at(5)));
        drop(a);
        assert_eq!(open.oldest(), None);
    }
}
