//! The extraction of subqueries and blocking calls from expressions.
//!
//! An uncorrelated subquery runs once, before the main query, and its result is kept in a *slot*.
//! The others become the *items* of an Apply operator, and run for each row. An item in a branch of
//! CASE, COALESCE, AND or OR gets a guard, so that it runs only if its value is needed.

use std::sync::Arc;

use crdb_sql_expr::Expr;
use crdb_value::stack::maybe_grow;
use crdb_value::{Datum, Result, SqlError};

use super::Analyzer;
use super::effects::{defer_guarded_subqueries, sets_variable};
use super::raw::{Raw, Subquery, Unplanned, has_effects, lower, lower_all, needs_apply};
use crate::logical::{ColumnId, Item, ItemKind, Node, Op, Slot, Subplan};
use crate::physical::{SlotKind, SubqueryKind};
use crate::rewrite::cannot_fail;

/// The items of one Apply operator so far.
#[derive(Default)]
struct Items {
    items: Vec<Item>,
    /// The scalar subqueries without a guard that have copies, as the fields of a row do, and their
    /// values.
    scalars: Vec<(Arc<Subplan>, Raw)>,
    /// Whether an earlier expression calls `set_config`. Items are evaluated before their list, so
    /// a guard would read the old value.
    follows_set: bool,
}

/// Adds `condition IS [NOT] TRUE` to a guard.
fn add_guard(so_far: Option<Raw>, condition: &Raw, is_true: bool) -> Option<Raw> {
    let test = Raw::IsBool { expr: Box::new(condition.clone()), value: true, negated: !is_true };
    // Nothing behind such a condition is an item, so the guard is not used.
    let is_usable =
        !condition.is_volatile() && !condition.any(&mut |it| matches!(it, Raw::Unplanned(..)));
    Raw::all_of(so_far.into_iter().chain(is_usable.then_some(test)))
}

/// Whether an expression has a correlated subquery that may fail for some rows.
fn has_fallible_item(e: &Raw) -> bool {
    e.any(&mut |part| match part {
        Raw::Unplanned(Unplanned::Subquery(sub), _) => {
            sub.correlated && !cannot_fail(&sub.plan.node)
        }
        _ => false,
    })
}

/// Puts values in the place of the references to the nearest `Let`.
fn unbind(body: &mut Raw, values: &[Raw]) {
    body.replace(&mut |part| match part {
        Raw::Bound(at) => values.get(*at).cloned(),
        Raw::Let { .. } => Some(part.clone()),
        _ => None,
    });
}

