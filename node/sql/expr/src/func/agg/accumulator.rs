//! The running state of an aggregate.

use std::cmp::Ordering;

use crdb_value::cast::{int_to_float, round_float4};
use crdb_value::{Datum, Decimal, Interval, Result, Semantics, SqlType as S};

use super::collections;
use super::kind::{AggKind, Hypothetical, Regression};
use super::statistics::Moments;
use crate::EvalCtx;
use crate::func::math::finite;
use crate::func::{bit_string, transcendental};

/// The running state of one aggregate in one group.
#[derive(Clone, Debug)]
pub struct Accumulator {
    kind: AggKind,
    arg: S,
    result: S,
    count: i64,
    int_sum: i128,
    float_sum: f64,
    decimal: Option<Decimal>,
    decimal_squares: Option<Decimal>,
    interval: Interval,
    value: Datum,
    /// The bytes of `string_agg`.
    text: Vec<u8>,
    items: Vec<Datum>,
    moments: Option<Box<Moments>>,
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
            decimal: None,
            decimal_squares: None,
            interval: Interval::default(),
            value: Datum::Null,
            text: Vec::new(),
            moments: None,
            items: Vec::new(),
            largest: Datum::Null.memory(),
        }
    }

    /// Returns the number of bytes by which [`Self::add`] may grow the state.
    pub fn growth(&self, args: &[Datum]) -> usize {
        let value = || args.first().map_or(0, Datum::memory);
        match self.kind {
            kind if kind.collects() => args.iter().map(Datum::memory).sum(),
            AggKind::StringAgg => args.iter().map(|it| bytes_of(it).len()).sum(),
            AggKind::Min(_) | AggKind::Max(_) | AggKind::AnyNotNull => {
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
            kind if kind.collects() => {
                // The fraction of a percentile is the same in all rows.
                self.value = args
                    .get(1)
                    .filter(|_| self.items.is_empty())
                    .map_or_else(|| std::mem::take(&mut self.value), Datum::clone);
                return collections::add(ctx, (kind, self.arg, self.result), &mut self.items, args);
            }
            AggKind::Hypothetical(kind) => {
                self.count += 1;
                self.int_sum +=
                    i128::from(value.as_bool().unwrap_or(kind == Hypothetical::CumeDist));
                return Ok(());
            }
            _ if value.is_null() => return Ok(()),
            AggKind::Regression(_) => {
                let [Datum::Float(y), Datum::Float(x)] = args else { return Ok(()) };
                let moments = self.moments.get_or_insert_default();
                return match self.kind {
                    // A count does not overflow with its values.
                    AggKind::Regression(Regression::Count) => moments.add(0.0, 0.0),
                    _ => moments.add(*x, *y),
                };
            }
            _ => {}
        }
        self.count += 1;
        if self.kind.is_extreme() || self.kind == AggKind::AnyNotNull {
            self.largest = self.largest.max(value.memory());
        }
        self.add_value(value, args)
    }

    /// Adds a row whose first argument `value` is not NULL.
    fn add_value(&mut self, value: &Datum, args: &[Datum]) -> Result<()> {
        match self.kind {
            AggKind::Sum | AggKind::SumReal | AggKind::Avg => self.add_sum(value)?,
            AggKind::StringAgg => {
                let separator = args.get(1).filter(|_| self.count > 1);
                separator.into_iter().chain([value]).for_each(|it| self.text.extend(bytes_of(it)));
            }
            AggKind::StddevSamp | AggKind::StddevPop | AggKind::VarSamp | AggKind::VarPop => {
                self.add_square(value)?;
            }
            AggKind::Count => {}
            _ if self.value.is_null() => self.value = value.clone(),
            AggKind::Min(semantics) if self.order_of(value, semantics).is_ge() => {}
            AggKind::Max(semantics) if self.order_of(value, semantics).is_le() => {}
            AggKind::BoolAnd if value.as_bool() == Some(true) => {}
            AggKind::BoolOr if value.as_bool() != Some(true) => {}
            AggKind::BitAnd => self.combine_bits(value, "AND", |a, b| a & b)?,
            AggKind::BitOr => self.combine_bits(value, "OR", |a, b| a | b)?,
            AggKind::BitXor => self.combine_bits(value, "XOR", |a, b| a ^ b)?,
            _ => self.value = value.clone(),
        }
        Ok(())
    }

    /// Compares a value with the extreme so far. The padding of a `char(n)` does not count.
    fn order_of(&self, value: &Datum, semantics: Semantics) -> Ordering {
        match (value, &self.value) {
            (Datum::Text(new), Datum::Text(old)) if self.arg == S::Bpchar => {
                new.trim_end_matches(' ').cmp(old.trim_end_matches(' '))
            }
            (new, old) => new.compare(old, semantics),
        }
    }

    fn combine_bits(&mut self, value: &Datum, name: &str, f: fn(i64, i64) -> i64) -> Result<()> {
        self.value = match (&self.value, value) {
            (Datum::Int(old), Datum::Int(new)) => Datum::Int(f(*old, *new)),
            (old, new) => bit_string::combined(&[old.clone(), new.clone()], name, f)?,
        };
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
            (kind, _) if kind.collects() => return false,
            (_, Some(Datum::Null)) => {}
            (AggKind::CountRows | AggKind::Count, _) => self.count -= 1,
            (AggKind::Sum | AggKind::Avg, Some(Datum::Int(value))) => {
                self.count -= 1;
                self.int_sum -= i128::from(*value);
            }
            (AggKind::Min(_) | AggKind::Max(_), Some(value)) if *value != self.value => {
                self.count -= 1
            }
            _ => return false,
        }
        true
    }

    fn add_sum(&mut self, value: &Datum) -> Result<()> {
        match value {
            Datum::Int(v) => self.int_sum += i128::from(*v),
            Datum::Float(v) => {
                // A sum starts with its first value, which may be a negative zero.
                let is_first = self.count == 1 && self.kind != AggKind::Avg;
                let sum = if is_first { *v } else { self.float_sum + v };
                let sum = if self.kind == AggKind::SumReal { round_float4(sum) } else { sum };
                self.float_sum = finite(sum, self.float_sum.abs().max(v.abs()))?;
            }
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
                let x = if let Datum::Float(x) = other { *x } else { 0.0 };
                return self.moments.get_or_insert_default().add(x, 0.0);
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
            kind if kind.collects() => {
                collections::finish((kind, self.arg, self.result), self.items, &self.value)?
            }
            AggKind::Hypothetical(kind) => {
                let before = i64::try_from(self.int_sum).unwrap_or(i64::MAX);
                let share = |part: i64, all: i64| {
                    Datum::Float(int_to_float(part) / int_to_float(all.max(1)))
                };
                match kind {
                    Hypothetical::Rank => Datum::Int(before + 1),
                    Hypothetical::PercentRank => share(before, self.count),
                    Hypothetical::CumeDist => share(before + 1, self.count + 1),
                }
            }
            AggKind::Regression(Regression::Count) => {
                Datum::Int(self.moments.map_or(0, |it| it.count))
            }
            AggKind::Regression(kind) => {
                self.moments.and_then(|it| it.statistic(kind)).map_or(Datum::Null, Datum::Float)
            }
            _ if self.count == 0 => Datum::Null,
            AggKind::Sum | AggKind::SumReal => match self.arg {
                S::Int2 | S::Int4 => Datum::Int(
                    i64::try_from(self.int_sum)
                        .map_err(|_| crdb_value::cast::int_overflow(S::Int8))?,
                ),
                S::Int8 => Datum::decimal(Decimal::from(self.int_sum)),
                S::Numeric => Datum::decimal(self.decimal.unwrap_or_else(Decimal::zero)),
                S::Interval => Datum::Interval(self.interval),
                S::Float4 => Datum::Float(round_float4(self.float_sum)),
                _ => Datum::Float(self.float_sum),
            },
            AggKind::Avg => match self.arg {
                S::Interval => Datum::Interval(self.interval.divided(int_to_float(self.count))?),
                S::Float4 | S::Float8 => Datum::Float(self.float_sum / int_to_float(self.count)),
                _ => {
                    let sum = self.decimal.unwrap_or_else(|| Decimal::from(self.int_sum));
                    Datum::decimal(sum.div(&Decimal::from(self.count))?)
                }
            },
            AggKind::StringAgg if self.result == S::Bytea => Datum::Bytes(self.text.into()),
            AggKind::StringAgg => Datum::text(String::from_utf8_lossy(&self.text)),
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
                    Decimal::Finite(d) => transcendental::sqrt(&d.to_big(), scale),
                    other => other,
                }))
            }
            _ => {
                let variance = self.moments.map_or(0.0, |it| it.sxx) / int_to_float(divisor);
                Ok(Datum::Float(if root { variance.sqrt() } else { variance }))
            }
        }
    }
}

fn bytes_of(value: &Datum) -> &[u8] {
    match value {
        Datum::Text(text) => text.as_bytes(),
        Datum::Bytes(bytes) => bytes,
        _ => &[],
    }
}
