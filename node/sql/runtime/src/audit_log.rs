//! The queue between the sources of audit records and the thread that writes them.
//!
//! Invariants:
//! 1. Adding a record never blocks. A session that has added one waits before its next statement
//!    while the queue is full, so a slow sink slows the audited work instead of losing its records.
//! 2. Each stream has its own limit, so that no client displaces a record before it has logged in.
//! 3. A record beyond the hard limit of its stream is dropped and counted.

use std::fmt;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

/// The hard limit of the trail as a multiple of the size at which sessions wait.
const TRAIL_HEADROOM: usize = 8;

/// The two sequences of audit records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditStream {
    /// The actions of users who have logged in.
    Trail,
    /// Refused logins and calls, which anybody can cause.
    Refusals,
}

/// The records of one stream that wait to be written.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AuditBatch {
    /// JSON objects, each followed by a line feed.
    pub lines: String,
    /// The number of further records, for which there was no room.
    pub dropped: u64,
}

impl AuditBatch {
    fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.dropped == 0
    }
}

/// A handle on a node's audit log. The default one discards all records.
#[derive(Clone, Default)]
pub struct AuditLog(Option<Arc<Shared>>);

struct Shared {
    bytes_max: usize,
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    trail: AuditBatch,
    refusals: AuditBatch,
    is_closed: bool,
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuditLog")
    }
}

impl AuditLog {
    /// Creates a log that is full at `bytes_max`. Its owner must call [`Self::take`] in a loop.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self(Some(Arc::new(Shared { bytes_max, queue: Mutex::default(), changed: Condvar::new() })))
    }

    /// Adds a record, which is a JSON object on one line.
    pub fn push(&self, stream: AuditStream, record: &str) {
        let Some(shared) = &self.0 else { return };
        let mut queue = shared.queue.lock();
        let (batch, bytes_max) = match stream {
            AuditStream::Trail => {
                (&mut queue.trail, shared.bytes_max.saturating_mul(TRAIL_HEADROOM))
            }
            AuditStream::Refusals => (&mut queue.refusals, shared.bytes_max),
        };
        if batch.lines.len() < bytes_max {
            batch.lines.extend([record, "\n"]);
        } else {
            batch.dropped += 1;
        }
        shared.changed.notify_one();
    }

    pub fn is_full(&self) -> bool {
        self.0.as_ref().is_some_and(|it| it.queue.lock().trail.lines.len() >= it.bytes_max)
    }

    /// Blocks until there are records, and takes those of the trail and the refusals. Returns
    /// `None` once the log is closed and empty.
    #[must_use]
    pub fn take(&self) -> Option<[AuditBatch; 2]> {
        let shared = self.0.as_ref()?;
        let mut queue = shared.queue.lock();
        while queue.trail.is_empty() && queue.refusals.is_empty() {
            if queue.is_closed {
                return None;
            }
            shared.changed.wait(&mut queue);
        }
        Some([std::mem::take(&mut queue.trail), std::mem::take(&mut queue.refusals)])
    }

    /// Makes [`Self::take`] return instead of blocking.
    pub fn close(&self) {
        if let Some(shared) = &self.0 {
            shared.queue.lock().is_closed = true;
            shared.changed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_takes_no_room_from_the_trail() {
        let log = AuditLog::new(6);
        (0..100).for_each(|_| log.push(AuditStream::Refusals, "{}"));
        assert!(!log.is_full());
        (0..17).for_each(|_| log.push(AuditStream::Trail, "{}"));
        assert!(log.is_full());
        log.close();
        let batch = |kept, dropped| AuditBatch { lines: "{}\n".repeat(kept), dropped };
        assert_eq!(log.take(), Some([batch(16, 1), batch(2, 98)]));
        assert_eq!(log.take(), None);
    }
}
