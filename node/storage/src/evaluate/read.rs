//! Evaluation of gets and scans.
//!
//! A scan merges three sources: versions, intents, and the earlier writes of the batch. Most spans
//! have no intents, and an intent scan pays for every recently resolved intent. So a scan first
//! reads the versions until a limit stops it, and then checks only that part for intents. If it
//! finds relevant ones, it reads the part again, merged with one page of intents at a time.
//!
//! The effect of another transaction's version or intent at timestamp `t`:
//!
//! | | `t` ≤ read | read < `t` ≤ uncertainty limit | above |
//! |---|---|---|---|
//! | version, plain read | visible | `ReadUncertain` | ignored |
//! | version, locking read | visible | `WriteTooOld` | `WriteTooOld` |
//! | intent, plain read | conflict | conflict | ignored |
//! | intent, locking read | conflict | conflict | conflict |
//!
//! A plain read treats the intent of a transaction that is known to have committed as a version at
//! the commit timestamp. It ignores versions above the observed timestamp, which were written after
//! the reader began, as if they were above the uncertainty limit.
//!
//! A SKIP LOCKED read omits rows with a conflicting intent and does not read their versions.
//!
//! A scan with a program passes each visible row through it, see [`super::program`].

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp, encoding};
use crdb_proto::kv::{self, LockStrength};

use super::arena::Arena;
use super::error::{EvalError, check_key, check_span, invalid};
use super::evaluation::{Evaluation, NewerVersion, PendingWrite};
use super::program::ProgramRun;
use crate::mvcc::{self, Direction};
use crate::{Reader, lock};

