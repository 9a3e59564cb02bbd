//! The read budget of a GC request.

use crate::Limits;

/// The entries and bytes that one scan may still read.
#[derive(Clone, Copy)]
pub(super) struct ReadBudget {
    pub(super) entries: u64,
    pub(super) bytes: usize,
}

impl ReadBudget {
    pub(super) fn new(limits: &Limits) -> Self {
        Self { entries: limits.gc_read_entries, bytes: limits.gc_read_bytes }
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    pub(super) fn is_spent(self) -> bool {
        self.entries == 0 || self.bytes == 0
    }
}
