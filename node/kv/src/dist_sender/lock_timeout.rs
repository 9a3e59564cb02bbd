//! The division of a lock timeout into waits that are shorter than the timeout of a call.

use std::time::Duration;

use crdb_proto::kv::BatchRequest;

/// The lock timeout of a batch, divided into slices. A caller may wait for a lock forever, but a
/// call that stays silent too long fails. So the range is asked to wait one slice at a time.
pub(super) struct LockTimeout {
    /// The caller's timeout for each key's lock in milliseconds, or 0 for none.
    allowed: u64,
    /// Milliseconds already waited for the lock on `key`.
    waited: u64,
    key: Vec<u8>,
    /// The longest slice in milliseconds. `asked` is the length of the latest slice.
    part: u64,
    asked: u64,
}

impl LockTimeout {
    pub(super) fn new(batch: &BatchRequest, part: Duration) -> Self {
        let allowed = batch.header.as_ref().map_or(0, |header| header.lock_timeout_ms);
        let part = u64::try_from(part.as_millis()).unwrap_or(u64::MAX).max(1);
        Self { allowed, waited: 0, key: Vec::new(), part, asked: part }
    }

    /// Sets the batch's lock timeout to the next slice.
    pub(super) fn apply(&mut self, batch: &mut BatchRequest) {
        self.asked = match self.allowed {
            0 => self.part,
            allowed => self.part.min(allowed - self.waited),
        };
        batch.header.get_or_insert_default().lock_timeout_ms = self.asked;
    }

    /// Restores the caller's timeout, for sub-batches that each track their own wait.
    pub(super) fn restore_timeout(&self, batch: &mut BatchRequest) {
        if let Some(header) = &mut batch.header {
            header.lock_timeout_ms = self.allowed;
        }
    }

    /// Records a slice spent waiting for the lock on `key`, and returns whether the caller allows
    /// another.
    pub(super) fn may_keep_waiting(&mut self, key: &[u8]) -> bool {
        if *self.key != *key {
            self.key = key.to_vec();
            self.waited = 0;
        }
        self.waited += self.asked;
        self.allowed == 0 || self.waited < self.allowed
    }
}
