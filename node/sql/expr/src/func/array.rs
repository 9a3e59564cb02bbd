//! The functions of arrays, their subscripts and slices, and the assignments to those.

use crdb_value::cast::int_overflow;
use crdb_value::{
    ArrayValue, Datum, Dimension, Result, Semantics, SqlError, SqlState, SqlType as S,
};

use super::builtin::t::{BOOL, INT, INT4};
use super::builtin::{
    Arg, Builtin, Function, Origin, Ret, array_at, bool_at, int_at, length, rows, text,
};
use crate::EvalCtx;

const INTS: Arg = Arg::T(S::Array(&S::Int4));

fn subscript_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT, message)
}

fn null_error(message: &str) -> SqlError {
    SqlError::new(SqlState::NULL_NOT_ALLOWED, message)
}

/// Returns the number of elements of a new array, unless so many copies of `item` are too large.
fn checked_size(ctx: &EvalCtx<'_>, dimensions: &[Dimension], item: &Datum) -> Result<usize> {
    let (size, max) =
        (ArrayValue::size_of(dimensions)?, ctx.env.node.limits.operand_bytes / item.memory());
    let message = || format!("array size exceeds the maximum allowed ({max})");
    if size <= max { Ok(size) } else { Err(SqlError::new(SqlState::PROGRAM_LIMIT, message())) }
}

/// Returns the dimension whose number is the second argument.
fn dimension(args: &[Datum]) -> Option<Dimension> {
    let at = usize::try_from(int_at(args, 1)).ok()?.checked_sub(1)?;
    array_at(args, 0)?.dimensions().get(at).copied()
}

/// Returns the only dimension of an array, or `None` if it has several.
fn only_dimension(array: &ArrayValue) -> Option<Dimension> {
    match array.shape() {
        None => Some(Dimension::of(array.items.len())),
        Some([only]) => Some(*only),
        Some(_) => None,
    }
}

fn starting_at(lower: i64, elem: S, items: Vec<Datum>) -> Result<Datum> {
    let dimension = Dimension { lower, length: items.len() };
    ArrayValue::shaped(elem, items, &[dimension]).map(Datum::from)
}

fn with_element(ctx: &EvalCtx<'_>, args: &[Datum], is_first: bool) -> Result<Datum> {
    let item = args.get(usize::from(!is_first)).cloned().unwrap_or_default();
    let Some(array) = array_at(args, is_first.into()) else {
        return Ok(Datum::array(ctx.binding.result.element(), vec![item]));
    };
    let dimension = only_dimension(array).ok_or_else(|| {
        SqlError::new(SqlState::DATA_EXCEPTION, "argument must be empty or one-dimensional array")
    })?;
    let mut items = array.items.clone();
    items.insert(if is_first { 0 } else { items.len() }, item);
    starting_at(dimension.lower, array.elem, items)
}

fn concatenate(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (a, b) = match (array_at(args, 0), array_at(args, 1)) {
        (Some(a), Some(b)) if !a.items.is_empty() && !b.items.is_empty() => (a, b),
        (a, b) => {
            let filled = a.filter(|it| !it.items.is_empty()).or(b).or(a);
            return Ok(filled.cloned().map_or(Datum::Null, Datum::Array));
        }
    };
    // An array with one dimension less than the other is one of its elements.
    let (of_a, of_b) = (a.dimensions(), b.dimensions());
    let (outer, more, inner) = match (of_a.split_first(), of_b.split_first()) {
        (Some((first, inner)), Some((second, other))) if inner == other => {
            (first, second.length, inner)
        }
        (Some((first, inner)), _) if inner == of_b => (first, 1, inner),
        (_, Some((first, inner))) if inner == of_a => (first, 1, inner),
        _ => return Err(subscript_error("cannot concatenate incompatible arrays")),
    };
    let dimensions = [&[Dimension { length: outer.length + more, ..*outer }], inner].concat();
    ArrayValue::shaped(a.elem, [&*a.items, &b.items].concat(), &dimensions).map(Datum::from)
}

