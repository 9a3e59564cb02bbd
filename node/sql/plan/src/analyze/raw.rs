//! Expressions that are typed but not yet planned.
//!
//! Aggregates, subqueries and set-returning functions need their own plan operators. Planning
//! replaces each with its operator's output column, and [`lower`] then yields an executable
//! [`Expr`].
//!
//! ```text
//! ast::Expr ─ expr ─▶ Raw ─ aggregate_stage, plan_subqueries, plan_srfs ─▶ Raw ─ lower ─▶ Expr
//! ```

use std::sync::Arc;

use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::{AggCall, Expr, KeyOrder, SortKey, SrfKind, srf_not_allowed};
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use crate::logical::{ColumnId, ColumnSet, Subplan};
use crate::physical::{BlockingFn, Derivation, Frame, SubqueryKind, Window, WindowFunction};

pub(crate) type Raw = Expr<Unplanned>;

/// A subexpression that planning has yet to replace.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Unplanned {
    Set(SrfKind),
    Call(BlockingFn),
    Window(Box<WindowCall>),
    Aggregate(Box<Aggregate>),
    /// `GROUPING(...)`, which is allowed wherever an aggregate is.
    Grouping,
    Subquery(Box<Subquery>),
}

/// An aggregate call. Its operands are the arguments, then the ORDER BY keys, then the FILTER.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Aggregate {
    pub(super) kind: AggKind,
    pub(super) arg_type: SqlType,
    pub(super) result: SqlType,
    pub(super) distinct: bool,
    /// The order of each ORDER BY key.
    pub(super) order: Vec<KeyOrder>,
    pub(super) filtered: bool,
}

impl Aggregate {
    pub(super) fn new(kind: AggKind, arg_type: SqlType, result: SqlType) -> Self {
        Self { kind, arg_type, result, distinct: false, order: Vec::new(), filtered: false }
    }

    pub(super) fn call(self, mut args: Vec<Expr>) -> AggCall {
        let Self { kind, arg_type, result, distinct, order, filtered } = self;
        let filter = args.pop_if(|_| filtered);
        let order_by = split_sort_keys(&mut args, order);
        AggCall { kind, args, arg_type, result, distinct, filter, order_by }
    }
}

/// A call of a window function. Its operands are the arguments, then the keys of PARTITION BY and
/// ORDER BY, then the FILTER.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WindowCall {
    pub(super) function: WindowFunction,
    pub(super) partitioning: usize,
    /// The order of each key.
    pub(super) order: Vec<KeyOrder>,
    pub(super) filtered: bool,
    pub(super) frame: Frame,
}

impl WindowCall {
    pub(super) fn plan(self, mut args: Vec<Expr>) -> Window {
        let Self { function, partitioning, order, filtered, frame } = self;
        let filter = args.pop_if(|_| filtered);
        let keys = split_sort_keys(&mut args, order);
        Window { function, args, filter, keys, partitioning, frame, last_rank: None }
    }
}

/// Removes one sort key from the end of `operands` for each entry of `order`.
fn split_sort_keys(operands: &mut Vec<Expr>, order: Vec<KeyOrder>) -> Vec<SortKey> {
    let keys = operands.split_off(operands.len().saturating_sub(order.len()));
    keys.into_iter().zip(order).map(|(expr, order)| SortKey { expr, order }).collect()
}

/// A subquery. Its operands are the left side of an ANY or ALL comparison.
#[derive(Clone, Debug)]
pub(crate) struct Subquery {
    pub(super) kind: SubqueryKind,
    pub(super) plan: Arc<Subplan>,
    /// Whether the subquery runs for each row, usually because it reads an outer query.
    pub(super) correlated: bool,
    /// The columns that the subquery reads from the nearest outer query.
    pub(super) outer_columns: Vec<ColumnId>,
    /// Whether it calls a function with side effects.
    pub(super) has_effects: bool,
}

impl PartialEq for Subquery {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.plan, &other.plan)
    }
}

