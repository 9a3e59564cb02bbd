//! Hash joins that build on the right side, and nested loop joins if there is no equality
//! condition.

use async_trait::async_trait;
use crdb_value::{Datum, Result, Row, RowMap};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::blocking::BlockingOp;
use super::op::{BuildFn, Op, Operator};
use crate::context::KeyValues;
use crate::expr::{EvalCtx, Expr};
use crate::plan::{Join, JoinKind, JoinStrategy, KeyLookup, Plan, Scan};

/// The operator for hash, lookup and nested loop joins.
pub(super) struct JoinOp<'p> {
    join: &'p Join,
    left: Op<'p>,
    right: Op<'p>,
    build: BuildFn,
    built: Option<BuildSide>,
    /// Set for a lookup join, which reads only the right rows that match each left batch. That is
    /// cheaper for few rows, and a locking scan must not touch other rows. Maps the join keys to
    /// the leading columns of the right side's index.
    lookup: Option<KeyLookup>,
    /// The bytes reserved for the right rows that match the current left batch.
    held: usize,
    /// Left rows that were read but not joined yet.
    pending: std::vec::IntoIter<Row>,
    left_done: bool,
    /// Whether a join above has narrowed a virtual table on the left side.
    is_left_narrowed: bool,
}

/// The materialized right side of a join, with its hash table.
struct BuildSide {
    rows: Vec<Row>,
    table: RowMap<Vec<usize>>,
    /// Whether each row has matched, for right and full outer joins.
    matched: Vec<bool>,
}

impl<'p> JoinOp<'p> {
    pub(super) fn new(join: &'p Join, build: BuildFn) -> Self {
        let right = build(&join.right);
        let keeps_right = matches!(join.kind, JoinKind::Right | JoinKind::Full);
        let lookup = as_full_scan(&right).filter(|scan| {
            join.strategy == JoinStrategy::Lookup || scan.lock.is_some() && !keeps_right
        });
        let lookup = lookup.and_then(|scan| KeyLookup::new(scan, join.keys.iter().map(|(_, r)| r)));
        Self {
            join,
            left: build(&join.left),
            right,
            build,
            built: None,
            lookup,
            held: 0,
            pending: Vec::new().into_iter(),
            left_done: false,
            is_left_narrowed: false,
        }
    }

    async fn build_hash_table(&mut self, ctx: &mut ExecCtx<'_>) -> Result<BuildSide> {
        let rows = self.right.drain(ctx).await?;
        let mut table: RowMap<Vec<usize>> = RowMap::default();
        if !self.join.keys.is_empty() {
            for (i, row) in rows.iter().enumerate() {
                ctx.yield_budget.spend().await?;
                let key = keys(&ctx.eval(), self.join.keys.iter().map(|(_, r)| r), row)?;
                if let Some(key) = key {
                    ctx.hold_row(&key)?;
                    table.entry(key).or_default().push(i);
                }
            }
        }
        let matched = vec![false; rows.len()];
        if self.lookup.is_none() {
            self.narrow_left(ctx, &table);
            self.narrow_virtual_left(&table);
        }
        Ok(BuildSide { rows, table, matched })
    }

    /// Restricts a scan on the left side to the keys in the hash table, if the scan locks or the
    /// keys are few.
    fn narrow_left(&mut self, ctx: &ExecCtx<'_>, table: &RowMap<Vec<usize>>) {
        let keeps_left = matches!(self.join.kind, JoinKind::Left | JoinKind::Full);
        let Some(scan) = as_full_scan(&self.left).filter(|_| !keeps_left) else { return };
        let lookup = KeyLookup::new(scan, self.join.keys.iter().map(|(l, _)| l));
        let few = table.len() <= ctx.limits.lookup_keys;
        if let Some(lookup) = lookup
            && (few || scan.lock.is_some())
            && let Op::Scan(op) = &mut self.left
        {
            op.narrow(lookup.spans(scan, table.keys()));
        }
    }

