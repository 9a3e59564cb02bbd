//! Hash joins that build on the right side, and nested loop joins if there is no equality
//! condition. If the right side does not fit in memory, `spilled_join` takes over.

use std::sync::Arc;

use crdb_sql_expr::{Expr, SlotRows, row_memory};
use crdb_sql_plan::physical::{Join, JoinStrategy, KeyLookup, LookupFallback, Plan, Scan, SetKind};
use crdb_sql_runtime::context::KeyValues;
use crdb_sql_runtime::memory::HeldBytes;
use crdb_value::{Datum, Result, Row, RowMap, SqlError};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::blocking::BlockingOp;
use super::first_matches::keep_first_matches;
use super::join_keys::{has_skewed_key, insert_key_slot, key_set, keys, next_with_keys};
use super::op::{BuildFn, NextBatch, Op, Operator};
use super::probe::{pad_right, pass_limit_hint, probe};
use super::setop::set_operation;
use super::spilled_join::{SpilledJoin, table_memory};
use super::streamed_lookup::StreamedLookup;

/// The operator for hash, lookup and nested loop joins.
pub(super) struct JoinOp<'p> {
    join: &'p Join,
    left: Op<'p>,
    right: Op<'p>,
    build: BuildFn,
    built: Option<BuildSide>,
    /// The join of the whole left side, or in a lookup join of its current batch, if the right rows
    /// did not fit.
    spilled: Option<Box<SpilledJoin<'p>>>,
    /// The lookup of the current batch, if that is a single row under a LIMIT.
    streamed: Option<Box<StreamedLookup<'p>>>,
    /// Set for a lookup join, which reads only the right rows that match each left batch.
    lookup: Option<Lookup<'p>>,
    /// The alternatives to the sides, until the join has read one side.
    alternatives: &'p [LookupFallback],
    /// Whether a hash join has not started, and has its planned inputs.
    may_read_left_first: bool,
    /// The slot and the keys of the lookups that have replaced the left side.
    left_keys: Option<(usize, Arc<SlotRows>)>,
    /// The left rows of a lookup join that wait for a later batch.
    unread: std::vec::IntoIter<Row>,
    /// The number of left rows whose matches were looked up.
    looked_up: usize,
    /// The number of their keys, counting each once per batch.
    keys_read: usize,
    /// Left rows that were read but not joined yet.
    pending: std::vec::IntoIter<Row>,
    left_done: bool,
    /// Whether a join above has narrowed a virtual table on the left side.
    is_left_narrowed: bool,
}

/// The way in which the right side of a lookup join learns the keys of a left batch.
enum Lookup<'p> {
    /// This plan reads the join keys with these indexes from a slot.
    Slot(&'p Plan, usize, &'p [usize]),
    /// It is a locking scan, which must not touch other rows, and gets their spans.
    Spans(KeyLookup),
}

/// The materialized right side of a join, with its hash table.
#[derive(Default)]
struct BuildSide {
    rows: Vec<Row>,
    table: RowMap<Vec<usize>>,
    /// Whether each row has matched, for right and full outer joins.
    matched: Vec<bool>,
    /// The number of rows that were checked for having no match, after the left side ended.
    checked: usize,
    held: HeldBytes,
}

impl<'p> JoinOp<'p> {
    pub(super) fn new(join: &'p Join, build: BuildFn) -> Self {
        let right = build(&join.right);
        let lookup = match &join.strategy {
            JoinStrategy::Lookup { slot, keys, .. } => Some(Lookup::Slot(&join.right, *slot, keys)),
            _ => as_full_scan(&right)
                .filter(|scan| scan.lock.is_some() && !join.kind.keeps_right())
                .and_then(|scan| KeyLookup::new(scan, join.keys.iter().map(|(_, r)| r)))
                .map(Lookup::Spans),
        };
        Self {
            lookup,
            alternatives: &join.lookups,
            may_read_left_first: true,
            ..Self::of_inputs(join, build(&join.left), right, build)
        }
    }

    /// Creates a hash join of inputs that stand for those of `join`.
    pub(super) fn of_inputs(join: &'p Join, left: Op<'p>, right: Op<'p>, build: BuildFn) -> Self {
        Self {
            join,
            left,
            right,
            build,
            built: None,
            lookup: None,
            alternatives: &[],
            may_read_left_first: false,
            left_keys: None,
            unread: Vec::new().into_iter(),
            looked_up: 0,
            keys_read: 0,
            spilled: None,
            streamed: None,
            pending: Vec::new().into_iter(),
            left_done: false,
            is_left_narrowed: false,
        }
    }

