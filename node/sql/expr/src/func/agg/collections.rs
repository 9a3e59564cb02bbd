//! The aggregates that keep all their rows: arrays, JSON, the mode and percentiles.

use crdb_value::cast::int_to_float;
use crdb_value::{Datum, Json, Result, SqlError, SqlState, SqlType as S, json};

use super::kind::AggKind;
use crate::EvalCtx;
use crate::func::array::accumulated;
use crate::func::builtin::Builtin;
use crate::func::json::{to_json_text, to_jsonb, to_key, value_of};

/// An aggregate with the types of its values and its result.
type Call = (AggKind, S, S);

/// Appends what the aggregate keeps of a row. An object takes two items.
pub(super) fn add(
    ctx: &EvalCtx<'_>,
    (kind, ty, result): Call,
    items: &mut Vec<Datum>,
    args: &[Datum],
) -> Result<()> {
    let (first, last) = (args.first().unwrap_or(&Datum::Null), args.last().unwrap_or(&Datum::Null));
    let (AggKind::JsonAgg(semantics) | AggKind::JsonObjectAgg(semantics)) = kind else {
        items.extend((kind == AggKind::ArrayAgg || !first.is_null()).then(|| first.clone()));
        return Ok(());
    };
    let format = ctx.env.format.under(semantics);
    if args.len() == 2 {
        // The analyzer casts the keys to text whose form does not follow from their value.
        let key_type = if let Datum::Inet(_) = first { S::Inet } else { S::Text };
        items.push(Datum::text(to_key(&format, first, key_type)?));
    }
    items.push(match result {
        S::Json => Datum::text(to_json_text(&format, last, ty, ",")),
        _ => Datum::json(to_jsonb(&format, last, ty)?),
    });
    Ok(())
}

/// Returns the result for the kept items. `fraction` is the second argument of a percentile.
pub(super) fn finish(
    (kind, ty, result): Call,
    items: Vec<Datum>,
    fraction: &Datum,
) -> Result<Datum> {
    fn text(item: &Datum) -> &str {
        item.as_str().unwrap_or_default()
    }
    let pairs = || items.as_chunks::<2>().0.iter();
    Ok(match (kind, result) {
        _ if items.is_empty() => Datum::Null,
        (AggKind::ArrayAgg, _) if ty == result => accumulated(ty.element(), &items)?,
        (AggKind::ArrayAgg, _) => Datum::array(result.element(), items),
        (AggKind::JsonAgg(_), S::Json) => {
            let is_nested = matches!(ty, S::Array(_) | S::Record);
            let member = |(at, item): (usize, &Datum)| match text(item) {
                first if at == 0 => first.to_owned(),
                nested if is_nested && nested != "null" => format!(", \n {nested}"),
                other => format!(", {other}"),
            };
            Datum::JsonText(
                format!("[{}]", String::from_iter(items.iter().enumerate().map(member))).into(),
            )
        }
        (AggKind::JsonAgg(_), _) => Datum::json(
            Json::Array(items.iter().map(|it| value_of(it).clone()).collect()).checked()?,
        ),
        (AggKind::JsonObjectAgg(_), S::Json) => {
            let members = pairs()
                .map(|[key, value]| format!("{} : {}", json::quoted(text(key)), text(value)));
            Datum::JsonText(format!("{{ {} }}", Vec::from_iter(members).join(", ")).into())
        }
        (AggKind::JsonObjectAgg(_), _) => {
            let members =
                pairs().map(|[key, value]| (text(key).to_owned(), value_of(value).clone()));
            Datum::json(Json::Object(members.collect()).checked()?)
        }
        (AggKind::Mode, _) => {
            let runs = items.chunk_by(|a, b| a == b).rev();
            runs.max_by_key(|it| it.len()).and_then(<[_]>::first).cloned().unwrap_or_default()
        }
        _ => match fraction {
            Datum::Array(all) => all.map(ty, |it| percentile(kind, &items, it))?.into(),
            one => percentile(kind, &items, one)?,
        },
    })
}

fn check_fraction(fraction: f64) -> Result<()> {
    if (0.0..=1.0).contains(&fraction) {
        return Ok(());
    }
    let message = format!("percentile value {fraction} is not between 0 and 1");
    Err(SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, message))
}

/// The percentile of no rows. It is NULL, unless the fraction is a single invalid one.
pub static EMPTY_PERCENTILE: Builtin = Builtin::new("empty_percentile", &[], S::Unknown, |_, a| {
    let [Datum::Float(fraction)] = a else { return Ok(Datum::Null) };
    check_fraction(*fraction).map(|()| Datum::Null)
});

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a position in `sorted`"
)]
fn percentile(kind: AggKind, sorted: &[Datum], fraction: &Datum) -> Result<Datum> {
    let Datum::Float(fraction) = fraction else { return Ok(Datum::Null) };
    check_fraction(*fraction)?;
    let count = int_to_float(sorted.len().try_into().unwrap_or(i64::MAX));
    let item = |at: f64| sorted.get(at as usize).cloned().unwrap_or_default();
    if kind == AggKind::PercentileDisc {
        return Ok(item((fraction * count).ceil() - 1.0));
    }
    let at = fraction * (count - 1.0);
    Ok(match (item(at.floor()), item(at.ceil())) {
        (exact, _) if at.fract() == 0.0 => exact,
        (Datum::Float(low), Datum::Float(high)) => Datum::Float(low + at.fract() * (high - low)),
        (Datum::Interval(low), Datum::Interval(high)) => Datum::Interval(
            high.checked_add(low.checked_neg()?)?.scaled(at.fract())?.checked_add(low)?,
        ),
        _ => Datum::Null,
    })
}
