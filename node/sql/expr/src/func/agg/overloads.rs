//! The overloads of aggregates, and the choice among them.

use std::sync::LazyLock;

use crdb_settings::Dialect;
use crdb_value::{Result, Semantics, SqlType as S};

use super::kind::{AggKind, Regression};
use crate::func::builtin::{Arg, Ret};
use crate::func::overload::{self, NoOverload};
use crate::func::resolve::{call_error, jsonb_twin};
use crate::semantics_of;

/// One of PostgreSQL's overloads. The parameters of an ordered set begin with its sorted value.
pub struct Overload {
    pub name: &'static str,
    kind: AggKind,
    pub params: Vec<Arg>,
    pub ret: Ret,
}

/// A resolved call.
pub struct Resolved {
    pub kind: AggKind,
    pub args: Vec<S>,
    pub result: S,
    /// Whether release 0.1-10 lacks the overload.
    pub is_added: bool,
}

const REGRESSIONS: [(&str, Regression); 12] = [
    ("corr", Regression::Correlation),
    ("covar_pop", Regression::CovariancePop),
    ("covar_samp", Regression::CovarianceSamp),
    ("regr_avgx", Regression::AverageX),
    ("regr_avgy", Regression::AverageY),
    ("regr_count", Regression::Count),
    ("regr_intercept", Regression::Intercept),
    ("regr_r2", Regression::R2),
    ("regr_slope", Regression::Slope),
    ("regr_sxx", Regression::Sxx),
    ("regr_sxy", Regression::Sxy),
    ("regr_syy", Regression::Syy),
];

type Add<'a> = &'a mut dyn FnMut(&'static str, AggKind, &[Arg], Ret);

fn add_numeric(add: Add<'_>) {
    let mut add = |names, kind, types: &[S], ret| {
        add(names, kind, &Vec::from_iter(types.iter().copied().map(Arg::T)), Ret::T(ret))
    };
    for ty in [S::Int2, S::Int4, S::Int8, S::Numeric, S::Float4, S::Float8, S::Interval] {
        let mean = if ty.is_float() {
            S::Float8
        } else if ty.is_int() {
            S::Numeric
        } else {
            ty
        };
        match ty {
            S::Int2 | S::Int4 => add("sum", AggKind::Sum, &[ty], S::Int8),
            S::Float4 => add("sum", AggKind::SumReal, &[ty], ty),
            _ => add("sum", AggKind::Sum, &[ty], mean),
        }
        add("avg", AggKind::Avg, &[ty], mean);
        if ty.is_number() {
            add("stddev stddev_samp", AggKind::StddevSamp, &[ty], mean);
            add("stddev_pop", AggKind::StddevPop, &[ty], mean);
            add("variance var_samp", AggKind::VarSamp, &[ty], mean);
            add("var_pop", AggKind::VarPop, &[ty], mean);
        }
    }
    for ty in [S::Int2, S::Int4, S::Int8, S::Bit] {
        add("bit_and", AggKind::BitAnd, &[ty], ty);
        add("bit_or", AggKind::BitOr, &[ty], ty);
        add("bit_xor", AggKind::BitXor, &[ty], ty);
    }
    for (name, it) in REGRESSIONS {
        add(
            name,
            AggKind::Regression(it),
            &[S::Float8; 2],
            if it == Regression::Count { S::Int8 } else { S::Float8 },
        );
    }
    for (ty, many) in [(S::Float8, &S::Float8), (S::Interval, &S::Interval)] {
        add("percentile_cont", AggKind::PercentileCont, &[ty, S::Float8], ty);
        add(
            "percentile_cont",
            AggKind::PercentileCont,
            &[ty, S::Array(&S::Float8)],
            S::Array(many),
        );
    }
    add("bool_and every", AggKind::BoolAnd, &[S::Bool], S::Bool);
    add("bool_or", AggKind::BoolOr, &[S::Bool], S::Bool);
    [S::Text, S::Bytea]
        .into_iter()
        .for_each(|ty| add("string_agg", AggKind::StringAgg, &[ty; 2], ty));
}

static OVERLOADS: LazyLock<Vec<Overload>> = LazyLock::new(|| {
    let (mut all, semantics) = (Vec::new(), Semantics::default());
    let mut add = |names: &'static str, kind, params: &[Arg], ret| {
        all.extend(names.split(' ').map(|name| Overload {
            name,
            kind,
            params: params.into(),
            ret,
        }));
    };
    add_numeric(&mut add);
    let numbers = [S::Int2, S::Int4, S::Int8, S::Numeric, S::Float4, S::Float8, S::Oid];
    let others = [
        S::Text,
        S::Bpchar,
        S::Date,
        S::Time,
        S::TimeTz,
        S::Timestamp,
        S::TimestampTz,
        S::Interval,
        S::Inet,
    ];
    for (name, kind) in [("min", AggKind::Min(semantics)), ("max", AggKind::Max(semantics))] {
        numbers.into_iter().chain(others).for_each(|ty| add(name, kind, &[Arg::T(ty)], Ret::T(ty)));
        add(name, kind, &[Arg::Arr], Ret::Arr);
    }
    add("count", AggKind::Count, &[Arg::Any], Ret::T(S::Int8));
    add("array_agg", AggKind::ArrayAgg, &[Arg::NonArray], Ret::Arr);
    add("array_agg", AggKind::ArrayAgg, &[Arg::Arr], Ret::Arr);
    for (array, object, ty) in
        [("json_agg", "json_object_agg", S::Json), ("jsonb_agg", "jsonb_object_agg", S::Jsonb)]
    {
        add(array, AggKind::JsonAgg(semantics), &[Arg::Elem], Ret::T(ty));
        add(object, AggKind::JsonObjectAgg(semantics), &[Arg::Any; 2], Ret::T(ty));
    }
    add("mode", AggKind::Mode, &[Arg::Elem], Ret::Elem);
    add("percentile_disc", AggKind::PercentileDisc, &[Arg::Elem, Arg::T(S::Float8)], Ret::Elem);
    add(
        "percentile_disc",
        AggKind::PercentileDisc,
        &[Arg::NonArray, Arg::T(S::Array(&S::Float8))],
        Ret::Arr,
    );
    all
});