    /// Reads the right side into `built`, or if it does not fit, hands the join over to `spilled`.
    async fn read_right(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        // A locking scan must be narrowed to the keys, which takes all of them in memory.
        let may_spill = self.left_lookup().is_none_or(|(scan, _)| scan.lock.is_none());
        let mut built = BuildSide::default();
        while let Some(rows) = self.right.next_unlimited(ctx).await? {
            let mut rows = rows.into_iter();
            while let Some(row) = rows.next() {
                ctx.yield_budget.spend().await?;
                let bytes = table_memory(&row, self.join.keys.len());
                if !may_spill {
                    ctx.hold(&mut built.held, bytes)?;
                } else if !ctx.try_hold(&mut built.held, bytes)? {
                    built.rows.push(row);
                    built.rows.extend(rows);
                    return Box::pin(self.spill(ctx, built.rows, built.held)).await;
                }
                built.rows.push(row);
            }
        }
        if !self.join.keys.is_empty() {
            for (at, row) in built.rows.iter().enumerate() {
                ctx.yield_budget.spend().await?;
                let exprs = self.join.keys.iter().map(|(_, right)| right);
                if let Some(key) = keys(&ctx.eval(), exprs.clone(), row)? {
                    // Only computed keys have contents of their own.
                    let computed = exprs.zip(&key).filter(|(e, _)| !matches!(e, Expr::Column(_)));
                    let bytes = computed.map(|(_, it)| it.memory() - size_of::<Datum>()).sum();
                    if !may_spill {
                        ctx.hold(&mut built.held, bytes)?;
                    } else if bytes > 0 && !ctx.try_hold(&mut built.held, bytes)? {
                        drop(built.table);
                        self.right = Op::new(BlockingOp::Rows(Vec::new().into_iter()));
                        return Box::pin(self.spill(ctx, built.rows, built.held)).await;
                    }
                    built.table.entry(key).or_default().push(at);
                }
            }
        }
        built.matched = vec![false; built.rows.len()];
        if self.lookup.is_none() {
            self.look_up_left(&built.table);
            self.narrow_left(ctx, &built.table);
            self.narrow_virtual_left(&built.table);
        }
        self.built = Some(built);
        Ok(())
    }

    /// Handles an error of the right side. A subquery raises its error only for an outer row.
    async fn fail_unless_empty(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        error: SqlError,
    ) -> Result<Option<Vec<Row>>> {
        let is_subquery = self.join.kind.tests_existence() && !self.left_done;
        if !is_subquery || !ctx.may_defer(&error) {
            return Err(error);
        }
        self.left_done = true;
        if self.left.first_rows(ctx, 1).await?.is_empty() { Ok(None) } else { Err(error) }
    }

    /// Starts the spilled join, with the right rows that were `read` and their reservation.
    async fn spill(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        read: Vec<Row>,
        held: HeldBytes,
    ) -> Result<()> {
        let mut left = Op::new(BlockingOp::Rows(std::mem::take(&mut self.pending)));
        if self.lookup.is_none() {
            std::mem::swap(&mut left, &mut self.left);
            self.left_done = true;
        }
        let (plan, right) = ((self.join, self.build), &mut self.right);
        let spilled = SpilledJoin::start(ctx, plan, left, (read, held), right).await?;
        self.spilled = Some(Box::new(spilled));
        Ok(())
    }

    /// Returns the scan on the left side with the mapping of keys to its spans, if the keys of the
    /// right side can restrict it.
    fn left_lookup(&self) -> Option<(&'p Scan, KeyLookup)> {
        let may_narrow = self.lookup.is_none() && !self.join.kind.keeps_left();
        let scan = as_full_scan(&self.left).filter(|_| may_narrow)?;
        Some((scan, KeyLookup::new(scan, self.join.keys.iter().map(|(l, _)| l))?))
    }

    /// Restricts a scan on the left side to the keys in the hash table, if the scan locks or the
    /// keys are few.
    fn narrow_left(&mut self, ctx: &ExecCtx<'_>, table: &RowMap<Vec<usize>>) {
        if let Some((scan, lookup)) = self.left_lookup()
            && (table.len() <= ctx.limits.lookup_keys || scan.lock.is_some())
            && let Op::Scan(op) = &mut self.left
        {
            op.narrow(lookup.spans(scan, table.keys()));
        }
    }

