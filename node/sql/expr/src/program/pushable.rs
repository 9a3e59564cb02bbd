//! The rules for the expressions and aggregates that a scan program may contain.
//!
//! An operation qualifies if it does not read the session, and takes about linear time in the size
//! of its operands, because an evaluation cannot yield. That excludes regular expressions, `repeat`
//! and powers, for example. Whatever reads no column qualifies, since it is sent as a constant.

use std::sync::LazyLock;

use crdb_value::{Semantics, SqlType, TypeSpec};

use crate::func::agg::AggKind;
use crate::func::{Arg, BinaryFn, Builtin, Origin, op, procs, syntax};
use crate::{AggCall, CmpOp, Expr};

/// The maximum depth of an expression, and the maximum number of conjuncts of a filter. Together
/// they stay below the nesting that protobuf decodes.
const DEPTH_MAX: usize = 32;

/// The maximum precision and scale of a cast to `numeric`.
const DIGITS_MAX: i32 = 1000;

const ARITHMETIC: &[&str] = &["+", "-", "*", "/", "//", "%", "&", "|", "#", "<<", ">>"];
const LIKE: &[&str] = &["~~", "~~*", "!~~", "!~~*"];
const MEMBERS: &[&str] = &["->", "->>", "#>", "#>>", "?"];
/// The operators that compare each part of one operand with each part of the other.
const CONTAINMENT: &[&str] = &["@>", "<@", "&&", "?|", "?&"];

const FUNCTION_NAMES: &str = "length char_length character_length octet_length upper lower \
    substring substr left right btrim ltrim rtrim position strpos starts_with split_part abs sign \
    ceil ceiling floor round trunc mod greatest least jsonb_typeof jsonb_array_length jsonb_exists";

/// The functions that a program may call, by their signatures on the wire.
pub(super) static FUNCTIONS: LazyLock<Vec<(String, &'static Builtin)>> = LazyLock::new(|| {
    let is_linear = |function: &&Builtin| match (function.name, function.args) {
        ("substring", [_, Arg::T(SqlType::Text), ..]) => false,
        ("btrim" | "ltrim" | "rtrim" | "round" | "trunc", args) => args.len() == 1,
        _ => true,
    };
    // The other dialects reach most added overloads before an upgrade is finalized, but not these.
    let is_gated =
        |it: &&Builtin| it.origin != Origin::Added || ["lower", "mod"].contains(&it.name);
    let named =
        FUNCTION_NAMES.split_whitespace().flat_map(procs::candidates).copied().filter(is_gated);
    let negations = SqlType::scalars().iter().filter(|ty| ty.is_number());
    let operators = negations.filter_map(|ty| syntax::negation(*ty));
    let all = named.chain(operators).chain([&syntax::LIKE, &syntax::ILIKE, &syntax::BIT_NOT]);
    all.filter(is_linear).map(|function| (signature(function), function)).collect()
});

/// Returns the name of an overload on the wire. Those of 0.2 end in that version.
fn signature(function: &Builtin) -> String {
    let name = |arg: &Arg| match arg {
        Arg::T(ty) => ty.pg_name(),
        Arg::Integer => SqlType::Int8.pg_name(),
        _ => "any",
    };
    let args: Vec<&str> = function.args.iter().map(name).collect();
    let is_new = matches!(function.origin, Origin::Added | Origin::Corrected);
    format!("{}({}){}", function.name, args.join(","), if is_new { " 0.2" } else { "" })
}

/// Returns the signature of a function that a program may call.
pub(super) fn signature_of(function: &Builtin) -> Option<&'static str> {
    let found = FUNCTIONS.iter().find(|(_, known)| std::ptr::eq(*known, function));
    found.map(|(signature, _)| signature.as_str())
}

/// Resolves an operator that a program may contain. Those with PostgreSQL's semantics are sent
/// from `Version::V0_2` on.
pub(super) fn operator(
    name: &str,
    (left, right): (SqlType, SqlType),
    semantics: Semantics,
) -> Option<BinaryFn> {
    if !semantics.is_postgres() {
        return released_operator(name, left, right);
    }
    let found = match CmpOp::named(name) {
        Some(op) => {
            BinaryFn::postgres_order(op, left).filter(|_| left == right && left.is_number())
        }
        None => released_operator(name, left, right).map(BinaryFn::for_postgres),
    };
    found.filter(|it| it.semantics == semantics)
}

