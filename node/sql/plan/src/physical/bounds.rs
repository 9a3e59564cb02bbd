//! The bounds on an index key that follow from conditions: from comparisons, row comparisons,
//! patterns, and comparisons of a date, a timestamp or a `char(n)` as another type.

use std::collections::BTreeSet;

use crdb_sql_expr::func::{Builtin, superseded_by};
use crdb_sql_expr::{CmpOp, EvalCtx, Expr, FuncRef};
use crdb_value::cast::{cast, to_local};
use crdb_value::{Datum, Decimal, Result, SqlTimestamp, SqlType};

use super::padding::is_stripped;
use super::prefix::required_prefix;

/// The maximum number of OR branches that a row comparison is recognized in.
const BRANCHES: usize = 64;
const DAY_MICROS: i128 = 86_400_000_000;

/// A key column as an expression over the table's row, and whether it is descending.
pub(super) type KeyExpr = (Expr, bool);

/// A bound on consecutive key columns, in the order of the index.
#[derive(Clone, Debug)]
pub(super) struct Bound {
    pub(super) values: Vec<Expr>,
    /// Whether it limits the start of the span, and not its end.
    pub(super) is_start: bool,
    pub(super) is_inclusive: bool,
}

/// Reads a condition as `column op value`, where the value reads no row.
pub(super) fn comparison<'a>(
    condition: &'a Expr,
    is_column: &dyn Fn(&Expr) -> bool,
) -> Option<(CmpOp, &'a Expr)> {
    match condition {
        Expr::Compare(op, left, right) if is_column(left) && right.is_row_independent() => {
            Some((*op, right))
        }
        Expr::Compare(op, left, right) if is_column(right) && left.is_row_independent() => {
            Some((op.swapped(), left))
        }
        _ => None,
    }
}

impl Bound {
    fn new(op: CmpOp, value: Expr, descending: bool) -> Option<Self> {
        let is_low = match op {
            CmpOp::Gt | CmpOp::GtEq => true,
            CmpOp::Lt | CmpOp::LtEq => false,
            CmpOp::Eq | CmpOp::NotEq => return None,
        };
        let is_inclusive = matches!(op, CmpOp::GtEq | CmpOp::LtEq);
        Some(Self { values: vec![value], is_start: is_low != descending, is_inclusive })
    }

    /// Returns the bound that is equivalent to a condition.
    pub(super) fn exact(condition: &Expr, (column, descending): &KeyExpr) -> Option<Self> {
        let (op, value) = comparison(condition, &|e| e == column)?;
        Self::new(op, value.clone(), *descending)
    }

    /// Returns bounds that follow from a condition, which still has to be tested.
    pub(super) fn implied(condition: &Expr, (column, descending): &KeyExpr) -> Vec<Self> {
        let mut bounds = pattern_bounds(condition, column);
        bounds.extend(time_bounds(condition, column));
        bounds.extend(padded_bounds(condition, column));
        bounds.into_iter().filter_map(|(op, value)| Self::new(op, value, *descending)).collect()
    }

    /// Returns the bounds on the first key column that follow from a condition with comparisons in
    /// PostgreSQL's order, if any. If the column is one of their operands, also returns its NaN,
    /// which the bounds do not limit.
    pub(super) fn of_postgres_order(
        condition: &Expr,
        first: &KeyExpr,
    ) -> Option<(Vec<Self>, Option<Datum>)> {
        let is_ordered = |e: &Expr| matches!(e, Expr::Binary(op, ..) if op.comparison().is_some());
        condition.any(&mut |e| is_ordered(e)).then_some(())?;
        let (mut stored, mut nan) = (condition.clone(), None);
        stored.replace(&mut |e| {
            let Expr::Binary(op, a, b) = e else { return None };
            let (comparison, own) = op.comparison().zip(nan_of(op.left))?;
            nan = nan.take().or([a, b].iter().any(|it| ***it == first.0).then_some(own));
            Some(Expr::Compare(comparison, a.clone(), b.clone()))
        });
        let bounds = match stored {
            Expr::Or(..) => Self::of_or(&stored, &[], std::slice::from_ref(first)),
            _ => Vec::from_iter(Self::exact(&stored, first)),
        };
        (!bounds.is_empty()).then_some((bounds, nan))
    }

