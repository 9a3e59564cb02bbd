//! The intent queue: it resolves the intents of transactions whose gateways died, in the ranges
//! leased by this node.
//!
//! Without it, such an intent is resolved only when a request runs into it. The queue reads intents
//! from the engine without latches, because they only identify the transaction; the transaction
//! record decides.
//!
//! Each round reads one page of a range, and continues to the next page only if it found abandoned
//! intents. So a large live transaction costs each of its ranges one page and one query per round.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::encoding::next_key;
use crdb_keys::hlc::Clock;
use crdb_keys::{Key, RangeId, Span, Timestamp};
use crdb_kv::{DistSender, Sender, resolve_abandoned};
use crdb_proto::kv::{self, RangeDescriptor, TxnMeta};
use crdb_storage::Reader;
use crdb_storage::lock::{self, Lock};
use crdb_storage::mvcc::Direction;
use prost::Message as _;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::clock::elapsed;
use crate::limits::Limits;
use crate::node::store::engine::DiskStore;

/// The old transactions that have intents in a part of a range.
#[derive(Debug, Default, PartialEq)]
struct IntentPage {
    /// Each transaction by id, with the span from its first intent to its last.
    txns: BTreeMap<Bytes, (TxnMeta, kv::Span)>,
    /// The first key of the next page; `None` at the end of the range.
    next: Option<Key>,
}

/// Reads a page from the start of `span`, and keeps the transactions that began before `before`.
fn read_page(
    reader: &impl Reader,
    span: &Span,
    before: Timestamp,
    limits: &Limits,
) -> Result<IntentPage, crdb_storage::Error> {
    let (mut page, mut entries, mut bytes) = (IntentPage::default(), 0, 0);
    lock::scan(reader, span, Direction::Forward, &mut |lock| {
        let (Lock::Intent(key, _) | Lock::Record { anchor: key, .. }) = &lock;
        let is_full = entries >= limits.intent_page_keys || bytes >= limits.intent_page_bytes;
        if is_full && *key > span.start {
            page.next = Some(key.clone());
            return ControlFlow::Break(());
        }
        entries += 1;
        let Lock::Intent(key, intent) = lock else { return ControlFlow::Continue(()) };
        bytes += key.len() + intent.encoded_len();
        let is_old = |txn: &TxnMeta| txn.min_timestamp.is_none_or(|began| before > began.into());
        if let Some(txn) = intent.txn.filter(is_old) {
            let first = kv::Span { start: key.clone(), end: Bytes::new() };
            let (_, intents) = page.txns.entry(txn.id.clone()).or_insert((txn, first));
            intents.end = next_key(&key).into();
        }
        ControlFlow::Continue(())
    })?;
    Ok(page)
}

/// The queue that resolves abandoned intents.
pub(crate) struct IntentQueue {
    pub(crate) store: DiskStore,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) clock: Clock,
    pub(crate) tracker: TaskTracker,
    pub(crate) limits: Limits,
    pub(crate) kv_limits: crdb_kv::Limits,
}

impl IntentQueue {
    pub(crate) async fn run(self) {
        let mut cursors: BTreeMap<u64, Key> = BTreeMap::new();
        loop {
            tokio::time::sleep(self.limits.intent_scan_interval).await;
            let mut last_round = std::mem::take(&mut cursors);
            let may_have_intents = self.store.ranges_where(|range| {
                range.is_leaseholder && (range.stats.intent_count != 0 || range.estimated)
            });
            for range in may_have_intents {
                let id = range.descriptor.range_id;
                match self.scan_range(&range.descriptor, last_round.remove(&id)).await {
                    Ok(cursor) => cursors.extend(cursor.map(|cursor| (id, cursor))),
                    Err(error) => warn!(range = %RangeId(id), error, "cannot read intents"),
                }
            }
        }
    }

    /// Resolves pages of `range`, starting at `cursor`, until one has no abandoned intents. Returns
    /// the cursor for the next round.
    async fn scan_range(
        &self,
        range: &RangeDescriptor,
        cursor: Option<Key>,
    ) -> Result<Option<Key>, String> {
        let limits = self.limits;
        let cursor = cursor.filter(|cursor| *cursor < range.end_key);
        let mut start = cursor.unwrap_or_else(|| range.start_key.clone());
        loop {
            let (began, now) = (elapsed(), self.clock.now().wall_nanos);
            let silence = crdb_keys::nanos(limits.intent_abandoned_after);
            let silent_since = Timestamp::new(now.saturating_sub(silence), 0);
            let (engine, span) =
                (self.store.engine().clone(), Span::new(start, range.end_key.clone()));
            let read = move || read_page(&engine, &span, silent_since, &limits);
            let page =
                self.tracker.spawn_blocking(read).await.map_err(|error| error.to_string())?;
            let IntentPage { txns, next } = page.map_err(|error| error.to_string())?;
            let (sender, id) = (self.sender.as_ref() as &dyn Sender, RangeId(range.range_id));
            let mut resolved = false;
            for (txn, span) in txns.into_values() {
                match resolve_abandoned(sender, &txn, span, silent_since, self.kv_limits).await {
                    Ok(abandoned) => resolved |= abandoned,
                    // Each further attempt could run into a timeout and delay other ranges.
                    Err(error) => {
                        debug!(range = %id, %error, "cannot resolve old intents; will retry");
                        return Ok(next);
                    }
                }
            }
            match next {
                Some(key) if resolved => start = key,
                _ => return Ok(next),
            }
            tokio::time::sleep(elapsed().saturating_sub(began).min(limits.gc_pace_max)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_storage::{Durability, Engine as _, MemoryEngine, WriteBatch};

    use super::*;

    #[test]
    fn a_page_has_the_span_of_each_old_transaction_and_ends_at_its_limits() {
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        for (key, id, began) in [("a", 1, 10), ("b", 2, 20), ("c", 3, 90), ("d", 1, 10)] {
            let min_timestamp = Some(Timestamp::new(began, 0).into());
            let txn = Some(TxnMeta { id: vec![id].into(), min_timestamp, ..TxnMeta::default() });
            let intent = kv::Intent { txn, value: Some(vec![0; 100].into()), ..<_>::default() };
            lock::put_intent(&mut batch, key.as_bytes(), &intent);
        }
        lock::put_record(&mut batch, b"a", &[1], &kv::TxnRecord::default());
        engine.write(&batch, Durability::Synced).unwrap();
        let read = |limits: Limits| {
            let page = read_page(&engine, &Span::new("a", "z"), Timestamp::new(50, 0), &limits);
            let IntentPage { txns, next } = page.unwrap();
            (txns.into_values().map(|(_, span)| span).collect::<Vec<_>>(), next)
        };
        let span = |start: &'static str, end: &'static str| kv::Span {
            start: start.into(),
            end: end.into(),
        };
        assert_eq!(read(Limits::default()), (vec![span("a", "d\0"), span("b", "b\0")], None));
        let one_key = Limits { intent_page_keys: 1, ..Limits::default() };
        assert_eq!(read(one_key), (vec![span("a", "a\0")], Some("b".into())));
        let two_values = Limits { intent_page_bytes: 200, ..Limits::default() };
        assert_eq!(read(two_values), (vec![span("a", "a\0"), span("b", "b\0")], Some("c".into())));
    }
}
