//! Set-returning functions, such as `generate_series` and `unnest`.

use crdb_sql_expr::func::op;
use crdb_sql_expr::{EvalCtx, Expr, SrfKind, eval_all};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_value::{Datum, Decimal, Result, Row, SqlError, SqlState, SqlType};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{NextBatch, Op, Operator};
use super::peek::PeekableOp;

/// The operator that expands each input row by the results of set-returning functions, side by
/// side. Series are streamed, so their length is not limited by memory.
pub(super) struct ProjectSetOp<'p> {
    input: PeekableOp<'p>,
    calls: &'p [(SrfKind, Vec<Expr>)],
    /// The row that is being expanded.
    row: Row,
    /// The remaining results of each call for `row`.
    results: Vec<Results>,
    held: HeldBytes,
}

/// The remaining results of a call.
enum Results {
    List(std::vec::IntoIter<Datum>),
    Series(Series),
}

/// The remainder of a series.
struct Series {
    /// The first value until it is returned, and from then on the last one that was.
    at: Datum,
    has_started: bool,
    to: Datum,
    step: Datum,
    is_rising: bool,
}

impl<'p> ProjectSetOp<'p> {
    pub(super) fn new(input: Op<'p>, calls: &'p [(SrfKind, Vec<Expr>)]) -> Self {
        Self {
            input: PeekableOp::new(input),
            calls,
            row: Row::new(),
            results: Vec::new(),
            held: HeldBytes::default(),
        }
    }

    /// Calls the functions for the next input row. Returns false at the end.
    async fn start_row(&mut self, ctx: &mut ExecCtx<'_>) -> Result<bool> {
        (self.results, self.held) = (Vec::new(), HeldBytes::default());
        let Some(row) = self.input.next(ctx).await? else { return Ok(false) };
        for (kind, args) in self.calls {
            let args: Row = eval_all(args, &ctx.eval(), &row)?;
            let results = call(*kind, &args)?;
            if let Results::List(values) = &results {
                ctx.hold(&mut self.held, size_of_val(values.as_slice()))?;
            }
            self.results.push(results);
        }
        self.row = row;
        Ok(true)
    }

    /// Returns the row with the next result of each call, or NULL for a call that has no more.
    fn expand(&mut self, eval: &EvalCtx<'_>) -> Result<Option<Row>> {
        let (mut row, mut has_result) =
            (Row::with_capacity(self.row.len() + self.results.len()), false);
        row.extend_from_slice(&self.row);
        for results in &mut self.results {
            let value = match results {
                Results::List(values) => values.next(),
                Results::Series(series) => series.next(eval)?,
            };
            if value.is_none() {
                *results = Results::List(Vec::new().into_iter());
            }
            has_result |= value.is_some();
            row.push(value.unwrap_or_default());
        }
        Ok(has_result.then_some(row))
    }
}

impl Operator for ProjectSetOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let mut out = OutputBatch::new(ctx);
            while !out.is_full() {
                ctx.yield_budget.spend().await?;
                match self.expand(&ctx.eval())? {
                    Some(row) => out.push(row)?,
                    None if self.start_row(ctx).await? => {}
                    None => break,
                }
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }
}

impl Series {
    fn new(from: &Datum, to: &Datum, step: Datum) -> Result<Self> {
        for (value, name) in [(from, "start value"), (to, "stop value"), (&step, "step size")] {
            if let Datum::Decimal(value) = value
                && !matches!(value, Decimal::Finite(_))
            {
                let message = format!(
                    "{name} cannot be {}",
                    if *value == Decimal::NaN { "NaN" } else { "infinity" }
                );
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        }
        let sign = match &step {
            Datum::Int(step) => step.cmp(&0),
            Datum::Decimal(step) => step.cmp(&Decimal::zero()),
            Datum::Interval(step) => step.total_micros().cmp(&0),
            _ => return Err(SqlError::internal("the step of a series has an unknown type")),
        };
        if sign.is_eq() {
            return Err(zero_step_error());
        }
        Ok(Self {
            at: from.clone(),
            has_started: false,
            to: to.clone(),
            step,
            is_rising: sign.is_gt(),
        })
    }

    fn next(&mut self, eval: &EvalCtx<'_>) -> Result<Option<Datum>> {
        if std::mem::replace(&mut self.has_started, true) {
            self.at = match (&self.at, &self.step) {
                (Datum::Int(at), Datum::Int(step)) => match at.checked_add(*step) {
                    Some(sum) => Datum::Int(sum),
                    None => return Ok(None),
                },
                (Datum::Decimal(at), Datum::Decimal(step)) => Datum::decimal(at.add(step)?),
                (at, step) => {
                    let ty = if let Datum::TimestampTz(_) = at {
                        SqlType::TimestampTz
                    } else {
                        SqlType::Timestamp
                    };
                    let missing = || SqlError::internal("there is no timestamp + interval");
                    (op::binary("+", ty, SqlType::Interval).ok_or_else(missing)?.f)(eval, at, step)?
                }
            };
        }
        let is_within = if self.is_rising { self.at <= self.to } else { self.at >= self.to };
        Ok(is_within.then(|| self.at.clone()))
    }
}

fn zero_step_error() -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "step size cannot equal zero")
}

fn call(kind: SrfKind, args: &[Datum]) -> Result<Results> {
    use SrfKind::{SeriesNumeric, SeriesTimestamp, SeriesTimestampTz};
    let series = |from, to, step| Series::new(from, to, step).map(Results::Series);
    let values = match (kind, args) {
        _ if args.iter().any(Datum::is_null) => Vec::new(),
        (SrfKind::Series, [from, to]) => return series(from, to, Datum::Int(1)),
        (SeriesNumeric, [from, to]) => {
            return series(from, to, Datum::decimal(Decimal::from(1i64)));
        }
        (
            SrfKind::Series | SeriesNumeric | SeriesTimestamp | SeriesTimestampTz,
            [from, to, step],
        ) => {
            return series(from, to, step.clone());
        }
        (SrfKind::Unnest, [Datum::Array(array)]) => array.items.clone(),
        _ => Vec::new(),
    };
    Ok(Results::List(values.into_iter()))
}