/// Returns the array whose elements are `arrays`, which must have equal dimensions.
pub(in crate::func) fn stacked(elem: S, arrays: &[&ArrayValue], mismatch: &str) -> Result<Datum> {
    let inner = arrays.first().map(|it| it.dimensions()).unwrap_or_default();
    if arrays.iter().any(|it| it.dimensions() != inner) {
        return Err(subscript_error(mismatch));
    }
    let items = Vec::from_iter(arrays.iter().flat_map(|it| &it.items).cloned());
    let outer = Dimension::of(if inner.is_empty() { 0 } else { arrays.len() });
    ArrayValue::shaped(elem, items, &[vec![outer], inner].concat()).map(Datum::from)
}

/// Lists the subscripts of the elements that equal the second argument.
fn positions(args: &[Datum]) -> Result<Option<impl Iterator<Item = i64>>> {
    let Some((array, wanted)) = array_at(args, 0).zip(args.get(1)) else { return Ok(None) };
    let unsupported = || SqlError::unsupported("searching for elements in multidimensional arrays");
    let lower = only_dimension(array).ok_or_else(unsupported)?.lower;
    Ok(Some((lower..).zip(&array.items).filter(move |(_, it)| *it == wanted).map(|(at, _)| at)))
}

/// Whether the array is empty, or has no NULL although that is the wanted element.
fn is_absent(args: &[Datum]) -> bool {
    let [Datum::Array(array), wanted, ..] = args else { return true };
    array.items.is_empty() || wanted.is_null() && !array.items.contains(wanted)
}

fn position(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(mut found) = positions(args)? else { return Ok(Datum::Null) };
    let start = match args.get(2) {
        // PostgreSQL does not get as far as the start if nothing can be found.
        Some(Datum::Null) if is_absent(args) => return Ok(Datum::Null),
        Some(Datum::Null) => return Err(null_error("initial position must not be null")),
        Some(_) => int_at(args, 2),
        None => i64::MIN,
    };
    Ok(found.find(|at| *at >= start).map_or(Datum::Null, Datum::Int))
}

fn remove(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some((array, item)) = array_at(args, 0).zip(args.get(1)) else { return Ok(Datum::Null) };
    let unsupported = || SqlError::unsupported("removing elements from multidimensional arrays");
    let lower = only_dimension(array).ok_or_else(unsupported)?.lower;
    starting_at(lower, array.elem, array.items.iter().filter(|it| *it != item).cloned().collect())
}

fn replace(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [Datum::Array(array), old, new] = args else { return Ok(Datum::Null) };
    array.map(array.elem, |it| Ok(if it == old { new } else { it }.clone())).map(Datum::from)
}

fn fill(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let numbers = |value: &Datum| {
        let (Datum::Array(array), false) = (value, args.last().is_some_and(Datum::is_null)) else {
            return Err(null_error("dimension array or low bound array cannot be null"));
        };
        only_dimension(array).ok_or_else(|| subscript_error("wrong number of array subscripts"))?;
        match array.items.iter().any(Datum::is_null) {
            true => Err(null_error("dimension values cannot be null")),
            false => Ok(Vec::from_iter((0..array.items.len()).map(|at| int_at(&array.items, at)))),
        }
    };
    let [value, lengths, lowers @ ..] = args else { return Ok(Datum::Null) };
    let (lengths, lowers) = (numbers(lengths)?, lowers.first().map(numbers).transpose()?);
    let lowers = lowers.unwrap_or_else(|| vec![1; lengths.len()]);
    if lowers.len() != lengths.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    let dimension = |(length, lower): (i64, i64)| Dimension {
        lower,
        length: length.try_into().unwrap_or(usize::MAX),
    };
    let dimensions = Vec::from_iter(lengths.into_iter().zip(lowers).map(dimension));
    let items = vec![value.clone(); checked_size(ctx, &dimensions, value)?];
    ArrayValue::shaped(ctx.binding.result.element(), items, &dimensions).map(Datum::from)
}

fn trim(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let Some(array) = array_at(args, 0) else { return Ok(Datum::Null) };
    let first = array.dimensions().first().copied().unwrap_or(Dimension::of(0));
    let count = usize::try_from(int_at(args, 1)).ok().filter(|it| *it <= first.length).ok_or_else(
        || {
            subscript_error(format!(
                "number of elements to trim must be between 0 and {}",
                first.length
            ))
        },
    )?;
    slice(array, &[(first.lower, first.upper().saturating_sub_unsigned(count as u64))])
}