    /// Returns the bounds that follow from an OR. `others` are further conditions that hold.
    pub(super) fn of_or(condition: &Expr, others: &[Expr], key: &[KeyExpr]) -> Vec<Self> {
        let found = [true, false].map(|it| Self::of_row(condition, others, key, it));
        // A bound that other conditions give alone says nothing about this one.
        let is_new = |bound: &Self| {
            bound.values.len() > 1 || Self::of_row(condition, &[], key, bound.is_start).is_some()
        };
        let widened = key.first().map(|first| Self::of_widened_row(condition, first));
        found.into_iter().flatten().filter(is_new).chain(widened.into_iter().flatten()).collect()
    }

    /// Returns the bounds that follow from an OR whose branches compare a date, a timestamp or a
    /// `char(n)` as another type. The conversion is not exact, so they have no further columns.
    fn of_widened_row(condition: &Expr, first: &KeyExpr) -> Vec<Self> {
        let mut wide = None;
        condition.any(&mut |e| {
            wide = (widened(e, &first.0).is_some() || is_stripped(e, &first.0)).then(|| e.clone());
            wide.is_some()
        });
        let Some(wide) = wide else { return Vec::new() };
        let implied = |(is_low, op)| {
            let value =
                Self::of_row(condition, &[], &[(wide.clone(), false)], is_low)?.values.pop()?;
            Some(Self::implied(&Expr::compare(op, wide.clone(), value), first))
        };
        [(true, CmpOp::GtEq), (false, CmpOp::LtEq)]
            .into_iter()
            .filter_map(implied)
            .flatten()
            .collect()
    }

    /// Returns the bound that follows from an OR which compares several columns in their order, as
    /// in `a > 1 OR (a = 1 AND b > 2)`.
    fn of_row(condition: &Expr, others: &[Expr], key: &[KeyExpr], is_start: bool) -> Option<Self> {
        let plain = others.iter().filter(|it| matches!(it, Expr::Compare(..)));
        // The branches that are still undecided, given the values so far.
        let mut open: Vec<Vec<&Expr>> = vec![[condition].into_iter().chain(plain).collect()];
        let mut bound = Self { values: Vec::new(), is_start, is_inclusive: true };
        for (nth, (column, descending)) in key.iter().enumerate() {
            let passed = |e: &Expr, (column, descending): &KeyExpr, value: &Expr| {
                let strict = if is_start != *descending { CmpOp::Gt } else { CmpOp::Lt };
                comparison(e, &|it| it == column) == Some((strict, value))
            };
            let limit = |e| {
                let (op, value) = comparison(e, &|it| it == column)?;
                let fits = op == CmpOp::Eq
                    || Self::new(op, Expr::Bound(0), *descending)?.is_start == is_start;
                fits.then_some(value)
            };
            open = open.into_iter().flat_map(split_at_or).take(BRANCHES + 1).collect();
            let is_past =
                |e: &&Expr| key.iter().zip(&bound.values).any(|(key, value)| passed(e, key, value));
            if open.len() > BRANCHES {
                break;
            }
            open.retain(|branch| !branch.iter().any(is_past));
            let is_in_all =
                |value: &&Expr| open.iter().all(|it| it.iter().any(|e| limit(e) == Some(*value)));
            let Some(value) =
                open.first().and_then(|it| it.iter().filter_map(|e| limit(e)).find(is_in_all))
            else {
                break;
            };
            bound.values.push(value.clone());
            let own = key.get(nth)?;
            open.retain(|branch| !branch.iter().any(|e| passed(e, own, value)));
            if open.is_empty() {
                bound.is_inclusive = false;
                break;
            }
        }
        (!bound.values.is_empty()).then_some(bound)
    }
}

/// Distributes a list of conjuncts over the branches of its first OR.
fn split_at_or(mut conjuncts: Vec<&Expr>) -> Vec<Vec<&Expr>> {
    let Some(at) = conjuncts.iter().position(|it| matches!(it, Expr::Or(..))) else {
        return vec![conjuncts];
    };
    let branches = conjuncts.remove(at).or_operands().into_iter().take(BRANCHES + 1);
    branches.map(|branch| [branch.and_operands(), conjuncts.clone()].concat()).collect()
}

