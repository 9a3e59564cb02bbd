//! Aggregate functions: overload resolution and accumulators.

use crdb_value::cast::int_to_float;
use crdb_value::{Datum, Decimal, Interval, Json, Result, SqlType as S};

use super::json;
use crate::EvalCtx;

/// An aggregate function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AggKind {
    CountRows,
    Count,
    Sum,
    Avg,
    Min,
    Max,
    BoolAnd,
    BoolOr,
    StringAgg,
    ArrayAgg,
    JsonAgg,
    BitAnd,
    BitOr,
    StddevSamp,
    StddevPop,
    VarSamp,
    VarPop,
    /// Any non-NULL value, for a column that is constant within its group.
    AnyNotNull,
}

/// Whether `name` is an aggregate function.
pub fn is_aggregate(name: &str) -> bool {
    kind_of(name).is_some()
}

fn kind_of(name: &str) -> Option<AggKind> {
    Some(match name {
        "count" => AggKind::Count,
        "sum" => AggKind::Sum,
        "avg" => AggKind::Avg,
        "min" => AggKind::Min,
        "max" => AggKind::Max,
        "bool_and" | "every" => AggKind::BoolAnd,
        "bool_or" => AggKind::BoolOr,
        "string_agg" => AggKind::StringAgg,
        "array_agg" => AggKind::ArrayAgg,
        "jsonb_agg" | "json_agg" => AggKind::JsonAgg,
        "bit_and" => AggKind::BitAnd,
        "bit_or" => AggKind::BitOr,
        "stddev" | "stddev_samp" => AggKind::StddevSamp,
        "stddev_pop" => AggKind::StddevPop,
        "variance" | "var_samp" => AggKind::VarSamp,
        "var_pop" => AggKind::VarPop,
        _ => return None,
    })
}

/// Resolves an aggregate call. Returns its kind, argument types and result type.
pub fn resolve(name: &str, args: &[S]) -> Option<(AggKind, Vec<S>, S)> {
    let kind = kind_of(name)?;
    let arg = match (kind, args) {
        (AggKind::StringAgg, [value, _]) => *value,
        (AggKind::StringAgg, _) => return None,
        (_, [arg]) => *arg,
        _ => return None,
    };
    let known = if arg == S::Unknown { S::Text } else { arg };
    let (takes, result) = match kind {
        AggKind::Count => (known, S::Int8),
        // A sum of integers has the next wider type, so that it does not overflow.
        AggKind::Sum => match arg {
            S::Int2 | S::Int4 => (arg, S::Int8),
            S::Int8 => (arg, S::Numeric),
            S::Numeric | S::Float8 | S::Float4 | S::Interval => (arg, arg),
            _ => return None,
        },
        AggKind::Avg => match arg {
            t if t.is_int() => (arg, S::Numeric),
            S::Numeric | S::Interval => (arg, arg),
            S::Float4 | S::Float8 => (arg, S::Float8),
            _ => return None,
        },
        AggKind::Min | AggKind::Max => match known {
            S::Bool | S::Jsonb | S::Void => return None,
            S::Varchar => (S::Text, S::Text),
            t => (t, t),
        },
        AggKind::BoolAnd | AggKind::BoolOr => match arg {
            S::Bool | S::Unknown => (S::Bool, S::Bool),
            _ => return None,
        },
        AggKind::StringAgg => match arg {
            S::Bytea => return None,
            _ => return Some((kind, vec![S::Text, S::Text], S::Text)),
        },
        AggKind::ArrayAgg => (known, known.array_of()?),
        AggKind::JsonAgg => (known, S::Jsonb),
        AggKind::BitAnd | AggKind::BitOr => {
            if !arg.is_int() {
                return None;
            }
            (arg, arg)
        }
        AggKind::StddevSamp | AggKind::StddevPop | AggKind::VarSamp | AggKind::VarPop => {
            match arg {
                S::Float4 | S::Float8 => (arg, S::Float8),
                t if t.is_number() => (arg, S::Numeric),
                _ => return None,
            }
        }
        AggKind::CountRows | AggKind::AnyNotNull => return None,
    };
    Some((kind, vec![takes], result))
}