    /// Restricts the virtual tables on the left side to the keys in the hash table.
    fn narrow_virtual_left(&mut self, table: &RowMap<Vec<usize>>) {
        if matches!(self.join.kind, JoinKind::Left | JoinKind::Full) {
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
            || matches!(join.kind, JoinKind::Right | JoinKind::Full)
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

    /// Reads the next left batch, and looks up by key the right rows that may match it.
    async fn look_up(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let Some(rows) = self.left.next(ctx).await? else {
            self.left_done = true;
            return Ok(());
        };
        ctx.release(self.held);
        let before = ctx.memory;
        let mut matches = Vec::new();
        for row in &rows {
            ctx.yield_budget.spend().await?;
            matches.extend(keys(&ctx.eval(), self.join.keys.iter().map(|(l, _)| l), row)?);
        }
        self.right = (self.build)(&self.join.right);
        if let (Op::Scan(op), Some(lookup)) = (&mut self.right, &self.lookup)
            && let Some(scan) = op.as_full_scan()
        {
            op.narrow(lookup.spans(scan, matches.iter()));
        }
        self.built = Some(self.build_hash_table(ctx).await?);
        self.held = ctx.memory.saturating_sub(before);
        self.pending = rows.into_iter();
        Ok(())
    }
}

#[async_trait]
impl Operator for JoinOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        if self.lookup.is_some() && self.pending.len() == 0 {
            self.look_up(ctx).await?;
        }
        if self.left_done {
            return Ok(None);
        }
        if self.built.is_none() {
            self.narrow_virtual_right(ctx).await?;
            self.built = Some(self.build_hash_table(ctx).await?);
        }
        let keeps_left = matches!(self.join.kind, JoinKind::Left | JoinKind::Full);
        let Some(built) = &mut self.built else { return Ok(None) };
        if built.rows.is_empty() && !keeps_left && self.lookup.is_none() {
            self.left_done = true;
            return Ok(None);
        }
        if self.pending.len() == 0
            && self.lookup.is_none()
            && let Some(rows) = self.left.next(ctx).await?
        {
            self.pending = rows.into_iter();
        } else if self.pending.len() == 0 && self.lookup.is_none() {
            self.left_done = true;
            if !matches!(self.join.kind, JoinKind::Right | JoinKind::Full) {
                return Ok(None);
            }
            return unmatched_right_rows(ctx, self.join, built).await.map(Some);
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
            probe(ctx, self.join, right, left, keeps_left, &mut out, self.build).await?;
        }
        Ok(Some(out.rows))
    }

    fn narrow(&mut self, keys: KeyValues) {
        if let Some(column) = keys.column.checked_sub(self.join.left_width) {
            return self.right.narrow(KeyValues { column, ..keys });
        }
        self.is_left_narrowed = true;
        self.left.narrow(keys);
    }
}

/// Returns the column of a join key, if its values can narrow a virtual table in `side`.
fn virtual_key(side: &Plan, key: &Expr) -> Option<usize> {
    key.key_column().filter(|column| side.is_virtual_key(*column))
}

/// Returns the scan if `op` is a full table scan that has not started.
fn as_full_scan<'p>(op: &Op<'p>) -> Option<&'p Scan> {
    if let Op::Scan(op) = op { op.as_full_scan() } else { None }
}

/// Evaluates the join keys of a row. Returns `None` if any is NULL.
fn keys<'e>(
    eval: &EvalCtx<'_>,
    exprs: impl Iterator<Item = &'e Expr>,
    row: &[Datum],
) -> Result<Option<Row>> {
    let mut out = Vec::new();
    for e in exprs {
        let value = e.eval(eval, row)?;
        if value.is_null() {
            return Ok(None);
        }
        out.push(value);
    }
    Ok(Some(out))
}

/// Pads a left row that has no match with NULLs.
pub(super) fn pad_left(join: &Join, mut row: Row) -> Row {
    row.resize(join.left_width + join.right_width, Datum::Null);
    row
}

/// Pads a right row that has no match with NULLs.
pub(super) fn pad_right(join: &Join, row: &[Datum]) -> Row {
    let mut pair = Vec::with_capacity(join.left_width + row.len());
    pair.resize(join.left_width, Datum::Null);
    pair.extend_from_slice(row);
    pair
}

/// Returns the right rows that have no match, padded with NULLs.
async fn unmatched_right_rows(
    ctx: &mut ExecCtx<'_>,
    join: &Join,
    built: &BuildSide,
) -> Result<Vec<Row>> {
    let mut out = Vec::new();
    for (row, matched) in built.rows.iter().zip(&built.matched) {
        ctx.yield_budget.spend().await?;
        if !matched {
            out.push(pad_right(join, row));
        }
    }
    Ok(out)
}

/// Joins a left row with each of `rows` that satisfies the join condition, and marks those in
/// `matched`. If `equal` is given, only the rows at these positions are candidates.
pub(super) async fn probe(
    ctx: &mut ExecCtx<'_>,
    join: &Join,
    (rows, equal, matched): (&[Row], Option<&[usize]>, &mut [bool]),
    left: Row,
    keeps_left: bool,
    out: &mut OutputBatch,
    build: BuildFn,
) -> Result<()> {
    let mut found = false;
    for nth in 0..equal.map_or(rows.len(), <[usize]>::len) {
        ctx.yield_budget.spend().await?;
        let at = equal.map_or(Some(nth), |equal| equal.get(nth).copied());
        let Some((at, right)) = at.and_then(|at| Some((at, rows.get(at)?))) else { break };
        let mut pair = Vec::with_capacity(left.len() + right.len());
        pair.extend_from_slice(&left);
        pair.extend_from_slice(right);
        if let Some(condition) = &join.condition
            && !condition.eval_bool(&ctx.eval(), &pair)?
        {
            continue;
        }
        if let Some((items, condition)) = &join.subquery_filter {
            pair = super::apply::apply(ctx, pair, items, build).await?;
            if !condition.eval_bool(&ctx.eval(), &pair)? {
                continue;
            }
            pair.truncate(join.left_width + join.right_width);
        }
        found = true;
        if let Some(matched) = matched.get_mut(at) {
            *matched = true;
        }
        out.push(pair)?;
    }
    if keeps_left && !found {
        out.push(pad_left(join, left))?;
    }
    Ok(())
}
