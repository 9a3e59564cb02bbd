//! Set-returning functions, such as `generate_series` and `unnest`.

use async_trait::async_trait;
use crdb_sql_expr::func::{json, op, regexp_matches, regexp_split};
use crdb_sql_expr::{Expr, SrfKind};
use crdb_value::{Datum, Decimal, Json, Result, Row, SqlError, SqlState, SqlType};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{Op, Operator};

/// The operator that expands each input row by the results of set-returning functions. A single
/// integer series is streamed, so its length is not limited by memory.
pub(super) struct ProjectSetOp<'p> {
    input: Op<'p>,
    calls: &'p [(SrfKind, Vec<Expr>)],
    /// Input rows that have not been expanded yet.
    rows: std::vec::IntoIter<Row>,
    series: Option<Series>,
}

/// The remainder of an integer series.
struct Series {
    row: Row,
    next: Option<i64>,
    to: i64,
    step: i64,
}

impl<'p> ProjectSetOp<'p> {
    pub(super) fn new(input: Op<'p>, calls: &'p [(SrfKind, Vec<Expr>)]) -> Self {
        Self { input, calls, rows: Vec::new().into_iter(), series: None }
    }
}

#[async_trait]
impl Operator for ProjectSetOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let mut out = OutputBatch::new(ctx);
        while !out.is_full() {
            ctx.yield_budget.spend().await?;
            if let Some(series) = &mut self.series {
                match series.next() {
                    Some(row) => out.push(row)?,
                    None => self.series = None,
                }
            } else if let Some(row) = self.rows.next() {
                match self.calls {
                    [(SrfKind::Series, args)] => self.series = Series::new(ctx, row, args)?,
                    calls => {
                        let before = ctx.memory;
                        for row in project_set(ctx, &row, calls).await? {
                            out.push(row)?;
                        }
                        ctx.memory = before;
                    }
                }
            } else if let Some(rows) = self.input.next(ctx).await? {
                self.rows = rows.into_iter();
            } else {
                break;
            }
        }
        Ok((!out.rows.is_empty()).then_some(out.rows))
    }
}

impl Series {
    /// Starts a series, or returns `None` if an argument is NULL.
    fn new(ctx: &ExecCtx<'_>, row: Row, args: &[Expr]) -> Result<Option<Self>> {
        let args = args.iter().map(|e| e.eval(&ctx.eval(), &row)).collect::<Result<Vec<_>>>()?;
        let (from, to, step) = match args.as_slice() {
            [Datum::Int(from), Datum::Int(to)] => (*from, *to, 1),
            [Datum::Int(_), Datum::Int(_), Datum::Int(0)] => return Err(zero_step_error()),
            [Datum::Int(from), Datum::Int(to), Datum::Int(step)] => (*from, *to, *step),
            _ => return Ok(None),
        };
        Ok(Some(Self { row, next: Some(from), to, step }))
    }

    fn next(&mut self) -> Option<Row> {
        let (to, up) = (self.to, self.step > 0);
        let value = self.next.filter(|v| if up { *v <= to } else { *v >= to })?;
        self.next = value.checked_add(self.step);
        let mut row = Vec::with_capacity(self.row.len() + 1);
        row.extend_from_slice(&self.row);
        row.push(Datum::Int(value));
        Some(row)
    }
}

/// Expands a row by the results of all calls side by side, padding shorter results with NULL.
async fn project_set(
    ctx: &mut ExecCtx<'_>,
    row: &Row,
    calls: &[(SrfKind, Vec<Expr>)],
) -> Result<Vec<Row>> {
    let mut columns = Vec::with_capacity(calls.len());
    for (kind, args) in calls {
        let args = args.iter().map(|e| e.eval(&ctx.eval(), row)).collect::<Result<Vec<Datum>>>()?;
        let values = call(ctx, *kind, &args).await?;
        ctx.reserve_memory(values.len().saturating_mul(size_of::<Datum>()))?;
        columns.push(values);
    }
    let height = columns.iter().map(Vec::len).max().unwrap_or(0);
    let mut columns: Vec<_> = columns.into_iter().map(Vec::into_iter).collect();
    let mut out = Vec::with_capacity(height);
    for _ in 0..height {
        ctx.yield_budget.spend().await?;
        let mut next = Vec::with_capacity(row.len() + columns.len());
        next.extend_from_slice(row);
        next.extend(columns.iter_mut().map(|c| c.next().unwrap_or_default()));
        out.push(next);
    }
    Ok(out)
}

fn zero_step_error() -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "step size cannot equal zero")
}

/// Reserves memory for `count` values before they are built.
fn reserve(ctx: &mut ExecCtx<'_>, count: usize) -> Result<()> {
    ctx.reserve_memory(count.saturating_mul(size_of::<Datum>()))
}