impl Analyzer<'_> {
    /// Adds the items of `exprs` to a plan, and replaces each with its column.
    pub(super) fn plan_subqueries<'e>(
        &mut self,
        plan: Node,
        exprs: impl IntoIterator<Item = &'e mut Raw>,
    ) -> Result<Node> {
        Ok(plan.then(Op::Apply(self.extract_items(exprs)?)))
    }

    /// Replaces the subqueries and blocking calls of `exprs` with slots or the returned items.
    pub(super) fn extract_items<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e mut Raw>,
    ) -> Result<Vec<Item>> {
        let mut items = Items::default();
        for e in exprs {
            self.extract(e, None, &mut items)?;
            items.follows_set |= self.effects > 0 && sets_variable(e);
        }
        Ok(items.items)
    }

    /// Plans an expression of a clause that cannot run correlated subqueries.
    pub(super) fn lower_uncorrelated(&mut self, mut e: Raw, clause: &str) -> Result<Expr> {
        if e.has(|it| matches!(it, Unplanned::Call(_))) {
            return lower(e);
        }
        if needs_apply(&e) {
            return Err(SqlError::unsupported(format!("a correlated subquery in {clause}")));
        }
        self.extract_items([&mut e])?;
        lower(e)
    }

    pub(super) fn lower_all_uncorrelated(
        &mut self,
        list: Vec<Raw>,
        clause: &str,
    ) -> Result<Vec<Expr>> {
        list.into_iter().map(|e| self.lower_uncorrelated(e, clause)).collect()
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
            let plan = self.plan_subqueries(Node::default(), [&mut e])?;
            let plan = self.computed(plan, vec![e])?;
            Ok(Expr::Slot(self.add_slot(SlotKind::Scalar, plan)))
        };
        row.into_iter().map(lower_item).collect()
    }

    fn add_slot(&mut self, kind: SlotKind, plan: Subplan) -> usize {
        self.slots.push(Slot { kind, plan: Some(plan) });
        self.taken_slots + self.slots.len() - 1
    }

    fn add_item(
        &mut self,
        kind: ItemKind,
        operands: Vec<Raw>,
        when: Option<&Raw>,
        items: &mut Items,
    ) -> Result<ColumnId> {
        let when = when.map(|it| self.copy_of(it).and_then(lower)).transpose()?;
        let column = self.ids.add();
        items.items.push(Item { column, kind, operands: lower_all(operands)?, when });
        Ok(column)
    }

    /// Like [`Self::extract`], for an operand that decides whether later items run. A volatile one
    /// becomes an item itself, so that it and their guards agree.
    fn extract_decider(
        &mut self,
        e: &mut Raw,
        guards_items: bool,
        when: Option<&Raw>,
        items: &mut Items,
    ) -> Result<()> {
        self.extract(e, when, items)?;
        if guards_items && e.is_volatile() && !e.has(|_| true) {
            let operands = vec![std::mem::replace(e, Raw::Const(Datum::Null))];
            *e = Raw::Column(self.add_item(ItemKind::Value, operands, when, items)?);
        }
        Ok(())
    }

    /// Extracts the items of an expression, which run only if `when` is true.
    fn extract(&mut self, e: &mut Raw, when: Option<&Raw>, items: &mut Items) -> Result<()> {
        if !e.has(|_| true) {
            return Ok(());
        }
        maybe_grow(|| self.extract_from_operands(e, when, items))?;
        let Raw::Unplanned(part, operands) = e else { return Ok(()) };
        let operands = match part {
            Unplanned::Subquery(_) | Unplanned::Call(_) => std::mem::take(operands),
            _ => return Ok(()),
        };
        *e = match part {
            Unplanned::Call(function) => {
                Raw::Column(self.add_item(ItemKind::Call(*function), operands, when, items)?)
            }
            Unplanned::Subquery(sub) => self.extract_subquery(sub, operands, when, items)?,
            _ => return Ok(()),
        };
        Ok(())
    }

    fn extract_from_operands(
        &mut self,
        e: &mut Raw,
        when: Option<&Raw>,
        items: &mut Items,
    ) -> Result<()> {
        let (mut so_far, is_or) = (when.cloned(), matches!(e, Raw::Or(..)));
        let has_items = needs_apply(e);
        match e {
            Raw::And(left, right) | Raw::Or(left, right)
                if !items.follows_set && (has_effects(right) || has_fallible_item(right)) =>
            {
                self.extract_decider(left, needs_apply(right), when, items)?;
                let decides = Raw::IsBool { expr: left.clone(), value: is_or, negated: false };
                self.extract(right, add_guard(so_far, &decides, false).as_ref(), items)
            }
            Raw::Case { branches, otherwise } => {
                for (condition, then) in branches {
                    self.extract_decider(condition, has_items, so_far.as_ref(), items)?;
                    self.extract(then, add_guard(so_far.clone(), condition, true).as_ref(), items)?;
                    so_far = add_guard(so_far, condition, false);
                }
                self.extract(otherwise, so_far.as_ref(), items)
            }
            Raw::Coalesce(list) => {
                for item in list {
                    self.extract_decider(item, has_items, so_far.as_ref(), items)?;
                    so_far = add_guard(so_far, &Raw::IsNull(Box::new(item.clone()), false), true);
                }
                Ok(())
            }
            // Guards and items cannot read bound values, so those become columns.
            Raw::Let { values, body } if has_items => {
                values
                    .iter_mut()
                    .try_for_each(|value| self.extract_decider(value, true, when, items))?;
                unbind(body, values);
                *e = std::mem::replace(&mut **body, Raw::Const(Datum::Null));
                self.extract(e, when, items)
            }
            _ => e.each_child_mut(&mut |part| self.extract(part, when, items)),
        }
    }

    /// Returns the expression that reads the result of a subquery.
    fn extract_subquery(
        &mut self,
        sub: &Subquery,
        operands: Vec<Raw>,
        when: Option<&Raw>,
        items: &mut Items,
    ) -> Result<Raw> {
        if let Some((_, value)) = items.scalars.iter().rfind(|it| Arc::ptr_eq(&it.0, &sub.plan)) {
            return Ok(value.clone());
        }
        let plan = sub.plan.copy(&mut self.ids);
        let has_copies = Arc::strong_count(&sub.plan) > 1;
        if has_copies {
            self.count_copy(&plan.node)?;
        }
        let value = match sub.kind {
            kind if sub.correlated => {
                Raw::Column(self.add_item(ItemKind::Subquery(kind, plan), operands, when, items)?)
            }
            SubqueryKind::Scalar => Raw::Slot(self.add_slot(SlotKind::Scalar, plan)),
            SubqueryKind::Exists => Raw::Slot(self.add_slot(SlotKind::Exists, plan)),
            SubqueryKind::Array(elem) => Raw::Slot(self.add_slot(SlotKind::Array(elem), plan)),
            SubqueryKind::Quantified { op, all } => {
                Raw::InSlot { left: operands, slot: self.add_slot(SlotKind::Rows, plan), op, all }
            }
        };
        let is_unguarded = when.is_none() || !sub.correlated;
        if matches!(sub.kind, SubqueryKind::Scalar) && has_copies && is_unguarded {
            items.scalars.push((Arc::clone(&sub.plan), value.clone()));
        }
        Ok(value)
    }
}
