//! Evaluation of scalar expressions.

use std::borrow::Cow;
use std::sync::Arc;

use crdb_value::stack::maybe_grow;
use crdb_value::{Datum, Record, Result, SqlError, SqlState, SqlType, cast};

use super::slot_rows::{any_all, compare_rows};
use super::{EvalCtx, Expr, SlotValue};

/// The number of a call's operands between two checks of their size.
const OPERANDS_PER_CHECK: usize = 8;

/// Fails if the operands together exceed the size limit.
fn check_size<'d>(ctx: &EvalCtx<'_>, operands: impl IntoIterator<Item = &'d Datum>) -> Result<()> {
    let max = ctx.env.node.limits.operand_bytes;
    let mut bytes = 0usize;
    for operand in operands {
        bytes = bytes.saturating_add(operand.memory());
    }
    if bytes <= max {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::PROGRAM_LIMIT,
        format!("the operands of an expression exceed the limit of {max} bytes"),
    ))
}

/// Evaluates a list of expressions. Fails as soon as the values that it computes are too large
/// together, which is before any account sees them.
pub fn eval_all(exprs: &[Expr], ctx: &EvalCtx<'_>, row: &[Datum]) -> Result<Vec<Datum>> {
    let (mut values, mut bytes) = (Vec::with_capacity(exprs.len()), 0);
    for e in exprs {
        let value = e.eval(ctx, row)?;
        if !matches!(e, Expr::Column(_) | Expr::Const(_) | Expr::Param(_)) {
            bytes += value.memory();
            ctx.check_computed(bytes)?;
        }
        values.push(value);
    }
    Ok(values)
}

fn checked_record(ctx: &EvalCtx<'_>, record: Record) -> Result<Datum> {
    check_size(ctx, &record.values)?;
    let max = ctx.env.node.limits.record_depth;
    if record.depth() > max {
        return Err(SqlError::new(
            SqlState::PROGRAM_LIMIT,
            format!("records are nested more than {max} deep"),
        ));
    }
    Ok(Datum::Record(Arc::new(record)))
}

fn member<'a>(whole: &'a Datum, index: &Datum) -> Option<&'a Datum> {
    let Datum::Int(index) = index else { return None };
    match whole {
        Datum::Array(array) => array.get(&[*index]),
        Datum::Record(record) => record.values.get(usize::try_from(*index).ok()?.checked_sub(1)?),
        _ => None,
    }
}

#[cold]
fn missing_input_error(what: &str) -> SqlError {
    SqlError::internal(format!("an expression refers to a missing {what}"))
}

/// Converts a three-valued boolean to a datum.
fn bool_to_datum(value: Option<bool>) -> Datum {
    value.map_or(Datum::Null, Datum::Bool)
}

impl Expr {
    /// Evaluates the expression for an input row.
    #[inline]
    pub fn eval(&self, ctx: &EvalCtx<'_>, row: &[Datum]) -> Result<Datum> {
        self.eval_ref(ctx, row).map(Cow::into_owned)
    }

    /// Whether it is a cast by [`cast::time_for_comparison`]. No other cast of a date or a
    /// timestamp records PostgreSQL's semantics.
    pub(crate) fn is_compared_time(&self) -> bool {
        matches!(self, Self::Cast { from, semantics, .. }
            if semantics.is_postgres() && matches!(from.element(), SqlType::Date | SqlType::Timestamp))
    }

    /// Evaluates a condition. NULL counts as false.
    pub fn eval_bool(&self, ctx: &EvalCtx<'_>, row: &[Datum]) -> Result<bool> {
        Ok(self.truth(ctx, row)? == Some(true))
    }

    /// Evaluates a boolean expression, without building a datum for each comparison.
    fn truth(&self, ctx: &EvalCtx<'_>, row: &[Datum]) -> Result<Option<bool>> {
        let (left, right, decisive) = match self {
            Self::Compare(op, left, right) => {
                let compare = |l: &Datum, r: &Datum| {
                    (!l.is_null() && !r.is_null()).then(|| op.is_satisfied_by(l.cmp(r)))
                };
                if let (Self::Column(at), Self::Const(value)) = (&**left, &**right)
                    && let Some(own) = row.get(*at)
                {
                    return Ok(compare(own, value));
                }
                return Ok(compare(&*left.eval_ref(ctx, row)?, &*right.eval_ref(ctx, row)?));
            }
            Self::And(left, right) => (left, right, false),
            Self::Or(left, right) => (left, right, true),
            _ => return Ok(self.eval_ref(ctx, row)?.as_bool()),
        };
        let of = |operand: &Self| match operand {
            Self::And(..) | Self::Or(..) => maybe_grow(|| operand.truth(ctx, row)),
            _ => operand.truth(ctx, row),
        };
        let first = of(left)?;
        if first == Some(decisive) {
            return Ok(first);
        }
        Ok(of(right)?.filter(|second| *second == decisive || first.is_some()))
    }

