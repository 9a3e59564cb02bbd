//! Analysis and planning of subqueries in expressions.
//!
//! An uncorrelated subquery runs once, before the main query, and its result is kept in a *slot*. A
//! correlated subquery runs for each row, in an Apply operator.

use std::sync::Arc;

use crdb_sql_expr::func::op;
use crdb_sql_expr::{CmpOp, Expr, FuncRef};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::effects::{defer_guarded_subqueries, has_effects, sets_variable};
use super::expr::{boolean, comparison};
use super::raw::{Raw, Subquery, Typed, Unplanned, lower, lower_all, needs_apply};
use super::scope::{Clause, OuterQuery, Relation, Scope};
use crate::physical::{
    ApplyItem, ApplyKind, Column, Plan, SlotKind, SlotPlan, SubqueryKind, is_volatile,
};

/// An analyzed subquery, with its references to outer queries.
struct AnalyzedSubquery {
    relation: Relation,
    correlated: bool,
    outer_columns: Vec<usize>,
    /// For a subquery with side effects, an unused number of a [`Plan::Shared`].
    effects_number: Option<usize>,
}

/// The Apply operator that gets the subqueries and blocking calls of an expression.
#[derive(Clone, Copy)]
struct ApplySite {
    /// The number of its input columns.
    width: usize,
    /// Whether the operands of AND and OR can be evaluated again, as guards.
    guards_operands: bool,
}

