//! Read validation (refresh): checks that no other transaction wrote to a span since it was read.
//!
//! A span may cover a whole range. A validation with `may_stop` visits as many keys and bytes as a
//! scan does and returns the remaining spans, so that other requests get a turn.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{self, error};

use super::error::{EvalError, check_span_or_point, failed, invalid};
use super::evaluation::{Evaluation, WriteMode};
use crate::mvcc::{self, Direction};
use crate::stats::NewestVersion;
use crate::{Reader, lock};

/// The keys and bytes that a validation may still visit.
#[derive(Clone, Copy)]
struct ValidationBudget {
    keys: u64,
    bytes: u64,
}

impl ValidationBudget {
    const UNLIMITED: Self = Self { keys: u64::MAX, bytes: u64::MAX };

    fn is_spent(self) -> bool {
        self.keys == 0 || self.bytes == 0
    }

    /// Charges one key of `bytes` bytes. Returns `false` if the budget was already spent.
    fn charge(&mut self, bytes: usize) -> bool {
        let can = !self.is_spent();
        self.keys = self.keys.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes as u64);
        can
    }

    fn min_with(self, other: Self) -> Self {
        Self { keys: self.keys.min(other.keys), bytes: self.bytes.min(other.bytes) }
    }
}

impl<R: Reader> Evaluation<'_, R> {
    /// Checks that the spans were not written between an earlier read and the batch's read
    /// timestamp or, for a one-phase commit, its commit timestamp.
    pub(super) fn validate(
        &mut self,
        validate: &kv::ValidateRequest,
    ) -> Result<kv::ValidateResponse, EvalError> {
        let since = validate
            .since
            .map(Timestamp::from)
            .ok_or_else(|| invalid("a validation needs the timestamp of the reads"))?;
        // GC may have removed a later deletion without a trace.
        self.check_threshold(since)?;
        let (until, waits) = match self.writes {
            WriteMode::Versions { at, .. } if self.writing => (at, true),
            _ => (self.read, false),
        };
        let limits = self.args.limits;
        let stops = validate.may_stop && !self.writing;
        let room = limits.response_bytes.saturating_sub(self.response_bytes).max(1);
        let mut budget = if stops {
            ValidationBudget { keys: limits.scan_keys, bytes: room }
        } else {
            ValidationBudget::UNLIMITED
        };
        let mut rest = Vec::new();
        for wire in &validate.spans {
            let span = check_span_or_point(&wire.start, &wire.end)?;
            if budget.is_spent() {
                rest.push(wire.clone());
                continue;
            }
            if waits && span.is_point() && self.validate_for_write(&span.start, since)? {
                self.record_read(span, until);
                continue;
            }
            // Each pass gets the whole budget, so that both advance by at least one key.
            let (mut for_versions, mut for_intents) = (budget, budget);
            let page = self.validate_versions(&span, (since, until), &mut for_versions)?;
            let page = self.validate_intents(page, (since, until), waits, &mut for_intents)?;
            budget = for_versions.min_with(for_intents);
            if page.end < span.end {
                rest.push(Span::new(page.end.clone(), span.end).into());
            }
            self.record_read(page, until);
        }
        if stops {
            // Later requests of the batch share the byte limit.
            self.response_bytes += room - budget.bytes;
        }
        Ok(kv::ValidateResponse { rest })
    }

    /// Whether `key` has neither an intent nor any version above `since`. If so, remembers its
    /// newest version for a later write.
    fn validate_for_write(&mut self, key: &Key, since: Timestamp) -> Result<bool, EvalError> {
        let version = mvcc::newest(self.reader, key)?;
        let newest = version.as_ref().map_or(Timestamp::ZERO, |version| version.timestamp);
        if newest > since || lock::get_intent(self.reader, key)?.is_some() {
            return Ok(false);
        }
        self.validated.insert(key.clone(), (newest, NewestVersion::of(version.as_ref())));
        Ok(true)
    }

    /// Fails if there is a version in `(since, until]`. Returns the part of the span that was
    /// checked within the budget.
    fn validate_versions(
        &self,
        span: &Span,
        (since, until): (Timestamp, Timestamp),
        budget: &mut ValidationBudget,
    ) -> Result<Span, EvalError> {
        let mut page = span.clone();
        let mut found = None;
        if span.is_point() {
            let version = mvcc::get_version(self.reader, &span.start, until)?;
            budget.charge(version.as_ref().and_then(|it| it.value.as_ref()).map_or(0, Bytes::len));
            let newer = version.filter(|version| version.timestamp > since);
            found = newer.map(|version| (span.start.clone(), version.timestamp));
        } else if since < self.args.newest_version {
            mvcc::scan(self.reader, span, until, Direction::Forward, &mut |key, newest, value| {
                if newest > since {
                    found = Some((Bytes::copy_from_slice(key), newest));
                } else if budget.charge(key.len() + value.map_or(0, <[u8]>::len)) {
                    return Ok(ControlFlow::Continue(()));
                } else {
                    page.end = Bytes::copy_from_slice(key);
                }
                Ok(ControlFlow::Break(()))
            })?;
        }
        found.map_or(Ok(page), |(key, newer)| Err(conflict(key, newer)))
    }

    /// Checks for intents of other transactions that may become versions in `(since, until]`.
    /// Returns the part of the span that was checked within the budget.
    fn validate_intents(
        &mut self,
        span: Span,
        (since, until): (Timestamp, Timestamp),
        waits: bool,
        budget: &mut ValidationBudget,
    ) -> Result<Span, EvalError> {
        let mut end = span.end.clone();
        let most = self.args.limits.conflicting_intents;
        let mut found = BTreeMap::new();
        let mut earliest = None;
        let mut committed = None;
        let mut visit = |key: Key, intent: kv::Intent| {
            // The transaction's own intents are charged too, because a large one has millions.
            if !budget.charge(key.len() + intent.value.as_ref().map_or(0, Bytes::len)) {
                end = key;
                return ControlFlow::Break(());
            }
            let at = lock::timestamp(&intent);
            let holder = intent.txn.as_ref();
            if let Some(at) = holder.and_then(|holder| self.committed_at(holder)) {
                if since < at && at <= until {
                    committed = Some((key, at));
                    return ControlFlow::Break(());
                }
            } else if at <= until && !self.is_own(&intent) {
                earliest.get_or_insert((key.clone(), at));
                found.insert(key, intent.txn.unwrap_or_default());
            }
            if found.len() < most && (waits || found.is_empty()) {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        lock::scan_intents(self.reader, &span, Direction::Forward, &mut visit)?;
        if let Some((key, at)) = committed {
            return Err(conflict(key, at));
        }
        match earliest {
            Some((key, at)) if !waits => Err(conflict(key, at)),
            _ => {
                self.blocking.extend(found);
                Ok(Span::new(span.start, end))
            }
        }
    }
}

fn conflict(key: Key, newer: Timestamp) -> EvalError {
    let message = format!("the key {} was written at {newer}, after it was read", Pretty(&key));
    let kind = kv::ReadConflict { key, newer: Some(newer.into()) };
    failed(error::Kind::ReadConflict(kind), message)
}