    /// Evaluates the expression, and borrows constants, columns and parameters instead of cloning
    /// them.
    #[inline]
    pub fn eval_ref<'r>(
        &'r self,
        ctx: &'r EvalCtx<'_>,
        row: &'r [Datum],
    ) -> Result<Cow<'r, Datum>> {
        // Fast path: most operands are constants or columns.
        match self {
            Self::Const(value) => Ok(Cow::Borrowed(value)),
            Self::Column(i) => {
                row.get(*i).map(Cow::Borrowed).ok_or_else(|| missing_input_error("column"))
            }
            _ => self.eval_ref_slow(ctx, row),
        }
    }

    fn eval_ref_slow<'r>(&self, ctx: &'r EvalCtx<'_>, row: &[Datum]) -> Result<Cow<'r, Datum>> {
        Ok(match self {
            Self::Param(i) => {
                Cow::Borrowed(ctx.params.get(*i).ok_or_else(|| missing_input_error("parameter"))?)
            }
            Self::Outer { level, column } => {
                let at = ctx
                    .outer
                    .len()
                    .checked_sub(*level)
                    .ok_or_else(|| missing_input_error("outer row"))?;
                let value = ctx.outer.get(at).and_then(|row| row.get(*column));
                Cow::Borrowed(value.ok_or_else(|| missing_input_error("outer column"))?)
            }
            Self::Slot(i) => match ctx.slots.get(*i) {
                Some(SlotValue::Value(value)) => Cow::Borrowed(value),
                Some(SlotValue::Failed(error)) => return Err(error.clone()),
                _ => return Err(missing_input_error("subquery result")),
            },
            _ => Cow::Owned(maybe_grow(|| self.eval_owned(ctx, row))?),
        })
    }

    fn eval_owned(&self, ctx: &EvalCtx<'_>, row: &[Datum]) -> Result<Datum> {
        Ok(match self {
            Self::Compare(..) | Self::And(..) | Self::Or(..) => {
                bool_to_datum(self.truth(ctx, row)?)
            }
            Self::Binary(op, left, right) => {
                let (l, r) = (left.eval_ref(ctx, row)?, right.eval_ref(ctx, row)?);
                if l.is_null() || r.is_null() {
                    return Ok(Datum::Null);
                }
                check_size(ctx, [l.as_ref(), r.as_ref()])?;
                ctx.in_range((op.f)(ctx, &l, &r)?)?
            }
            Self::Not(expr) => bool_to_datum(expr.eval_ref(ctx, row)?.as_bool().map(|b| !b)),
            Self::IsNull(expr, negated) => {
                Datum::Bool(match expr.eval_ref(ctx, row)?.as_ref() {
                    // Both tests apply to all fields, so a record can fail IS NULL and IS NOT NULL.
                    // A query's own tests of a composite value are calls, and the planner's ask
                    // about the value as a whole.
                    Datum::Record(record) if record.composite == 0 => {
                        record.values.iter().all(|it| it.is_null() != *negated)
                    }
                    value => value.is_null() != *negated,
                })
            }
            Self::IsBool { expr, value, negated } => {
                Datum::Bool((expr.eval_ref(ctx, row)?.as_bool() == Some(*value)) != *negated)
            }
            Self::Distinct { left, right, negated } => {
                let (l, r) = (left.eval_ref(ctx, row)?, right.eval_ref(ctx, row)?);
                Datum::Bool((l != r) != *negated)
            }
            Self::Call(..) => ctx.in_range(self.call(ctx, row)?)?,
            Self::Case { branches, otherwise } => {
                for (when, then) in branches {
                    if when.eval_bool(ctx, row)? {
                        return then.eval(ctx, row);
                    }
                }
                otherwise.eval(ctx, row)?
            }
            Self::Coalesce(items) => {
                for item in items {
                    let value = item.eval_ref(ctx, row)?;
                    if !value.is_null() {
                        return Ok(value.into_owned());
                    }
                }
                Datum::Null
            }
            Self::Cast { expr, to, .. } if self.is_compared_time() => {
                cast::time_for_comparison(&*expr.eval_ref(ctx, row)?, to.ty, &ctx.env.format)?
            }
            Self::Cast { expr, from, to, explicit, semantics } => {
                let format = match cast::depends_on_semantics(*from, to.ty) {
                    true => ctx.env.format.under(*semantics),
                    false => Cow::Borrowed(&ctx.env.format),
                };
                cast::cast_to_spec(&*expr.eval_ref(ctx, row)?, (*from, *to), *explicit, &format)?
            }
            Self::Array { elem, items } => {
                let items = eval_all(items, ctx, row)?;
                check_size(ctx, &items)?;
                Datum::array(*elem, items)
            }
            _ => return self.eval_uncommon(ctx, row),
        })
    }

    fn eval_uncommon(&self, ctx: &EvalCtx<'_>, row: &[Datum]) -> Result<Datum> {
        Ok(match self {
            Self::InList { expr, list, negated } => {
                let value = expr.eval_ref(ctx, row)?;
                if value.is_null() {
                    return Ok(Datum::Null);
                }
                let mut unknown = false;
                for item in list {
                    let item = item.eval_ref(ctx, row)?;
                    if item.is_null() {
                        unknown = true;
                    } else if *item == *value {
                        return Ok(Datum::Bool(!*negated));
                    }
                }
                if unknown { Datum::Null } else { Datum::Bool(*negated) }
            }
            Self::InSlot { left, slot, op, all } => {
                let rows = ctx.slot_rows(*slot)?;
                let left = eval_all(left, ctx, row)?;
                bool_to_datum(rows.compare(*op, *all, &left)?)
            }
            Self::Quantified { left, op, array, all } => {
                let left = left.eval_ref(ctx, row)?;
                let array = array.eval_ref(ctx, row)?;
                match array.as_ref() {
                    Datum::Array(array) => bool_to_datum(any_all(
                        *all,
                        array.items.iter().map(|item| {
                            compare_rows(
                                *op,
                                std::slice::from_ref(&*left),
                                std::slice::from_ref(item),
                            )
                        }),
                    )),
                    _ => Datum::Null,
                }
            }
            Self::Subscript(whole, index) => {
                member(whole.eval_ref(ctx, row)?.as_ref(), index.eval_ref(ctx, row)?.as_ref())
                    .cloned()
                    .unwrap_or_default()
            }
            Self::Record(fields, items) => {
                let values = eval_all(items, ctx, row)?;
                checked_record(ctx, Record { composite: 0, fields: Arc::clone(fields), values })?
            }
            Self::Let { values, body } => {
                let bound = eval_all(values, ctx, row)?;
                body.eval(&EvalCtx { bound: &bound, ..*ctx }, row)?
            }
            Self::Bound(at) => {
                ctx.bound.get(*at).cloned().ok_or_else(|| missing_input_error("bound value"))?
            }
            _ => return Err(SqlError::internal("this kind of expression cannot be evaluated")),
        })
    }

    fn call(&self, ctx: &EvalCtx<'_>, row: &[Datum]) -> Result<Datum> {
        let Self::Call(func, args) = self else {
            return Err(SqlError::internal("not a call"));
        };
        let mut values = Vec::with_capacity(args.len());
        let mut bytes = 0;
        for arg in args {
            let value = arg.eval(ctx, row)?;
            if func.0.strict && value.is_null() {
                return Ok(Datum::Null);
            }
            // A variadic call must not compute all its operands before it fails.
            if values.len() % OPERANDS_PER_CHECK == OPERANDS_PER_CHECK - 1 {
                let recent = values.iter().rev().take(OPERANDS_PER_CHECK);
                bytes += recent.map(Datum::memory).sum::<usize>();
                ctx.check_computed(bytes)?;
            }
            values.push(value);
        }
        check_size(ctx, &values)?;
        match &func.1 {
            None => (func.0.f)(ctx, &values),
            Some(binding) => (func.0.f)(&EvalCtx { binding, ..*ctx }, &values),
        }
    }
}

/// Returns the error for a set-returning function where a single value is required.
pub fn srf_not_allowed(place: &str) -> SqlError {
    let message = format!("set-returning functions are not allowed in {place}");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}