/// Returns the bounds that follow from a condition such as `column LIKE 'prefix%'`.
fn pattern_bounds(condition: &Expr, column: &Expr) -> Vec<(CmpOp, Expr)> {
    let Some((_, mut prefix)) = required_prefix(condition).filter(|(text, _)| *text == column)
    else {
        return Vec::new();
    };
    let mut bounds = vec![(CmpOp::GtEq, Expr::Const(Datum::text(prefix.as_str())))];
    let Some(last) = prefix.pop() else { return Vec::new() };
    // Strings compare by their UTF-8 bytes, which is the order of code points.
    if let Some(next) = char::from_u32(u32::from(last) + 1) {
        prefix.push(next);
        bounds.push((CmpOp::Lt, Expr::Const(Datum::text(prefix))));
    }
    bounds
}

/// Converts a text to an upper bound on the padded forms of all texts up to it. Padding can only
/// exceed a control character, and `!` follows the space.
static PADDED_BOUND: Builtin = Builtin::new("padded_bound", &[], SqlType::Unknown, |_, args| {
    let [Datum::Text(text)] = args else { return Ok(Datum::Null) };
    Ok(Datum::text(format!("{}!", text.split(|it| it < ' ').next().unwrap_or_default())))
});

/// Returns the bounds that follow from the comparison of a `char(n)` without its padding.
fn padded_bounds(condition: &Expr, column: &Expr) -> Vec<(CmpOp, Expr)> {
    let Some((op, value)) = comparison(condition, &|e| is_stripped(e, column)) else {
        return Vec::new();
    };
    inclusive_bounds(op, |op| match op {
        CmpOp::LtEq => Expr::Call(FuncRef::new(&PADDED_BOUND), vec![value.clone()]),
        _ => value.clone(),
    })
}

/// Returns the `>=` and `<=` that follow from `op`, each with the value that `convert` gives it.
fn inclusive_bounds(op: CmpOp, convert: impl Fn(CmpOp) -> Expr) -> Vec<(CmpOp, Expr)> {
    let ops = match op {
        CmpOp::Eq => &[CmpOp::GtEq, CmpOp::LtEq][..],
        CmpOp::Gt | CmpOp::GtEq => &[CmpOp::GtEq],
        CmpOp::Lt | CmpOp::LtEq => &[CmpOp::LtEq],
        CmpOp::NotEq => &[],
    };
    ops.iter().map(|op| (*op, convert(*op))).collect()
}

/// Returns the local times that can compare as equal to a timestamp, in ascending order. They
/// differ only near a change of the zone's offset.
fn local_times(ctx: &EvalCtx<'_>, value: &Datum) -> Option<[SqlTimestamp; 3]> {
    let time = match value {
        Datum::TimestampTz(time) if !time.is_infinite() => *time,
        Datum::Timestamp(time) | Datum::TimestampTz(time) => return Some([*time; 3]),
        _ => return None,
    };
    let moved = |time: SqlTimestamp, by: i128| SqlTimestamp::unchecked(time.micros() + by);
    let mut times = [-DAY_MICROS, 0, DAY_MICROS]
        .map(|by| moved(to_local(moved(time, by), &ctx.env.format), -by));
    times.sort_unstable();
    Some(times)
}

/// Converts a local time to the value of a date or timestamp column.
fn column_value(ctx: &EvalCtx<'_>, time: SqlTimestamp, is_date: bool) -> Result<Datum> {
    let time = Datum::Timestamp(time);
    match is_date {
        true => cast(&time, SqlType::Timestamp, SqlType::Date, &ctx.env.format),
        false => Ok(time),
    }
}

/// Converts its first argument to a bound on a column: a date if the second is true, and the upper
/// bound if the third is.
static TIME_BOUND: Builtin = Builtin::new("time_bound", &[], SqlType::Unknown, |ctx, args| {
    let [value, Datum::Bool(is_date), Datum::Bool(is_high)] = args else { return Ok(Datum::Null) };
    let Some([earliest, _, latest]) = local_times(ctx, value) else { return Ok(Datum::Null) };
    column_value(ctx, if *is_high { latest } else { earliest }, *is_date)
});