/// The running state of one aggregate in one group.
#[derive(Clone, Debug)]
pub struct Accumulator {
    kind: AggKind,
    arg: S,
    result: S,
    count: i64,
    int_sum: i128,
    float_sum: f64,
    squared_deviations: f64,
    decimal: Option<Decimal>,
    decimal_squares: Option<Decimal>,
    interval: Interval,
    value: Datum,
    text: String,
    items: Vec<Datum>,
    /// The size of the largest candidate for `value`.
    largest: usize,
}

/// The state of an aggregate over a part of its input, for [`Accumulator::merge`]. It covers
/// counts, sums of integers and decimals, and the aggregates whose state is one of their inputs.
#[derive(Clone, Debug, PartialEq)]
pub struct PartialState {
    pub count: i64,
    pub(crate) int_sum: i128,
    pub(crate) decimal: Option<Decimal>,
    pub(crate) decimal_squares: Option<Decimal>,
    pub value: Datum,
}

impl Accumulator {
    pub fn new(kind: AggKind, arg: S, result: S) -> Self {
        Self {
            kind,
            arg,
            result,
            count: 0,
            int_sum: 0,
            float_sum: 0.0,
            squared_deviations: 0.0,
            decimal: None,
            decimal_squares: None,
            interval: Interval::default(),
            value: Datum::Null,
            text: String::new(),
            items: Vec::new(),
            largest: Datum::Null.memory(),
        }
    }

    /// Returns the number of bytes by which [`Self::add`] may grow the state.
    pub fn growth(&self, args: &[Datum]) -> usize {
        let value = || args.first().map_or(0, Datum::memory);
        match self.kind {
            AggKind::ArrayAgg | AggKind::JsonAgg => value(),
            AggKind::StringAgg => args.iter().filter_map(Datum::as_str).map(str::len).sum(),
            AggKind::Min | AggKind::Max | AggKind::AnyNotNull => {
                value().saturating_sub(self.largest)
            }
            _ => 0,
        }
    }