impl Analyzer<'_> {
    fn nested(
        &mut self,
        scope: &mut Scope,
        query: &ast::Query,
        clause: Clause,
    ) -> Result<AnalyzedSubquery> {
        self.outer_queries.push(OuterQuery {
            scope: std::mem::take(scope),
            correlated: false,
            columns: Vec::new(),
            clause: if self.in_aggregate { Clause::Plain("aggregate functions") } else { clause },
        });
        let in_aggregate = std::mem::take(&mut self.in_aggregate);
        let locked = std::mem::take(&mut self.locked);
        let effects = self.effects;
        let result = self.query(query);
        (self.in_aggregate, self.locked) = (in_aggregate, locked);
        let frame = self
            .outer_queries
            .pop()
            .ok_or_else(|| SqlError::internal("the stack of outer queries is empty"))?;
        *scope = frame.scope;
        let mut relation = result?;
        super::query::resolve_unknown_types(&mut self.params, &mut relation)?;
        let effects_number = (self.effects > effects).then(|| {
            self.shared += 1;
            self.shared
        });
        Ok(AnalyzedSubquery {
            relation,
            correlated: frame.correlated,
            outer_columns: frame.columns,
            effects_number,
        })
    }

    pub(super) fn subquery_expr(
        &mut self,
        scope: &mut Scope,
        e: &ast::Expr,
        clause: Clause,
    ) -> Result<Typed> {
        match e {
            ast::Expr::Exists { query, negated, .. } => {
                let nested = self.nested(scope, query, clause)?;
                let exists = wrap(nested, SubqueryKind::Exists, Vec::new());
                Ok(boolean(if *negated { Raw::Not(Box::new(exists)) } else { exists }))
            }
            ast::Expr::Subquery(query, pos) => {
                let nested = self.nested(scope, query, clause)?;
                let column = single_column(&nested, *pos)?;
                Ok(Typed::new(wrap(nested, SubqueryKind::Scalar, Vec::new()), column))
            }
            ast::Expr::ArraySubquery(query, pos) => {
                let nested = self.nested(scope, query, clause)?;
                let elem = single_column(&nested, *pos)?;
                let array = elem.array_of().ok_or_else(|| {
                    SqlError::unsupported("multi-dimensional arrays").with_position(pos.0)
                })?;
                Ok(Typed::new(wrap(nested, SubqueryKind::Array(elem), Vec::new()), array))
            }
            ast::Expr::InSubquery { expr, query, negated, pos } => {
                let test = self.quantified(scope, expr, CmpOp::Eq, query, false, *pos, clause)?;
                Ok(boolean(if *negated { Raw::Not(Box::new(test)) } else { test }))
            }
            ast::Expr::Quantified(quantified) => self.quantified_expr(scope, quantified, clause),
            _ => Err(SqlError::internal("not a subquery")),
        }
    }

    /// Analyzes a subquery that returns at most one row, and returns an expression for each column.
    pub(super) fn row_subquery(
        &mut self,
        scope: &mut Scope,
        query: &ast::Query,
        clause: Clause,
    ) -> Result<Vec<Typed>> {
        let mut nested = self.nested(scope, query, clause)?;
        let field = |(at, column): (usize, &Column)| {
            let spec = TypeSpec { ty: column.ty, typmod: column.typmod };
            (column.name.clone(), Typed { expr: Raw::Column(at), spec })
        };
        let Typed { expr, spec } =
            self.record(nested.relation.columns.iter().enumerate().map(field).collect())?;
        let input = Box::new(nested.relation.plan);
        nested.relation.plan = Plan::Project { input, exprs: vec![lower(expr)?] };
        let row = Typed { expr: wrap(nested, SubqueryKind::Scalar, Vec::new()), spec };
        Ok(self.fields(row)?.into_iter().map(|(_, field)| field).collect())
    }

    fn quantified_expr(
        &mut self,
        scope: &mut Scope,
        q: &ast::Quantified,
        clause: Clause,
    ) -> Result<Typed> {
        let Some(op) = comparison(&q.op) else { return self.match_patterns(scope, q, clause) };
        match &q.over {
            ast::Quantifier::Query(query) => {
                self.quantified(scope, &q.left, op, query, q.all, q.pos, clause).map(boolean)
            }
            ast::Quantifier::Array(array) => {
                let left = self.expr(scope, &q.left, clause)?;
                let array = self.expr(scope, array, clause)?;
                // An array literal or a `varchar[]` compared with a `char(n)` gets that type, so
                // trailing spaces are ignored.
                let array = match (left.ty(), array.ty()) {
                    (SqlType::Bpchar, SqlType::Unknown | SqlType::Array(SqlType::Varchar)) => {
                        let ty = SqlType::Array(&SqlType::Bpchar);
                        Typed::new(self.coerce_implicit(array, ty)?, ty)
                    }
                    _ => array,
                };
                let not_array = || {
                    SqlError::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        "op ANY/ALL (array) requires array on right side",
                    )
                    .with_position(q.pos.0)
                };
                let elem = match array.ty().vector_as_array() {
                    SqlType::Array(elem) => *elem,
                    SqlType::Unknown => left.ty(),
                    _ => return Err(not_array()),
                };
                let left = self.coerce_to_char(left, elem)?;
                let ty = op::comparison_type(left.ty(), elem).ok_or_else(|| {
                    SqlError::new(
                        SqlState::UNDEFINED_FUNCTION,
                        format!("operator does not exist: {} {} {elem}", left.ty(), op.as_str()),
                    )
                    .with_position(q.pos.0)
                })?;
                let array_ty = ty.array_of().ok_or_else(not_array)?;
                let spec = TypeSpec::plain;
                let context = crdb_value::cast::CastContext::Assignment;
                let left = Box::new(self.coerce(left, spec(ty), context)?);
                let array = Box::new(self.coerce(array, spec(array_ty), context)?);
                Ok(boolean(Raw::Quantified { left, op, array, all: q.all }))
            }
        }
    }

    /// Analyzes `text LIKE ANY (patterns)`, and the other pattern operators with ANY or ALL.
    fn match_patterns(
        &mut self,
        scope: &mut Scope,
        q: &ast::Quantified,
        clause: Clause,
    ) -> Result<Typed> {
        let name = q.op.as_str();
        if op::pattern_op(name).is_none() {
            return Err(SqlError::unsupported(format!("operator {name} with ANY or ALL"))
                .with_position(q.pos.0));
        }
        let text = self.expr(scope, &q.left, clause)?.keeping_padding();
        let patterns = match &q.over {
            ast::Quantifier::Array(array) => self.expr(scope, array, clause)?,
            ast::Quantifier::Query(query) => {
                self.subquery_expr(scope, &ast::Expr::ArraySubquery(query.clone(), q.pos), clause)?
            }
        };
        let args = vec![
            Raw::Const(Datum::text(name)),
            Raw::Const(Datum::Bool(q.all)),
            self.coerce_implicit(text, SqlType::Text)?,
            self.coerce_implicit(patterns, SqlType::Array(&SqlType::Text))?,
        ];
        Ok(boolean(Raw::Call(FuncRef(&op::MATCH_PATTERNS), args)))
    }

    #[expect(clippy::too_many_arguments, reason = "the parts of one syntactic form")]
    fn quantified(
        &mut self,
        scope: &mut Scope,
        left: &ast::Expr,
        op: CmpOp,
        query: &ast::Query,
        all: bool,
        pos: ast::Pos,
        clause: Clause,
    ) -> Result<Raw> {
        let left = match left {
            ast::Expr::Row(items, _) => self.exprs(scope, items, clause)?,
            single => vec![self.expr(scope, single, clause)?],
        };
        let mut nested = self.nested(scope, query, clause)?;
        if nested.relation.columns.len() != left.len() {
            let what = if nested.relation.columns.len() > left.len() { "many" } else { "few" };
            return Err(
                SqlError::syntax(format!("subquery has too {what} columns")).with_position(pos.0)
            );
        }
        let mut left_exprs = Vec::new();
        let mut casts = Vec::new();
        for (i, (l, column)) in left.into_iter().zip(&nested.relation.columns).enumerate() {
            let right = Typed::new(Raw::Column(i), column.ty);
            let (l, r) = self.coerce_for_comparison(l, right, op.as_str(), pos)?;
            left_exprs.push(l);
            casts.push(r);
        }
        let plain = casts.iter().enumerate().all(|(i, e)| *e == Raw::Column(i));
        if !plain {
            let input = Box::new(nested.relation.plan);
            nested.relation.plan = Plan::Project { input, exprs: lower_all(casts)? };
        }
        Ok(wrap(nested, SubqueryKind::Quantified { op, all }, left_exprs))
    }

    /// Plans the subqueries of `exprs`, which read the `width` columns of `plan`. Returns a plan
    /// that appends the correlated results to each row, and the number of appended columns.
    pub(super) fn plan_subqueries(
        &mut self,
        plan: Plan,
        width: usize,
        exprs: &mut [&mut Raw],
    ) -> Result<(Plan, usize)> {
        let (mut items, mut has_set) = (Vec::new(), false);
        for e in exprs.iter_mut() {
            let site = ApplySite { width, guards_operands: !has_set && !is_volatile(e) };
            self.extract(e, site, None, &mut items)?;
            has_set |= sets_variable(e);
        }
        let grown = items.len();
        if grown == 0 {
            return Ok((plan, 0));
        }
        Ok((Plan::Apply { input: Box::new(plan), items }, grown))
    }

    /// Plans an expression of a clause that cannot run correlated subqueries.
    pub(super) fn lower_uncorrelated(&mut self, mut e: Raw, clause: &str) -> Result<Expr> {
        if e.has(|it| matches!(it, Unplanned::Call(_))) {
            return lower(e);
        }
        if needs_apply(&e) {
            return Err(SqlError::unsupported(format!("a correlated subquery in {clause}")));
        }
        self.extract_subqueries(&mut e, 0, &mut Vec::new())?;
        lower(e)
    }

    /// Plans a row of a VALUES list. Outside a subquery it is computed once, so an item that calls
    /// a blocking function can be a slot.
    pub(super) fn lower_values(&mut self, mut row: Vec<Raw>) -> Result<Vec<Expr>> {
        if self.outer_queries.is_empty() && self.effects > 0 {
            defer_guarded_subqueries(&mut row)?;
        }
        let lower_item = |mut e: Raw| {
            if !self.outer_queries.is_empty() || !needs_apply(&e) {
                return self.lower_uncorrelated(e, "VALUES");
            }
            let (input, _) = self.plan_subqueries(Plan::one_row(), 0, &mut [&mut e])?;
            let plan = Arc::new(Plan::Project { input: Box::new(input), exprs: vec![lower(e)?] });
            self.slots.push(SlotPlan { kind: SlotKind::Scalar, plan });
            Ok(Expr::Slot(self.taken_slots + self.slots.len() - 1))
        };
        row.into_iter().map(lower_item).collect()
    }

    pub(super) fn lower_all_uncorrelated(
        &mut self,
        list: Vec<Raw>,
        clause: &str,
    ) -> Result<Vec<Expr>> {
        list.into_iter().map(|e| self.lower_uncorrelated(e, clause)).collect()
    }

    /// Replaces the subqueries of an expression with slots or Apply items.
    pub(super) fn extract_subqueries(
        &mut self,
        e: &mut Raw,
        width: usize,
        items: &mut Vec<ApplyItem>,
    ) -> Result<()> {
        let guards_operands = self.effects > 0 && !is_volatile(e);
        self.extract(e, ApplySite { width, guards_operands }, None, items)
    }

    /// Like [`Self::extract_subqueries`]. The items run only if `when` is true, which preserves the
    /// short-circuiting of CASE, COALESCE, AND and OR.
    fn extract(
        &mut self,
        e: &mut Raw,
        site: ApplySite,
        when: Option<&Raw>,
        items: &mut Vec<ApplyItem>,
    ) -> Result<()> {
        if !e.has(|_| true) {
            return Ok(());
        }
        crdb_value::stack::maybe_grow(|| self.extract_from_children(e, site, when, items))
    }

    fn extract_from_children(
        &mut self,
        e: &mut Raw,
        site: ApplySite,
        when: Option<&Raw>,
        items: &mut Vec<ApplyItem>,
    ) -> Result<()> {
        let mut so_far = when.cloned();
        let is_or = matches!(e, Raw::Or(..));
        match e {
            Raw::And(left, right) | Raw::Or(left, right)
                if site.guards_operands && has_effects(right) =>
            {
                self.extract(left, site, when, items)?;
                if !left.has(|_| true) {
                    let decides = Raw::IsBool { expr: left.clone(), value: is_or, negated: false };
                    so_far = add_guard(so_far, &decides, false);
                }
                return self.extract(right, site, so_far.as_ref(), items);
            }
            Raw::Case { branches, otherwise } => {
                for (condition, then) in branches {
                    self.extract(condition, site, so_far.as_ref(), items)?;
                    let here = add_guard(so_far.clone(), condition, true);
                    self.extract(then, site, here.as_ref(), items)?;
                    so_far = add_guard(so_far, condition, false);
                }
                return self.extract(otherwise, site, so_far.as_ref(), items);
            }
            Raw::Coalesce(list) => {
                for item in list {
                    self.extract(item, site, so_far.as_ref(), items)?;
                    let missing = Raw::IsNull(Box::new(item.clone()), false);
                    so_far = add_guard(so_far, &missing, true);
                }
                return Ok(());
            }
            _ => e.each_child_mut(&mut |part| self.extract(part, site, when, items))?,
        }
        let Raw::Unplanned(part, operands) = e else { return Ok(()) };
        let kind = match part {
            Unplanned::Subquery(sub) if sub.correlated => {
                ApplyKind::Subquery(sub.kind, Arc::clone(&sub.plan))
            }
            Unplanned::Subquery(sub) => {
                *e = self.slot(sub, std::mem::take(operands));
                return Ok(());
            }
            Unplanned::Call(function) => ApplyKind::Call(*function),
            Unplanned::Set(_)
            | Unplanned::Aggregate(_)
            | Unplanned::Grouping
            | Unplanned::Window(_) => return Ok(()),
        };
        let (operands, when) =
            (lower_all(std::mem::take(operands))?, so_far.map(lower).transpose()?);
        let item = ApplyItem { kind, operands, when };
        if !items.last().is_some_and(|last| is_same_scalar(last, &item)) {
            items.push(item);
        }
        *e = Raw::Column(site.width + items.len() - 1);
        Ok(())
    }

    fn slot(&mut self, sub: &Subquery, left: Vec<Raw>) -> Raw {
        let slot = self.taken_slots + self.slots.len();
        // The fields of one row subquery share its single execution.
        if matches!(sub.kind, SubqueryKind::Scalar)
            && self.slots.last().is_some_and(|last| Arc::ptr_eq(&last.plan, &sub.plan))
        {
            return Raw::Slot(slot - 1);
        }
        let plan = Arc::clone(&sub.plan);
        let (kind, expr) = match &sub.kind {
            SubqueryKind::Scalar => (SlotKind::Scalar, Raw::Slot(slot)),
            SubqueryKind::Exists => (SlotKind::Exists, Raw::Slot(slot)),
            SubqueryKind::Array(elem) => (SlotKind::Array(*elem), Raw::Slot(slot)),
            SubqueryKind::Quantified { op, all } => {
                let expr = Raw::InSlot { left, slot, op: *op, all: *all };
                (SlotKind::Rows, expr)
            }
        };
        self.slots.push(SlotPlan { kind, plan });
        expr
    }
}

