//! The item methods.

use std::rc::Rc;

use bigdecimal::RoundingMode;
use crdb_value::{Decimal, Result, SqlState};

use super::context::{Base, Evaluator, Outcome, Sink};
use crate::ast::{Accessor, Method};
use crate::datetime::Datetime;
use crate::double;
use crate::item::{Item, Object, Pair};
use crate::layout::Layout;

/// The factor of the base's number in the id of an object. The rest of the id is the offset.
const IDS_PER_BASE: i64 = 10_000_000_000;

impl<'a> Evaluator<'a> {
    pub(super) fn method(
        &mut self,
        method: Method,
        item: Item<'a>,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        let needs = |kind: &str| {
            format!("jsonpath item method .{}() can only be applied to {kind}", method.text())
        };
        if let Item::Number(number) = &item {
            self.spend_on_number(number)?;
        }
        let number = match (method, &item) {
            (Method::Type, _) => return self.emit(Item::String(item.type_name()), rest, sink),
            (Method::Size, Item::Array(elements)) => (elements.len() as u64).cast_signed().into(),
            (Method::Size, _) if self.lax => 1_i64.into(),
            (Method::Size, _) => {
                return self.structural_error(SqlState::JSON_ARRAY_NOT_FOUND, needs("an array"));
            }
            (Method::Abs, Item::Number(number)) => number.abs(),
            (Method::Floor, Item::Number(number)) => number.with_mode(0, RoundingMode::Floor),
            (Method::Ceiling, Item::Number(number)) => number.with_mode(0, RoundingMode::Ceiling),
            (Method::Abs | Method::Floor | Method::Ceiling, _) => {
                return self.fail(SqlState::NON_NUMERIC_JSON_ITEM, needs("a numeric value"));
            }
            (Method::Double, Item::Number(number)) => self.double_of_number(number)?,
            (Method::Double, Item::String(text)) => self.double_of_string(text)?,
            (Method::Double, _) => {
                let message = needs("a string or numeric value");
                return self.fail(SqlState::NON_NUMERIC_JSON_ITEM, message);
            }
            (Method::KeyValue, Item::Object(object)) => return self.key_value(object, rest, sink),
            (Method::KeyValue, _) => {
                return self.fail(SqlState::JSON_OBJECT_NOT_FOUND, needs("an object"));
            }
        };
        self.emit(Item::Number(number), rest, sink)
    }

    /// Checks the range of a number, which keeps all its digits.
    fn double_of_number(&self, number: &Decimal) -> Outcome<Decimal> {
        if double::parse(&number.to_string()).is_none() {
            let message = "numeric argument of jsonpath item method .double() is out of range for \
                           type double precision";
            return self.fail(SqlState::NON_NUMERIC_JSON_ITEM, message);
        }
        Ok(number.clone())
    }

    fn double_of_string(&self, text: &str) -> Outcome<Decimal> {
        self.budget.spend(text.len())?;
        let Some(value) = double::parse(text) else {
            let message = "string argument of jsonpath item method .double() is not a valid \
                           representation of a double precision number";
            return self.fail(SqlState::NON_NUMERIC_JSON_ITEM, message);
        };
        Ok(Decimal::from_f64(value)?)
    }

    fn key_value(
        &mut self,
        object: &Object<'a>,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        let id = self.object_id(object)?;
        self.for_each_member(object, |this, key, value| {
            let pair = Item::Object(Object::Pair(Rc::new(Pair { id, key, value })));
            let base = Base { item: pair.clone(), number: this.next_base_number };
            // An existence test that ends here does not use up a number in PostgreSQL.
            if !rest.is_empty() || !matches!(sink, Sink::Exists) {
                this.next_base_number += 1;
            }
            this.emit_from(base, pair, rest, sink)
        })
    }

    fn object_id(&mut self, object: &Object<'a>) -> Result<i64> {
        let layout = match &mut self.layout {
            Some(layout) => layout,
            missing => {
                let mut layout = Layout::default();
                for json in self.options.variables.into_iter().chain([self.document]) {
                    layout.place(json, 0, self.budget)?;
                }
                missing.insert(layout)
            }
        };
        let offset = layout.offset(&self.base.item, object) as u64;
        Ok(self.base.number.saturating_mul(IDS_PER_BASE).saturating_add_unsigned(offset))
    }

    pub(super) fn datetime(&self, item: &Item<'a>, template: Option<&str>) -> Outcome<Datetime> {
        let Item::String(text) = item else {
            let message = "jsonpath item method .datetime() can only be applied to a string";
            return self.fail(SqlState::JSON_DATETIME_ARGUMENT, message);
        };
        Datetime::parse(text, template, self.budget)?.map_err(|error| self.failure(|| error))
    }
}