    /// Replaces the left side with lookups of the keys in the hash table, if those are few.
    fn look_up_left(&mut self, table: &RowMap<Vec<usize>>) {
        let mut alternatives = std::mem::take(&mut self.alternatives).iter();
        if let Some(it) = alternatives.find(|it| it.is_left && table.len() <= it.keys_max)
            && !it.skewed.as_ref().is_some_and(|it| table.keys().any(|key| it.contains(key)))
        {
            self.left = (self.build)(&it.input);
            self.left_keys = Some((it.slot, Arc::new(key_set(table.keys(), &it.keys))));
        }
    }

    /// Returns the whole left side if it has at most `most` rows. Otherwise they stay unread.
    async fn few_left_rows(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        most: usize,
    ) -> Result<Option<Vec<Row>>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() <= most && bytes < ctx.limits.lookup_bytes {
            let Some(more) = self.left.next_wanting(ctx, most + 1 - rows.len()).await? else {
                return Ok(Some(rows));
            };
            bytes += more.iter().map(|row| row_memory(row)).sum::<usize>();
            rows.extend(more);
        }
        prepend(rows, &mut self.left);
        Ok(None)
    }

    /// Spares most of the right side of a hash join before it starts, if it has few left rows.
    async fn read_left_first(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        // Under a LIMIT, reading far ahead on the left could cost more than the right side.
        let lookup = self.alternatives.iter().find(|it| !it.is_left);
        let lookup = lookup.filter(|_| ctx.rows_wanted == usize::MAX);
        let tested = self.join.stops_at_matches.then_some(ctx.limits.first_match_rows);
        let Some(most) = tested.max(lookup.map(|it| it.keys_max)) else { return Ok(()) };
        let Some(rows) = self.few_left_rows(ctx, most).await? else { return Ok(()) };
        let skewed = lookup.and_then(|it| it.skewed.as_ref());
        let is_skewed = has_skewed_key(ctx, self.join, &rows, skewed).await?;
        match lookup.filter(|it| rows.len() <= it.keys_max && !is_skewed) {
            Some(it) => self.lookup = Some(Lookup::Slot(&it.input, it.slot, &it.keys)),
            None if is_skewed => {}
            None => {
                keep_first_matches(ctx, (self.join, self.build), &rows, (&mut self.right, None))
                    .await?
            }
        }
        (self.left, self.alternatives) = (Op::new(BlockingOp::Rows(rows.into_iter())), &[]);
        Ok(())
    }

    /// Returns the next left rows of a hash join.
    async fn next_left(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        match self.left_keys.clone() {
            Some(keys) => next_with_keys(ctx, &mut self.left, keys).await,
            None => self.left.next(ctx).await,
        }
    }

    /// Restricts the virtual tables on the left side to the keys in the hash table.
    fn narrow_virtual_left(&mut self, table: &RowMap<Vec<usize>>) {
        if self.join.kind.keeps_left() {
            return;
        }
        for (at, (left, _)) in self.join.keys.iter().enumerate() {
            if let Some(column) = virtual_key(&self.join.left, left) {
                let values = table.keys().filter_map(|key| key.get(at)).cloned().collect();
                self.left.narrow(KeyValues { column, values });
            }
        }
    }

    /// Reads the left side first if it describes few objects, and restricts the virtual tables on
    /// the right side to its keys.
    async fn narrow_virtual_right(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let join = self.join;
        let keys = join.keys.iter().filter_map(|(l, r)| Some((l, virtual_key(&join.right, r)?)));
        let keys: Vec<(&Expr, usize)> = keys.collect();
        if keys.is_empty()
            || join.kind.keeps_right()
            || !(self.is_left_narrowed || join.left.lists_few_objects())
            || join.right.lists_few_objects()
        {
            return Ok(());
        }
        let rows = self.left.drain(ctx).await?;
        for (key, column) in keys {
            let values =
                rows.iter().map(|row| key.eval(&ctx.eval(), row)).collect::<Result<_>>()?;
            self.right.narrow(KeyValues { column, values });
        }
        self.left = Op::new(BlockingOp::Rows(rows.into_iter()));
        Ok(())
    }

    /// Returns the left rows for the next lookup. Under a LIMIT the batches start small and grow.
    async fn next_left_batch(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Vec<Row>> {
        let wanted = match (&self.join.strategy, ctx.rows_wanted) {
            (JoinStrategy::Lookup { fan_out, .. }, wanted @ ..usize::MAX) => {
                wanted.div_ceil(fan_out.get())
            }
            (_, wanted) => wanted,
        };
        let wanted = wanted.max(self.looked_up.saturating_mul(2));
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < wanted.min(ctx.limits.lookup_join_rows)
            && bytes < ctx.limits.lookup_bytes
        {
            if let Some(row) = self.unread.next() {
                bytes += row_memory(&row);
                rows.push(row);
                continue;
            }
            let missing = if wanted == usize::MAX { wanted } else { wanted - rows.len() };
            let Some(more) = self.left.next_wanting(ctx, missing).await? else {
                self.left = Op::new(BlockingOp::Rows(Vec::new().into_iter()));
                break;
            };
            self.unread = more.into_iter();
        }
        self.looked_up += rows.len();
        Ok(rows)
    }

    /// Turns a lookup join into a hash join between two batches, if it has read too many keys or
    /// the next batch has a skewed one.
    async fn fall_back(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let is_between = self.lookup.is_some() && self.pending.len() == 0 && self.spilled.is_none();
        let Some(fallback) = self.join.fallback.as_ref().filter(|_| is_between && !self.left_done)
        else {
            return Ok(());
        };
        // Otherwise the first matches of a skewed key may be enough.
        let reads_all = ctx.rows_wanted == usize::MAX && !self.join.kind.tests_existence();
        let skewed = fallback.skewed.as_ref().filter(|_| reads_all);
        let is_due = self.keys_read >= fallback.after;
        if !is_due && skewed.is_none() {
            return Ok(());
        }
        // The whole right side is not worth reading for a left side that has ended.
        let mut unread = self.next_left_batch(ctx).await?;
        let is_due = is_due || has_skewed_key(ctx, self.join, &unread, skewed).await?;
        unread.extend(&mut self.unread);
        if !is_due {
            self.unread = unread.into_iter();
            return Ok(());
        }
        self.left_done = unread.is_empty();
        prepend(unread, &mut self.left);
        (self.lookup, self.built, self.right) = (None, None, (self.build)(&fallback.right));
        Ok(())
    }

    /// Reads the next left batch, and looks up by key the right rows that may match it.
    async fn look_up(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        self.built = None;
        let rows = self.next_left_batch(ctx).await?;
        if rows.is_empty() {
            self.left_done = true;
            return Ok(());
        }
        let mut matches = Vec::new();
        for row in &rows {
            ctx.yield_budget.spend().await?;
            matches.extend(keys(&ctx.eval(), self.join.keys.iter().map(|(l, _)| l), row)?);
        }
        let right =
            if let Some(Lookup::Slot(plan, ..)) = self.lookup { plan } else { &self.join.right };
        (self.right, self.pending) = ((self.build)(right), rows.into_iter());
        if let Some(Lookup::Slot(_, slot, keys)) = self.lookup
            && ctx.rows_wanted < usize::MAX
            && !self.join.kind.tests_existence()
            && self.pending.len() == 1
            && let Some(key) = matches.pop()
            && let Some(left) = self.pending.next()
        {
            let (slot, right) = ((slot, Arc::new(key_set([&key], keys))), (self.build)(right));
            self.streamed = Some(Box::new(StreamedLookup::new(left, key, right, slot)));
            self.keys_read += 1;
            return Ok(());
        }
        let (slots, mut key_slot) = (ctx.slots.len(), None);
        match (&self.lookup, &mut self.right) {
            (Some(Lookup::Slot(_, slot, keys)), _) => {
                let set = key_set(&matches, keys);
                self.keys_read += set.in_memory().map_or(0, |it| it.len());
                insert_key_slot(ctx, *slot, Arc::new(set));
                key_slot = Some((*slot, *keys));
            }
            (Some(Lookup::Spans(lookup)), Op::Scan(op)) => {
                op.as_full_scan()
                    .into_iter()
                    .for_each(|scan| op.narrow(lookup.spans(scan, matches.iter())));
            }
            _ => {}
        }
        // The scan's reservation for its spans ends with it.
        let before = ctx.memory;
        let mut read = Ok(());
        // Without passes, all matches of the first key come before any of the last.
        if key_slot.is_some()
            && self.join.kind.tests_existence()
            && (self.pending.len() == 1 || self.right.begin_passes(ctx))
        {
            let (plan, left) = ((self.join, self.build), self.pending.as_slice());
            read = Box::pin(keep_first_matches(ctx, plan, left, (&mut self.right, key_slot))).await;
        }
        if read.is_ok() {
            read = self.read_right(ctx).await;
        }
        ctx.memory = before;
        if let Some((slot, _)) = key_slot {
            ctx.slots.remove(slot);
        }
        ctx.slots.truncate(slots);
        read
    }
}

