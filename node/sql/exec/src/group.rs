//! The states of aggregates, for both streaming and hash aggregation.
//!
//! Most aggregates have a state of fixed size. The others grow with their input: those that collect
//! values, and those with DISTINCT or ORDER BY. When such a state has no room to grow, its further
//! input is deferred: sorted by group, and added when the group is finished.
//!
//! A row from a scan may bring the states of further rows of its group, which a replica has
//! aggregated (see [`crdb_sql_expr::program`]).

use crdb_sql_expr::func::agg::Accumulator;
use crdb_sql_expr::program::take_partial;
use crdb_sql_expr::{AggCall, EvalCtx, Expr, row_memory};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_value::{Datum, Result, Row, RowSet};

use super::ExecCtx;
use super::hash_filter::{HashFilter, Keep};
use super::spill::{OrderedEntries, Sorter};

/// The states of the aggregates in one group.
pub(super) struct Group {
    /// The position under which the input of its first aggregate is deferred.
    first_position: u64,
    states: Vec<State>,
    /// The bytes reserved for the group, apart from those that its states have `buffered`.
    bytes: usize,
}

/// The state of one aggregate in one group.
struct State {
    accumulator: Accumulator,
    /// For DISTINCT without ORDER BY, the arguments that were accumulated.
    seen: Option<RowSet>,
    /// For ORDER BY, the input rows, of which none is accumulated before the end.
    ordered: Vec<Row>,
    /// The bytes reserved for `seen` and `ordered`.
    buffered: usize,
    is_deferred: bool,
}

/// Computes aggregates for groups, which must be finished in the order of their creation, and only
/// after all of them have their rows.
pub(super) struct Aggregator<'p> {
    aggs: &'p [AggCall],
    /// Whether it has one group at a time, whose collected values have to fit in any case.
    is_streaming: bool,
    /// The column in which the input rows have partial states, if any.
    pub(super) states_column: Option<usize>,
    held: HeldBytes,
    next_position: u64,
    /// The deferred input: whole rows for aggregates with ORDER BY, and else arguments.
    deferring: Option<Sorter<'p>>,
    deferred: OrderedEntries<'p>,
}

impl<'p> Aggregator<'p> {
    pub(super) fn new(aggs: &'p [AggCall], is_streaming: bool) -> Self {
        Self {
            aggs,
            is_streaming,
            states_column: None,
            held: HeldBytes::default(),
            next_position: 0,
            deferring: None,
            deferred: OrderedEntries::default(),
        }
    }

    /// Creates a group without reserving memory for it.
    pub(super) fn new_group(&mut self) -> Group {
        let state = |agg: &AggCall| State {
            accumulator: Accumulator::new(agg.kind, agg.arg_type, agg.result),
            seen: (agg.distinct && agg.order_by.is_empty()).then(RowSet::default),
            ordered: Vec::new(),
            buffered: 0,
            is_deferred: false,
        };
        let first_position = self.next_position;
        self.next_position += self.aggs.len() as u64;
        Group { first_position, states: self.aggs.iter().map(state).collect(), bytes: 0 }
    }

    /// Creates a group if there is room for it and for `extra` bytes.
    pub(super) fn try_new_group(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        extra: usize,
    ) -> Result<Option<Group>> {
        let bytes = extra + size_of::<Group>() + self.aggs.len() * size_of::<State>();
        Ok(ctx.try_hold(&mut self.held, bytes)?.then(|| Group { bytes, ..self.new_group() }))
    }

    /// Adds an input row to a group.
    pub(super) async fn add(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        group: &mut Group,
        row: &Row,
    ) -> Result<()> {
        let states = self.aggs.iter().zip(&mut group.states);
        for (position, (agg, state)) in (group.first_position..).zip(states) {
            if let Some(input) = self.add_to_state(ctx, agg, state, &mut group.bytes, row)? {
                self.defer(ctx, state, position, input).await?;
            }
        }
        match self.states_column.and_then(|column| row.get(column)) {
            Some(Datum::Bytes(partials)) => Box::pin(self.merge(ctx, group, partials)).await,
            _ => Ok(()),
        }
    }

    /// Adds encoded partial states to a group: one for each aggregate without DISTINCT.
    async fn merge(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        group: &mut Group,
        mut partials: &[u8],
    ) -> Result<()> {
        let states = (group.first_position..).zip(self.aggs.iter().zip(&mut group.states));
        for (position, (_, state)) in states.filter(|(_, (agg, _))| !agg.distinct) {
            let Some(value) = state.accumulator.merge(take_partial(&mut partials)?)? else {
                continue;
            };
            if let Some(input) = self.add_arguments(ctx, state, &mut group.bytes, &[value])? {
                self.defer(ctx, state, position, input).await?;
            }
        }
        Ok(())
    }

    async fn defer(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        state: &mut State,
        position: u64,
        input: Row,
    ) -> Result<()> {
        state.is_deferred = true;
        let sorter = self.deferring.get_or_insert_with(|| Sorter::new(&[], None));
        sorter.push(ctx, position, input).await
    }