    /// Adds one row's arguments.
    pub fn add(&mut self, ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<()> {
        let value = args.first().unwrap_or(&Datum::Null);
        if self.kind == AggKind::CountRows {
            self.count += 1;
            return Ok(());
        }
        match self.kind {
            // These two collect NULLs. All other aggregates skip them.
            AggKind::ArrayAgg => {
                self.items.push(value.clone());
                return Ok(());
            }
            AggKind::JsonAgg => {
                self.items.push(Datum::json(json::to_json(ctx, value)?));
                return Ok(());
            }
            _ if value.is_null() => return Ok(()),
            _ => {}
        }
        self.count += 1;
        if matches!(self.kind, AggKind::Min | AggKind::Max | AggKind::AnyNotNull) {
            self.largest = self.largest.max(value.memory());
        }
        match self.kind {
            AggKind::Sum | AggKind::Avg => self.add_sum(value)?,
            AggKind::Min => {
                if self.value.is_null() || *value < self.value {
                    self.value = value.clone();
                }
            }
            AggKind::Max => {
                if self.value.is_null() || *value > self.value {
                    self.value = value.clone();
                }
            }
            AggKind::BoolAnd | AggKind::BoolOr => {
                let (old, new) = (self.value.as_bool(), value.as_bool() == Some(true));
                self.value = Datum::Bool(match (self.kind, old) {
                    (_, None) => new,
                    (AggKind::BoolAnd, Some(old)) => old && new,
                    (_, Some(old)) => old || new,
                });
            }
            AggKind::StringAgg => {
                if self.count > 1 {
                    let separator = args.get(1).and_then(Datum::as_str).unwrap_or("");
                    self.text.push_str(separator);
                }
                self.text.push_str(value.as_str().unwrap_or(""));
            }
            AggKind::BitAnd | AggKind::BitOr => {
                if let Datum::Int(new) = value {
                    self.value = Datum::Int(match (&self.value, self.kind) {
                        (Datum::Int(old), AggKind::BitAnd) => old & new,
                        (Datum::Int(old), _) => old | new,
                        _ => *new,
                    });
                }
            }
            AggKind::StddevSamp | AggKind::StddevPop | AggKind::VarSamp | AggKind::VarPop => {
                self.add_square(value)?;
            }
            AggKind::AnyNotNull => self.value = value.clone(),
            AggKind::Count | AggKind::CountRows | AggKind::ArrayAgg | AggKind::JsonAgg => {}
        }
        Ok(())
    }

    pub(crate) fn into_partial(self) -> PartialState {
        let Self { count, int_sum, decimal, decimal_squares, value, .. } = self;
        PartialState { count, int_sum, decimal, decimal_squares, value }
    }

    /// Adds the counts and sums of a part of the input. If a single value stands for that part, as
    /// for `min`, returns it instead, for [`Self::add`].
    pub fn merge(&mut self, part: PartialState) -> Result<Option<Datum>> {
        if !part.value.is_null() {
            return Ok(Some(part.value));
        }
        let overflow = || crdb_value::cast::int_overflow(S::Int8);
        self.count = self.count.checked_add(part.count).ok_or_else(overflow)?;
        self.int_sum = self.int_sum.checked_add(part.int_sum).ok_or_else(overflow)?;
        let sums = [&mut self.decimal, &mut self.decimal_squares];
        for (sum, more) in sums.into_iter().zip([part.decimal, part.decimal_squares]) {
            *sum = match (sum.take(), more) {
                (Some(sum), Some(more)) => Some(sum.add(&more)?),
                (sum, more) => sum.or(more),
            };
        }
        Ok(None)
    }

    /// Undoes an earlier [`Self::add`]. Returns false, and changes nothing, if the result would
    /// differ from that of the remaining rows, as for a sum of floats.
    pub fn remove(&mut self, args: &[Datum]) -> bool {
        match (self.kind, args.first()) {
            (AggKind::ArrayAgg | AggKind::JsonAgg, _) => return false,
            (_, Some(Datum::Null)) => {}
            (AggKind::CountRows | AggKind::Count, _) => self.count -= 1,
            (AggKind::Sum | AggKind::Avg, Some(Datum::Int(value))) => {
                self.count -= 1;
                self.int_sum -= i128::from(*value);
            }
            (AggKind::Min | AggKind::Max, Some(value)) if *value != self.value => self.count -= 1,
            _ => return false,
        }
        true
    }

    fn add_sum(&mut self, value: &Datum) -> Result<()> {
        match value {
            Datum::Int(v) => self.int_sum += i128::from(*v),
            Datum::Float(v) => self.float_sum += v,
            Datum::Decimal(v) => {
                self.decimal = Some(match self.decimal.take() {
                    None => v.clone(),
                    Some(sum) => sum.add(v)?,
                });
            }
            Datum::Interval(v) => self.interval = self.interval.checked_add(*v)?,
            _ => {}
        }
        Ok(())
    }

    fn add_square(&mut self, value: &Datum) -> Result<()> {
        let decimal = match value {
            Datum::Int(v) => Decimal::from(*v),
            Datum::Decimal(v) => v.clone(),
            other => {
                let x = datum_as_float(other);
                // The update of Youngs and Cramer (1971). A plain sum of squares cancels when the
                // values lie close together.
                let n = int_to_float(self.count);
                self.float_sum += x;
                let deviation = x * n - self.float_sum;
                self.squared_deviations += deviation * deviation / (n * (n - 1.0)).max(1.0);
                return Ok(());
            }
        };
        let zero = Decimal::zero();
        let squares =
            self.decimal_squares.as_ref().unwrap_or(&zero).add(&decimal.mul(&decimal)?)?;
        self.decimal = Some(self.decimal.as_ref().unwrap_or(&zero).add(&decimal)?);
        self.decimal_squares = Some(squares);
        Ok(())
    }

    /// Returns the aggregate's result for the group.
    pub fn finish(self) -> Result<Datum> {
        Ok(match self.kind {
            AggKind::CountRows | AggKind::Count => Datum::Int(self.count),
            AggKind::ArrayAgg if self.items.is_empty() => Datum::Null,
            AggKind::ArrayAgg => {
                let elem = match self.result {
                    S::Array(elem) => *elem,
                    other => other,
                };
                Datum::array(elem, self.items)
            }
            AggKind::JsonAgg if self.items.is_empty() => Datum::Null,
            AggKind::JsonAgg => {
                let items = self.items.iter().map(|item| json::value_of(item).clone());
                Datum::json(Json::Array(items.collect()).checked()?)
            }
            _ if self.count == 0 => Datum::Null,
            AggKind::Sum => match self.arg {
                S::Int2 | S::Int4 => Datum::Int(
                    i64::try_from(self.int_sum)
                        .map_err(|_| crdb_value::cast::int_overflow(S::Int8))?,
                ),
                S::Int8 => Datum::decimal(Decimal::from(self.int_sum)),
                S::Numeric => Datum::decimal(self.decimal.unwrap_or_else(Decimal::zero)),
                S::Interval => Datum::Interval(self.interval),
                S::Float4 => Datum::Float(crdb_value::cast::round_float4(self.float_sum)),
                _ => Datum::Float(self.float_sum),
            },
            AggKind::Avg => match self.arg {
                S::Interval => Datum::Interval(
                    self.interval.scaled(1.0 / datum_as_float(&Datum::Int(self.count)))?,
                ),
                S::Float4 | S::Float8 => {
                    Datum::Float(self.float_sum / datum_as_float(&Datum::Int(self.count)))
                }
                _ => {
                    let sum = self.decimal.unwrap_or_else(|| Decimal::from(self.int_sum));
                    Datum::decimal(sum.div(&Decimal::from(self.count))?)
                }
            },
            AggKind::StringAgg => Datum::text(self.text),
            AggKind::StddevSamp | AggKind::StddevPop | AggKind::VarSamp | AggKind::VarPop => {
                self.variance()?
            }
            _ => self.value,
        })
    }

    fn variance(self) -> Result<Datum> {
        let sample = matches!(self.kind, AggKind::StddevSamp | AggKind::VarSamp);
        let root = matches!(self.kind, AggKind::StddevSamp | AggKind::StddevPop);
        let divisor = if sample { self.count - 1 } else { self.count };
        if divisor == 0 {
            return Ok(Datum::Null);
        }
        match (self.decimal, self.decimal_squares) {
            (Some(sum), Some(squares)) => {
                let n = Decimal::from(self.count);
                // One division, so the result is rounded once.
                let numerator = squares.mul(&n)?.sub(&sum.mul(&sum)?)?;
                if numerator == Decimal::zero() {
                    return Ok(Datum::decimal(Decimal::zero()));
                }
                let variance = numerator.div(&n.mul(&Decimal::from(divisor))?)?;
                let scale = variance.scale();
                if !root {
                    return Ok(Datum::decimal(variance));
                }
                Ok(Datum::decimal(match variance {
                    Decimal::Finite(d) => {
                        Decimal::from(d.to_big().sqrt().unwrap_or_default()).round(scale)
                    }
                    other => other,
                }))
            }
            _ => {
                let variance = self.squared_deviations / int_to_float(divisor);
                Ok(Datum::Float(if root { variance.sqrt() } else { variance }))
            }
        }
    }
}

/// Converts an integer or float datum to `f64`.
fn datum_as_float(value: &Datum) -> f64 {
    match value {
        Datum::Int(v) => int_to_float(*v),
        Datum::Float(v) => *v,
        _ => 0.0,
    }
}
