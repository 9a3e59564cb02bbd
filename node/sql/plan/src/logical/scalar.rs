//! Properties of the expressions of a logical plan, and substitution in them.

use crdb_sql_expr::func::Arg;
use crdb_sql_expr::{CmpOp, Env, EvalCtx, Expr};
use crdb_value::stack::maybe_grow;
use crdb_value::{Datum, SqlType};

use super::node::{ColumnId, ColumnSet, Definition};

/// The maximum number of terms that a substitution adds to an expression. Nested views could
/// otherwise double its size at each level.
const SUBSTITUTED_TERMS: usize = 64;
/// The maximum depth to which substitutions grow an expression.
const SUBSTITUTED_DEPTH: usize = 64;
/// The size up to which a folded constant takes about as much memory as its expression.
const SMALL_CONSTANT_BYTES: usize = 256;

/// Returns the value of a constant expression. One that fails is not folded, so that it fails only
/// if it is evaluated. Nor is a large one, once the `bytes` of those before it are at their limit.
pub(crate) fn folded(e: &Expr, env: &Env, bytes: &mut usize) -> Option<Datum> {
    let value = e.eval(&EvalCtx::new(env), &[]).ok()?;
    if value.memory() > SMALL_CONSTANT_BYTES {
        if *bytes > env.node.limits.folded_bytes {
            return None;
        }
        *bytes += value.memory();
    }
    Some(value)
}

/// Whether the text of a date or a time depends on the clock.
pub(crate) fn is_relative_time(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    ["now", "today", "tomorrow", "yesterday"].iter().any(|it| text.contains(it))
}

fn depth(e: &Expr) -> usize {
    let mut below = 0;
    e.each_child(&mut |part| below = below.max(maybe_grow(|| depth(part))));
    below + 1
}

/// Returns the number of subexpressions.
pub(crate) fn terms<U>(e: &Expr<U>) -> usize {
    let mut count = 0;
    e.any(&mut |_| {
        count += 1;
        false
    });
    count
}

/// Adds the columns that an expression reads to a set.
pub(crate) fn add_columns(e: &Expr, columns: &mut ColumnSet) {
    e.any(&mut |part| {
        if let Expr::Column(id) = part {
            columns.insert(*id);
        }
        false
    });
}

pub(crate) fn columns_of<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> ColumnSet {
    let mut columns = ColumnSet::new();
    exprs.into_iter().for_each(|e| add_columns(e, &mut columns));
    columns
}

/// Whether an expression reads a column that satisfies `is_wanted`.
pub(crate) fn reads(e: &Expr, is_wanted: impl Fn(ColumnId) -> bool) -> bool {
    e.any(&mut |part| matches!(part, Expr::Column(id) if is_wanted(*id)))
}

pub(crate) fn rename(e: &mut Expr, new: &dyn Fn(ColumnId) -> Option<ColumnId>) {
    e.replace(&mut |part| {
        if let Expr::Column(id) = part { new(*id).map(Expr::Column) } else { None }
    });
}

/// Returns the expression that defines a column.
pub(crate) fn definition(definitions: &[Definition], id: ColumnId) -> Option<&Expr> {
    definitions.iter().find(|(defined, _)| *defined == id).map(|(_, e)| e)
}

/// Replaces columns with their definitions. Returns `None` if that would repeat a volatile call or
/// make the expression too large.
pub(crate) fn substitute(e: &Expr, definitions: &[Definition]) -> Option<Expr> {
    let (mut new, mut added, mut is_fit) = (e.clone(), 0, true);
    new.replace(&mut |part| {
        let Expr::Column(id) = part else { return None };
        let value = definition(definitions, *id).filter(|_| is_fit)?;
        let mut terms = 0;
        is_fit = !value.any(&mut |part| {
            terms += 1;
            added + terms > SUBSTITUTED_TERMS || matches!(part, Expr::Call(f, _) if f.0.volatile)
        });
        added += terms - 1;
        is_fit.then(|| value.clone())
    });
    (is_fit && (added == 0 || depth(&new) <= SUBSTITUTED_DEPTH)).then_some(new)
}

/// Reads a condition as `own = other`, where only `own` reads columns that satisfy `is_own` and
/// only `other` those that satisfy `is_other`.
pub(crate) fn equality(
    condition: &Expr,
    is_own: impl Fn(ColumnId) -> bool,
    is_other: impl Fn(ColumnId) -> bool,
) -> Option<(&Expr, &Expr)> {
    let Expr::Compare(CmpOp::Eq, a, b) = condition else { return None };
    let fits = |(own, other): &(&Expr, &Expr)| {
        reads(own, &is_own) && !reads(other, &is_own) && !reads(own, &is_other)
    };
    [(&**a, &**b), (b, a)].into_iter().find(fits).filter(|_| !condition.is_volatile())
}

/// Whether an expression is NULL if all columns that satisfy `is_null` are.
fn is_null_with(e: &Expr, is_null: &dyn Fn(ColumnId) -> bool) -> bool {
    let of = |e: &Expr| maybe_grow(|| is_null_with(e, is_null));
    match e {
        Expr::Column(id) => is_null(*id),
        Expr::Binary(_, a, b) | Expr::Compare(_, a, b) | Expr::Subscript(a, b) => of(a) || of(b),
        Expr::And(a, b) | Expr::Or(a, b) => of(a) && of(b),
        Expr::Not(e) | Expr::Cast { expr: e, .. } | Expr::InList { expr: e, .. } => of(e),
        Expr::Call(function, args) => function.0.strict && args.iter().any(of),
        _ => false,
    }
}