/// Lists the subscripts of all elements within `dimensions`, in the order of their storage.
fn subscripts(dimensions: &[Dimension], size: usize) -> impl Iterator<Item = Vec<i64>> {
    (0..size).map(move |mut at| {
        let mut all = Vec::from_iter(dimensions.iter().rev().map(|it| {
            let position = at % it.length;
            at /= it.length;
            it.lower.saturating_add_unsigned(position as u64)
        }));
        all.reverse();
        all
    })
}

fn between(lower: i64, upper: i64) -> Dimension {
    Dimension {
        lower,
        length: upper.saturating_sub(lower).saturating_add(1).try_into().unwrap_or(0),
    }
}

/// Returns the elements within inclusive bounds on the first dimensions.
fn slice(array: &ArrayValue, bounds: &[(i64, i64)]) -> Result<Datum> {
    let own = array.dimensions();
    let within = |(at, it): (usize, &Dimension)| match bounds.get(at) {
        Some((lower, upper)) => between(it.lower.max(*lower), it.upper().min(*upper)),
        None => *it,
    };
    let kept = Vec::from_iter(own.iter().enumerate().map(within));
    if bounds.len() > own.len() || kept.iter().any(|it| it.length == 0) {
        return Ok(Datum::array(array.elem, Vec::new()));
    }
    let all = subscripts(&kept, ArrayValue::size_of(&kept)?);
    let items = all.map(|at| array.get(&at).cloned().unwrap_or_default()).collect();
    let dimensions = Vec::from_iter(kept.iter().map(|it| Dimension::of(it.length)));
    ArrayValue::shaped(array.elem, items, &dimensions).map(Datum::from)
}

/// Reads arguments as pairs of bounds. An open one is `i64::MIN` or `i64::MAX`.
fn bounds(args: &[Datum]) -> Vec<(i64, i64)> {
    args.as_chunks::<2>().0.iter().map(|pair| (int_at(pair, 0), int_at(pair, 1))).collect()
}

/// Returns `array` with `values` in the place `target`. One dimension grows as needed.
fn assign(
    ctx: &EvalCtx<'_>,
    array: &ArrayValue,
    target: &[Dimension],
    values: &[Datum],
) -> Result<Datum> {
    let size = checked_size(ctx, target, &Datum::Null)?;
    let values = values.get(..size).ok_or_else(|| subscript_error("source array too small"))?;
    let is_within =
        |(own, it): (&Dimension, &Dimension)| own.lower <= it.lower && it.upper() <= own.upper();
    let dimensions = match (array.dimensions().as_slice(), target) {
        ([], _) => target.to_vec(),
        ([own], [it]) => vec![between(own.lower.min(it.lower), own.upper().max(it.upper()))],
        (own, _) if own.len() != target.len() => {
            return Err(subscript_error("wrong number of array subscripts"));
        }
        (own, _) if own.iter().zip(target).all(is_within) => own.to_vec(),
        _ => return Err(subscript_error("array subscript out of range")),
    };
    let mut new = values.iter();
    let item = |at: Vec<i64>| {
        let is_assigned = target.iter().zip(&at).all(|(it, at)| it.position(*at).is_some());
        if is_assigned { new.next() } else { array.get(&at) }.cloned().unwrap_or_default()
    };
    let items =
        subscripts(&dimensions, checked_size(ctx, &dimensions, &Datum::Null)?).map(item).collect();
    ArrayValue::shaped(array.elem, items, &dimensions).map(Datum::from)
}

/// Returns the array that an assignment changes, which is empty for NULL, and its subscripts.
fn assigned<'a>(ctx: &EvalCtx<'_>, args: &'a [Datum]) -> Result<(ArrayValue, &'a [Datum])> {
    let subscripts = args.get(2..).unwrap_or_default();
    if subscripts.iter().any(Datum::is_null) {
        return Err(null_error("array subscript in assignment must not be null"));
    }
    let empty = || ArrayValue::new(ctx.binding.result.element(), Vec::new());
    Ok((array_at(args, 0).map_or_else(empty, |it| ArrayValue::clone(it)), subscripts))
}

/// `array[subscript]...`, with several subscripts.
pub static ELEMENT: Builtin = Builtin::new("[]", &[], S::Unknown, |_, args| {
    let subscripts = Vec::from_iter((1..args.len()).map(|at| int_at(args, at)));
    Ok(array_at(args, 0).and_then(|it| it.get(&subscripts)).cloned().unwrap_or_default())
});