/// Lists PostgreSQL's overloads.
pub fn all() -> &'static [Overload] {
    &OVERLOADS
}

fn named(name: &str) -> impl Iterator<Item = &'static Overload> {
    OVERLOADS.iter().filter(move |it| it.name == name)
}

/// Whether `name` is an aggregate function.
pub fn is_aggregate(name: &str) -> bool {
    named(name).next().is_some()
}

/// Whether an aggregate needs WITHIN GROUP.
pub fn is_ordered_set(name: &str) -> bool {
    matches!(name, "mode" | "percentile_cont" | "percentile_disc")
}

/// Resolves a call as release 0.1-10 does.
fn resolve_released(kind: AggKind, args: &[S]) -> Option<Resolved> {
    let arg = match (kind, args) {
        (AggKind::StringAgg, [value, _]) => *value,
        (AggKind::StringAgg, _) => return None,
        (_, [arg]) => *arg,
        _ => return None,
    };
    let known = if arg == S::Unknown { S::Text } else { arg };
    let (takes, result) = match kind {
        AggKind::Count => (known, S::Int8),
        // A sum of integers has the next wider type, so that it does not overflow.
        AggKind::Sum => match arg {
            S::Int2 | S::Int4 => (arg, S::Int8),
            S::Int8 => (arg, S::Numeric),
            S::Numeric | S::Float8 | S::Float4 | S::Interval => (arg, arg),
            _ => return None,
        },
        AggKind::Avg => match arg {
            t if t.is_int() => (arg, S::Numeric),
            S::Numeric | S::Interval => (arg, arg),
            S::Float4 | S::Float8 => (arg, S::Float8),
            _ => return None,
        },
        AggKind::Min(_) | AggKind::Max(_) => match known {
            S::Bool | S::Jsonb | S::Void => return None,
            ty if ty.is_new_in_0_2() => return None,
            S::Varchar => (S::Text, S::Text),
            t => (t, t),
        },
        AggKind::BoolAnd | AggKind::BoolOr => match arg {
            S::Bool | S::Unknown => (S::Bool, S::Bool),
            _ => return None,
        },
        AggKind::StringAgg => match arg {
            S::Bytea => return None,
            _ => {
                return Some(Resolved {
                    kind,
                    args: vec![S::Text; 2],
                    result: S::Text,
                    is_added: false,
                });
            }
        },
        AggKind::ArrayAgg => (known, known.array_of()?),
        AggKind::JsonAgg(_) => (known, S::Jsonb),
        AggKind::BitAnd | AggKind::BitOr => {
            if !arg.is_int() {
                return None;
            }
            (arg, arg)
        }
        AggKind::StddevSamp | AggKind::StddevPop | AggKind::VarSamp | AggKind::VarPop => {
            match arg {
                S::Float4 | S::Float8 => (arg, S::Float8),
                t if t.is_number() => (arg, S::Numeric),
                _ => return None,
            }
        }
        _ => return None,
    };
    Some(Resolved { kind, args: vec![takes], result, is_added: false })
}

