//! Paths into JSON values. Each step is the key of an object or the index of an array.

use crdb_value::{Datum, Json, Result, SqlError, SqlState};

use crate::func::builtin::invalid;

/// Reads a step of a path as the index of an array.
pub(super) fn index_of(step: &str) -> Option<i64> {
    step.trim_ascii_start().parse().ok()
}

/// Returns the elements of an array of keys or steps, which must have one dimension.
pub(super) fn steps_of(path: &Datum) -> Result<&[Datum]> {
    match path {
        Datum::Array(array) if array.dimensions().len() > 1 => {
            Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT, "wrong number of array subscripts"))
        }
        Datum::Array(array) => Ok(&array.items),
        key => Ok(std::slice::from_ref(key)),
    }
}

/// Resolves an index into an array of `len` items. A negative index counts from the end.
pub(super) fn position(len: usize, index: i64) -> Option<usize> {
    let distance = usize::try_from(index.unsigned_abs()).ok()?;
    if index < 0 { len.checked_sub(distance) } else { (distance < len).then_some(distance) }
}

/// Returns the value at the end of a path.
pub(super) fn value_at_path<'a>(value: &'a Json, steps: &[Datum]) -> Option<&'a Json> {
    steps.iter().try_fold(value, |value, step| match value {
        Json::Object(map) => map.get(step.as_str()?),
        Json::Array(items) => items.get(position(items.len(), index_of(step.as_str()?)?)?),
        _ => None,
    })
}

/// The change to make at the end of a path.
#[derive(Clone, Copy)]
pub(super) enum Edit<'a> {
    Remove,
    /// With `create`, the last step need not exist.
    Set {
        value: &'a Json,
        create: bool,
    },
    /// Adds a key that does not exist yet, or an element before or `after` another.
    Insert {
        value: &'a Json,
        after: bool,
    },
}

/// Returns an edited copy of `value`. A path that does not exist changes nothing.
pub(super) fn edit(value: &Json, steps: &[Datum], edit: Edit<'_>) -> Result<Datum> {
    if value.is_scalar() {
        return Err(invalid(match edit {
            Edit::Remove => "cannot delete path in scalar",
            Edit::Set { .. } | Edit::Insert { .. } => "cannot set path in scalar",
        }));
    }
    let is_empty = match value {
        Json::Array(items) => items.is_empty(),
        Json::Object(map) => map.is_empty(),
        _ => false,
    };
    // PostgreSQL does not check the path if there is nothing to change.
    if is_empty && matches!(edit, Edit::Remove | Edit::Set { create: false, .. }) {
        return Ok(Datum::json(value.clone()));
    }
    let mut edited = value.clone();
    let mut here = Some(&mut edited);
    for (number, step) in (1..).zip(steps) {
        let Some(container) = here else { break };
        let wrong = |state, what: &str| {
            SqlError::new(state, format!("path element at position {number} is {what}"))
        };
        let step = step.as_str().ok_or_else(|| wrong(SqlState::NULL_NOT_ALLOWED, "null"))?;
        let index = || {
            let what = format!("not an integer: \"{step}\"");
            index_of(step).ok_or_else(|| wrong(SqlState::INVALID_TEXT, &what))
        };
        let last = number == steps.len();
        here = None;
        match container {
            Json::Array(items) if last => edit_item(items, index()?, edit),
            Json::Array(items) => {
                here = position(items.len(), index()?).and_then(|at| items.get_mut(at));
            }
            Json::Object(map) if last => {
                let added = match (edit, map.remove(step).is_some()) {
                    (Edit::Insert { .. }, true) => {
                        return Err(invalid("cannot replace existing key")
                            .with_hint("Try using the function jsonb_set to replace key value."));
                    }
                    (Edit::Set { value, create }, existed) => (existed || create).then_some(value),
                    (Edit::Insert { value, .. }, false) => Some(value),
                    (Edit::Remove, _) => None,
                };
                map.extend(added.map(|it| (step.to_owned(), it.clone())));
            }
            Json::Object(map) => here = map.get_mut(step),
            _ => {}
        }
    }
    edited.checked().map(Datum::json)
}

/// Edits an array item. With `create`, an index out of bounds prepends the item if it is negative,
/// and appends it otherwise.
pub(super) fn edit_item(items: &mut Vec<Json>, index: i64, edit: Edit<'_>) {
    match (position(items.len(), index), edit) {
        (Some(at), Edit::Remove) => drop(items.remove(at)),
        (Some(at), Edit::Set { value, .. }) => drop(items.splice(at..=at, [value.clone()])),
        (Some(at), Edit::Insert { value, after }) => {
            items.insert(at + usize::from(after), value.clone())
        }
        (None, Edit::Set { value, create: true } | Edit::Insert { value, .. }) => {
            items.insert(if index < 0 { 0 } else { items.len() }, value.clone());
        }
        (None, _) => {}
    }
}