/// `array[from:to]...`. Its arguments are the array and pairs of bounds.
pub static SLICE: Builtin = Builtin::new("[:]", &[], S::Unknown, |_, args| match args {
    [Datum::Array(array), rest @ ..] => slice(array, &bounds(rest)),
    _ => Ok(Datum::Null),
});

/// `SET array[subscript]... = value`. Its arguments are the array, the value and the subscripts.
pub static SET_ELEMENT: Builtin = Builtin::new("[]=", &[], S::Unknown, |ctx, args| {
    let (array, subscripts) = assigned(ctx, args)?;
    let target =
        (0..subscripts.len()).map(|at| Dimension { lower: int_at(subscripts, at), length: 1 });
    assign(ctx, &array, &Vec::from_iter(target), args.get(1..2).unwrap_or_default())
})
.non_strict()
.typed();

/// Like [`SET_ELEMENT`], with an array as the value and pairs of bounds.
pub static SET_SLICE: Builtin = Builtin::new("[:]=", &[], S::Unknown, |ctx, args| {
    let (array, subscripts) = assigned(ctx, args)?;
    let Some(source) = array_at(args, 1) else {
        return Ok(args.first().cloned().unwrap_or_default());
    };
    let (own, mut bounds) = (array.dimensions(), bounds(subscripts));
    bounds.resize(bounds.len().max(own.len()), (i64::MIN, i64::MAX));
    let dimension = |(at, (lower, upper)): (usize, (i64, i64))| {
        let own = || {
            own.get(at).ok_or_else(|| {
                subscript_error("array slice subscript must provide both boundaries")
            })
        };
        let lower = if lower == i64::MIN { own()?.lower } else { lower };
        let dimension = between(lower, if upper == i64::MAX { own()?.upper() } else { upper });
        let reversed = || subscript_error("upper bound cannot be less than lower bound");
        Some(dimension).filter(|it| it.length > 0).ok_or_else(reversed)
    };
    let target: Vec<Dimension> =
        bounds.into_iter().enumerate().map(dimension).collect::<Result<_>>()?;
    assign(ctx, &array, &target, &source.items)
})
.non_strict()
.typed();

/// `ARRAY[array, ...]`, and with one array of arrays as its argument `ARRAY(query)`.
pub static STACK: Builtin = Builtin::new("array", &[], S::Unknown, |ctx, args| {
    let elem = ctx.binding.result.element();
    let empty = ArrayValue::new(elem, Vec::new());
    let arrays =
        Vec::from_iter((0..args.len()).map(|at| array_at(args, at).map_or(&empty, |it| &**it)));
    stacked(
        elem,
        &arrays,
        "multidimensional arrays must have array expressions with matching dimensions",
    )
})
.non_strict()
.typed();

/// Converts the rows of `ARRAY(query)`, which are arrays, into one with a further dimension.
pub static STACK_ROWS: Builtin = Builtin::new("array", &[], S::Unknown, |ctx, args| {
    accumulated(ctx.binding.result.element(), array_at(args, 0).map_or(&[], |it| &it.items))
})
.typed();

/// Returns the result of `array_agg` over arrays.
pub(in crate::func) fn accumulated(elem: S, rows: &[Datum]) -> Result<Datum> {
    const MISMATCH: &str = "cannot accumulate arrays of different dimensionality";
    let array = |at| match array_at(rows, at) {
        None => Err(null_error("cannot accumulate null arrays")),
        Some(array)
            if array_at(rows, 0).is_some_and(|it| it.dimensions() != array.dimensions()) =>
        {
            Err(subscript_error(MISMATCH))
        }
        Some(array) if array.items.is_empty() && at == 0 => {
            Err(subscript_error("cannot accumulate empty arrays"))
        }
        Some(array) => Ok(&**array),
    };
    let arrays: Vec<&ArrayValue> = (0..rows.len()).map(array).collect::<Result<_>>()?;
    stacked(elem, &arrays, MISMATCH)
}

fn generate_subscripts(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let all = dimension(args).into_iter().flat_map(|it| it.lower..=it.upper()).map(Datum::Int);
    if bool_at(args, 2) { rows(all.rev()) } else { rows(all) }
}

