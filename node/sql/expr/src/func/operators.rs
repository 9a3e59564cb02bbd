//! PostgreSQL's table of operators other than comparisons, and the choice from it.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::LazyLock;

use crdb_settings::Dialect;
use crdb_value::{Datum, Result, SqlType as S};

use super::builtin::t::{BPCHAR, BYTES, TEXT};
use super::builtin::{Arg, Builtin, Ret, bytes_at, str_at};
use super::overload::{self, NoOverload};
use super::time::arithmetic;
use super::{array, bit_string, json, network};
use crate::{EvalCtx, like};

const INTEGERS: [S; 3] = [S::Int2, S::Int4, S::Int8];
const FLOATS: [S; 2] = [S::Float4, S::Float8];
const TEXTS: S = S::Array(&S::Text);

/// One operator, with one parameter if it is a prefix.
pub struct Operator {
    pub name: &'static str,
    pub params: Vec<Arg>,
    pub ret: Ret,
    /// Its function, or `None` if release 0.1-10 has the operator, and implements it.
    pub function: Option<&'static Builtin>,
}

/// A chosen operator, with the types of its operands and its result.
pub struct ResolvedOperator {
    pub operator: &'static Operator,
    pub args: Vec<S>,
    pub result: S,
}

fn like_bytes<const IS_NEGATED: bool>(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [text, pattern] =
        [0, 1].map(|at| String::from_iter(bytes_at(args, at).iter().copied().map(char::from)));
    Ok(Datum::Bool(like::like(&text, &pattern, Some('\\'), false)? != IS_NEGATED))
}

fn text_order(args: &[Datum]) -> Ordering {
    str_at(args, 0).cmp(str_at(args, 1))
}

fn unpadded_order(args: &[Datum]) -> Ordering {
    str_at(args, 0).trim_end_matches(' ').cmp(str_at(args, 1).trim_end_matches(' '))
}

const OTHERS: &[Builtin] = &[
    Builtin::added("^@", &[TEXT; 2], S::Bool, |_, a| {
        Ok(Datum::Bool(str_at(a, 0).starts_with(str_at(a, 1))))
    }),
    Builtin::added("~<~", &[TEXT; 2], S::Bool, |_, a| Ok(Datum::Bool(text_order(a).is_lt()))),
    Builtin::added("~<=~", &[TEXT; 2], S::Bool, |_, a| Ok(Datum::Bool(text_order(a).is_le()))),
    Builtin::added("~>~", &[TEXT; 2], S::Bool, |_, a| Ok(Datum::Bool(text_order(a).is_gt()))),
    Builtin::added("~>=~", &[TEXT; 2], S::Bool, |_, a| Ok(Datum::Bool(text_order(a).is_ge()))),
    Builtin::added("~<~", &[BPCHAR; 2], S::Bool, |_, a| Ok(Datum::Bool(unpadded_order(a).is_lt()))),
    Builtin::added("~<=~", &[BPCHAR; 2], S::Bool, |_, a| {
        Ok(Datum::Bool(unpadded_order(a).is_le()))
    }),
    Builtin::added("~>~", &[BPCHAR; 2], S::Bool, |_, a| Ok(Datum::Bool(unpadded_order(a).is_gt()))),
    Builtin::added("~>=~", &[BPCHAR; 2], S::Bool, |_, a| {
        Ok(Datum::Bool(unpadded_order(a).is_ge()))
    }),
    Builtin::added("~~", &[BYTES; 2], S::Bool, like_bytes::<false>),
    Builtin::added("!~~", &[BYTES; 2], S::Bool, like_bytes::<true>),
];

/// Lists the operators that have a function.
pub(super) fn functions() -> impl Iterator<Item = &'static Builtin> {
    let json = [json::text::OPERATORS, json::path_language::OPERATORS];
    [array::OPERATORS, bit_string::OPERATORS, network::OPERATORS, arithmetic::OPERATORS, OTHERS]
        .into_iter()
        .chain(json)
        .flatten()
}