impl Operator for JoinOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some(streamed) = self.streamed.take() {
                let (rows, rest) = Box::pin(streamed.next(ctx, (self.join, self.build))).await?;
                self.streamed = rest;
                return Ok(Some(rows));
            }
            self.fall_back(ctx).await?;
            let has_choice = self.join.stops_at_matches || !self.alternatives.is_empty();
            if std::mem::take(&mut self.may_read_left_first) && has_choice && self.lookup.is_none()
            {
                Box::pin(self.read_left_first(ctx)).await?;
            }
            let is_lookup = self.lookup.is_some();
            if self.spilled.is_none() && !self.left_done {
                if is_lookup && self.pending.len() == 0 {
                    self.look_up(ctx).await?;
                } else if self.built.is_none() {
                    self.narrow_virtual_right(ctx).await?;
                    if let Err(error) = self.read_right(ctx).await {
                        return Box::pin(self.fail_unless_empty(ctx, error)).await;
                    }
                }
            }
            if let Some(spilled) = &mut self.spilled {
                let rows = spilled.next(ctx).await?;
                if rows.is_none() {
                    (self.spilled, self.left_done) = (None, !is_lookup);
                }
                return Ok(Some(rows.unwrap_or_default()));
            }
            let Some(built) = &self.built else {
                return Ok(self.streamed.as_ref().map(|_| Vec::new()));
            };
            if !is_lookup && !self.left_done && self.pending.len() == 0 {
                let needs_left = !built.rows.is_empty() || self.join.kind.keeps_left();
                match if needs_left { self.next_left(ctx).await? } else { None } {
                    Some(rows) => self.pending = rows.into_iter(),
                    None => self.left_done = true,
                }
            }
            let Some(built) = &mut self.built else { return Ok(None) };
            if self.left_done {
                let rows = unmatched_right_rows(ctx, self.join, built).await?;
                if rows.is_none() {
                    self.built = None;
                }
                return Ok(rows);
            }
            // One left batch may have very many matches, so stop when the output batch is full.
            let mut out = OutputBatch::new(ctx);
            while !out.is_full()
                && let Some(left) = self.pending.next()
            {
                ctx.yield_budget.spend().await?;
                // The positions of the right rows with equal keys, or `None` if there are no keys.
                let equal = if self.join.keys.is_empty() {
                    None
                } else {
                    let key = keys(&ctx.eval(), self.join.keys.iter().map(|(l, _)| l), &left)?;
                    Some(key.and_then(|key| built.table.get(&key)).map_or(&[][..], Vec::as_slice))
                };
                let right = (built.rows.as_slice(), equal, built.matched.as_mut_slice());
                probe(ctx, self.join, right, left, &mut out, self.build).await?;
            }
            Ok(Some(out.rows))
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        pass_limit_hint(self.join, &mut self.left, rows);
    }

    fn narrow(&mut self, keys: KeyValues) {
        let Some(column) = self.join.output.get(keys.column).copied() else { return };
        let keys = KeyValues { column, ..keys };
        if let Some(column) = keys.column.checked_sub(self.join.left_width) {
            return self.right.narrow(KeyValues { column, ..keys });
        }
        self.is_left_narrowed = true;
        self.left.narrow(keys);
    }
}

