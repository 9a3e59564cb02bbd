//! The choice of the lock holders that a SKIP LOCKED read has checked before it skips their rows.
//!
//! Only a push removes the locks of a transaction whose gateway has died. A queue whose workers
//! never wait would otherwise skip its rows for ever.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, Timestamp};
use crdb_proto::kv::TxnMeta;
use crdb_storage::evaluate::EXPIRES_AFTER;
use parking_lot::Mutex;

use crate::config::Mono;

/// The holders of a range's locks that were found alive, with the time of their next check.
#[derive(Debug, Default)]
pub(crate) struct LiveHolders(Mutex<BTreeMap<Bytes, Mono>>);

impl LiveHolders {
    pub(crate) fn add(&self, ids: impl Iterator<Item = Bytes>, now: Mono, recheck: Duration) {
        let mut holders = self.0.lock();
        holders.retain(|_, due| *due > now);
        holders.extend(ids.map(|id| (id, now.after(recheck))));
    }
}

/// The holders that one evaluation has skipped, and that may be dead.
pub(crate) struct SkippedHolders<'a> {
    live: &'a LiveHolders,
    /// The holders that this request has found alive, however long ago.
    checked: &'a BTreeSet<Bytes>,
    mono: Mono,
    /// The maximum length of `found`.
    most: usize,
    found: RefCell<Vec<(Key, TxnMeta)>>,
}

impl<'a> SkippedHolders<'a> {
    pub(crate) fn new(
        live: &'a LiveHolders,
        checked: &'a BTreeSet<Bytes>,
        mono: Mono,
        most: usize,
    ) -> Self {
        Self { live, checked, mono, most, found: RefCell::default() }
    }

    /// Records the holder of a skipped key, if it is old enough to have expired.
    pub(crate) fn note(&self, key: &[u8], holder: &TxnMeta, now: Timestamp) {
        let mut found = self.found.borrow_mut();
        let began = holder.min_timestamp.map(Timestamp::from).unwrap_or_default();
        let age = Duration::from_nanos(now.wall_nanos.saturating_sub(began.wall_nanos));
        if age >= EXPIRES_AFTER
            && found.len() < self.most
            && !self.checked.contains(&holder.id)
            && found.iter().all(|(_, known)| known.id != holder.id)
            && self.live.0.lock().get(&holder.id).is_none_or(|due| *due <= self.mono)
        {
            found.push((Key::copy_from_slice(key), holder.clone()));
        }
    }

    pub(crate) fn into_holders(self) -> Vec<(Key, TxnMeta)> {
        self.found.into_inner()
    }
}
