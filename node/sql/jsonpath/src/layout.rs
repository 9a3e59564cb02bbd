//! Byte offsets in PostgreSQL's binary jsonb format, from which `.keyvalue()` derives its ids.
//!
//! A container is a 4-byte header, a 4-byte entry for each element, key and value, and then their
//! data, with all keys before the values. Containers and numbers are aligned to 4 bytes, so the
//! distance between two nested containers does not depend on what encloses them.

use std::collections::HashMap;
use std::ptr;
use std::rc::Rc;

use crdb_value::{Decimal, Json, Result};

use crate::budget::Budget;
use crate::item::{Item, Object, Pair, in_jsonb_order};

/// The size of a header or an entry, and the alignment.
const WORD: usize = 4;

/// The offsets of the containers of some documents, by address.
#[derive(Default)]
pub(crate) struct Layout(HashMap<usize, usize>);

/// Returns the identity of a container of a document.
fn address(item: &Item<'_>) -> Option<usize> {
    match item {
        Item::Array(elements) => Some(ptr::from_ref(*elements).addr()),
        Item::Object(Object::Stored(members)) => Some(ptr::from_ref(*members).addr()),
        _ => None,
    }
}

impl Layout {
    /// Records the containers of a value that is written at `start`, and returns its end.
    pub(crate) fn place(&mut self, json: &Json, start: usize, budget: &Budget) -> Result<usize> {
        budget.spend(1)?;
        let aligned = start.next_multiple_of(WORD);
        if let Some(address) = address(&json.into()) {
            budget.allocate(size_of::<(usize, usize)>())?;
            self.0.insert(address, aligned);
        }
        match json {
            Json::Null | Json::Bool(_) => Ok(start),
            Json::String(text) => Ok(start + text.len()),
            Json::Number(number) => {
                budget.spend(number.memory())?;
                Ok(aligned + numeric_size(number))
            }
            Json::Array(elements) => {
                let data = aligned + WORD * (1 + elements.len());
                elements.iter().try_fold(data, |end, element| self.place(element, end, budget))
            }
            Json::Object(members) => {
                let keys: usize = members.keys().map(String::len).sum();
                let data = aligned + WORD * (1 + 2 * members.len()) + keys;
                let mut members = in_jsonb_order(members).into_iter();
                members.try_fold(data, |end, (_, value)| self.place(value, end, budget))
            }
        }
    }

    /// Returns the offset of `object` from the start of `base`.
    pub(crate) fn offset(&self, base: &Item<'_>, object: &Object<'_>) -> usize {
        match (base, object) {
            (Item::Object(Object::Pair(a)), Object::Pair(b)) if Rc::ptr_eq(a, b) => 0,
            (Item::Object(Object::Pair(pair)), _) => {
                value_offset(pair) + self.offset(&pair.value, object)
            }
            _ => {
                let start = |item| address(item).and_then(|it| self.0.get(&it)).map_or(0, |it| *it);
                start(&Item::Object(object.clone())).abs_diff(start(base))
            }
        }
    }
}

/// Returns the offset of a container that is the value of a pair.
fn value_offset(pair: &Pair<'_>) -> usize {
    let id = (WORD * (1 + 2 * 3) + "idkeyvalue".len()).next_multiple_of(WORD);
    (id + numeric_size(&pair.id.into()) + pair.key.len()).next_multiple_of(WORD)
}

/// Returns the size of a numeric: its length, a short or long header, and 2 bytes for each group
/// of 4 digits from the first to the last group that is not zero.
fn numeric_size(number: &Decimal) -> usize {
    let text = number.abs().to_string();
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let exponents = (-fraction.len().cast_signed()..whole.len().cast_signed()).rev();
    let digits = whole.bytes().chain(fraction.bytes()).zip(exponents);
    let mut weights = digits.filter(|(digit, _)| *digit != b'0').map(|(_, it)| it.div_euclid(4));
    let first = weights.next();
    let groups = first.map_or(0, |first| 1 + first.abs_diff(weights.last().unwrap_or(first)));
    let is_short = fraction.len() < 64 && (-64..64).contains(&first.unwrap_or(0));
    WORD + if is_short { 2 } else { 4 } + 2 * groups
}
