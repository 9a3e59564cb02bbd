//! SQL/JSON items, the values that flow through a path, and sequences of them.

use std::collections::BTreeMap;
use std::rc::Rc;

use crdb_value::{Decimal, Json, Result};

use crate::budget::{Budget, Reservation};
use crate::datetime::Datetime;

/// An item. It is cheap to clone, because it borrows strings and containers.
#[derive(Clone)]
pub(crate) enum Item<'a> {
    Null,
    Bool(bool),
    Number(Decimal),
    String(&'a str),
    Datetime(Datetime),
    Array(&'a Vec<Json>),
    Object(Object<'a>),
}

#[derive(Clone)]
pub(crate) enum Object<'a> {
    /// An object of the document or the variables.
    Stored(&'a BTreeMap<String, Json>),
    Pair(Rc<Pair<'a>>),
}

/// An object that `.keyvalue()` generates.
pub(crate) struct Pair<'a> {
    pub(crate) id: i64,
    pub(crate) key: &'a str,
    pub(crate) value: Item<'a>,
}

impl<'a> From<&'a Json> for Item<'a> {
    fn from(json: &'a Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => Self::Number(number.clone()),
            Json::String(text) => Self::String(text),
            Json::Array(elements) => Self::Array(elements),
            Json::Object(members) => Self::Object(Object::Stored(members)),
        }
    }
}

impl Item<'_> {
    pub(crate) fn is_container(&self) -> bool {
        matches!(self, Self::Array(_) | Self::Object(_))
    }

    /// Returns the result of `.type()`.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Datetime(datetime) => datetime.type_name(),
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// Returns the heap memory that the item keeps alive, in bytes.
    fn heap_memory(&self) -> usize {
        match self {
            Self::Number(number) => number.memory(),
            Self::Object(Object::Pair(pair)) => size_of::<Pair<'_>>() + pair.value.heap_memory(),
            _ => 0,
        }
    }

    /// Returns the approximate memory of [`Self::to_json`], so it can be checked before copying.
    pub(crate) fn json_memory(&self) -> usize {
        let node = Json::Null.memory();
        node + match self {
            Self::Null | Self::Bool(_) => 0,
            Self::Number(number) => number.memory(),
            Self::String(text) => text.len(),
            Self::Datetime(_) => node,
            Self::Array(elements) => elements.iter().map(Json::memory).sum(),
            Self::Object(Object::Stored(members)) => {
                members.iter().map(|(key, value)| node + key.len() + value.memory()).sum()
            }
            Self::Object(Object::Pair(pair)) => {
                5 * node + pair.key.len() + pair.value.json_memory()
            }
        }
    }

    /// Returns a copy. A pair nests no deeper than the object from which its value comes.
    pub(crate) fn to_json(&self) -> Json {
        match self {
            Self::Null => Json::Null,
            Self::Bool(value) => Json::Bool(*value),
            Self::Number(number) => Json::Number(number.clone()),
            Self::String(text) => Json::String((*text).to_owned()),
            Self::Datetime(datetime) => Json::String(datetime.to_string()),
            Self::Array(elements) => Json::Array((*elements).clone()),
            Self::Object(Object::Stored(members)) => Json::Object((*members).clone()),
            Self::Object(Object::Pair(pair)) => {
                let members = pair.members().map(|(key, it)| (key.into(), it.to_json()));
                Json::Object(members.into())
            }
        }
    }
}

impl<'a> Pair<'a> {
    fn members(&self) -> [(&'static str, Item<'a>); 3] {
        [
            ("id", Item::Number(self.id.into())),
            ("key", Item::String(self.key)),
            ("value", self.value.clone()),
        ]
    }
}

impl<'a> Object<'a> {
    pub(crate) fn get(&self, key: &str) -> Option<Item<'a>> {
        match self {
            Self::Stored(members) => members.get(key).map(Item::from),
            Self::Pair(pair) => pair.members().into_iter().find(|it| it.0 == key).map(|it| it.1),
        }
    }

    /// Returns the members in jsonb's order.
    pub(crate) fn members(&self) -> Vec<(&'a str, Item<'a>)> {
        match self {
            Self::Stored(members) => {
                in_jsonb_order(members).into_iter().map(|(key, it)| (key, it.into())).collect()
            }
            Self::Pair(pair) => pair.members().into(),
        }
    }
}

/// Returns the members of an object with shorter keys first, and then in the order of bytes.
pub(crate) fn in_jsonb_order(members: &BTreeMap<String, Json>) -> Vec<(&str, &Json)> {
    let mut members: Vec<_> = members.iter().map(|(key, value)| (key.as_str(), value)).collect();
    members.sort_by_key(|(key, _)| key.len());
    members
}

/// A sequence of items, whose memory counts against the budget until it is dropped.
pub(crate) struct Sequence<'a> {
    items: Vec<Item<'a>>,
    memory: Reservation<'a>,
}

impl<'a> Sequence<'a> {
    pub(crate) fn new(budget: &'a Budget) -> Self {
        Self { items: Vec::new(), memory: budget.reservation() }
    }

    pub(crate) fn items(&self) -> &[Item<'a>] {
        &self.items
    }

    pub(crate) fn push(&mut self, item: Item<'a>) -> Result<()> {
        self.memory.grow(size_of::<Item<'_>>() + item.heap_memory())?;
        self.items.push(item);
        Ok(())
    }
}