fn resolve_postgres(
    name: &str,
    args: &[S],
    dialect: Dialect,
) -> std::result::Result<Resolved, NoOverload> {
    let named = Vec::from_iter(named(name));
    // PostgreSQL has `min` and `max` for `anyenum`.
    if let (Some(Overload { kind, .. }), [ty @ S::Enum(_)]) = (named.first(), args)
        && kind.is_extreme()
    {
        return Ok(Resolved { kind: *kind, args: vec![*ty], result: *ty, is_added: false });
    }
    let params = Vec::from_iter(named.iter().map(|it| it.params.as_slice()));
    let choice = overload::choose(&params, args)?;
    let Overload { kind, ret, .. } = named.get(choice.at).ok_or(NoOverload::Undefined)?;
    let is_added = !dialect.rules().has_postgres_overloads;
    Ok(Resolved { kind: *kind, result: choice.result(*ret), args: choice.args, is_added })
}

/// Resolves an aggregate call.
pub fn resolve(name: &str, args: &[S], dialect: Dialect) -> Result<Resolved> {
    let twin = jsonb_twin(name, &[], dialect);
    let own = twin.as_deref().unwrap_or(name);
    let released = named(own).next().filter(|_| !dialect.rules().has_postgres_overloads);
    let released = released.and_then(|it| resolve_released(it.kind, args));
    let resolved = released.map_or_else(|| resolve_postgres(own, args, dialect), Ok);
    let (mut resolved, semantics) =
        (resolved.map_err(|why| call_error(why, name, args))?, semantics_of(dialect));
    match &mut resolved.kind {
        AggKind::Min(it) | AggKind::Max(it) => *it = semantics.for_order_of(resolved.result),
        AggKind::JsonAgg(it) => *it = semantics,
        AggKind::JsonObjectAgg(it) => {
            *it = semantics;
            // The accumulator does not know the type of the keys, without which it would misprint
            // these.
            let is_ambiguous = |ty: &&mut S| {
                matches!(**ty, S::Float4 | S::Cidr) || ty.is_oid() || ty.is_mac_address()
            };
            if let Some(key) = resolved.args.first_mut().filter(is_ambiguous) {
                *key = S::Text;
            }
        }
        _ => {}
    }
    Ok(resolved)
}

impl Resolved {
    /// Returns the type that the accumulator needs to know: that of the aggregated values.
    pub fn value_type(&self) -> S {
        let at = usize::from(matches!(self.kind, AggKind::JsonObjectAgg(_)));
        self.args.get(at).copied().unwrap_or(S::Unknown)
    }
}