    /// Adds a row to one aggregate, or returns the input that has to be deferred.
    fn add_to_state(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        agg: &AggCall,
        state: &mut State,
        group_bytes: &mut usize,
        row: &Row,
    ) -> Result<Option<Row>> {
        if let Some(filter) = &agg.filter
            && !filter.eval_bool(&ctx.eval(), row)?
        {
            return Ok(None);
        }
        if !agg.order_by.is_empty() {
            let bytes = row_memory(row);
            if state.is_deferred || !ctx.try_hold(&mut self.held, bytes)? {
                return Ok(Some(row.clone()));
            }
            state.buffered += bytes;
            state.ordered.push(row.clone());
            return Ok(None);
        }
        let (only, several);
        let args = match agg.args.as_slice() {
            [] => &[],
            [Expr::Column(column)] if *column < row.len() => {
                row.get(*column..=*column).unwrap_or_default()
            }
            [expr] => {
                only = expr.eval(&ctx.eval(), row)?;
                std::slice::from_ref(&only)
            }
            _ => {
                several = arguments(&ctx.eval(), agg, row)?;
                several.as_slice()
            }
        };
        self.add_arguments(ctx, state, group_bytes, args)
    }

    /// Adds one row's arguments to an aggregate, or returns them if they have to be deferred.
    #[inline]
    fn add_arguments(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        state: &mut State,
        group_bytes: &mut usize,
        args: &[Datum],
    ) -> Result<Option<Row>> {
        let buffered = match &state.seen {
            Some(seen) if seen.contains(args) => return Ok(None),
            Some(_) => row_memory(args) + size_of::<usize>(),
            None => 0,
        };
        let growth = state.accumulator.growth(args);
        if state.is_deferred {
            return Ok(Some(args.to_vec()));
        } else if self.is_streaming && buffered == 0 && growth > 0 {
            ctx.hold(&mut self.held, growth)?;
        } else if buffered + growth > 0 && !ctx.try_hold(&mut self.held, buffered + growth)? {
            return Ok(Some(args.to_vec()));
        }
        *group_bytes += growth;
        state.buffered += buffered;
        if let Some(seen) = &mut state.seen {
            seen.insert(args.to_vec());
        }
        state.accumulator.add(&ctx.eval(), args)?;
        Ok(None)
    }

    /// Builds the output row of a group: its key followed by its aggregates.
    pub(super) async fn finish(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        mut key: Row,
        group: Group,
    ) -> Result<Row> {
        key.reserve_exact(self.aggs.len());
        let states = self.aggs.iter().zip(group.states);
        for (position, (agg, mut state)) in (group.first_position..).zip(states) {
            state.seen = None;
            self.held.shrink(state.buffered);
            let result = match state.is_deferred || !state.ordered.is_empty() {
                true => Box::pin(self.finish_buffered(ctx, agg, state, position)).await?,
                false => state.accumulator.finish()?,
            };
            key.push(ctx.eval().in_range(result)?);
        }
        self.held.shrink(group.bytes);
        Ok(key)
    }

    /// Finishes an aggregate, first feeding it the input that was buffered or deferred.
    async fn finish_buffered(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        agg: &'p AggCall,
        state: State,
        position: u64,
    ) -> Result<Datum> {
        if let Some(sorter) = self.deferring.take() {
            self.deferred = sorter.finish(ctx).await?;
        }
        let mut feed = Feed {
            accumulator: state.accumulator,
            distinct: agg.distinct.then(|| HashFilter::new(Keep::New, None)),
            held: HeldBytes::default(),
        };
        if agg.order_by.is_empty() {
            while let Some(args) = self.next_deferred(ctx, position).await? {
                feed.add(ctx, args).await?;
            }
            return feed.finish(ctx).await;
        }
        let mut sorter = Sorter::new(&agg.order_by, None);
        for row in state.ordered {
            sorter.push(ctx, 0, row).await?;
        }
        while let Some(row) = self.next_deferred(ctx, position).await? {
            sorter.push(ctx, 0, row).await?;
        }
        let mut sorted = sorter.finish(ctx).await?;
        while let Some(entry) = sorted.next(ctx).await? {
            let args = arguments(&ctx.eval(), agg, &entry.row)?;
            feed.add(ctx, args).await?;
        }
        feed.finish(ctx).await
    }

    async fn next_deferred(&mut self, ctx: &mut ExecCtx<'_>, position: u64) -> Result<Option<Row>> {
        if self.deferred.next_position().is_some_and(|next| next != position) {
            return Ok(None);
        }
        Ok(self.deferred.next(ctx).await?.map(|entry| entry.row))
    }
}

/// An accumulator that receives the rest of its arguments, without duplicates if it is DISTINCT.
struct Feed<'p> {
    accumulator: Accumulator,
    distinct: Option<HashFilter<'p>>,
    held: HeldBytes,
}

impl Feed<'_> {
    async fn add(&mut self, ctx: &mut ExecCtx<'_>, args: Row) -> Result<()> {
        let args = match &mut self.distinct {
            Some(filter) => filter.offer(ctx, args).await?,
            None => Some(args),
        };
        args.map_or(Ok(()), |args| self.accumulate(ctx, &args))
    }

    fn accumulate(&mut self, ctx: &mut ExecCtx<'_>, args: &[Datum]) -> Result<()> {
        ctx.hold(&mut self.held, self.accumulator.growth(args))?;
        self.accumulator.add(&ctx.eval(), args)
    }

    async fn finish(mut self, ctx: &mut ExecCtx<'_>) -> Result<Datum> {
        if let Some(filter) = self.distinct.take() {
            let mut spilled = filter.finish(ctx).await?;
            while let Some(entry) = spilled.next(ctx).await? {
                self.accumulate(ctx, &entry.row)?;
            }
        }
        self.accumulator.finish()
    }
}

fn arguments(eval: &EvalCtx<'_>, agg: &AggCall, row: &[Datum]) -> Result<Row> {
    agg.args.iter().map(|e| e.eval(eval, row)).collect()
}
