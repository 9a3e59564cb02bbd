//! Scans of a table. Those that look up the rows for the entries of a secondary index continue in
//! `index_join`, and those that push work down to the replicas in `pushdown`.
//!
//! A locking scan locks while it reads if it returns every row that it reads: point lookups, and
//! spans without a filter. Otherwise it reads first and then locks by key the rows that pass the
//! filter, so that other rows stay unlocked. If a join or a sort drops rows, `deferred_lock` locks
//! those that are left.
//!
//! A scan without locks or LIMIT filters each row as it decodes it, and feeds an aggregate in small
//! batches, because a whole page of decoded rows does not fit in the CPU caches. It also prefetches
//! the next page or set of keys, so that a remote node can work on it in the meantime.

mod choice;
mod deferred_lock;
mod index_join;
mod locking;
mod merged;
mod page;
mod parallel;
mod passes;
mod pushdown;
mod pushed;
mod ranges;
mod usage;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Span, layout};
use crdb_proto::kv::{KeyValue, LockStrength};
use crdb_sql_catalog::encoding::{RowDecoder, encode_row_key};
use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{Access, LockWait, Point, RowLock, Scan, ScanOrder, ScanSpans};
use crdb_sql_runtime::kv::{Batch, Reply};
use crdb_value::{Result, Row, SqlState};

pub(super) use self::choice::ChoiceOp;
pub(super) use self::deferred_lock::LockOp;
use self::index_join::IndexJoin;
use self::merged::MergedReader;
use self::pushed::{Consumer, PushedScan};
use self::usage::count_scan;
use super::ExecCtx;
use super::batch::{retain_matching, row_count};
use super::context::{LookupSizer, ScanKey};
use super::key_lock::{ReadLocks, unlock_missing};
use super::txn::LookupResult;

/// The operator for table scans and key lookups.
pub(super) struct ScanOp<'p> {
    scan: &'p Scan,
    /// The decoder for the index that supplies the rows.
    decoder: RowDecoder<'p>,
    /// The state of an index join.
    index_join: Option<IndexJoin>,
    /// The keys in remote partitions, which are read only if the local ones have no row.
    remote: Vec<Span>,
    /// The number of spans for the next request that reads several.
    span_batch: usize,
    /// The number of ranges for the next request of a scan that locks all its rows.
    range_batch: usize,
    /// The lock whose wait policy applies to all reads: that of the scan, or of the union it
    /// belongs to.
    wait_policy: Option<RowLock>,
    /// Spans that replace those of the scan's constraint, if a join narrowed the scan.
    narrowed: Option<Vec<Span>>,
    state: State,
    lookups: LookupSizer,
    /// The number of keys that were prefetched. The next lookup must request exactly these.
    prefetched_keys: Option<usize>,
    /// Rows that were read and not decoded yet.
    page: std::vec::IntoIter<KeyValue>,
    /// Cleared rows whose allocations are reused, at most one small batch of them.
    spare: Vec<Row>,
    consumer: Consumer<'p>,
    /// The program that finds the rows for a locking scan to lock, or empty.
    lock_filter: Bytes,
    /// The reader that takes the place of the spans, if their keys are merged.
    merged: Option<MergedReader>,
    /// Whether only the first key of each span is read.
    reads_first_keys: bool,
    /// The current pass, if only the next few keys of each span are read.
    pass: Option<Box<Pass>>,
    /// The number of keys in the pages so far.
    keys_read: u64,
    recording: Option<Box<Recording>>,
}

/// The rows so far of a scan that is going to be repeated, for the scan cache.
struct Recording {
    key: ScanKey,
    rows: Vec<Row>,
    bytes: usize,
    /// Whether the statement has not recorded this scan before.
    is_first: bool,
}

/// The state of one pass of a lookup; see `passes`.
struct Pass {
    /// The number of keys that it reads of each span.
    rows: u64,
    /// The remainders of the spans that had more.
    unfinished: Vec<Span>,
}

enum State {
    Start,
    /// The spans still to read, the next one last, and the number of rows still needed.
    Spans(Vec<Span>, Option<u64>),
    /// The cached rows of the same spans, and the position of the next one.
    Cached(Arc<Vec<Row>>, usize),
    Pushed(Box<PushedScan>),
    Done,
}

