//! Conversion between SQL values and JSON.

use crdb_value::{Datum, Dimension, FormatSettings, Json, Result, Semantics, SqlType as S, json};

/// Converts a scalar of type `ty`. Returns its text, and whether that is a string and not JSON.
fn scalar(format: &FormatSettings, value: &Datum, ty: S) -> (String, bool) {
    let text = value.to_text(ty, format);
    match value {
        Datum::Null => ("null".to_owned(), false),
        Datum::Bool(value) => (value.to_string(), false),
        Datum::Oid(_) if ty == S::Oid && !format.semantics.is_postgres() => (text, false),
        Datum::Int(_) | Datum::Json(_) | Datum::JsonText(_) => (text, false),
        // NaN and the infinities are no JSON numbers.
        Datum::Float(_) | Datum::Decimal(_) => {
            let is_word = text.contains(['N', 'I']);
            (text, is_word)
        }
        Datum::Timestamp(_) | Datum::TimestampTz(_) => (iso_8601(&text), true),
        _ => (text, true),
    }
}

/// Converts a timestamp's text to ISO 8601: a `T` before the time, and minutes in the offset.
fn iso_8601(text: &str) -> String {
    let Some((date, rest)) = text.split_once(' ') else { return text.to_owned() };
    let (time, era) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
    let whole_hours = time.split_once(['+', '-']).is_some_and(|(_, offset)| offset.len() == 2);
    format!("{date}T{time}{}{era}", if whole_hours { ":00" } else { "" })
}

/// Nests `items` by an array's dimensions. `list` builds one level from its parts.
fn nested<T>(mut items: Vec<T>, dimensions: &[Dimension], list: fn(Vec<T>) -> T) -> Vec<T> {
    for dimension in dimensions.iter().skip(1).rev() {
        let mut rest = items.into_iter().peekable();
        let part =
            || rest.peek().is_some().then(|| list(rest.by_ref().take(dimension.length).collect()));
        items = std::iter::from_fn(part).collect();
    }
    items
}

/// Converts a SQL value of type `ty` to `jsonb`.
pub fn to_jsonb(format: &FormatSettings, value: &Datum, ty: S) -> Result<Json> {
    match value {
        Datum::Json(value) => Ok(Json::clone(value)),
        Datum::Int(value) => Ok(Json::Number((*value).into())),
        Datum::Array(array) => {
            let items = array.items.iter().map(|it| to_jsonb(format, it, array.elem));
            Json::Array(nested(items.collect::<Result<_>>()?, &array.dimensions(), Json::Array))
                .checked()
        }
        Datum::Record(record) => {
            let fields = record.fields_in(format);
            let pairs = fields.iter().zip(&record.values);
            let pairs =
                pairs.map(|((name, spec), it)| Ok((name.clone(), to_jsonb(format, it, spec.ty)?)));
            Json::Object(pairs.collect::<Result<_>>()?).checked()
        }
        _ => match scalar(format, value, ty) {
            (text, true) => Ok(Json::String(text)),
            (text, false) => json::parse(&text),
        },
    }
}

/// Converts a SQL value of type `ty` to the text of a `json`. `separator` stands between its
/// outermost members.
pub(crate) fn to_json_text(
    format: &FormatSettings,
    value: &Datum,
    ty: S,
    separator: &str,
) -> String {
    match value {
        Datum::Array(array) => {
            let items = array.items.iter().map(|it| to_json_text(format, it, array.elem, ","));
            let items =
                nested(items.collect(), &array.dimensions(), |it| format!("[{}]", it.join(",")));
            format!("[{}]", items.join(separator))
        }
        Datum::Record(record) => {
            let fields = record.fields_in(format);
            let members = fields.iter().zip(&record.values).map(|((name, spec), it)| {
                format!("{}:{}", json::quoted(name), to_json_text(format, it, spec.ty, ","))
            });
            format!("{{{}}}", Vec::from_iter(members).join(separator))
        }
        _ => match scalar(format, value, ty) {
            (text, true) => json::quoted(&text),
            (text, false) => text,
        },
    }
}

/// Converts a value to the key of an object.
pub(crate) fn to_key(format: &FormatSettings, value: &Datum, ty: S) -> Result<String> {
    let invalid = crate::func::builtin::invalid;
    match value {
        Datum::Null => Err(invalid("the key of a JSON object must not be null")),
        Datum::Array(_) | Datum::Json(_) | Datum::JsonText(_) | Datum::Record(_) => {
            Err(invalid("key value must be scalar, not array, composite, or json"))
        }
        _ if format.semantics.is_postgres() => Ok(scalar(format, value, ty).0),
        _ => Ok(value.to_text(ty, format)),
    }
}

/// Returns the JSON value of a datum. Overload resolution guarantees its type.
pub(in crate::func) fn value_of(datum: &Datum) -> &Json {
    if let Datum::Json(value) = datum { value } else { &Json::Null }
}

pub(super) fn json_at(args: &[Datum], i: usize) -> &Json {
    args.get(i).map_or(&Json::Null, value_of)
}

/// Converts a JSON value to text, as `->>` does.
pub(super) fn as_text(value: &Json, semantics: Semantics) -> Datum {
    match value {
        Json::Null => Datum::Null,
        Json::String(text) => Datum::text(text.as_str()),
        other => Datum::text(other.display(semantics).to_string()),
    }
}