/// Converts an array of timestamps to the values of a column that can equal one of them: dates if
/// the second argument is true.
static TIME_KEYS: Builtin = Builtin::new("time_keys", &[], SqlType::Unknown, |ctx, args| {
    let [Datum::Array(values), Datum::Bool(is_date)] = args else { return Ok(Datum::Null) };
    let times = values.items.iter().filter_map(|it| local_times(ctx, it)).flatten();
    let keys = BTreeSet::from_iter(times).into_iter().map(|it| column_value(ctx, it, *is_date));
    let elem = if *is_date { SqlType::Date } else { SqlType::Timestamp };
    Ok(Datum::array(elem, keys.collect::<Result<_>>()?))
});

/// Returns an array with the values of a date or timestamp `column` that may satisfy its comparison
/// with a list of a wider type, which still has to be tested.
pub(super) fn time_keys(condition: &Expr, column: &Expr) -> Option<Expr> {
    let (is_date, array) = match condition {
        Expr::InList { expr, list, negated: false } => {
            let Expr::Cast { to, .. } = &**expr else { return None };
            (widened(expr, column)?, Expr::Array { elem: to.ty, items: list.clone() })
        }
        Expr::Quantified { left, op: CmpOp::Eq, array, all: false } => {
            (widened(left, column)?, (**array).clone())
        }
        _ => return None,
    };
    let is_date = Expr::Const(Datum::Bool(is_date));
    array.is_row_independent().then(|| Expr::Call(FuncRef::new(&TIME_KEYS), vec![array, is_date]))
}

/// If `e` casts a date or timestamp `column` to a wider type, returns whether it is a date.
fn widened(e: &Expr, column: &Expr) -> Option<bool> {
    match e {
        Expr::Cast { expr, from: from @ (SqlType::Date | SqlType::Timestamp), to, .. }
            if **expr == *column
                && to.typmod < 0
                && matches!(to.ty, SqlType::Timestamp | SqlType::TimestampTz) =>
        {
            Some(*from == SqlType::Date)
        }
        _ => None,
    }
}

/// Returns the bounds that follow from the comparison of a date or a timestamp with a wider type.
fn time_bounds(condition: &Expr, column: &Expr) -> Vec<(CmpOp, Expr)> {
    let widened = |e: &Expr| widened(e, column);
    let Expr::Compare(_, left, right) = condition else { return Vec::new() };
    let Some(((op, value), is_date)) =
        comparison(condition, &|e| widened(e).is_some()).zip(widened(left).or(widened(right)))
    else {
        return Vec::new();
    };
    inclusive_bounds(op, |op| {
        let flags = [is_date, op == CmpOp::LtEq].map(|it| Expr::Const(Datum::Bool(it)));
        Expr::Call(FuncRef::new(&TIME_BOUND), [value.clone()].into_iter().chain(flags).collect())
    })
}

/// Returns the NaN of a type, if it has one.
pub(super) fn nan_of(ty: SqlType) -> Option<Datum> {
    match ty {
        SqlType::Numeric => Some(Datum::Decimal(Decimal::NaN)),
        _ => ty.is_float().then_some(Datum::Float(f64::NAN)),
    }
}

/// Returns the key for `upper(x) = value` in an index that release 0.1-10 built on `upper(x)`. Its
/// function maps more characters, and maps the result of today's as it maps `x`.
pub(super) fn superseded_key(condition: &Expr, column: &Expr) -> Option<Expr> {
    let Expr::Call(old, args) = column else { return None };
    let is_corrected = |e: &Expr| {
        let Expr::Call(new, same) = e else { return false };
        same == args && superseded_by(new.0).is_some_and(|it| std::ptr::eq(it, old.0))
    };
    let (op, value) = comparison(condition, &is_corrected).filter(|_| old.0.name == "upper")?;
    (op == CmpOp::Eq).then(|| Expr::Call(old.clone(), vec![value.clone()]))
}
