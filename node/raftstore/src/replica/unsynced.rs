//! A replica's log writes that wait for their sync, and what depends on them.
//!
//! Raft applies an entry only once it is persisted locally. Here it may as soon as it is written:
//! the engine keeps writes in order, so a crash never leaves the applied state without its entries.
//! A leader thus commits with the syncs of its followers alone.
//!
//! Invariants:
//! 1. A leader counts itself towards the quorum of an entry only once the entry is durable.
//! 2. A vote, a vote request or an append response waits for all earlier writes of its replica.
//! 3. So does a lease acknowledgement for its term, by which a restart labels the support bound.

use raft::eraftpb::{Message, MessageType};

use crate::log_sync::LogPosition;

/// One write of a replica.
#[derive(Debug)]
struct UnsyncedWrite {
    number: u64,
    /// The index and the term of its last entry.
    last_entry: Option<(u64, u64)>,
    term: u64,
    messages: Vec<Message>,
}

/// The writes that a sync has made durable.
#[derive(Debug, Default)]
pub(super) struct Synced {
    pub(super) last_entry: Option<(u64, u64)>,
    pub(super) messages: Vec<Message>,
}

/// The log writes of a replica that are not known to be durable.
#[derive(Debug, Default)]
pub(super) struct UnsyncedWrites {
    writes: Vec<UnsyncedWrite>,
    pub(super) durable_term: u64,
}

impl UnsyncedWrites {
    pub(super) fn new(durable_term: u64) -> Self {
        Self { writes: Vec::new(), durable_term }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Records the replica's part in the store's last write, and returns whether that is durable.
    pub(super) fn record(
        &mut self,
        log: LogPosition,
        term: u64,
        last_entry: Option<(u64, u64)>,
    ) -> bool {
        if log.durable == log.written {
            self.durable_term = term;
            return true;
        }
        self.writes.push(UnsyncedWrite {
            number: log.written,
            last_entry,
            term,
            messages: Vec::new(),
        });
        false
    }

    /// Holds `message` until the writes so far are durable, or returns it if it need not wait.
    pub(super) fn hold(&mut self, message: Message) -> Option<Message> {
        use MessageType::{MsgAppend, MsgHeartbeatResponse, MsgTimeoutNow};
        // Two of these are the last words of a leader that has stepped down.
        let is_free =
            matches!(message.get_msg_type(), MsgAppend | MsgHeartbeatResponse | MsgTimeoutNow);
        match self.writes.last_mut().filter(|_| !is_free) {
            Some(last) => last.messages.push(message),
            None => return Some(message),
        }
        None
    }

    /// Takes the writes that have become durable.
    pub(super) fn take_synced(&mut self, log: LogPosition) -> Synced {
        let mut synced = Synced::default();
        for write in self.writes.extract_if(.., |it| it.number <= log.durable) {
            self.durable_term = write.term;
            synced.last_entry = write.last_entry.or(synced.last_entry);
            synced.messages.extend(write.messages);
        }
        if self.writes.is_empty() {
            self.writes.shrink_to_fit();
        }
        synced
    }
}
