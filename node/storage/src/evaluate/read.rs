//! Reads: single keys and scans.
//!
//! A scan merges three sources: the versions, the intents of its span, and what the batch itself
//! has written. Most spans hold no intents: so the versions are read first, up to where a bound
//! stops the scan, and then only so far is looked for intents, which costs as much as was removed
//! there in the last while. Where there are some that matter, that part is read again, merged with
//! them, page by page of intents.
//!
//! What a read does about a version or intent at `t` that it did not write:
//!
//! | | `t` ≤ read | read < `t` ≤ uncertainty limit | above |
//! |---|---|---|---|
//! | version, plain read | visible | `ReadUncertain` | passed over |
//! | version, locking read | visible | `WriteTooOld` | `WriteTooOld` |
//! | intent, plain read | in the way | in the way | passed over |
//! | intent, locking read | in the way | in the way | in the way |
//!
//! To a plain read, the intent of a transaction that is known to have committed is a version of the
//! commit's timestamp.
//!
//! A plain read passes over versions of which the caller knows that they are of after the reader's
//! begin, as if they were above the limit.
//!
//! A locking read that leaves out locked rows leaves out those with such an intent, and does not
//! look at their versions.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp, encoding};
use crdb_proto::kv::{self, LockStrength};

use super::arena::Arena;
use super::write::Written;
use super::{EvalError, Evaluation, Newer, check_key, check_span, invalid};
use crate::mvcc::{self, Direction};
use crate::{Reader, lock};

