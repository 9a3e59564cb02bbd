//! The proof that earlier reads still hold: nobody wrote to their spans since.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{self, error};

use super::{EvalError, Evaluation, Writes, check_key, check_span, failed, invalid};
use crate::mvcc::{self, Direction};
use crate::{Reader, lock};

impl<R: Reader> Evaluation<'_, R> {
    /// Proves that nobody wrote to spans between an earlier read and the present one, or, in a
    /// batch that commits at once, the commit.
    pub(super) fn validate(
        &mut self,
        validate: &kv::ValidateRequest,
    ) -> Result<kv::ValidateResponse, EvalError> {
        let since = validate
            .since
            .map(Timestamp::from)
            .ok_or_else(|| invalid("a validation needs the timestamp of the reads"))?;
        // A deletion since then may be gone without a trace.
        self.check_threshold(since)?;
        let (until, waits) = match self.writes {
            Writes::Versions { at, .. } if self.writing => (at, true),
            _ => (self.read, false),
        };
        for span in &validate.spans {
            let span = if span.end.is_empty() {
                check_key(&span.start)?;
                Span::point(span.start.clone())
            } else {
                check_span(&span.start, &span.end)?
            };
            if let Some((key, newer)) = self.newest_between(&span, since, until)? {
                return Err(conflict(key, newer));
            }
            self.validate_intents(&span, (since, until), waits)?;
            self.served(span, until);
        }
        Ok(kv::ValidateResponse {})
    }

    /// A key of the span that has a version above `since`, at or below `until`.
    fn newest_between(
        &self,
        span: &Span,
        since: Timestamp,
        until: Timestamp,
    ) -> Result<Option<(Key, Timestamp)>, EvalError> {
        if span.is_point() {
            let version = mvcc::get_version(self.reader, &span.start, until)?;
            let newer = version.filter(|version| version.timestamp > since);
            return Ok(newer.map(|version| (span.start.clone(), version.timestamp)));
        }
        let mut found = None;
        mvcc::scan(self.reader, span, until, Direction::Forward, &mut |key, newest, _| {
            if newest <= since {
                return Ok(ControlFlow::Continue(()));
            }
            found = Some((Bytes::copy_from_slice(key), newest));
            Ok(ControlFlow::Break(()))
        })?;
        Ok(found)
    }

    /// Looks for intents of others that may become versions between the two times.
    fn validate_intents(
        &mut self,
        span: &Span,
        (since, until): (Timestamp, Timestamp),
        waits: bool,
    ) -> Result<(), EvalError> {
        let most = self.args.limits.intents_met;
        let mut found = BTreeMap::new();
        let mut earliest = None;
        let mut committed = None;
        let mut visit = |key: Key, intent: kv::Intent| {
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
        lock::scan_intents(self.reader, span, Direction::Forward, &mut visit)?;
        if let Some((key, at)) = committed {
            return Err(conflict(key, at));
        }
        match earliest {
            Some((key, at)) if !waits => Err(conflict(key, at)),
            _ => {
                self.blocking.extend(found);
                Ok(())
            }
        }
    }
}

fn conflict(key: Key, newer: Timestamp) -> EvalError {
    let message = format!("the key {} was written at {newer}, after it was read", Pretty(&key));
    let kind = kv::ReadConflict { key, newer: Some(newer.into()) };
    failed(error::Kind::ReadConflict(kind), message)
}
