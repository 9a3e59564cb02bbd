//! Resolves the intents of a finalized transaction, and then removes its record.
//!
//! This is the only code that resolves all of a transaction's intents or asks to remove a record.
//! `recovery` determines the outcome of a transaction, and `contention` resolves the few intents
//! that block a request.
//!
//! ```text
//! spans ─▶ ResolveIntent ... ─▶ Resolved: spans confirmed by the ranges ─▶ RemoveTxnRecord
//!   ▲                                                                        │
//!   └───────────────── spans that the record lists but are not confirmed ◀───┘
//! ```
//!
//! Invariants:
//! 1. A committed record is removed only when the ranges have confirmed every span that it lists.
//!    Having sent the requests is not enough: without the record, a reader would treat a remaining
//!    intent as aborted.
//! 2. The record's range makes that comparison, so a bug in this module leaves the record in place.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::kv::{
    BatchRequest, RemoveTxnRecordRequest, Request, ResolveIntentRequest, Span, TxnStatus, request,
    response,
};

use crate::{Limits, SendError, Sender};

/// The number of attempts to remove a record. Its list of intent spans no longer grows.
const REMOVE_ATTEMPTS: usize = 3;

/// A committed or aborted transaction that needs cleanup.
pub(crate) struct FinalizedTxn<'a> {
    pub(crate) id: &'a Bytes,
    /// The key at which the transaction's record is anchored.
    pub(crate) anchor: &'a Bytes,
    /// Timestamp of the commit; `None` if it was rolled back.
    pub(crate) commit: Option<Timestamp>,
    pub(crate) limits: Limits,
    /// Enables the planted bug that counts requested spans as confirmed.
    pub(crate) planted: bool,
}

/// The spans in which the ranges have confirmed that no intent of a transaction remains.
#[must_use = "a record is removed by what it says"]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Resolved {
    spans: Vec<Span>,
}

impl Resolved {
    pub(crate) fn extend(&mut self, other: Self) {
        self.spans.extend(other.spans);
    }

    fn add(&mut self, done: Vec<Span>) {
        for span in done {
            match self.spans.last_mut() {
                // Join a span with its continuation.
                Some(last) if !last.end.is_empty() && last.end == span.start => {
                    last.end = match span.end.is_empty() {
                        true => crdb_keys::encoding::next_key(&span.start).into(),
                        false => span.end,
                    };
                }
                _ => self.spans.push(span),
            }
        }
    }
}

impl FinalizedTxn<'_> {
    /// Resolves all intents in `spans`.
    pub(crate) async fn resolve(
        &self,
        sender: &dyn Sender,
        spans: &[Span],
    ) -> Result<Resolved, SendError> {
        let status = match self.commit {
            Some(_) => TxnStatus::Committed,
            None => TxnStatus::Aborted,
        };
        let resolve = |span: &Span| {
            request::Kind::ResolveIntent(ResolveIntentRequest {
                start: span.start.clone(),
                end: span.end.clone(),
                txn_id: self.id.clone(),
                status: status.into(),
                commit_timestamp: self.commit.map(Into::into),
                max_keys: 0,
            })
        };
        let mut resolved = Resolved::default();
        let size = |span: &Span| span.start.len() + span.end.len();
        for spans in chunks(spans, self.limits.cleanup_requests, self.limits.cleanup_bytes, size) {
            for answer in send(sender, spans.iter().map(resolve)).await? {
                match answer {
                    Some(response::Kind::ResolveIntent(answer)) => resolved.add(answer.done),
                    _ => return Err(unexpected_response("resolution")),
                }
            }
            if self.planted {
                resolved.spans.extend(spans.to_vec());
            }
        }
        Ok(resolved)
    }

    /// Removes the record. Any span that it lists and `resolved` does not cover is resolved first.
    pub(crate) async fn remove_record(
        &self,
        sender: &dyn Sender,
        mut resolved: Resolved,
    ) -> Result<(), SendError> {
        for _ in 0..REMOVE_ATTEMPTS {
            let remove = RemoveTxnRecordRequest {
                anchor: self.anchor.clone(),
                txn_id: self.id.clone(),
                resolved: resolved.spans.clone(),
            };
            let left = match send(sender, [request::Kind::RemoveTxnRecord(remove)]).await?.pop() {
                Some(Some(response::Kind::RemoveTxnRecord(answer))) => answer.left,
                _ => return Err(unexpected_response("removal of a record")),
            };
            if left.is_empty() {
                return Ok(());
            }
            resolved.extend(self.resolve(sender, &left).await?);
        }
        let message = "the ranges did not confirm that all intents are resolved".to_owned();
        Err(SendError::Unavailable { message })
    }
}

/// Splits a list into chunks of at most `items` items and `bytes` bytes. A chunk has at least one
/// item, even if that exceeds `bytes`.
pub(crate) fn chunks<'a, T>(
    mut list: &'a [T],
    items: usize,
    bytes: usize,
    size: impl Fn(&T) -> usize + 'a,
) -> impl Iterator<Item = &'a [T]> {
    std::iter::from_fn(move || {
        let mut sum = 0;
        let fits = list.iter().take(items).take_while(|item| {
            sum += size(item);
            sum <= bytes
        });
        let count = fits.count().max(1);
        let (piece, rest) = list.split_at_checked(count)?;
        list = rest;
        Some(piece)
    })
}

/// Sends a non-transactional batch and returns one response for each request.
pub(crate) async fn send(
    sender: &dyn Sender,
    kinds: impl IntoIterator<Item = request::Kind>,
) -> Result<Vec<Option<response::Kind>>, SendError> {
    let requests: Vec<Request> =
        kinds.into_iter().map(|kind| Request { kind: Some(kind) }).collect();
    let sent = requests.len();
    let response = sender.send(BatchRequest { header: None, requests }).await?;
    if response.responses.len() != sent {
        return Err(unexpected_response("batch"));
    }
    Ok(response.responses.into_iter().map(|response| response.kind).collect())
}

/// The error for a response that does not match its request.
pub(crate) fn unexpected_response(what: &str) -> SendError {
    SendError::Unavailable { message: format!("unexpected response to a {what}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_respect_both_limits_and_omit_nothing() {
        let cut = |list: &[usize], items, bytes| -> Vec<Vec<usize>> {
            chunks(list, items, bytes, |item| *item).map(<[usize]>::to_vec).collect()
        };
        assert_eq!(cut(&[1, 1, 1], 2, 10), [vec![1, 1], vec![1]]);
        assert_eq!(cut(&[4, 6, 1, 30, 2], 9, 10), [vec![4, 6], vec![1], vec![30], vec![2]]);
        assert_eq!(cut(&[5, 5], 1, 1), [vec![5], vec![5]]);
        assert!(cut(&[], 1, 1).is_empty());
    }

    #[test]
    fn adjacent_resolved_spans_are_merged() {
        let span =
            |start: &'static str, end: &'static str| Span { start: start.into(), end: end.into() };
        let mut resolved = Resolved::default();
        resolved.add(vec![span("a", ""), span("b", "c"), span("c", "f")]);
        resolved.add(vec![span("f", "g"), span("k", "l")]);
        assert_eq!(resolved.spans, [span("a", ""), span("b", "g"), span("k", "l")]);
    }
}