impl<'p> ScanOp<'p> {
    pub(super) fn new(scan: &'p Scan) -> Self {
        let index_join = scan.is_index_join().then(|| IndexJoin::new(scan));
        let decoder = match scan.index().filter(|_| index_join.is_none()) {
            Some(index) => RowDecoder::of_index(&scan.table, &index.layout, &scan.needed),
            None => RowDecoder::new(&scan.table, &scan.needed),
        };
        Self {
            scan,
            decoder,
            index_join,
            remote: Vec::new(),
            span_batch: if scan.is_lookup() { usize::MAX } else { 2 },
            range_batch: 1,
            wait_policy: scan.wait_policy(),
            narrowed: None,
            state: State::Start,
            lookups: LookupSizer::default(),
            prefetched_keys: None,
            page: Vec::new().into_iter(),
            spare: Vec::new(),
            consumer: Consumer::Rows(None),
            lock_filter: Bytes::new(),
            merged: None,
            reads_first_keys: false,
            pass: None,
            keys_read: 0,
            recording: None,
        }
    }

    /// Returns the plan of this scan if it is a full table scan that has not started.
    pub(super) fn as_full_scan(&self) -> Option<&'p Scan> {
        let is_full = matches!(self.state, State::Start)
            && self.narrowed.is_none()
            && self.scan.is_full()
            && matches!(
                self.scan.order,
                ScanOrder { moves_nulls: false, moves_nan: false, is_merged: false, .. }
            )
            && self.scan.limit.is_none();
        is_full.then_some(self.scan)
    }

    /// Restricts the scan to `spans`.
    pub(super) fn narrow(&mut self, spans: Vec<Span>) {
        self.narrowed = Some(spans);
    }

    /// Takes back a row that the consumer is done with, to reuse its allocation.
    pub(super) fn recycle(&mut self, ctx: &ExecCtx<'_>, mut row: Row) {
        if self.spare.len() < ctx.limits.aggregate_batch_rows {
            row.clear();
            self.spare.push(row);
        }
    }

    /// Returns the address of the scan's plan node, which identifies it in the scan cache.
    pub(super) fn address(&self) -> usize {
        self.scan.address()
    }

    pub(super) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        ctx.cancel.check()?;
        ctx.check_scan_budget()?;
        if matches!(self.state, State::Start) {
            self.start(ctx).await?;
        }
        if self.page.len() == 0
            && self.scan.lock.is_none()
            && self.index_join.is_none()
            && self.recording.is_none()
            && let State::Spans(spans, None) = &mut self.state
            && spans.last().is_some_and(|span| !span.is_point())
        {
            let mut spans = std::mem::take(spans);
            self.page = self.read_page(ctx, &mut spans, self.page_rows(ctx)).await?.into_iter();
            self.state = State::Spans(spans, None);
            return self.decode_page(ctx).await.map(Some);
        }
        if self.page.len() > 0 {
            return self.decode_page(ctx).await.map(Some);
        }
        let mut rows = match &mut self.state {
            State::Spans(spans, left) => {
                let mut spans = std::mem::take(spans);
                let mut left = *left;
                let rows = self.read(ctx, &mut spans, &mut left).await?;
                if self.recording.is_some() {
                    self.record(
                        ctx,
                        rows.as_deref().unwrap_or_default(),
                        self.is_finished(&spans, left),
                    );
                }
                self.state = if rows.is_none() { State::Done } else { State::Spans(spans, left) };
                match rows {
                    None => return Ok(None),
                    Some(rows) => rows,
                }
            }
            State::Cached(rows, at) => {
                let batch: Vec<Row> =
                    rows.iter().skip(*at).take(ctx.limits.batch_rows).cloned().collect();
                *at += batch.len();
                if batch.is_empty() {
                    return Ok(None);
                }
                batch
            }
            State::Pushed(_) => return Box::pin(self.next_pushed(ctx)).await,
            State::Start | State::Done => return Ok(None),
        };
        if let Some(filter) = &self.scan.filter {
            retain_matching(ctx, &mut rows, filter).await?;
        }
        Ok(Some(rows))
    }

    /// Decodes the next rows of the page and returns those that pass the filter.
    async fn decode_page(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Vec<Row>> {
        let most =
            if self.feeds_aggregate() { ctx.limits.aggregate_batch_rows } else { usize::MAX };
        let mut rows = Vec::with_capacity(self.page.len().min(most));
        while rows.len() < most
            && let Some(pair) = self.page.next()
        {
            ctx.yield_budget.spend().await?;
            let width = self.scan.table.columns.len();
            let mut row = self.spare.pop().unwrap_or_else(|| Row::with_capacity(width));
            self.decoder.decode_into(&mut row, &pair.key, &pair.value)?;
            if self.scan.filter.is_some() {
                // A filter can cost as much as decoding, so it is charged separately.
                ctx.yield_budget.spend().await?;
            }
            if self.passes_filter(ctx, &row)? {
                rows.push(row);
            } else {
                self.recycle(ctx, row);
            }
        }
        Ok(rows)
    }

    /// Counts the rows in the next part of the scan, without fetching them where the ranges can
    /// count. Returns `None` at the end. The scan must have no filter, lock or LIMIT.
    pub(super) async fn count(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<u64>> {
        ctx.cancel.check()?;
        if matches!(self.state, State::Start) {
            self.consumer = Consumer::Count;
            self.start(ctx).await?;
        }
        if let State::Pushed(pushed) = &mut self.state {
            return Box::pin(pushed.count(ctx)).await;
        }
        if let State::Spans(spans, None) = &mut self.state
            && let Some(span) = spans.pop_if(|span| !span.is_point())
        {
            // The rows that are only counted would be missing from the cache.
            self.recording = None;
            let mut batch = Batch::new();
            batch.count(&span, ctx.limits.scan_rows);
            let (count, rest) = ctx.txn.read(batch).await?.count(0)?;
            rest.push_onto(spans);
            return Ok(Some(count));
        }
        let rows = self.next(ctx).await?;
        Ok(rows.map(|rows| u64::try_from(rows.len()).unwrap_or(u64::MAX)))
    }

    /// Whether rows are locked by key only after they pass the filter.
    fn locks_after_filter(&self) -> bool {
        self.scan.lock.is_some() && self.scan.filter.is_some()
    }

    async fn start(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        count_scan(ctx, self.scan, self.narrowed.is_some());
        let mut spans = match (self.narrowed.take(), &self.scan.access) {
            _ if self.scan.is_ruled_out(&ctx.eval()) => Vec::new(),
            (Some(spans), _) => {
                if self.scan.is_full() {
                    ctx.profile.iter_mut().for_each(|it| it.add_narrowed(self.scan));
                }
                spans
            }
            (None, Access::Union(branches)) => {
                Box::pin(union_spans(ctx, self.scan, branches)).await?
            }
            (None, _) => {
                let ScanSpans { groups, is_exact } = self.scan.spans(&ctx.eval())?;
                if self.scan.order.is_merged {
                    ctx.record_foreign(self.scan, groups.iter().flatten().map(|it| &it.span));
                    self.merged = Some(MergedReader::new(groups, self.scan.order.reverse));
                    Vec::new()
                } else {
                    self.reads_first_keys = self.scan.needs_one_row_per_span && is_exact;
                    groups.into_iter().flatten().map(|lane| lane.span).collect()
                }
            }
        };
        ctx.record_foreign(self.scan, spans.iter());
        // A single span is the common case, and too small to account for.
        if spans.len() > 1 {
            let bytes = spans.iter().map(|s| 2 * s.start.len() + size_of::<Span>()).sum();
            ctx.reserve_memory(bytes)?;
        }
        let limit = row_count(ctx, self.scan.limit.as_ref(), SqlState::INVALID_LIMIT, "LIMIT")?;
        // With an OFFSET the plan has no limit, but no row beyond the sum of both may be locked.
        let limit = match self.consumer {
            Consumer::Rows(hint) if self.scan.lock.is_some() => limit.or(hint),
            _ => limit,
        };
        spans.reverse();
        // A scan that counts its rows or has a wait policy, also that of a later lock, applies the
        // filter, which may read the outer row.
        let is_unfiltered =
            self.scan.filter.is_none() || self.wait_policy.is_none() && limit.is_none();
        if self.scan.is_repeated && is_unfiltered && self.merged.is_none() {
            let key = (self.address(), spans.clone(), limit);
            if let Some(rows) = ctx.scans.get(&key) {
                self.state = State::Cached(Arc::clone(rows), 0);
                return Ok(());
            }
            let bytes = spans.iter().map(|s| 2 * s.start.len() + size_of::<Span>()).sum();
            let is_first = ctx.recorded_scans.insert(self.address());
            self.recording = Some(Box::new(Recording { key, rows: Vec::new(), bytes, is_first }));
        } else if !self.reads_first_keys && self.pass.is_none() {
            let Some(unpushed) = self.start_pushed(ctx, spans) else { return Ok(()) };
            spans = unpushed;
        }
        self.defer_remote_keys(&mut spans);
        self.state = State::Spans(spans, limit);
        Ok(())
    }

    /// Adds rows to the recording, unless it outgrows the cache, and caches it after the last.
    fn record(&mut self, ctx: &mut ExecCtx<'_>, rows: &[Row], is_finished: bool) {
        let Some(mut recording) = self.recording.take() else { return };
        recording.bytes += rows.iter().map(|row| row_memory(row)).sum::<usize>();
        if recording.bytes > ctx.scan_cache_limit() {
            return;
        }
        recording.rows.extend_from_slice(rows);
        match is_finished {
            true => ctx.cache_scan(recording.key, recording.bytes, recording.rows),
            false => self.recording = Some(recording),
        }
    }

    fn is_finished(&self, spans: &[Span], left: Option<u64>) -> bool {
        let has_keys = self.index_join.as_ref().is_some_and(IndexJoin::has_keys)
            || self.merged.as_ref().is_some_and(|it| !it.is_done());
        spans.is_empty() && self.remote.is_empty() && !has_keys || left == Some(0)
    }

    /// Moves the keys in remote partitions out of `spans`, if the scan tries the local ones first.
    fn defer_remote_keys(&mut self, spans: &mut Vec<Span>) {
        if self.scan.tries_local_first() {
            let is_local = |key: &Span| self.scan.is_local(&key.start);
            (*spans, self.remote) = std::mem::take(spans).into_iter().partition(is_local);
        }
    }

    /// Reads the next rows of `spans`, or returns `None` at their end.
    async fn read(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        left: &mut Option<u64>,
    ) -> Result<Option<Vec<Row>>> {
        if spans.is_empty() {
            *spans = std::mem::take(&mut self.remote);
        }
        if self.is_finished(spans, *left) {
            return Ok(None);
        }
        let rows = if self.index_join.is_some() {
            Box::pin(self.read_through_index(ctx, spans, *left)).await?
        } else if spans.last().is_some_and(Span::is_point)
            && !self.scan.may_find_hidden_lock_target()
        {
            let mut rows = self.read_points(ctx, spans, *left).await?;
            if let Some(filter) = self.scan.filter.as_ref().filter(|_| left.is_some()) {
                retain_matching(ctx, &mut rows, filter).await?;
            }
            rows
        } else if self.locks_after_filter() {
            self.read_then_lock(ctx, spans, *left).await?
        } else if self.scan.lock.is_some() {
            self.read_and_lock(ctx, spans, *left).await?
        } else {
            let pairs = self
                .read_page(ctx, spans, left.unwrap_or(u64::MAX).min(self.page_rows(ctx)))
                .await?;
            self.decode_all(ctx, pairs).await?
        };
        if let Some(left) = left {
            *left = left.saturating_sub(u64::try_from(rows.len()).unwrap_or(u64::MAX));
        }
        Ok(Some(rows))
    }

    /// Looks up the next point keys of `spans`. Without a LIMIT, also prefetches the keys after
    /// them.
    async fn read_points(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        left: Option<u64>,
    ) -> Result<Vec<Row>> {
        if self.locks_after_filter() && matches!(self.scan.access, Access::Union(_)) {
            return Box::pin(self.look_up_then_lock(ctx, spans, left)).await;
        }
        let prefetch = left.is_none()
            && ctx.rows_wanted == usize::MAX
            && self.wait_policy.is_none_or(|it| it.wait == LockWait::Block);
        let mut keys = self.next_keys(ctx, spans);
        if let Some(left) = left.filter(|_| self.scan.lock.is_some()) {
            keys.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        }
        let (behind, _) = spans.split_at(spans.len() - keys.len());
        // Until a row has been found, the size of the next response cannot be estimated.
        if prefetch && self.lookups.largest > 0 && behind.last().is_some_and(Span::is_point) {
            let next = self.next_keys(ctx, behind);
            let budget = Some(LookupSizer::budget(ctx.limits));
            let gets =
                build_gets(&next, ReadLocks::new(ctx, &self.scan.table, self.scan.lock)?.row);
            self.prefetched_keys = ctx.txn.read_ahead(gets, budget)?.then_some(next.len());
        }
        let Some(rows) = self.look_up(ctx, &keys).await? else {
            self.prefetched_keys = None;
            return Ok(Vec::new());
        };
        spans.truncate(spans.len() - keys.len());
        if !rows.is_empty() {
            self.remote.clear();
        }
        Ok(rows)
    }

    /// Returns the point keys at the end of `spans` that the next request looks up.
    fn next_keys(&mut self, ctx: &ExecCtx<'_>, spans: &[Span]) -> Vec<Bytes> {
        let points = spans.iter().rev().take_while(|span| span.is_point());
        let most = self.prefetched_keys.take().unwrap_or_else(|| self.lookups.next(ctx.limits));
        points.take(most).map(|span| span.start.clone()).collect()
    }

    /// Reads a batch with the wait policy of `lock`. Returns `None` if its rows exceed the budget,
    /// after which `lookups` asks for fewer.
    async fn read_within_budget(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        batch: Batch,
        lock: Option<RowLock>,
    ) -> Result<Option<Reply>> {
        let budget = LookupSizer::budget(ctx.limits);
        match ctx.txn.look_up(batch, lock, &self.scan.table, budget).await? {
            LookupResult::Found(reply) => Ok(Some(reply)),
            LookupResult::OverBudget(largest) => {
                self.lookups.record_row_size(largest);
                Ok(None)
            }
        }
    }

    /// Gets the `keys` that exist, and takes `lock` on them. Returns `None` if the values exceed
    /// the budget; the caller then retries with fewer keys.
    async fn get_pairs(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        keys: &[Bytes],
        lock: Option<RowLock>,
    ) -> Result<Option<Vec<KeyValue>>> {
        let locks = ReadLocks::new(ctx, &self.scan.table, lock)?;
        let gets = build_gets(keys, locks.row);
        let mut reply = match self.read_within_budget(ctx, gets, self.wait_policy).await {
            Ok(Some(reply)) => reply,
            Ok(None) => return Ok(None),
            Err(error) if may_wait(lock) => return Err(unlock_missing(ctx, keys, error).await),
            Err(error) => return Err(error),
        };
        let mut pairs = Vec::with_capacity(keys.len());
        for (i, key) in keys.iter().enumerate() {
            // The row does not exist, or SKIP LOCKED skipped it.
            let Some(value) = reply.value(i)? else { continue };
            self.lookups.record_row_size(value.len());
            pairs.push(KeyValue { key: key.clone(), value });
        }
        locks.lock_keys(ctx, &self.scan.table, &mut pairs).await?;
        Ok(Some(pairs))
    }

    /// Like [`Self::get_pairs`] with the scan's lock, and decodes the rows.
    async fn look_up(&mut self, ctx: &mut ExecCtx<'_>, keys: &[Bytes]) -> Result<Option<Vec<Row>>> {
        let Some(pairs) = self.get_pairs(ctx, keys, self.scan.lock).await? else { return Ok(None) };
        self.decode_all(ctx, pairs).await.map(Some)
    }

    async fn decode_all(&self, ctx: &mut ExecCtx<'_>, pairs: Vec<KeyValue>) -> Result<Vec<Row>> {
        let mut rows = Vec::with_capacity(pairs.len());
        for pair in pairs {
            ctx.yield_budget.spend().await?;
            rows.push(self.decoder.decode(&pair.key, &pair.value)?);
        }
        Ok(rows)
    }

    fn passes_filter(&self, ctx: &ExecCtx<'_>, row: &Row) -> Result<bool> {
        // Under SKIP LOCKED a row may be newer than its entry, and hidden by now.
        let policy = self.scan.policy.as_deref().filter(|_| self.index_join.is_some());
        for condition in policy.unwrap_or_default() {
            if !condition.eval_bool(&ctx.eval(), row)? {
                return Ok(false);
            }
        }
        match &self.scan.filter {
            Some(filter) => filter.eval_bool(&ctx.eval(), row),
            None => Ok(true),
        }
    }
}

/// Whether a read with `lock` waits for the locks of other transactions.
fn may_wait(lock: Option<RowLock>) -> bool {
    lock.is_some_and(|it| it.wait == LockWait::Block)
}

/// Returns the gets for `keys`.
fn build_gets(keys: &[Bytes], lock: LockStrength) -> Batch {
    let mut batch = Batch::new();
    for key in keys {
        batch.get_locked(key.clone(), lock, false);
    }
    batch
}

/// Returns the primary keys that any of `branches` finds, in the direction of `scan`.
///
/// If the value of a branch fails, returns the whole table instead. An earlier branch may guard
/// that value, so the filter raises the error only for a row that reaches it.
async fn union_spans(ctx: &mut ExecCtx<'_>, scan: &Scan, branches: &[Scan]) -> Result<Vec<Span>> {
    let (mut keys, before) = (BTreeSet::new(), ctx.memory);
    for branch in branches {
        let mut op = ScanOp { wait_policy: scan.wait_policy(), ..ScanOp::new(branch) };
        match Box::pin(op.start(ctx)).await {
            Err(error) if ctx.may_defer(&error) => {
                ctx.memory = before;
                return Ok(vec![layout::index_span(scan.table.id, scan.table.primary.id)]);
            }
            started => started?,
        }
        while let Some(rows) = Box::pin(op.next(ctx)).await? {
            for row in rows {
                ctx.yield_budget.spend().await?;
                let key = encode_row_key(&scan.table, &row);
                ctx.reserve_memory(size_of::<Span>() + key.len())?;
                keys.insert(key);
            }
        }
    }
    ctx.memory = before;
    let spans = keys.into_iter().map(Span::point);
    Ok(if scan.order.reverse { spans.rev().collect() } else { spans.collect() })
}

/// Reads one row by its full key without building operators, the fast path of most statements.
pub(super) async fn read_point(
    ctx: &mut ExecCtx<'_>,
    scan: &Scan,
    point: Point,
) -> Result<Option<Row>> {
    ctx.cancel.check()?;
    let Point::Key(key) = point else { return Ok(None) };
    count_scan(ctx, scan, false);
    ctx.has_foreign_rows |=
        !scan.foreign_spans.is_empty() && scan.is_foreign(&Span::point(key.clone()));
    let locks = ReadLocks::new(ctx, &scan.table, scan.lock)?;
    let mut batch = Batch::new();
    batch.get_locked(key.clone(), locks.row, false);
    let mut reply = match ctx.txn.read_locking(batch, scan.lock, &scan.table).await {
        Err(error) if may_wait(scan.lock) => return Err(unlock_missing(ctx, &[key], error).await),
        read => read?,
    };
    let Some(value) = reply.value(0)? else { return Ok(None) };
    let row = RowDecoder::new(&scan.table, &scan.needed).decode(&key, &value)?;
    if let Some(filter) = &scan.filter
        && !filter.eval_bool(&ctx.eval(), &row)?
    {
        return Ok(None);
    }
    if locks.has_key_lock() {
        let mut pairs = vec![KeyValue { key, value }];
        locks.lock_keys(ctx, &scan.table, &mut pairs).await?;
        return Ok(pairs.pop().map(|_| row));
    }
    Ok(Some(row))
}
