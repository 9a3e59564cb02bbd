//! The key bounds of a batch, for finding its range.

use crdb_proto::RoutingKeys;
use crdb_proto::kv::{self, BatchRequest, RangeDescriptor};

use crate::SendError;

/// Bounds of the keys of one batch, borrowed from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchSpan<'a> {
    /// Smallest key.
    pub(crate) start: &'a [u8],
    /// Largest single key.
    last: &'a [u8],
    /// Largest exclusive end of a span; empty when there is none.
    end: &'a [u8],
}

impl<'a> BatchSpan<'a> {
    /// The bounds of `batch`, which must name at least one key.
    pub(crate) fn of(batch: &'a BatchRequest) -> Result<Self, SendError> {
        let mut span: Option<Self> = None;
        for request in &batch.requests {
            let Some(kind) = &request.kind else {
                return Err(invalid("a request of the batch has no kind"));
            };
            match kind.routing_keys() {
                RoutingKeys::Point(key) => Self::point(&mut span, key),
                RoutingKeys::Span(start, end) => Self::range(&mut span, start, end)?,
                RoutingKeys::Spans(spans) => {
                    for s in spans {
                        Self::any(&mut span, &s.start, &s.end)?;
                    }
                }
                RoutingKeys::Record(txn) => Self::point(&mut span, anchor(txn)?),
                RoutingKeys::OwnRecord => {
                    let txn = batch.header.as_ref().and_then(|header| header.txn.as_ref());
                    Self::point(&mut span, anchor(txn)?);
                }
            }
        }
        span.ok_or_else(|| invalid("the batch names no key"))
    }

    fn any(span: &mut Option<Self>, start: &'a [u8], end: &'a [u8]) -> Result<(), SendError> {
        if end.is_empty() {
            Self::point(span, start);
            Ok(())
        } else {
            Self::range(span, start, end)
        }
    }

    fn point(span: &mut Option<Self>, key: &'a [u8]) {
        let s = span.get_or_insert(Self { start: key, last: key, end: &[] });
        s.start = s.start.min(key);
        s.last = s.last.max(key);
    }

    fn range(span: &mut Option<Self>, start: &'a [u8], end: &'a [u8]) -> Result<(), SendError> {
        if start >= end {
            return Err(invalid("a span of the batch ends before it starts"));
        }
        let s = span.get_or_insert(Self { start, last: start, end });
        s.start = s.start.min(start);
        s.last = s.last.max(start);
        s.end = s.end.max(end);
        Ok(())
    }

    /// Whether the range holds every key of the batch.
    pub(crate) fn is_within(&self, range: &RangeDescriptor) -> bool {
        *range.start_key <= *self.start && self.ends_within(range)
    }

    /// Whether no key of the batch lies at or after the end of the range.
    pub(crate) fn ends_within(&self, range: &RangeDescriptor) -> bool {
        *self.last < *range.end_key && *self.end <= *range.end_key
    }
}

/// Returns the anchor key of a transaction's record.
fn anchor(txn: Option<&kv::TxnMeta>) -> Result<&[u8], SendError> {
    let anchor = txn.map(|txn| txn.anchor.as_ref()).unwrap_or_default();
    if anchor.is_empty() {
        return Err(invalid("a request about a transaction has no anchor key"));
    }
    Ok(anchor)
}

fn invalid(message: &str) -> SendError {
    SendError::Invalid { message: message.to_owned() }
}