/// Whether a condition is never true if all columns that satisfy `is_null` are NULL.
pub(crate) fn rejects_nulls(condition: &Expr, is_null: &dyn Fn(ColumnId) -> bool) -> bool {
    let rejects = |e: &Expr| maybe_grow(|| rejects_nulls(e, is_null));
    match condition {
        Expr::And(a, b) => rejects(a) || rejects(b),
        Expr::Or(a, b) => rejects(a) && rejects(b),
        Expr::IsBool { expr, value: true, negated: false } => rejects(expr),
        Expr::IsNull(e, true)
        | Expr::IsBool { expr: e, negated: false, .. }
        | Expr::Quantified { left: e, all: false, .. } => is_null_with(e, is_null),
        Expr::InSlot { left, op: CmpOp::Eq, all: false, .. } => {
            left.iter().any(|e| is_null_with(e, is_null))
        }
        e => is_null_with(e, is_null),
    }
}

/// Whether a condition may be tested more or less often than it is written. One that reads the
/// clock may, because no query can rely on the time at which a row is tested.
pub(crate) fn is_repeatable(condition: &Expr) -> bool {
    !condition.any(
        &mut |part| matches!(part, Expr::Call(f, _) if f.0.volatile && f.0.name != "clock_timestamp"),
    )
}

fn depends_only_on_clock(e: &Expr) -> bool {
    !e.any(&mut |part| matches!(part, Expr::Column(_) | Expr::Bound(_))) && is_repeatable(e)
}

/// Whether an operator can neither fail nor have an effect, whatever its operands.
fn is_infallible(e: &Expr) -> bool {
    use SqlType::{Bpchar, Float8, Int2, Int4, Int8, Numeric, Text, Varchar};
    match e {
        Expr::Const(_) | Expr::Column(_) | Expr::Param(_) => true,
        Expr::Compare(..) | Expr::Distinct { .. } | Expr::InList { .. } => true,
        Expr::Binary(op, ..) => op.comparison().is_some(),
        Expr::And(..) | Expr::Or(..) | Expr::Not(_) | Expr::Quantified { .. } => true,
        Expr::IsNull(..) | Expr::IsBool { .. } => true,
        Expr::Cast { from, to, .. } => {
            to.typmod < 0
                && matches!(
                    (from, to.ty),
                    (Int2, Int4)
                        | (Int2 | Int4 | Int8, Int8 | Numeric | Float8)
                        | (Varchar | Bpchar, Text)
                )
        }
        _ => false,
    }
}

/// Whether a condition reveals nothing but its result, and so may be tested on hidden rows. The
/// slots from `first_key_slot` on hold the keys of lookup joins.
///
/// A part that reads no column counts too. Whether it fails would show that it was reached.
pub(crate) fn is_leakproof(e: &Expr, first_key_slot: usize) -> bool {
    !e.any(&mut |part| match part {
        Expr::InSlot { slot, .. } => *slot < first_key_slot,
        part => !is_infallible(part),
    })
}

/// Whether ordinary values of its columns can make an expression fail. Such an expression must not
/// be moved in front of the conditions that guard it.
pub(crate) fn may_fail(e: &Expr) -> bool {
    let is_safe = match e {
        _ if is_infallible(e) => true,
        _ if e.is_row_independent() || depends_only_on_clock(e) => return false,
        Expr::Case { .. } | Expr::Coalesce(_) | Expr::InSlot { .. } => true,
        Expr::Cast { from, to, .. } => {
            use SqlType::{Date, Int2, Int4, Int8, Text, Timestamp, TimestampTz, Uuid};
            matches!(
                (from, to.ty),
                (Date | Timestamp | TimestampTz, Date | Timestamp | TimestampTz)
                    | (Int2 | Int4 | Int8 | Uuid, Text)
            )
        }
        Expr::Call(function, args) if function.0.name == "date_trunc" => {
            matches!(args.as_slice(), [unit, _] if unit.is_row_independent())
        }
        Expr::Binary(op, ..) if op.left == SqlType::Jsonb => {
            matches!(op.name, "->" | "->>" | "@>" | "?")
        }
        Expr::Binary(op, ..) => op.result == SqlType::Numeric && matches!(op.name, "+" | "-" | "*"),
        Expr::Call(function, args) => {
            matches!(function.0.name, "like" | "ilike" | "lower" | "upper")
                && args.iter().skip(1).all(Expr::is_row_independent)
        }
        _ => false,
    };
    let mut fails = !is_safe;
    e.each_child(&mut |part| fails = fails || maybe_grow(|| may_fail(part)));
    fails
}

/// Whether an expression has the same result for values that are equal, as `1.0` and `1.00` are.
pub(crate) fn respects_equality(e: &Expr) -> bool {
    let is_exact = |ty: SqlType| {
        use SqlType::{Array, Float4, Float8, Interval, Jsonb, Numeric, Record};
        !matches!(ty, Numeric | Float4 | Float8 | Interval | Jsonb | Array(_) | Record)
    };
    !e.any(&mut |part| {
        let respects = match part {
            Expr::Cast { from, .. } => is_exact(*from),
            Expr::Binary(op, ..) => {
                op.comparison().is_some() || is_exact(op.left) && is_exact(op.right)
            }
            Expr::Call(function, _) => {
                let args = function.0.args;
                let is_like = matches!(function.0.name, "like" | "ilike");
                is_like
                    || !args.is_empty()
                        && args.iter().all(|it| {
                            *it == Arg::Integer || matches!(it, Arg::T(ty) if is_exact(*ty))
                        })
            }
            _ => true,
        };
        !respects && !part.is_row_independent()
    })
}
