//! The unary and binary arithmetic operators.

use crdb_value::{Decimal, Result, SqlState};

use super::context::{Evaluator, Flow, Outcome, Sink, for_each};
use crate::ast::{Accessor, Arithmetic, Expr, Sign};
use crate::item::{Item, Sequence};

impl<'a> Evaluator<'a> {
    /// Spends the steps for an operation on a number. Division and conversion to decimal digits
    /// take quadratic time.
    pub(super) fn spend_on_number(&self, number: &Decimal) -> Result<()> {
        if number.memory() == 0 {
            return Ok(());
        }
        // A tiny number has few digits, but aligning it with another number gives that one many.
        let bytes = number.memory() + usize::try_from(number.scale() / 2).unwrap_or(0);
        self.budget.spend(bytes.saturating_mul(bytes) / 1024)
    }

    /// Applies a sign to each item of the operand.
    pub(super) fn unary(
        &mut self,
        sign: Sign,
        operand: &'a Expr,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        let operand = self.operand(operand)?;
        for_each(operand.items(), |item| match item {
            Item::Number(number) => {
                self.budget.scan(number.memory())?;
                let signed = if sign == Sign::Minus { number.neg() } else { number.clone() };
                self.emit(Item::Number(signed), rest, sink)
            }
            // PostgreSQL skips other items when it only tests for existence.
            _ if rest.is_empty() && matches!(sink, Sink::Exists) => Ok(Flow::Continue),
            _ => self.fail(
                SqlState::JSON_NUMBER_NOT_FOUND,
                format_args!(
                    "operand of unary jsonpath operator {} is not a numeric value",
                    sign.text()
                ),
            ),
        })
    }

    pub(super) fn binary(
        &mut self,
        operator: Arithmetic,
        left: &'a Expr,
        right: &'a Expr,
    ) -> Outcome<Decimal> {
        let (left, right) = (self.operand(left)?, self.operand(right)?);
        let left = self.single_number(&left, "left", operator)?;
        let right = self.single_number(&right, "right", operator)?;
        let result = match operator {
            Arithmetic::Add => left.add(right),
            Arithmetic::Subtract => left.sub(right),
            Arithmetic::Multiply => left.mul(right),
            Arithmetic::Divide => left.div(right),
            Arithmetic::Modulo => left.rem(right),
        };
        result.map_err(|error| self.failure(|| error))
    }

    fn single_number<'s>(
        &self,
        operand: &'s Sequence<'a>,
        side: &str,
        operator: Arithmetic,
    ) -> Outcome<&'s Decimal> {
        let [Item::Number(number)] = operand.items() else {
            return self.fail(
                SqlState::SINGLETON_JSON_ITEM_REQUIRED,
                format_args!(
                    "{side} operand of jsonpath operator {} is not a single numeric value",
                    operator.text()
                ),
            );
        };
        self.spend_on_number(number)?;
        Ok(number)
    }
}