/// What a merged scan finds at a key.
pub(super) enum Seen<'a> {
    /// A version of the state, or a tombstone.
    Version(Timestamp, Option<&'a [u8]>),
    /// What the transaction, or this batch, has written there.
    Own(Option<&'a [u8]>),
    /// An intent of another transaction.
    Foreign(&'a kv::TxnMeta),
}

/// What lies above the versions at a key.
pub(super) enum Above {
    Own(Option<Bytes>),
    Foreign(kv::TxnMeta),
    /// The intent of a transaction that has committed.
    Version(Timestamp, Option<Bytes>),
}

/// The first part of a span.
struct Part {
    span: Span,
    /// What lies above the versions in it.
    above: BTreeMap<Key, Above>,
    /// What is left of the span.
    left: Option<Span>,
}

impl<R: Reader> Evaluation<'_, R> {
    pub(super) fn get(&mut self, get: &kv::GetRequest) -> Result<kv::GetResponse, EvalError> {
        check_key(&get.key)?;
        self.check_threshold(self.read)?;
        let lock = self.lock_strength(get.lock)?;
        if lock.is_some_and(|strength| self.skips_locked(&get.key, strength)) {
            return Ok(kv::GetResponse::default());
        }
        let Some((value, own_intent)) = self.visible(&get.key, lock)? else {
            return Ok(kv::GetResponse::default());
        };
        self.served(Span::point(get.key.clone()), self.read);
        let bytes = value.as_ref().filter(|_| !get.lock_only).map_or(0, Bytes::len);
        self.answered += (get.key.len() + bytes) as u64;
        if let Some(strength) = lock
            && (value.is_some() || get.lock_absent)
        {
            self.out.locks.push((get.key.clone(), strength));
        }
        Ok(kv::GetResponse { value: value.filter(|_| !get.lock_only), own_intent })
    }

    /// The value of a key as the batch sees it, and whether it is that of an own intent; the outer
    /// `None` if it may not see it.
    fn visible(
        &mut self,
        key: &Key,
        lock: Option<LockStrength>,
    ) -> Result<Option<(Option<Bytes>, bool)>, EvalError> {
        if let Some(written) = self.written.get(key) {
            return Ok(Some((written.value.clone(), written.has_intent())));
        }
        if let Some(intent) = lock::get_intent(self.reader, key)? {
            if self.is_own(&intent) {
                return Ok(Some((intent.value, true)));
            }
            match self.foreign(intent, lock) {
                None | Some(Above::Own(_)) => {}
                Some(Above::Version(at, _)) if at > self.read => {
                    self.met_newer(key, at, lock);
                    return Ok(None);
                }
                Some(Above::Version(_, value)) => return Ok(Some((value, false))),
                Some(Above::Foreign(holder)) => {
                    if lock.is_none() || !self.leaves_out_locked() {
                        self.block(key, holder);
                    }
                    return Ok(None);
                }
            }
        }
        let version = mvcc::get_version(self.reader, key, self.version_ceiling(lock))?;
        match version {
            Some(version) if version.timestamp > self.read => {
                self.met_newer(key, version.timestamp, lock);
                Ok(None)
            }
            Some(version) => Ok(Some((version.value, false))),
            None => Ok(Some((None, false))),
        }
    }

    pub(super) fn scan(&mut self, scan: &kv::ScanRequest) -> Result<kv::ScanResponse, EvalError> {
        let span = check_span(&scan.start, &scan.end)?;
        self.check_threshold(self.read)?;
        let lock = self.lock_strength(scan.lock)?;
        let direction = if scan.reverse { Direction::Reverse } else { Direction::Forward };
        let rows = self.rows(scan, &span, direction, lock)?;
        let read = rows.served(&span, direction);
        let Rows { mut response, arena, locked, newer, foreign, bytes, .. } = rows;
        response.rows = arena.into_rows();
        self.answered += bytes;
        self.blocking.extend(foreign);
        if let Some((key, existing)) = newer {
            self.met_newer(&key, existing, lock);
        }
        self.served(read, self.read);
        if let Some(strength) = lock {
            self.out.locks.extend(locked.into_iter().map(|key| (key, strength)));
        }
        Ok(response)
    }

    /// What a scan finds, up to where it stops.
    ///
    /// Versions are read first, and merged with intents only where some matter: the traces of
    /// resolved ones may be many, and lie beyond what is returned. A page of versions that own
    /// deletions hide is no row of the answer, so it goes on with a page four times as large.
    fn rows<'s>(
        &self,
        scan: &'s kv::ScanRequest,
        span: &Span,
        direction: Direction,
        lock: Option<LockStrength>,
    ) -> Result<Rows<'s>, EvalError> {
        let ceiling = self.version_ceiling(lock);
        let foreign = |intent: kv::Intent| self.foreign(intent, lock);
        let mut rows = Rows::new(self, scan, lock);
        let mut left = span.clone();
        let mut times = 1_u64;
        loop {
            let mut page = left.clone();
            if self.written.is_empty() {
                let mut plain = Rows::new(self, scan, lock);
                plain.max_rows = plain.max_rows.saturating_mul(times);
                mvcc::scan(self.reader, &left, ceiling, direction, &mut |key, version, value| {
                    Ok(plain.visit(self, key, &Seen::Version(version, value)))
                })?;
                page = plain.served(&left, direction);
                let mut found = false;
                lock::scan_intents(self.reader, &page, direction, &mut |_, intent| {
                    found = self.is_own(&intent) || foreign(intent).is_some();
                    if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
                })?;
                if !found && times == 1 {
                    return Ok(plain);
                }
            }
            let mut visit = |key: &[u8], seen: Seen<'_>| rows.visit(self, key, &seen);
            self.merged(&page, ceiling, direction, &foreign, &mut visit)?;
            left = match direction {
                Direction::Forward => Span::new(page.end, span.end.clone()),
                Direction::Reverse => Span::new(span.start.clone(), page.start),
            };
            if rows.response.resume.is_some() || left.start >= left.end {
                return Ok(rows);
            }
            if rows.is_full() {
                rows.response.resume = Some(left.into());
                return Ok(rows);
            }
            times = times.saturating_mul(4);
        }
    }

    /// Visits the keys of `span`: the versions at `timestamp`, under the intents of the batch's
    /// transaction and what `foreign` makes of those of others, under the writes of this batch.
    pub(super) fn merged(
        &self,
        span: &Span,
        timestamp: Timestamp,
        direction: Direction,
        foreign: &impl Fn(kv::Intent) -> Option<Above>,
        visit: &mut impl FnMut(&[u8], Seen<'_>) -> ControlFlow<()>,
    ) -> Result<(), EvalError> {
        let mut rest = Some(span.clone());
        while let Some(span) = rest.take() {
            let Part { span, above, left } = self.above(span, direction, foreign)?;
            let flow = match direction {
                Direction::Forward => {
                    let above = above.iter().peekable();
                    merge(self.reader, &span, timestamp, direction, above, visit)?
                }
                Direction::Reverse => {
                    let above = above.iter().rev().peekable();
                    merge(self.reader, &span, timestamp, direction, above, visit)?
                }
            };
            if flow.is_continue() {
                rest = left;
            }
        }
        Ok(())
    }

    /// The first part of `span`, with a page of intents.
    fn above(
        &self,
        span: Span,
        direction: Direction,
        foreign: &impl Fn(kv::Intent) -> Option<Above>,
    ) -> Result<Part, EvalError> {
        let page = self.args.limits.intent_page;
        let mut above = BTreeMap::new();
        let mut last = None;
        let mut seen = 0;
        lock::scan_intents(self.reader, &span, direction, &mut |key, intent| {
            seen += 1;
            if seen == page {
                last = Some(key.clone());
            }
            if self.is_own(&intent) {
                above.insert(key, Above::Own(intent.value));
            } else if let Some(intent) = foreign(intent) {
                above.insert(key, intent);
            }
            if seen < page { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let (part, left) = match (last, direction) {
            (None, _) => (span, None),
            (Some(last), Direction::Forward) => {
                let next = Key::from(encoding::next_key(&last));
                let left = Span::new(next.clone(), span.end);
                (Span::new(span.start, next), Some(left).filter(|left| left.start < left.end))
            }
            (Some(last), Direction::Reverse) => {
                let left = Span::new(span.start, last.clone());
                (Span::new(last, span.end), Some(left).filter(|left| left.start < left.end))
            }
        };
        let written = self.written.range(part.start.clone()..part.end.clone());
        above
            .extend(written.map(|(key, written)| (key.clone(), Above::Own(written.value.clone()))));
        Ok(Part { span: part, above, left })
    }

    /// The strength of the lock a read asks for, if any.
    fn lock_strength(&self, strength: i32) -> Result<Option<LockStrength>, EvalError> {
        let strength = LockStrength::try_from(strength)
            .map_err(|_| invalid("a read asks for a lock of a strength this node does not know"))?;
        if strength == LockStrength::LockNone {
            return Ok(None);
        }
        if self.txn.is_none() {
            return Err(invalid("a read outside of a transaction asks for a lock"));
        }
        Ok(Some(strength))
    }

    /// Whether what a scan sees at a key as its own is, or is above, an intent in the state.
    fn has_own_intent(&self, key: &[u8]) -> bool {
        self.written.get(key).is_none_or(Written::has_intent)
    }

    fn leaves_out_locked(&self) -> bool {
        self.header.wait_policy == kv::WaitPolicy::WaitSkip as i32
    }

    /// Whether a row is left out because somebody else has an unreplicated lock on it.
    fn skips_locked(&self, key: &[u8], strength: LockStrength) -> bool {
        self.leaves_out_locked() && (self.args.skip)(key, strength)
    }

    /// Up to which timestamp a read has to look.
    fn ceiling(&self, lock: Option<LockStrength>) -> Timestamp {
        match lock {
            Some(_) => Timestamp::MAX,
            None => {
                let limit = self.header.uncertainty_limit;
                limit.map_or(self.read, |limit| self.read.max(limit.into()))
            }
        }
    }

    /// Up to which timestamp a read has to look at versions.
    fn version_ceiling(&self, lock: Option<LockStrength>) -> Timestamp {
        match lock {
            Some(_) => Timestamp::MAX,
            None => self.read.max(self.ceiling(lock).min(self.args.certain_above)),
        }
    }

    /// When the transaction of an intent committed, if that is known. An intent above that is none
    /// of what committed: it came late, and is cleaned away.
    pub(super) fn committed_at(&self, holder: &kv::TxnMeta) -> Option<Timestamp> {
        let written = holder.write_timestamp.map(Timestamp::from).unwrap_or_default();
        (self.args.committed)(&holder.id).filter(|at| written <= *at)
    }

    /// What an intent of another transaction is to a read: in its way, or a version, or nothing.
    fn foreign(&self, intent: kv::Intent, lock: Option<LockStrength>) -> Option<Above> {
        let kv::Intent { txn, value, .. } = intent;
        let holder = txn.unwrap_or_default();
        if lock.is_none() {
            let ceiling = self.ceiling(lock);
            if holder.write_timestamp.is_some_and(|at| Timestamp::from(at) > ceiling) {
                return None;
            }
            // What is certain of versions is not of intents: no clock here may have reached the
            // time of the commit, which is noted only as the intents go.
            if let Some(at) = self.committed_at(&holder) {
                return (at <= ceiling).then_some(Above::Version(at, value));
            }
        }
        Some(Above::Foreign(holder))
    }

    fn met_newer(&mut self, key: &Key, existing: Timestamp, lock: Option<LockStrength>) {
        if self.newer.as_ref().is_none_or(|newer| newer.existing < existing) {
            self.newer = Some(Newer { key: key.clone(), existing, locking: lock.is_some() });
        }
    }
}

/// The rows of a scan so far.
struct Rows<'a> {
    scan: &'a kv::ScanRequest,
    lock: Option<LockStrength>,
    read: Timestamp,
    leaves_out_locked: bool,
    max_rows: u64,
    max_bytes: u64,
    /// Keys it may still look at.
    looks: u64,
    conflicting_intents: usize,
    response: kv::ScanResponse,
    /// The rows of the response, which gets them at the end.
    arena: Arena,
    bytes: u64,
    /// Keys of the rows, if they are to be locked.
    locked: Vec<Key>,
    /// The key with the highest version that forbids the read.
    newer: Option<(Key, Timestamp)>,
    foreign: BTreeMap<Key, kv::TxnMeta>,
}

impl<'a> Rows<'a> {
    fn new<R: Reader>(
        evaluation: &Evaluation<'_, R>,
        scan: &'a kv::ScanRequest,
        lock: Option<LockStrength>,
    ) -> Self {
        let unless_zero = |limit: u64| if limit == 0 { u64::MAX } else { limit };
        let limits = evaluation.args.limits;
        // What is left of a batch that writes could not be read by another one.
        let (room, looks) = match evaluation.writing {
            true => (u64::MAX, u64::MAX),
            false => {
                let room = limits.response_bytes.saturating_sub(evaluation.answered).max(1);
                (room, limits.scan_keys)
            }
        };
        Self {
            scan,
            lock,
            read: evaluation.read,
            leaves_out_locked: evaluation.leaves_out_locked(),
            max_rows: unless_zero(scan.max_rows),
            max_bytes: unless_zero(scan.max_bytes).min(room),
            looks,
            conflicting_intents: limits.conflicting_intents,
            response: kv::ScanResponse::default(),
            arena: Arena::default(),
            bytes: 0,
            locked: Vec::new(),
            newer: None,
            foreign: BTreeMap::new(),
        }
    }

    #[inline]
    fn visit<R: Reader>(
        &mut self,
        evaluation: &Evaluation<'_, R>,
        key: &[u8],
        seen: &Seen<'_>,
    ) -> ControlFlow<()> {
        let nothing = match seen {
            Seen::Own(value) => value.is_none(),
            Seen::Version(at, value) => *at <= self.read && value.is_none(),
            Seen::Foreign(_) => self.lock.is_some() && self.leaves_out_locked,
        };
        let own = u64::from(matches!(seen, Seen::Own(_)) && evaluation.has_own_intent(key));
        if self.looks == 0 {
            self.response.resume = Some(self.rest(key));
            return ControlFlow::Break(());
        }
        self.looks -= 1;
        if nothing || self.lock.is_some_and(|strength| evaluation.skips_locked(key, strength)) {
            self.response.own_intents += own;
            return ControlFlow::Continue(());
        }
        if self.response.count >= self.max_rows || self.bytes >= self.max_bytes {
            self.response.resume = Some(self.rest(key));
            return ControlFlow::Break(());
        }
        // Also what forbids the read: with a bound there is no need to wait for what is behind it.
        self.response.count += 1;
        self.response.own_intents += own;
        let value = match seen {
            Seen::Foreign(holder) => {
                self.foreign.insert(Bytes::copy_from_slice(key), (*holder).clone());
                return if self.foreign.len() < self.conflicting_intents {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                };
            }
            Seen::Version(at, _) if *at > self.read => {
                if self.newer.as_ref().is_none_or(|(_, newer)| newer < at) {
                    self.newer = Some((Bytes::copy_from_slice(key), *at));
                }
                return ControlFlow::Continue(());
            }
            Seen::Own(value) | Seen::Version(_, value) => value.unwrap_or_default(),
        };
        if self.scan.count_only && self.lock.is_none() {
            return ControlFlow::Continue(());
        }
        if self.lock.is_some() {
            // Locks last longer than the answer.
            self.locked.push(Bytes::copy_from_slice(key));
        }
        if !self.scan.count_only {
            self.bytes += (key.len() + value.len()) as u64;
            self.arena.push(key, value);
        }
        ControlFlow::Continue(())
    }

    /// Whether it takes no more, or has met enough intents to wait for.
    fn is_full(&self) -> bool {
        let enough = self.response.count >= self.max_rows || self.bytes >= self.max_bytes;
        enough || self.looks == 0 || self.foreign.len() >= self.conflicting_intents
    }

    /// What of the span of the scan is in its answer.
    fn served(&self, span: &Span, direction: Direction) -> Span {
        match (&self.response.resume, direction) {
            (None, _) => span.clone(),
            (Some(rest), Direction::Forward) => Span::new(span.start.clone(), rest.start.clone()),
            (Some(rest), Direction::Reverse) => Span::new(rest.end.clone(), span.end.clone()),
        }
    }

    /// What is left of the scan when it stops before `key`.
    fn rest(&self, key: &[u8]) -> kv::Span {
        if self.scan.reverse {
            kv::Span { start: self.scan.start.clone(), end: encoding::next_key(key).into() }
        } else {
            kv::Span { start: Bytes::copy_from_slice(key), end: self.scan.end.clone() }
        }
    }
}

fn merge<'a>(
    reader: &impl Reader,
    span: &Span,
    timestamp: Timestamp,
    direction: Direction,
    mut above: Peekable<impl Iterator<Item = (&'a Key, &'a Above)>>,
    visit: &mut impl FnMut(&[u8], Seen<'_>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, EvalError> {
    let comes_first = |a: &[u8], b: &[u8]| match direction {
        Direction::Forward => a < b,
        Direction::Reverse => a > b,
    };
    let mut flow = ControlFlow::Continue(());
    mvcc::scan(reader, span, timestamp, direction, &mut |key, version, value| {
        while let Some((own, above)) = above.next_if(|(own, _)| comes_first(own, key)) {
            flow = visit(own, above.seen());
            if flow.is_break() {
                return Ok(flow);
            }
        }
        flow = match above.next_if(|(own, _)| **own == *key) {
            Some((own, above)) => visit(own, above.seen()),
            None => visit(key, Seen::Version(version, value)),
        };
        Ok(flow)
    })?;
    for (own, above) in above {
        if flow.is_break() {
            break;
        }
        flow = visit(own, above.seen());
    }
    Ok(flow)
}

impl Above {
    fn seen(&self) -> Seen<'_> {
        match self {
            Self::Own(value) => Seen::Own(value.as_deref()),
            Self::Foreign(holder) => Seen::Foreign(holder),
            Self::Version(at, value) => Seen::Version(*at, value.as_deref()),
        }
    }
}