/// The entry that a merged scan yields for a key.
pub(super) enum MergedEntry<'a> {
    /// A committed version, or a tombstone.
    Version(Timestamp, Option<&'a [u8]>),
    /// A write of the batch or of its transaction.
    Own(Option<&'a [u8]>),
    /// An intent of another transaction.
    Foreign(&'a kv::TxnMeta),
}

/// An intent or an earlier write of the batch, which shadows the versions of its key.
pub(super) enum Overlay {
    Own(Option<Bytes>),
    Foreign(kv::TxnMeta),
    /// The intent of a transaction that has committed.
    Version(Timestamp, Option<Bytes>),
}

/// The leading part of a span, holding at most one page of intents.
struct IntentPage {
    span: Span,
    /// The intents and batch writes within `span`.
    overlay: BTreeMap<Key, Overlay>,
    /// The remainder of the original span.
    left: Option<Span>,
}

impl<'a, R: Reader> Evaluation<'a, R> {
    pub(super) fn get(&mut self, get: &kv::GetRequest) -> Result<kv::GetResponse, EvalError> {
        check_key(&get.key)?;
        self.check_threshold(self.read)?;
        let lock = self.lock_strength(get.lock)?;
        if lock.is_some_and(|strength| self.skips_locked(&get.key, strength)) {
            return Ok(kv::GetResponse::default());
        }
        let Some((value, own_intent)) = self.visible_value(&get.key, lock)? else {
            return Ok(kv::GetResponse::default());
        };
        self.record_read(Span::point(get.key.clone()), self.read);
        let bytes = value.as_ref().filter(|_| !get.lock_only).map_or(0, Bytes::len);
        self.response_bytes += (get.key.len() + bytes) as u64;
        if let Some(strength) = lock
            && (value.is_some() || get.lock_absent)
        {
            self.out.locks.push((get.key.clone(), strength));
        }
        Ok(kv::GetResponse { value: value.filter(|_| !get.lock_only), own_intent })
    }

    /// Returns the value of a key as the batch sees it, and whether it comes from an intent of the
    /// batch's transaction. The outer `None` means that the key is skipped or in conflict.
    fn visible_value(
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
            match self.classify_foreign_intent(intent, lock) {
                None | Some(Overlay::Own(_)) => {}
                Some(Overlay::Version(at, _)) if at > self.read => {
                    self.record_newer_version(key, at, lock);
                    return Ok(None);
                }
                Some(Overlay::Version(_, value)) => return Ok(Some((value, false))),
                Some(Overlay::Foreign(holder)) => {
                    if lock.is_none() || !self.is_skip_locked() {
                        self.record_conflict(key, holder);
                    } else {
                        (self.args.skipped_intent)(key, &holder);
                    }
                    return Ok(None);
                }
            }
        }
        let version = mvcc::get_version(self.reader, key, self.max_version_timestamp(lock))?;
        match version {
            Some(version) if version.timestamp > self.read => {
                self.record_newer_version(key, version.timestamp, lock);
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
        let read = rows.covered_span(&span, direction);
        let ScanState { mut response, arena, locked, newer, foreign, bytes, program, .. } = rows;
        response.rows = arena.into_rows();
        if let Some((result, work)) = program.map(ProgramRun::finish) {
            self.response_bytes += result.output.len() as u64;
            self.program_work = self.program_work.saturating_add(work);
            response.program = Some(result);
        }
        self.response_bytes += bytes;
        self.blocking.extend(foreign);
        if let Some((key, existing)) = newer {
            self.record_newer_version(&key, existing, lock);
        }
        self.record_read(read, self.read);
        if let Some(strength) = lock {
            self.out.locks.extend(locked.into_iter().map(|key| (key, strength)));
        }
        Ok(response)
    }

    /// Collects the rows of a scan until the span ends or a limit is reached.
    ///
    /// Versions are read first and merged with intents only where there are relevant ones, because
    /// tombstones of resolved intents can be numerous beyond the returned rows. If the
    /// transaction's own deletions hide a page of versions, the next page is four times as large.
    fn rows<'s>(
        &self,
        scan: &'s kv::ScanRequest,
        span: &Span,
        direction: Direction,
        lock: Option<LockStrength>,
    ) -> Result<ScanState<'s>, EvalError>
    where
        'a: 's,
    {
        let ceiling = self.max_version_timestamp(lock);
        let foreign = |intent: kv::Intent| self.classify_foreign_intent(intent, lock);
        let mut merged = None;
        let mut left = span.clone();
        let mut times = 1_u64;
        loop {
            let mut page = left.clone();
            if self.written.is_empty() {
                let mut plain = ScanState::new(self, scan, lock)?;
                plain.max_rows = plain.max_rows.saturating_mul(times);
                mvcc::scan(self.reader, &left, ceiling, direction, &mut |key, version, value| {
                    Ok(plain.visit(self, key, &MergedEntry::Version(version, value)))
                })?;
                page = plain.covered_span(&left, direction);
                let mut found = false;
                lock::scan_intents(self.reader, &page, direction, &mut |_, intent| {
                    found = self.is_own(&intent) || foreign(intent).is_some();
                    if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
                })?;
                if !found && times == 1 {
                    return Ok(plain);
                }
            }
            let mut rows = merged.map_or_else(|| ScanState::new(self, scan, lock), Ok)?;
            let mut visit = |key: &[u8], entry: MergedEntry<'_>| rows.visit(self, key, &entry);
            self.visit_merged(&page, ceiling, direction, &foreign, &mut visit)?;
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
            merged = Some(rows);
            times = times.saturating_mul(4);
        }
    }

    /// Visits the keys of `span`. The versions at `timestamp` are overlaid with intents and then
    /// with the writes of this batch. `foreign` classifies the intents of other transactions.
    pub(super) fn visit_merged(
        &self,
        span: &Span,
        timestamp: Timestamp,
        direction: Direction,
        foreign: &impl Fn(kv::Intent) -> Option<Overlay>,
        visit: &mut impl FnMut(&[u8], MergedEntry<'_>) -> ControlFlow<()>,
    ) -> Result<(), EvalError> {
        let mut rest = Some(span.clone());
        while let Some(span) = rest.take() {
            let IntentPage { span, overlay, left } = self.overlay(span, direction, foreign)?;
            let flow = match direction {
                Direction::Forward => {
                    let overlay = overlay.iter().peekable();
                    merge(self.reader, &span, timestamp, direction, overlay, visit)?
                }
                Direction::Reverse => {
                    let overlay = overlay.iter().rev().peekable();
                    merge(self.reader, &span, timestamp, direction, overlay, visit)?
                }
            };
            if flow.is_continue() {
                rest = left;
            }
        }
        Ok(())
    }

    /// Reads the leading part of `span`, up to one page of intents.
    fn overlay(
        &self,
        span: Span,
        direction: Direction,
        foreign: &impl Fn(kv::Intent) -> Option<Overlay>,
    ) -> Result<IntentPage, EvalError> {
        let limits = &self.args.limits;
        let mut overlay = BTreeMap::new();
        let mut last = None;
        let (mut count, mut bytes) = (0, 0);
        lock::scan_intents(self.reader, &span, direction, &mut |key, intent| {
            count += 1;
            bytes += key.len() + intent.value.as_ref().map_or(0, Bytes::len);
            if count >= limits.intent_page || bytes >= limits.intent_page_bytes {
                last = Some(key.clone());
            }
            if self.is_own(&intent) {
                overlay.insert(key, Overlay::Own(intent.value));
            } else if let Some(intent) = foreign(intent) {
                overlay.insert(key, intent);
            }
            if last.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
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
        overlay.extend(
            written.map(|(key, written)| (key.clone(), Overlay::Own(written.value.clone()))),
        );
        Ok(IntentPage { span: part, overlay, left })
    }

    /// Returns the lock strength that a read requests, or `None` for a plain read.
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

    /// Whether a scan's own write at `key` corresponds to a stored intent, and not only to a write
    /// of this batch.
    fn has_own_intent(&self, key: &[u8]) -> bool {
        self.written.get(key).is_none_or(PendingWrite::has_intent)
    }

    fn is_skip_locked(&self) -> bool {
        self.header.wait_policy == kv::WaitPolicy::WaitSkip as i32
    }

    /// Whether a SKIP LOCKED read omits the key because another transaction holds an unreplicated
    /// lock on it.
    fn skips_locked(&self, key: &[u8], strength: LockStrength) -> bool {
        self.is_skip_locked() && (self.args.skip)(key, strength)
    }

    /// Returns the highest timestamp at which an intent can affect a read.
    fn max_intent_timestamp(&self, lock: Option<LockStrength>) -> Timestamp {
        match lock {
            Some(_) => Timestamp::MAX,
            None => {
                let limit = self.header.uncertainty_limit;
                limit.map_or(self.read, |limit| self.read.max(limit.into()))
            }
        }
    }

    /// Returns the highest timestamp at which a version can affect a read.
    fn max_version_timestamp(&self, lock: Option<LockStrength>) -> Timestamp {
        match lock {
            Some(_) => Timestamp::MAX,
            None => self.read.max(self.max_intent_timestamp(lock).min(self.args.certain_above)),
        }
    }

    /// Returns the commit timestamp of an intent's transaction, if known. An intent above the
    /// commit timestamp arrived late, is not part of the commit, and will be removed.
    pub(super) fn committed_at(&self, holder: &kv::TxnMeta) -> Option<Timestamp> {
        let written = holder.write_timestamp.map(Timestamp::from).unwrap_or_default();
        (self.args.committed)(&holder.id).filter(|at| written <= *at)
    }

    /// Classifies another transaction's intent as a conflict, a visible version, or irrelevant.
    fn classify_foreign_intent(
        &self,
        intent: kv::Intent,
        lock: Option<LockStrength>,
    ) -> Option<Overlay> {
        let kv::Intent { txn, value, .. } = intent;
        let holder = txn.unwrap_or_default();
        if lock.is_none() {
            let ceiling = self.max_intent_timestamp(lock);
            if holder.write_timestamp.is_some_and(|at| Timestamp::from(at) > ceiling) {
                return None;
            }
            // The observed timestamp does not apply to intents: this node's clock learns the commit
            // timestamp only when they are resolved.
            if let Some(at) = self.committed_at(&holder) {
                return (at <= ceiling).then_some(Overlay::Version(at, value));
            }
        }
        Some(Overlay::Foreign(holder))
    }

    fn record_newer_version(&mut self, key: &Key, existing: Timestamp, lock: Option<LockStrength>) {
        if self.newer.as_ref().is_none_or(|newer| newer.existing < existing) {
            self.newer = Some(NewerVersion { key: key.clone(), existing, locking: lock.is_some() });
        }
    }
}

/// The state of a scan in progress.
struct ScanState<'a> {
    scan: &'a kv::ScanRequest,
    lock: Option<LockStrength>,
    read: Timestamp,
    is_skip_locked: bool,
    max_rows: u64,
    max_bytes: u64,
    /// The number of keys that the scan may still visit.
    keys_left: u64,
    conflicting_intents: usize,
    response: kv::ScanResponse,
    /// The rows, which are moved into the response at the end.
    arena: Arena,
    bytes: u64,
    /// Keys of the rows, if they are to be locked.
    locked: Vec<Key>,
    /// The key with the highest version that makes the read fail.
    newer: Option<(Key, Timestamp)>,
    foreign: BTreeMap<Key, kv::TxnMeta>,
    program: Option<ProgramRun<'a>>,
}

impl<'a> ScanState<'a> {
    fn new<R: Reader>(
        evaluation: &Evaluation<'a, R>,
        scan: &'a kv::ScanRequest,
        lock: Option<LockStrength>,
    ) -> Result<Self, EvalError> {
        let unless_zero = |limit: u64| if limit == 0 { u64::MAX } else { limit };
        let limits = evaluation.args.limits;
        // A batch with writes cannot be resumed by a second batch, so the range's limits do not
        // apply.
        let (room, keys_left) = match evaluation.writing {
            true => (u64::MAX, u64::MAX),
            false => {
                let room = limits.response_bytes.saturating_sub(evaluation.response_bytes).max(1);
                (room, limits.scan_keys)
            }
        };
        Ok(Self {
            scan,
            lock,
            read: evaluation.read,
            is_skip_locked: evaluation.is_skip_locked(),
            max_rows: unless_zero(scan.max_rows),
            max_bytes: unless_zero(scan.max_bytes).min(room),
            keys_left,
            conflicting_intents: limits.conflicting_intents,
            response: kv::ScanResponse::default(),
            arena: Arena::default(),
            bytes: 0,
            locked: Vec::new(),
            newer: None,
            foreign: BTreeMap::new(),
            program: ProgramRun::load(
                scan,
                evaluation.args,
                evaluation.writing,
                evaluation.program_work,
            )?,
        })
    }

    #[inline]
    fn visit<R: Reader>(
        &mut self,
        evaluation: &Evaluation<'_, R>,
        key: &[u8],
        entry: &MergedEntry<'_>,
    ) -> ControlFlow<()> {
        let nothing = match entry {
            MergedEntry::Own(value) => value.is_none(),
            MergedEntry::Version(at, value) => *at <= self.read && value.is_none(),
            MergedEntry::Foreign(_) => self.lock.is_some() && self.is_skip_locked,
        };
        let own = u64::from(matches!(entry, MergedEntry::Own(_)) && evaluation.has_own_intent(key));
        if self.keys_left == 0 {
            self.response.resume = Some(self.resume_span_at(key));
            return ControlFlow::Break(());
        }
        self.keys_left -= 1;
        if nothing || self.lock.is_some_and(|strength| evaluation.skips_locked(key, strength)) {
            if let MergedEntry::Foreign(holder) = entry {
                (evaluation.args.skipped_intent)(key, holder);
            }
            self.response.own_intents += own;
            return ControlFlow::Continue(());
        }
        if self.has_enough_rows() {
            self.response.resume = Some(self.resume_span_at(key));
            return ControlFlow::Break(());
        }
        self.response.own_intents += own;
        // Conflicts count as rows too, so a limited scan does not wait for locks beyond its limit.
        let mut value = match entry {
            MergedEntry::Foreign(holder) => {
                self.response.count += 1;
                self.foreign.insert(Bytes::copy_from_slice(key), (*holder).clone());
                return if self.foreign.len() < self.conflicting_intents {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                };
            }
            MergedEntry::Version(at, _) if *at > self.read => {
                self.response.count += 1;
                if self.newer.as_ref().is_none_or(|(_, newer)| newer < at) {
                    self.newer = Some((Bytes::copy_from_slice(key), *at));
                }
                return ControlFlow::Continue(());
            }
            MergedEntry::Own(value) | MergedEntry::Version(_, value) => value.unwrap_or_default(),
        };
        if let Some(program) = &mut self.program {
            let Some(returned) = program.process(key, value) else {
                return ControlFlow::Continue(());
            };
            value = returned;
        }
        self.response.count += 1;
        if self.lock.is_some() {
            // Copy the key, because the lock outlives the response.
            self.locked.push(Bytes::copy_from_slice(key));
        }
        if !self.scan.count_only {
            self.bytes += (key.len() + value.len()) as u64;
            self.arena.push(key, value);
        }
        ControlFlow::Continue(())
    }

    /// Whether the scan has reached a limit on rows or bytes, or a budget of its program.
    #[inline]
    fn has_enough_rows(&self) -> bool {
        self.response.count >= self.max_rows
            || self.bytes >= self.max_bytes
            || self.program.as_ref().is_some_and(ProgramRun::is_full)
    }

    /// Whether the scan has enough rows, or has reached a limit on keys or conflicting intents.
    fn is_full(&self) -> bool {
        self.has_enough_rows()
            || self.keys_left == 0
            || self.foreign.len() >= self.conflicting_intents
    }

    /// Returns the part of `span` that the response covers.
    fn covered_span(&self, span: &Span, direction: Direction) -> Span {
        match (&self.response.resume, direction) {
            (None, _) => span.clone(),
            (Some(rest), Direction::Forward) => Span::new(span.start.clone(), rest.start.clone()),
            (Some(rest), Direction::Reverse) => Span::new(rest.end.clone(), span.end.clone()),
        }
    }

    /// Returns the resume span for a scan that stops before `key`.
    fn resume_span_at(&self, key: &[u8]) -> kv::Span {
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
    mut overlay: Peekable<impl Iterator<Item = (&'a Key, &'a Overlay)>>,
    visit: &mut impl FnMut(&[u8], MergedEntry<'_>) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, EvalError> {
    let comes_first = |a: &[u8], b: &[u8]| match direction {
        Direction::Forward => a < b,
        Direction::Reverse => a > b,
    };
    let mut flow = ControlFlow::Continue(());
    mvcc::scan(reader, span, timestamp, direction, &mut |key, version, value| {
        while let Some((own, overlay)) = overlay.next_if(|(own, _)| comes_first(own, key)) {
            flow = visit(own, overlay.entry());
            if flow.is_break() {
                return Ok(flow);
            }
        }
        flow = match overlay.next_if(|(own, _)| **own == *key) {
            Some((own, overlay)) => visit(own, overlay.entry()),
            None => visit(key, MergedEntry::Version(version, value)),
        };
        Ok(flow)
    })?;
    for (own, overlay) in overlay {
        if flow.is_break() {
            break;
        }
        flow = visit(own, overlay.entry());
    }
    Ok(flow)
}

impl Overlay {
    fn entry(&self) -> MergedEntry<'_> {
        match self {
            Self::Own(value) => MergedEntry::Own(value.as_deref()),
            Self::Foreign(holder) => MergedEntry::Foreign(holder),
            Self::Version(at, value) => MergedEntry::Version(*at, value.as_deref()),
        }
    }
}