/// Puts rows in front of those of an operator.
pub(super) fn prepend(rows: Vec<Row>, op: &mut Op<'_>) {
    let rest = std::mem::replace(op, Op::new(BlockingOp::Rows(Vec::new().into_iter())));
    *op = set_operation(SetKind::Union, true, Op::new(BlockingOp::Rows(rows.into_iter())), rest);
}

/// Returns the column of a join key, if its values can narrow a virtual table in `side`.
fn virtual_key(side: &Plan, key: &Expr) -> Option<usize> {
    key.key_column().filter(|column| side.is_virtual_key(*column))
}

/// Returns the scan if `op` is a full table scan that has not started.
fn as_full_scan<'p>(op: &Op<'p>) -> Option<&'p Scan> {
    if let Op::Scan(op) = op { op.as_full_scan() } else { None }
}

/// Returns the next right rows that have no match, if the join keeps them.
async fn unmatched_right_rows(
    ctx: &mut ExecCtx<'_>,
    join: &Join,
    built: &mut BuildSide,
) -> Result<Option<Vec<Row>>> {
    let mut out = OutputBatch::new(ctx);
    while join.kind.keeps_right()
        && !out.is_full()
        && let Some(row) = built.rows.get(built.checked)
    {
        ctx.yield_budget.spend().await?;
        if built.matched.get(built.checked) == Some(&false) {
            out.push(pad_right(join, row))?;
        }
        built.checked += 1;
    }
    Ok((!out.rows.is_empty()).then_some(out.rows))
}
