//! Expressions: the items that their heads produce, and their way into a sink.

use crdb_value::{SqlError, SqlState};

use super::context::{Base, Evaluator, Flow, Outcome, Sink};
use crate::ast::{Accessor, Expr, Head};
use crate::item::{Item, Object, Sequence};

impl<'a> Evaluator<'a> {
    pub(super) fn expr(&mut self, expr: &'a Expr, sink: &mut Sink<'_, 'a>) -> Outcome {
        let rest = expr.accessors.as_slice();
        self.step(|this| match &expr.head {
            Head::Literal(value) => this.emit(value.into(), rest, sink),
            Head::Variable(name) => this.variable(name, rest, sink),
            Head::Root => {
                let base = Base { item: this.document.into(), number: 0 };
                this.emit_from(base, this.document.into(), rest, sink)
            }
            Head::Current => this.emit(this.current.clone(), rest, sink),
            Head::Last => this.emit(Item::Number(this.last_index.into()), rest, sink),
            Head::Unary(sign, operand) => this.unary(*sign, operand, rest, sink),
            Head::Binary(operator, left, right) => {
                let number = this.binary(*operator, left, right)?;
                this.emit(Item::Number(number), rest, sink)
            }
            Head::Predicate(predicate) => {
                let truth = this.test(predicate)?;
                this.emit(truth.map_or(Item::Null, Item::Bool), rest, sink)
            }
        })
    }

    fn variable(&mut self, name: &str, rest: &'a [Accessor], sink: &mut Sink<'_, 'a>) -> Outcome {
        let Some(variables) = self.variables else { return self.emit(Item::Null, rest, sink) };
        self.budget.scan(name.len())?;
        let value = variables.get(name).ok_or_else(|| {
            let message = format!("could not find jsonpath variable \"{name}\"");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        let base = Base { item: Item::Object(Object::Stored(variables)), number: 1 };
        self.emit_from(base, value.into(), rest, sink)
    }

    /// Passes an item through the remaining accessors and into the sink.
    pub(super) fn emit(
        &mut self,
        item: Item<'a>,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        if let Some((accessor, rest)) = rest.split_first() {
            return self.access(item, accessor, rest, sink);
        }
        self.budget.spend(1)?;
        match (sink, item) {
            (Sink::Exists, _) => return Ok(Flow::Found),
            (Sink::Unwrap(found), Item::Array(elements)) => {
                self.budget.spend(elements.len())?;
                elements.iter().try_for_each(|element| found.push(element.into()))?;
            }
            (Sink::Collect(found) | Sink::Unwrap(found), item) => found.push(item)?,
        }
        Ok(Flow::Continue)
    }

    /// Emits an item that is a part of `base`.
    pub(super) fn emit_from(
        &mut self,
        base: Base<'a>,
        item: Item<'a>,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        self.with(|this| &mut this.base, base, |this| this.emit(item, rest, sink))
    }

    /// Returns all items of an expression.
    pub(super) fn collect(&mut self, expr: &'a Expr) -> Outcome<Sequence<'a>> {
        let mut found = Sequence::new(self.budget);
        self.expr(expr, &mut Sink::Collect(&mut found))?;
        Ok(found)
    }

    /// Returns the items of an operand. Lax mode replaces arrays by their elements.
    pub(super) fn operand(&mut self, expr: &'a Expr) -> Outcome<Sequence<'a>> {
        if !self.lax {
            return self.collect(expr);
        }
        let mut found = Sequence::new(self.budget);
        self.expr(expr, &mut Sink::Unwrap(&mut found))?;
        Ok(found)
    }

    /// Returns whether an expression has an item. Strict mode also looks for errors after it.
    pub(super) fn exists(&mut self, expr: &'a Expr) -> Outcome<bool> {
        if self.lax {
            Ok(self.expr(expr, &mut Sink::Exists)? == Flow::Found)
        } else {
            Ok(!self.collect(expr)?.items().is_empty())
        }
    }
}