/// Returns the number of the bucket of a value among ascending thresholds.
fn width_bucket(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [value, Datum::Array(thresholds)] = args else { return Ok(Datum::Null) };
    only_dimension(thresholds)
        .ok_or_else(|| subscript_error("thresholds must be one-dimensional array"))?;
    if thresholds.items.iter().any(Datum::is_null) {
        return Err(null_error("thresholds array must not contain NULLs"));
    }
    let (mut low, mut high) = (0_usize, thresholds.items.len());
    while let Some(middle) = thresholds.items.get(low.midpoint(high)).filter(|_| low < high) {
        match value.compare(middle, Semantics::Postgres).is_lt() {
            true => high = low.midpoint(high),
            false => low = low.midpoint(high) + 1,
        }
    }
    i32::try_from(low).map(|it| Datum::Int(it.into())).map_err(|_| int_overflow(S::Int4))
}

const fn changing(name: &'static str, args: &'static [Arg], f: Function) -> Builtin {
    Builtin::new(name, args, S::Unknown, f).returns(Ret::Arr).non_strict()
}

const ARRAY: Arg = Arg::CommonArr;
const ITEM: Arg = Arg::Common;

pub(super) const TABLE: &[Builtin] = &[
    Builtin::integer("array_length", &[Arg::Arr, INT], |_, a| {
        Ok(dimension(a).map_or(Datum::Null, |it| length(it.length)))
    }),
    Builtin::integer("array_lower", &[Arg::Arr, INT], |_, a| {
        Ok(dimension(a).map_or(Datum::Null, |it| Datum::Int(it.lower)))
    }),
    Builtin::integer("array_upper", &[Arg::Arr, INT], |_, a| {
        Ok(dimension(a).map_or(Datum::Null, |it| Datum::Int(it.upper())))
    }),
    Builtin::integer("cardinality", &[Arg::Arr], |_, a| {
        Ok(array_at(a, 0).map_or(Datum::Null, |it| length(it.items.len())))
    }),
    Builtin::added("array_dims", &[Arg::Arr], S::Text, |_, a| {
        array_at(a, 0)
            .filter(|it| !it.items.is_empty())
            .map_or(Ok(Datum::Null), |it| text(it.bounds_text()))
    }),
    Builtin::integer("array_position", &[ARRAY, ITEM], position).non_strict(),
    Builtin::added("array_position", &[ARRAY, ITEM, INT4], S::Int4, position).non_strict(),
    Builtin::added("array_positions", &[ARRAY, ITEM], S::Array(&S::Int4), |_, a| {
        Ok(positions(a)?
            .map_or(Datum::Null, |all| Datum::array(S::Int4, all.map(Datum::Int).collect())))
    })
    .non_strict(),
    changing("array_append", &[ARRAY, ITEM], |c, a| with_element(c, a, false)).typed(),
    changing("array_prepend", &[ITEM, ARRAY], |c, a| with_element(c, a, true)).typed(),
    changing("array_cat", &[ARRAY, ARRAY], concatenate),
    changing("array_remove", &[ARRAY, ITEM], remove),
    changing("array_replace", &[ARRAY, ITEM, ITEM], replace).origin(Origin::Added),
    changing("array_fill", &[Arg::NonArray, INTS], fill).typed().origin(Origin::Added),
    changing("array_fill", &[Arg::NonArray, INTS, INTS], fill).typed().origin(Origin::Added),
    Builtin::added("trim_array", &[Arg::Arr, INT4], S::Unknown, trim).returns(Ret::Arr),
    Builtin::integer("generate_subscripts", &[Arg::Arr, INT], generate_subscripts).set_of(&[]),
    Builtin::added("generate_subscripts", &[Arg::Arr, INT4, BOOL], S::Int4, generate_subscripts)
        .set_of(&[]),
    Builtin::added("width_bucket", &[ITEM, ARRAY], S::Int4, width_bucket),
];

pub(super) const OPERATORS: &[Builtin] = &[
    changing("||", &[ARRAY, ITEM], |c, a| with_element(c, a, false)).typed(),
    changing("||", &[ITEM, ARRAY], |c, a| with_element(c, a, true)).typed(),
    changing("||", &[ARRAY, ARRAY], concatenate),
];