/// Calls `add` with the spellings, operand types and result of the released operators on numbers.
fn add_numeric(add: &mut dyn FnMut(&'static str, &[S], S)) {
    for family in [&INTEGERS[..], &FLOATS, &[S::Numeric]] {
        for (left, right) in
            family.iter().flat_map(|left| family.iter().map(move |it| (*left, *it)))
        {
            add("+ - * /", &[left, right], left.max(right));
        }
        family.iter().for_each(|ty| add("+ - @", &[*ty], *ty));
    }
    for ty in INTEGERS {
        add("% & | #", &[ty; 2], ty);
        add("<< >>", &[ty, S::Int4], ty);
        add("~", &[ty], ty);
    }
    add("% ^", &[S::Numeric; 2], S::Numeric);
    add("^", &[S::Float8; 2], S::Float8);
    add("|/ ||/", &[S::Float8], S::Float8);
}

/// Like [`add_numeric`], for times.
fn add_temporal(add: &mut dyn FnMut(&'static str, &[S], S)) {
    for ty in [S::Date, S::Time, S::Timestamp, S::TimestampTz] {
        let moved = if ty == S::Date { S::Timestamp } else { ty };
        add("+ -", &[ty, S::Interval], moved);
        add("+", &[S::Interval, ty], moved);
        add("-", &[ty; 2], if ty == S::Date { S::Int4 } else { S::Interval });
    }
    add("+ -", &[S::Date, S::Int4], S::Date);
    add("+", &[S::Int4, S::Date], S::Date);
    add("+", &[S::Date, S::Time], S::Timestamp);
    add("+ -", &[S::Interval; 2], S::Interval);
    add("-", &[S::Interval], S::Interval);
    add("* /", &[S::Interval, S::Float8], S::Interval);
    add("*", &[S::Float8, S::Interval], S::Interval);
}

static BY_NAME: LazyLock<HashMap<&'static str, Vec<Operator>>> = LazyLock::new(|| {
    let mut all = Vec::from_iter(functions().map(|it| Operator {
        name: it.name,
        params: it.args.into(),
        ret: it.ret,
        function: Some(it),
    }));
    let mut add_params = |names: &'static str, params: &[Arg], ret: S| {
        let operator =
            |name| Operator { name, params: params.into(), ret: Ret::T(ret), function: None };
        all.extend(names.split(' ').map(operator));
    };
    add_params("@> <@ &&", &[Arg::Arr; 2], S::Bool);
    add_params("||", &[Arg::NonArray, TEXT], S::Text);
    add_params("||", &[TEXT, Arg::NonArray], S::Text);
    for left in [TEXT, BPCHAR] {
        add_params("~ ~* !~ !~* ~~ ~~* !~~ !~~*", &[left, TEXT], S::Bool);
    }
    let mut add = |names, types: &[S], ret| {
        add_params(names, &Vec::from_iter(types.iter().copied().map(Arg::T)), ret)
    };
    add_numeric(&mut add);
    add_temporal(&mut add);
    [S::Text, S::Bytea, S::Jsonb].into_iter().for_each(|ty| add("||", &[ty; 2], ty));
    for key in [S::Text, S::Int4] {
        add("-> -", &[S::Jsonb, key], S::Jsonb);
        add("->>", &[S::Jsonb, key], S::Text);
    }
    add("#> #- -", &[S::Jsonb, TEXTS], S::Jsonb);
    add("#>>", &[S::Jsonb, TEXTS], S::Text);
    add("@> <@", &[S::Jsonb; 2], S::Bool);
    add("?", &[S::Jsonb, S::Text], S::Bool);
    add("?| ?&", &[S::Jsonb, TEXTS], S::Bool);
    let mut by_name: HashMap<_, Vec<_>> = HashMap::new();
    all.into_iter().for_each(|it| by_name.entry(it.name).or_default().push(it));
    by_name
});

/// Lists all operators, by their names.
pub fn all() -> impl Iterator<Item = &'static Operator> {
    let mut names = Vec::from_iter(BY_NAME.iter());
    names.sort_unstable_by_key(|(name, _)| **name);
    names.into_iter().flat_map(|(_, operators)| operators)
}

/// Chooses the operator for one or two operands, by PostgreSQL's rules. A dialect without its
/// overloads gets only those that release 0.1-10 lacks.
pub fn choose(
    name: &str,
    given: &[S],
    dialect: Dialect,
) -> std::result::Result<ResolvedOperator, NoOverload> {
    let is_postgres = dialect.rules().has_postgres_overloads;
    let named = BY_NAME.get(name).into_iter().flatten();
    let named = Vec::from_iter(named.filter(|it| is_postgres || it.function.is_some()));
    let params = Vec::from_iter(named.iter().map(|it| it.params.as_slice()));
    // A literal is first taken to have the type of the other operand.
    let same = match *given {
        [S::Unknown, ty] | [ty, S::Unknown] if params.contains(&&[Arg::T(ty); 2][..]) => {
            &[ty; 2][..]
        }
        _ => given,
    };
    let choice = if is_postgres {
        overload::choose(&params, same)
    } else {
        overload::choose_narrowing(&params, same)
    }?;
    let operator = *named.get(choice.at).ok_or(NoOverload::Undefined)?;
    Ok(ResolvedOperator { operator, result: choice.result(operator.ret), args: choice.args })
}
