//! The `json` and `ndjson` formats.
//!
//! Numbers, booleans and JSON documents keep their type if their text is valid JSON. Everything
//! else, including `NaN` and `Infinity`, becomes a string.

use serde_json::Value;

use super::column::{Cell, Column, ValueKind};

pub(super) fn object(columns: &[Column], cells: &[Cell]) -> String {
    let fields: Vec<String> = columns
        .iter()
        .zip(cells)
        .map(|(column, cell)| format!("{}: {}", string(&column.name), value(column.kind, cell)))
        .collect();
    format!("{{{}}}", fields.join(", "))
}

fn value(kind: ValueKind, cell: &Cell) -> String {
    let Some(text) = cell else { return "null".to_owned() };
    match kind {
        ValueKind::Bool if text == "t" || text == "true" => "true".to_owned(),
        ValueKind::Bool if text == "f" || text == "false" => "false".to_owned(),
        // Keep the text, because parsing and printing a number could lose digits.
        ValueKind::Number if matches!(serde_json::from_str(text), Ok(Value::Number(_))) => {
            text.clone()
        }
        ValueKind::Json if !text.contains('\n') && is_json(text) => text.clone(),
        ValueKind::Bool | ValueKind::Number | ValueKind::Json | ValueKind::Text => string(text),
    }
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<Value>(text).is_ok()
}

fn string(text: &str) -> String {
    Value::String(text.to_owned()).to_string()
}