async fn call(ctx: &mut ExecCtx<'_>, kind: SrfKind, args: &[Datum]) -> Result<Vec<Datum>> {
    if args.iter().any(Datum::is_null) {
        return Ok(Vec::new());
    }
    match (kind, args) {
        (SrfKind::Series, [Datum::Int(from), Datum::Int(to), rest @ ..]) => {
            let step = match rest {
                [Datum::Int(step)] => *step,
                _ => 1,
            };
            series(ctx, *from, *to, step).await
        }
        (SrfKind::SeriesNumeric, [Datum::Decimal(from), Datum::Decimal(to), rest @ ..]) => {
            let step = match rest {
                [Datum::Decimal(step)] => step.as_ref().clone(),
                _ => Decimal::from(1i64),
            };
            let zero = Decimal::zero();
            if step == zero {
                return Err(zero_step_error());
            }
            let mut out = Vec::new();
            let mut at = from.as_ref().clone();
            while (step > zero && at <= **to) || (step < zero && at >= **to) {
                ctx.yield_budget.spend().await?;
                reserve(ctx, 4)?;
                out.push(Datum::decimal(at.clone()));
                at = at.add(&step)?;
            }
            Ok(out)
        }
        (SrfKind::SeriesTimestamp | SrfKind::SeriesTimestampTz, [from, to, step]) => {
            series_time(ctx, from, to, step).await
        }
        (SrfKind::Unnest, [Datum::Array(array)]) => Ok(array.items.clone()),
        (SrfKind::Subscripts, [Datum::Array(array), Datum::Int(1)]) => {
            Ok((1..=array.items.len()).map(|i| Datum::Int(i64::try_from(i).unwrap_or(0))).collect())
        }
        (SrfKind::RegexpMatches, _) => regexp_matches(&ctx.eval(), args),
        (SrfKind::RegexpSplit, _) => regexp_split(&ctx.eval(), args),
        (_, [Datum::Json(value)]) => json_members(kind, value),
        _ => Ok(Vec::new()),
    }
}

fn json_members(kind: SrfKind, value: &Json) -> Result<Vec<Datum>> {
    use SrfKind::{JsonElements, JsonElementsText, JsonKeys, JsonValues, JsonValuesText};
    Ok(match (kind, value) {
        (JsonElements, Json::Array(items)) => items.iter().cloned().map(Datum::json).collect(),
        (JsonElementsText, Json::Array(items)) => items.iter().map(json::as_text).collect(),
        (JsonElements | JsonElementsText, _) => return Err(not_json_error("an array")),
        (JsonKeys, Json::Object(map)) => map.keys().map(|key| Datum::text(key.as_str())).collect(),
        (JsonValues, Json::Object(map)) => map.values().cloned().map(Datum::json).collect(),
        (JsonValuesText, Json::Object(map)) => map.values().map(json::as_text).collect(),
        _ => return Err(not_json_error("an object")),
    })
}

fn not_json_error(wanted: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("the JSON value is not {wanted}"))
}

async fn series(ctx: &mut ExecCtx<'_>, from: i64, to: i64, step: i64) -> Result<Vec<Datum>> {
    if step == 0 {
        return Err(zero_step_error());
    }
    let distance = i128::from(to) - i128::from(from);
    let count = distance / i128::from(step) + 1;
    if (distance > 0) != (step > 0) && distance != 0 {
        return Ok(Vec::new());
    }
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    reserve(ctx, count)?;
    let mut out = Vec::with_capacity(count);
    let mut at = Some(from);
    while let Some(value) = at.filter(|v| if step > 0 { *v <= to } else { *v >= to }) {
        ctx.yield_budget.spend().await?;
        out.push(Datum::Int(value));
        at = value.checked_add(step);
    }
    Ok(out)
}

async fn series_time(
    ctx: &mut ExecCtx<'_>,
    from: &Datum,
    to: &Datum,
    step: &Datum,
) -> Result<Vec<Datum>> {
    let Datum::Interval(interval) = step else { return Ok(Vec::new()) };
    let forward = match interval.total_micros() {
        0 => return Err(zero_step_error()),
        n => n > 0,
    };
    let ty = match from {
        Datum::TimestampTz(_) => SqlType::TimestampTz,
        _ => SqlType::Timestamp,
    };
    let plus = op::binary("+", ty, SqlType::Interval)
        .ok_or_else(|| SqlError::internal("there is no operator for timestamp + interval"))?;
    let mut out = Vec::new();
    let mut at = from.clone();
    while if forward { at <= *to } else { at >= *to } {
        ctx.yield_budget.spend().await?;
        reserve(ctx, 1)?;
        out.push(at.clone());
        at = (plus.f)(&ctx.eval(), &at, step)?;
    }
    Ok(out)
}
