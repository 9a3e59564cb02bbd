//! Evaluation of requests on existing intents: query, revert to a savepoint, and resolve.
//!
//! A resolution reports the part of its span that holds no intent of the transaction once its
//! command is applied. The record of a committed transaction is removed only when such reports
//! cover every span that it lists, see [`super::record`].

use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, Span, Timestamp, encoding};
use crdb_proto::kv::{self, TxnStatus};
use prost::Message as _;

use super::error::{
    EvalError, TXN_ID_LEN, check_key, check_span_or_point, invalid, write_timestamp,
};
use super::evaluation::{Evaluation, WriteMode};
use super::output::ServedRead;
use super::write::sequence;
use crate::mvcc::{self, Direction};
use crate::stats::NewestVersion;
use crate::{MvccStats, Reader, lock};

type Intents = Vec<(Key, kv::Intent)>;

/// The outcome of resolving an intent: a version at the commit timestamp, or removal.
#[derive(Clone, Copy)]
enum IntentOutcome {
    Version(Timestamp),
    Removed,
}

impl<R: Reader> Evaluation<'_, R> {
    pub(super) fn query_intent(
        &mut self,
        query: &kv::QueryIntentRequest,
    ) -> Result<kv::QueryIntentResponse, EvalError> {
        check_key(&query.key)?;
        let txn = query
            .txn
            .as_ref()
            .filter(|txn| txn.id.len() == TXN_ID_LEN)
            .ok_or_else(|| invalid("a query of an intent does not name its transaction"))?;
        let by = write_timestamp(txn)?;
        let found = lock::get_intent(self.reader, &query.key)?.is_some_and(|intent| {
            is_of(&intent, &txn.id)
                && sequence(&intent) >= txn.sequence
                && lock::timestamp(&intent) <= by
        });
        if !found && query.prevent {
            // Bump the timestamp cache, so that a late write is pushed above, even one of the same
            // transaction.
            let span = Span::point(query.key.clone());
            self.out.reads.push(ServedRead { span, timestamp: by, by_txn: false });
        }
        Ok(kv::QueryIntentResponse { found })
    }

    pub(super) fn resolve_intent(
        &mut self,
        resolve: &kv::ResolveIntentRequest,
    ) -> Result<kv::ResolveIntentResponse, EvalError> {
        let span = check_span_or_point(&resolve.start, &resolve.end)?;
        if resolve.txn_id.len() != TXN_ID_LEN {
            return Err(invalid("a resolution does not name its transaction"));
        }
        let fate = match (resolve.status(), resolve.commit_timestamp.map(Timestamp::from)) {
            (TxnStatus::Committed, Some(at)) if !at.is_zero() => IntentOutcome::Version(at),
            (TxnStatus::Committed, _) => {
                return Err(invalid("a resolution of committed intents has no timestamp"));
            }
            (TxnStatus::Aborted, _) => IntentOutcome::Removed,
            (TxnStatus::Pending | TxnStatus::Staging, _) => {
                return Err(invalid("cannot resolve the intents of a running transaction"));
            }
        };
        let limit = if resolve.max_keys == 0 { u64::MAX } else { resolve.max_keys };
        let (intents, resume) = self.intents_of(&span, &resolve.txn_id, limit, |_| true)?;
        let resolved = intents.len() as u64;
        for (key, intent) in intents {
            let mut stats = MvccStats::default() - MvccStats::of_intent(key.len(), &intent);
            if let IntentOutcome::Version(at) = fate {
                let written = lock::timestamp(&intent);
                // Reads below the intent have ignored it, so its version must not appear below it.
                if written > at {
                    return Err(invalid(format!(
                        "the intent at {} is at {written} and cannot be committed at {at}",
                        Pretty(&key)
                    )));
                }
                if written < at {
                    self.out.moved = self.out.moved.max(Some(at));
                }
                let below = NewestVersion::of(mvcc::newest(self.reader, &key)?.as_ref());
                let bytes = intent.value.as_ref().map(Bytes::len);
                stats += MvccStats::of_version(key.len(), below, bytes);
                mvcc::put(&mut self.out.batch, &key, at, intent.value.as_deref());
            }
            lock::delete_intent(&mut self.out.batch, &key);
            self.resolution_stats.insert(key, stats);
        }
        let done = completed_span(span, resume.as_ref());
        self.out.resolved.extend(done.clone().map(|done| (resolve.txn_id.clone(), done)));
        let done = done.map(|done| kv::Span { start: done.start, end: done.end });
        Ok(kv::ResolveIntentResponse { resolved, resume, done: done.into_iter().collect() })
    }

    pub(super) fn revert_intent(
        &mut self,
        revert: &kv::RevertIntentRequest,
    ) -> Result<kv::RevertIntentResponse, EvalError> {
        let span = check_span_or_point(&revert.start, &revert.end)?;
        let (Some(txn), WriteMode::Intents(_)) = (self.txn, self.writes) else {
            return Err(invalid("only a transaction can revert its intents"));
        };
        let to = revert.to_sequence;
        let (intents, resume) =
            self.intents_of(&span, &txn.id, u64::MAX, |intent| sequence(intent) > to)?;
        for (key, mut intent) in intents {
            let mut stats = MvccStats::default() - MvccStats::of_intent(key.len(), &intent);
            // The history is ordered oldest first. Drop the writes after the savepoint.
            while intent.history.last().is_some_and(|write| write.sequence > to) {
                intent.history.pop();
            }
            match (intent.history.pop(), &mut intent.txn) {
                (Some(write), Some(txn)) => {
                    txn.sequence = write.sequence;
                    intent.value = write.value;
                    // The undone write may have raised it in a batch that failed elsewhere.
                    self.record_write_timestamp(lock::timestamp(&intent));
                    lock::put_intent(&mut self.out.batch, &key, &intent);
                    stats += MvccStats::of_intent(key.len(), &intent);
                }
                _ => {
                    lock::delete_intent(&mut self.out.batch, &key);
                    self.out.resolved.push((txn.id.clone(), Span::point(key.clone())));
                }
            }
            // If several requests revert the same intent, the last one wins, as in the write batch.
            self.resolution_stats.insert(key, stats);
        }
        Ok(kv::RevertIntentResponse { resume })
    }

    /// Returns a transaction's intents in `span` that satisfy `wanted`, up to the limits, and the
    /// resume span. The first intent of a batch is always returned, however large it is.
    fn intents_of(
        &self,
        span: &Span,
        txn_id: &[u8],
        limit: u64,
        wanted: impl Fn(&kv::Intent) -> bool,
    ) -> Result<(Intents, Option<kv::Span>), EvalError> {
        let limits = self.args.limits;
        let limit = limit.min(limits.resolve_keys);
        let mut intents = Intents::new();
        let mut resume = None;
        let mut bytes = self.out.batch.byte_size();
        // Hundreds of requests may follow the one that filled the batch. Each would read an intent.
        if bytes >= limits.resolve_bytes && !self.out.batch.is_empty() && !span.is_point() {
            return Ok((intents, Some(span.clone().into())));
        }
        lock::scan_intents(self.reader, span, Direction::Forward, &mut |key, intent| {
            if !is_of(&intent, txn_id) || !wanted(&intent) {
                return ControlFlow::Continue(());
            }
            if intents.len() as u64 >= limit || bytes >= limits.resolve_bytes {
                // Resume right after the last intent returned, so that everything before it counts
                // as done.
                let start = intents.last().map_or(key, |(last, _)| encoding::next_key(last).into());
                resume = Some(kv::Span { start, end: span.end.clone() });
                return ControlFlow::Break(());
            }
            bytes += key.len() * 2 + intent.encoded_len() + 32;
            intents.push((key, intent));
            ControlFlow::Continue(())
        })?;
        Ok((intents, resume))
    }
}

/// Returns the part of `span` before the resume span `rest`, or `None` if that part is empty.
fn completed_span(span: Span, rest: Option<&kv::Span>) -> Option<Span> {
    match rest {
        None => Some(span),
        Some(rest) => Some(Span::new(span.start, rest.start.clone())).filter(|s| s.start < s.end),
    }
}

fn is_of(intent: &kv::Intent, txn_id: &[u8]) -> bool {
    intent.txn.as_ref().is_some_and(|txn| txn.id == txn_id)
}