/// An expression with its type.
#[derive(Clone, Debug)]
pub(crate) struct Typed {
    pub(crate) expr: Raw,
    pub(crate) spec: TypeSpec,
    pub(crate) collation: Derivation,
}

impl Typed {
    pub(crate) fn new(expr: Raw, ty: SqlType) -> Self {
        Self::of(expr, TypeSpec::plain(ty))
    }

    pub(crate) fn of(expr: Raw, spec: TypeSpec) -> Self {
        Self { expr, spec, collation: Derivation::Default }
    }

    pub(crate) fn ty(&self) -> SqlType {
        self.spec.ty
    }

    /// Retypes a `char(n)` as text. A cast would strip the padding, which patterns must match.
    pub(super) fn keeping_padding(self) -> Self {
        if self.ty() == SqlType::Bpchar {
            Self { spec: TypeSpec::plain(SqlType::Text), ..self }
        } else {
            self
        }
    }
}

pub(super) fn has_aggregate(e: &Raw) -> bool {
    e.has(|it| matches!(it, Unplanned::Aggregate(_) | Unplanned::Grouping))
}

pub(super) fn has_srf(e: &Raw) -> bool {
    e.has(|it| matches!(it, Unplanned::Set(_)))
}

pub(super) fn has_effects(e: &Raw) -> bool {
    e.any(&mut |part| match part {
        Raw::Call(function, _) => function.0.has_effects,
        Raw::Unplanned(Unplanned::Call(_), _) => true,
        Raw::Unplanned(Unplanned::Subquery(sub), _) => sub.has_effects,
        _ => false,
    })
}

/// Whether a copy of an expression could have another value, or would repeat a subquery.
pub(super) fn must_run_once(e: &Raw) -> bool {
    e.is_volatile() || needs_apply(e) || has_effects(e) || has_srf(e)
}

/// Lists the columns that expressions read, also in their subqueries.
pub(super) fn read_columns<'e>(exprs: impl IntoIterator<Item = &'e Raw>) -> ColumnSet {
    let mut read = ColumnSet::new();
    for e in exprs {
        e.any(&mut |part| {
            match part {
                Raw::Column(id) => read.extend([*id]),
                Raw::Unplanned(Unplanned::Subquery(it), _) => {
                    read.extend(it.plan.node.outer_columns());
                }
                _ => {}
            }
            false
        });
    }
    read
}

/// The operands that an expression reads several times, but evaluates once.
#[derive(Default)]
pub(super) struct SharedOperands(Vec<Raw>);

impl SharedOperands {
    /// Returns an expression for the operand that may be copied.
    pub(super) fn add(&mut self, operand: Typed) -> Typed {
        // Nested copies of a large operand would grow exponentially.
        const COPIED_TERMS: usize = 256;
        let mut terms = 0;
        let is_large = operand.expr.any(&mut |_| {
            terms += 1;
            terms > COPIED_TERMS
        });
        if !is_large && !must_run_once(&operand.expr) {
            return operand;
        }
        self.0.push(operand.expr);
        Typed { expr: Raw::Bound(self.0.len() - 1), ..operand }
    }

    /// Completes the expression that reads the operands.
    pub(super) fn around(self, body: Raw) -> Raw {
        if self.0.is_empty() { body } else { Raw::Let { values: self.0, body: Box::new(body) } }
    }
}

/// Whether a subexpression must run once per row, in an Apply operator.
pub(super) fn needs_apply(e: &Raw) -> bool {
    e.has(|it| match it {
        Unplanned::Subquery(sub) => sub.correlated,
        other => matches!(other, Unplanned::Call(_)),
    })
}

