//! Conversion between SQL values and JSON.

use crdb_value::{Datum, Json, Result, SqlType as S, json};

use crate::EvalCtx;

/// Converts a SQL value to JSON.
pub fn to_json(ctx: &EvalCtx<'_>, value: &Datum) -> Result<Json> {
    Ok(match value {
        Datum::Null => Json::Null,
        Datum::Bool(b) => Json::Bool(*b),
        Datum::Int(i) => Json::Number((*i).into()),
        Datum::Oid(i) => Json::Number(i64::from(*i).into()),
        Datum::Json(v) => v.as_ref().clone(),
        Datum::Float(_) | Datum::Decimal(_) => {
            let shown = value.to_text(S::Float8, &ctx.env.format);
            // NaN and the infinities are no JSON numbers.
            json::parse(&shown).unwrap_or(Json::String(shown))
        }
        Datum::Timestamp(_) | Datum::TimestampTz(_) => {
            Json::String(iso_8601(&value.to_text(S::Text, &ctx.env.format)))
        }
        Datum::Array(a) => {
            Json::Array(a.items.iter().map(|i| to_json(ctx, i)).collect::<Result<_>>()?)
                .checked()?
        }
        Datum::Record(record) => {
            let pairs = record.fields.iter().zip(&record.values);
            let pairs = pairs.map(|((name, _), value)| Ok((name.clone(), to_json(ctx, value)?)));
            Json::Object(pairs.collect::<Result<_>>()?).checked()?
        }
        other => Json::String(other.to_text(S::Text, &ctx.env.format)),
    })
}

/// Converts a timestamp's text to ISO 8601: a `T` before the time, and minutes in the offset.
fn iso_8601(text: &str) -> String {
    let Some((date, rest)) = text.split_once(' ') else { return text.to_owned() };
    let (time, era) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
    let whole_hours = time.split_once(['+', '-']).is_some_and(|(_, offset)| offset.len() == 2);
    format!("{date}T{time}{}{era}", if whole_hours { ":00" } else { "" })
}

/// Returns the JSON value of a datum. Overload resolution guarantees its type.
pub(in crate::func) fn value_of(datum: &Datum) -> &Json {
    if let Datum::Json(value) = datum { value } else { &Json::Null }
}

/// Converts a JSON value to text, as `->>` does.
pub fn as_text(value: &Json) -> Datum {
    match value {
        Json::Null => Datum::Null,
        Json::String(text) => Datum::text(text.as_str()),
        other => Datum::text(other.to_string()),
    }
}
