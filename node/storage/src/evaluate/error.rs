//! The errors of an evaluation, and the checks that reject malformed requests.

use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{self, error};

use crate::Error;

pub(super) const TXN_ID_LEN: usize = 16;

/// The reason why an evaluation produced no result.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum EvalError {
    /// An error to return to the client.
    #[error("{}", .0.message)]
    Kv(Box<kv::Error>),
    /// A key was written or read at or above the timestamp of a new version. The caller advances
    /// its clock past `newest` and evaluates again.
    #[error("the key {} was written or read at {newest}, not below the write", Pretty(.key))]
    WriteTooOld {
        /// The key.
        key: Key,
        /// The timestamp of the key's newest version or read.
        newest: Timestamp,
    },
    /// Conflicting intents of other transactions, in key order and possibly incomplete. The caller
    /// waits for these transactions or pushes them, and evaluates again.
    #[error("found {} conflicting intents of other transactions", .0.len())]
    Intents(Vec<(Key, kv::TxnMeta)>),
    /// The snapshot could not be read.
    #[error(transparent)]
    Storage(#[from] Error),
}

/// Creates a KV error with the given kind and message.
#[must_use]
pub fn kv_error(kind: error::Kind, message: impl Into<String>) -> kv::Error {
    kv::Error { message: message.into(), kind: Some(kind) }
}

pub(super) fn invalid(message: impl Into<String>) -> EvalError {
    failed(error::Kind::Invalid(kv::Invalid {}), message)
}

pub(super) fn failed(kind: error::Kind, message: impl Into<String>) -> EvalError {
    EvalError::Kv(Box::new(kv_error(kind, message)))
}

pub(super) fn write_timestamp(txn: &kv::TxnMeta) -> Result<Timestamp, EvalError> {
    txn.write_timestamp
        .map(Timestamp::from)
        .filter(|timestamp| !timestamp.is_zero())
        .ok_or_else(|| invalid("a transaction that writes has no write timestamp"))
}

pub(super) fn retry(needed: Timestamp) -> EvalError {
    let kind = kv::TxnRetry { needed: Some(needed.into()) };
    failed(
        error::Kind::TxnRetry(kind),
        format!("the transaction can commit at {needed}, not before"),
    )
}

pub(super) fn check_key(key: &Key) -> Result<(), EvalError> {
    if key.is_empty() { Err(invalid("a request has an empty key")) } else { Ok(()) }
}

pub(super) fn check_span(start: &Key, end: &Key) -> Result<Span, EvalError> {
    if start.is_empty() || start >= end {
        let (start, end) = (Pretty(start), Pretty(end));
        return Err(invalid(format!("a request has the empty span [{start}, {end})")));
    }
    Ok(Span::new(start.clone(), end.clone()))
}

/// Validates the span of a request in which an empty end means the single key `start`.
pub(super) fn check_span_or_point(start: &Key, end: &Key) -> Result<Span, EvalError> {
    if !end.is_empty() {
        return check_span(start, end);
    }
    check_key(start)?;
    Ok(Span::point(start.clone()))
}
