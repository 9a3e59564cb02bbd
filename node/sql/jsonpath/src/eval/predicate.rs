//! Predicates, in three-valued logic.

use std::cmp::Ordering;

use crdb_value::Result;

use super::context::{Evaluator, Outcome, unless_suppressed};
use crate::ast::{Comparison, Condition, Connective, Expr, Predicate};
use crate::item::Item;

/// True, false, or `None` for unknown.
type Truth = Option<bool>;

impl<'a> Evaluator<'a> {
    /// Evaluates a predicate. An error about an item of an operand makes it unknown.
    pub(super) fn test(&mut self, predicate: &'a Predicate) -> Result<Truth> {
        let evaluate = |this: &mut Self| this.step(|this| this.condition(&predicate.condition));
        let outcome = self.with(|this| &mut this.suppress_errors, true, evaluate);
        unless_suppressed(outcome).map(Option::flatten)
    }

    fn condition(&mut self, condition: &'a Condition) -> Outcome<Truth> {
        Ok(match condition {
            Condition::Logical(connective, left, right) => {
                let decisive = Some(*connective == Connective::Or);
                match self.test(left)? {
                    left if left == decisive => decisive,
                    left => match self.test(right)? {
                        right if right == decisive => decisive,
                        right => left.and(right),
                    },
                }
            }
            Condition::Not(operand) => self.test(operand)?.map(|truth| !truth),
            Condition::IsUnknown(operand) => Some(self.test(operand)?.is_none()),
            Condition::Exists(operand) => Some(self.exists(operand)?),
            Condition::Compare(comparison, left, right) => {
                let (left, right) = (self.operand(left)?, self.operand(right)?);
                self.any(left.items(), |left| {
                    self.any(right.items(), |right| self.compare(*comparison, left, right))
                })?
            }
            Condition::StartsWith(whole, prefix) => self.starts_with(whole, prefix)?,
            Condition::LikeRegex(operand, pattern) => {
                let operand = self.operand(operand)?;
                self.any(operand.items(), |item| match item {
                    Item::String(text) => pattern.is_match(text, self.budget).map(Some),
                    _ => Ok(None),
                })?
            }
        })
    }

    /// Returns whether any item passes a test. If some pass and others are unknown, the result is
    /// true in lax mode and unknown in strict mode.
    fn any(&self, items: &[Item<'a>], test: impl Fn(&Item<'a>) -> Result<Truth>) -> Result<Truth> {
        let decisive = self.lax.then_some(true);
        let mut result = Some(false);
        for item in items {
            self.budget.spend(1)?;
            match test(item)? {
                truth if truth == decisive => return Ok(truth),
                Some(false) => {}
                truth => result = truth,
            }
        }
        Ok(result)
    }

    fn starts_with(&mut self, whole: &'a Expr, prefix: &'a Expr) -> Outcome<Truth> {
        let (whole, prefix) = (self.operand(whole)?, self.collect(prefix)?);
        Ok(self.any(whole.items(), |whole| match (whole, prefix.items()) {
            (Item::String(whole), [Item::String(prefix)]) => {
                self.budget.scan(whole.len().min(prefix.len()))?;
                Ok(Some(whole.starts_with(prefix)))
            }
            _ => Ok(None),
        })?)
    }

    fn compare(&self, comparison: Comparison, left: &Item<'a>, right: &Item<'a>) -> Result<Truth> {
        let order = match (left, right) {
            (Item::Null, Item::Null) => Some(Ordering::Equal),
            (Item::Null, _) | (_, Item::Null) => {
                return Ok(Some(comparison == Comparison::NotEqual));
            }
            (Item::Bool(left), Item::Bool(right)) => Some(left.cmp(right)),
            (Item::Number(left), Item::Number(right)) => {
                self.spend_on_number(left)?;
                self.spend_on_number(right)?;
                Some(left.cmp(right))
            }
            (Item::String(left), Item::String(right)) => {
                self.budget.scan(left.len().min(right.len()))?;
                Some(left.cmp(right))
            }
            (Item::Datetime(left), Item::Datetime(right)) => left.compare(right, self.options)?,
            _ => None,
        };
        Ok(order.map(|order| comparison.holds(order)))
    }
}