fn released_operator(name: &str, left: SqlType, right: SqlType) -> Option<BinaryFn> {
    let find = |names: &[&'static str]| names.iter().copied().find(|known| *known == name);
    let name = match (left, right) {
        _ if left.is_number() && right.is_number() => find(ARITHMETIC),
        (SqlType::Text | SqlType::Bytea, _) => find(LIKE).or(find(&["||"])),
        (SqlType::Jsonb | SqlType::Array(_), _) => find(MEMBERS).or(find(CONTAINMENT)),
        _ => None,
    };
    op::binary(name?, left, right).filter(|op| (op.left, op.right) == (left, right))
}

pub(super) fn is_pushable_cast(from: SqlType, to: TypeSpec) -> bool {
    use SqlType as T;
    let is_text = |ty| matches!(ty, T::Text | T::Varchar | T::Bpchar);
    let is_fitted = |(precision, scale)| precision <= DIGITS_MAX && scale <= DIGITS_MAX;
    let converts = match (from, to.ty) {
        // A short text such as `1e100000` can stand for a huge number.
        (from, T::Numeric) if is_text(from) => false,
        (from, to) if is_text(from) => is_text(to) || to.is_number() || to == T::Bool,
        (from, to) if is_text(to) => from.is_int() || matches!(from, T::Numeric | T::Uuid),
        (T::Date, T::Timestamp) | (T::Timestamp, T::Date) => true,
        (from, to) => {
            (from.is_number() || matches!(from, T::Bool | T::Jsonb))
                && (to.is_number() || to == T::Bool)
        }
    };
    converts && (to.typmod < 0 || to.precision_scale().is_some_and(is_fitted))
}

/// Whether a program may contain an expression.
pub(super) fn is_pushable(expr: &Expr) -> bool {
    is_pushable_within(expr, DEPTH_MAX)
}

/// Like [`is_pushable`], for the conjunction of [`pushable_conjuncts`].
pub(super) fn is_pushable_filter(filter: &Expr) -> bool {
    is_pushable_within(filter, 2 * DEPTH_MAX)
}

fn is_pushable_within(expr: &Expr, depth: usize) -> bool {
    if depth == 0 {
        return false;
    }
    let is_allowed = match expr {
        _ if expr.is_row_independent() => return true,
        Expr::Binary(op, left, right) => {
            // A pattern is compiled once, and containment is linear, if that operand is constant.
            let is_linear = right.is_row_independent()
                || !LIKE.contains(&op.name)
                    && (left.is_row_independent() || !CONTAINMENT.contains(&op.name));
            is_linear && operator(op.name, (op.left, op.right), op.semantics).is_some()
        }
        Expr::Call(function, args) => {
            let has_pattern = matches!(function.0.name, "like" | "ilike");
            signature_of(function.0).is_some()
                && function.1.is_none()
                && (!has_pattern || args.iter().skip(1).all(Expr::is_row_independent))
        }
        Expr::Cast { from, to, semantics, .. } => {
            // The replica makes a plain cast, and so leaves a date beyond the range to the gateway.
            (!semantics.is_postgres() || expr.is_compared_time()) && is_pushable_cast(*from, *to)
        }
        Expr::Column(_)
        | Expr::Compare(..)
        | Expr::And(..)
        | Expr::Or(..)
        | Expr::Not(_)
        | Expr::IsNull(..)
        | Expr::IsBool { .. }
        | Expr::Distinct { .. }
        | Expr::InList { .. }
        | Expr::Quantified { .. }
        | Expr::Case { .. }
        | Expr::Coalesce(_) => true,
        _ => false,
    };
    let mut are_operands_allowed = true;
    if is_allowed {
        expr.each_child(&mut |operand| {
            are_operands_allowed = are_operands_allowed && is_pushable_within(operand, depth - 1);
        });
    }
    is_allowed && are_operands_allowed
}

/// Returns the conjuncts of a filter that a program may check, and whether those are all.
pub fn pushable_conjuncts(filter: &Expr) -> (Vec<&Expr>, bool) {
    let (mut pending, mut pushable, mut is_whole) = (vec![filter], Vec::new(), true);
    while let Some(conjunct) = pending.pop() {
        match conjunct {
            Expr::And(left, right) => pending.extend([&**right, &**left]),
            _ if pushable.len() < DEPTH_MAX && is_pushable(conjunct) => pushable.push(conjunct),
            // A later conjunct must not spare rows the side effects of this one.
            _ if conjunct.is_volatile() => {
                return (pushable, false);
            }
            _ => is_whole = false,
        }
    }
    (pushable, is_whole)
}

/// The grouping keys and the aggregates over a scan's rows.
#[derive(Clone, Copy, Debug)]
pub struct Aggregation<'p> {
    pub groups: &'p [Expr],
    pub aggs: &'p [AggCall],
}

impl Aggregation<'_> {
    /// Whether a program can aggregate parts of the input, with exactly the same final result.
    pub fn is_pushable(&self) -> bool {
        let is_pushable_call = |agg: &AggCall| {
            (agg.distinct || is_mergeable(agg))
                && agg.order_by.is_empty()
                && agg.args.iter().chain(&agg.filter).all(is_pushable)
        };
        self.groups.iter().all(is_pushable) && self.aggs.iter().all(is_pushable_call)
    }

    /// Whether the result does not depend on the order of the rows.
    pub fn is_commutative(&self) -> bool {
        self.aggs.iter().all(is_mergeable)
    }
}

fn is_mergeable(agg: &AggCall) -> bool {
    match agg.kind {
        AggKind::CountRows
        | AggKind::Count
        | AggKind::Min(_)
        | AggKind::Max(_)
        | AggKind::BoolAnd
        | AggKind::BoolOr
        | AggKind::AnyNotNull => true,
        AggKind::BitAnd | AggKind::BitOr => agg.arg_type.is_int(),
        // A sum of floats would change with the boundaries of ranges and responses.
        AggKind::Sum
        | AggKind::Avg
        | AggKind::StddevSamp
        | AggKind::StddevPop
        | AggKind::VarSamp
        | AggKind::VarPop => agg.arg_type.is_int() || agg.arg_type == SqlType::Numeric,
        _ => false,
    }
}