/// Converts a planned expression to its executable form. Fails if an unplanned part remains.
pub(super) fn lower(raw: Raw) -> Result<Expr> {
    let one = |raw: Box<Raw>| crdb_value::stack::maybe_grow(|| lower(*raw).map(Box::new));
    Ok(match raw {
        Raw::Const(value) => Expr::Const(value),
        Raw::Column(at) => Expr::Column(at),
        // An id is unique in the statement, so it needs no level.
        Raw::Outer { column, .. } => Expr::Column(column),
        Raw::Bound(at) => Expr::Bound(at),
        Raw::Let { values, body } => Expr::Let { values: lower_all(values)?, body: one(body)? },
        Raw::Param(at) => Expr::Param(at),
        Raw::Slot(at) => Expr::Slot(at),
        Raw::Binary(op, l, r) => Expr::Binary(op, one(l)?, one(r)?),
        Raw::Compare(op, l, r) => Expr::Compare(op, one(l)?, one(r)?),
        Raw::Call(function, args) => Expr::Call(function, lower_all(args)?),
        Raw::And(l, r) => Expr::And(one(l)?, one(r)?),
        Raw::Or(l, r) => Expr::Or(one(l)?, one(r)?),
        Raw::Not(e) => Expr::Not(one(e)?),
        Raw::IsNull(e, negated) => Expr::IsNull(one(e)?, negated),
        Raw::IsBool { expr, value, negated } => Expr::IsBool { expr: one(expr)?, value, negated },
        Raw::Distinct { left, right, negated } => {
            Expr::Distinct { left: one(left)?, right: one(right)?, negated }
        }
        Raw::InList { expr, list, negated } => {
            Expr::InList { expr: one(expr)?, list: lower_all(list)?, negated }
        }
        Raw::InSlot { left, slot, op, all } => {
            Expr::InSlot { left: lower_all(left)?, slot, op, all }
        }
        Raw::Quantified { left, op, array, all } => {
            Expr::Quantified { left: one(left)?, op, array: one(array)?, all }
        }
        Raw::Case { branches, otherwise } => {
            let (whens, thens) = branches.into_iter().unzip();
            let branches = lower_all(whens)?.into_iter().zip(lower_all(thens)?).collect();
            Expr::Case { branches, otherwise: one(otherwise)? }
        }
        Raw::Record(fields, items) => Expr::Record(fields, lower_all(items)?),
        Raw::Coalesce(items) => Expr::Coalesce(lower_all(items)?),
        Raw::Cast { expr, from, to, explicit, semantics } => {
            Expr::Cast { expr: one(expr)?, from, to, explicit, semantics }
        }
        Raw::Array { elem, items } => Expr::Array { elem, items: lower_all(items)? },
        Raw::Subscript(array, index) => Expr::Subscript(one(array)?, one(index)?),
        // Failing here makes the error independent of whether a row reaches the expression.
        Raw::Unplanned(part, _) => return Err(misplaced_error(&part)),
    })
}

pub(super) fn lower_all(list: Vec<Raw>) -> Result<Vec<Expr>> {
    crdb_value::stack::maybe_grow(|| list.into_iter().map(lower).collect())
}

fn misplaced_error(part: &Unplanned) -> SqlError {
    match part {
        Unplanned::Set(_) => srf_not_allowed("this clause"),
        Unplanned::Aggregate(_) | Unplanned::Grouping => {
            SqlError::new(SqlState::GROUPING_ERROR, "aggregate functions are not allowed here")
        }
        Unplanned::Window(_) => {
            SqlError::new(SqlState::WINDOWING_ERROR, "window functions are not allowed here")
        }
        Unplanned::Call(function) => {
            let name = match function {
                BlockingFn::NextValue => "nextval",
                BlockingFn::CurrentValue => "currval",
                BlockingFn::LastValue => "lastval",
                BlockingFn::SetValue => "setval",
                _ => {
                    let feature = "a blocking function, such as pg_sleep(), in this clause";
                    return SqlError::unsupported(feature);
                }
            };
            SqlError::unsupported(format!("{name}() in this clause"))
                .with_hint("Call it in a select list, VALUES, SET, DEFAULT or RETURNING.")
        }
        Unplanned::Subquery(_) => SqlError::unsupported("a subquery in this clause"),
    }
}

pub(super) fn boolean(expr: Raw) -> Typed {
    Typed::new(expr, SqlType::Bool)
}
