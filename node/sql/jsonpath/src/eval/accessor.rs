//! The accessors for members, elements and descendants, and filters.

use std::mem;

use bigdecimal::RoundingMode;
use crdb_value::SqlState;

use super::context::{Evaluator, Failure, Flow, Outcome, Sink, for_each};
use crate::ast::{Accessor, Expr, LAST_LEVEL, Method, Subscript};
use crate::item::{Item, Object};

/// Whether lax mode applies the accessor to the elements of an array instead of the array.
fn unwraps_arrays(accessor: &Accessor) -> bool {
    !matches!(
        accessor,
        Accessor::AllElements
            | Accessor::Subscripts(_)
            | Accessor::Descendants { .. }
            | Accessor::Method(Method::Type | Method::Size)
    )
}

impl<'a> Evaluator<'a> {
    /// Applies an accessor, and emits what it selects.
    pub(super) fn access(
        &mut self,
        item: Item<'a>,
        accessor: &'a Accessor,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        let mut apply =
            |this: &mut Self, item| this.step(|it| it.apply(item, accessor, rest, sink));
        match item {
            Item::Array(elements) if self.lax && unwraps_arrays(accessor) => {
                for_each(elements, |element| apply(self, element.into()))
            }
            item => apply(self, item),
        }
    }

    fn apply(
        &mut self,
        item: Item<'a>,
        accessor: &'a Accessor,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        match (accessor, &item) {
            (Accessor::Member(key), Item::Object(object)) => self.member(object, key, rest, sink),
            (Accessor::Member(_), _) => self.structural_error(
                SqlState::JSON_MEMBER_NOT_FOUND,
                "jsonpath member accessor can only be applied to an object",
            ),
            (Accessor::AllMembers, Item::Object(_)) | (Accessor::AllElements, Item::Array(_)) => {
                self.for_each_child(&item, |this, child| this.emit(child, rest, sink))
            }
            (Accessor::AllMembers, _) => self.structural_error(
                SqlState::JSON_OBJECT_NOT_FOUND,
                "jsonpath wildcard member accessor can only be applied to an object",
            ),
            (Accessor::AllElements, _) if self.lax => self.emit(item, rest, sink),
            (Accessor::AllElements, _) => self.structural_error(
                SqlState::JSON_ARRAY_NOT_FOUND,
                "jsonpath wildcard array accessor can only be applied to an array",
            ),
            (Accessor::Subscripts(subscripts), _) => self.subscripts(&item, subscripts, rest, sink),
            (Accessor::Descendants { first, last }, _) => self.with(
                |this| &mut this.ignore_structural_errors,
                true,
                |this| this.descendants(&item, 0, (*first, *last), rest, sink),
            ),
            (Accessor::Filter(predicate), _) => {
                let test = |this: &mut Self| this.test(predicate);
                match self.with(|this| &mut this.current, item.clone(), test)? {
                    Some(true) => self.emit(item, rest, sink),
                    _ => Ok(Flow::Continue),
                }
            }
            (Accessor::Method(method), _) => self.method(*method, item, rest, sink),
            (Accessor::Datetime(template), _) => {
                let datetime = self.datetime(&item, template.as_deref())?;
                self.emit(Item::Datetime(datetime), rest, sink)
            }
        }
    }

    fn member(
        &mut self,
        object: &Object<'a>,
        key: &str,
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        self.budget.scan(key.len())?;
        match object.get(key) {
            Some(value) => self.emit(value, rest, sink),
            None => self.structural_error(
                SqlState::JSON_MEMBER_NOT_FOUND,
                format_args!("JSON object does not contain key \"{key}\""),
            ),
        }
    }

    pub(super) fn for_each_member(
        &mut self,
        object: &Object<'a>,
        mut visit: impl FnMut(&mut Self, &'a str, Item<'a>) -> Outcome,
    ) -> Outcome {
        let members = object.members();
        let mut memory = self.budget.reservation();
        memory.grow(size_of_val(members.as_slice()))?;
        self.budget.spend(members.len())?;
        for_each(members, |(key, value)| visit(self, key, value))
    }

    fn for_each_child(
        &mut self,
        item: &Item<'a>,
        mut visit: impl FnMut(&mut Self, Item<'a>) -> Outcome,
    ) -> Outcome {
        match item {
            Item::Array(elements) => for_each(*elements, |element| visit(self, element.into())),
            Item::Object(object) => self.for_each_member(object, |this, _, it| visit(this, it)),
            _ => Ok(Flow::Continue),
        }
    }

    /// Emits an item at `level` and its descendants, in preorder, if their levels are selected.
    fn descendants(
        &mut self,
        item: &Item<'a>,
        level: u32,
        (first, last): (u32, u32),
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        let is_leaf = level > 0 && !item.is_container();
        if level >= first || (is_leaf && first == LAST_LEVEL && last == LAST_LEVEL) {
            match self.emit(item.clone(), rest, sink) {
                Ok(Flow::Continue) => {}
                // PostgreSQL forgets a suppressed error at the top, and goes on with the children.
                Err(Failure::Suppressed) if level == 0 && item.is_container() => {}
                outcome => return outcome,
            }
        }
        if level == last {
            return Ok(Flow::Continue);
        }
        self.for_each_child(item, |this, child| {
            this.step(|this| this.descendants(&child, level + 1, (first, last), rest, sink))
        })
    }

    fn subscripts(
        &mut self,
        item: &Item<'a>,
        subscripts: &'a [Subscript],
        rest: &'a [Accessor],
        sink: &mut Sink<'_, 'a>,
    ) -> Outcome {
        let length = match item {
            Item::Array(elements) => elements.len(),
            _ if self.lax => 1,
            _ => {
                let message = "jsonpath array accessor can only be applied to an array";
                return self.structural_error(SqlState::JSON_ARRAY_NOT_FOUND, message);
            }
        };
        let last = (length as u64).cast_signed() - 1;
        let outer_last = mem::replace(&mut self.last_index, last);
        let mut is_out_of_bounds = false;
        let outcome = for_each(subscripts, |subscript| {
            let from = self.index(&subscript.from)?;
            let to = subscript.to.as_ref().map_or(Ok(from), |to| self.index(to))?;
            if !self.ignore_structural_errors && (from < 0 || from > to || to > last) {
                is_out_of_bounds = true;
                let message = "jsonpath array subscript is out of bounds";
                return self.fail(SqlState::INVALID_JSON_SUBSCRIPT, message);
            }
            for_each(from.max(0)..=to.min(last), |index| {
                let element = match item {
                    Item::Array(all) => usize::try_from(index).ok().and_then(|it| all.get(it)),
                    _ => return self.emit(item.clone(), rest, sink),
                };
                element.map_or(Ok(Flow::Continue), |it| self.emit(it.into(), rest, sink))
            })
        });
        // In these two cases PostgreSQL leaves this array's `last` to an enclosing subscript.
        let ends_search = rest.is_empty() && matches!(outcome, Ok(Flow::Found));
        if !is_out_of_bounds && !ends_search {
            self.last_index = outer_last;
        }
        outcome
    }

    fn index(&mut self, expr: &'a Expr) -> Outcome<i64> {
        let found = self.collect(expr)?;
        let [Item::Number(number)] = found.items() else {
            let message = "jsonpath array subscript is not a single numeric value";
            return self.fail(SqlState::INVALID_JSON_SUBSCRIPT, message);
        };
        self.spend_on_number(number)?;
        match number.with_mode(0, RoundingMode::Down).to_i64().map(i32::try_from) {
            Some(Ok(index)) => Ok(index.into()),
            _ => self.fail(
                SqlState::INVALID_JSON_SUBSCRIPT,
                "jsonpath array subscript is out of integer range",
            ),
        }
    }
}