/// Whether `a` computes the scalar subquery of `b` for every row, as with a row subquery's fields.
fn is_same_scalar(a: &ApplyItem, b: &ApplyItem) -> bool {
    match (&a.kind, &b.kind, &a.when) {
        (ApplyKind::Subquery(SubqueryKind::Scalar, a), ApplyKind::Subquery(_, b), None) => {
            Arc::ptr_eq(a, b)
        }
        _ => false,
    }
}

/// Adds `condition IS [NOT] TRUE` to a guard. A volatile condition is left out, because evaluating
/// it again may give another result.
fn add_guard(so_far: Option<Raw>, condition: &Raw, is_true: bool) -> Option<Raw> {
    if is_volatile(condition) {
        return so_far;
    }
    let expr = Box::new(condition.clone());
    let test = Raw::IsBool { expr, value: true, negated: !is_true };
    Raw::all_of(so_far.into_iter().chain([test]))
}

fn single_column(nested: &AnalyzedSubquery, pos: ast::Pos) -> Result<SqlType> {
    match nested.relation.columns.as_slice() {
        [column] => Ok(column.ty),
        _ => Err(SqlError::syntax("subquery must return only one column").with_position(pos.0)),
    }
}

fn wrap(mut nested: AnalyzedSubquery, kind: SubqueryKind, operands: Vec<Raw>) -> Raw {
    // EXISTS needs no more than one row, and none of its values.
    if let (SubqueryKind::Exists, Plan::Project { exprs, .. }) = (kind, &mut nested.relation.plan) {
        exprs.clear();
    }
    let plan = match kind {
        SubqueryKind::Exists => Plan::Limit {
            input: Box::new(nested.relation.plan),
            limit: Some(Expr::Const(Datum::Int(1))),
            offset: None,
        },
        _ => nested.relation.plan,
    };
    let AnalyzedSubquery { correlated, outer_columns, effects_number, .. } = nested;
    // All copies of the expression share one run, also if some are deferred. The other kinds are
    // never deferred, since they would collect their rows again for each outer row.
    let plan = match (effects_number, kind) {
        (Some(number), SubqueryKind::Scalar | SubqueryKind::Exists) if !correlated => {
            Plan::Shared { number, plan: Arc::new(plan) }
        }
        _ => plan,
    };
    let has_effects = effects_number.is_some();
    let subquery = Subquery { kind, plan: Arc::new(plan), correlated, outer_columns, has_effects };
    Raw::Unplanned(Unplanned::Subquery(Box::new(subquery)), operands)
}
