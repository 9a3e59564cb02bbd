//! The resolution of a function call to an overload.
//!
//! A dialect with PostgreSQL's overloads chooses as PostgreSQL does. The others choose among the
//! released overloads as they always have, so no call changes its meaning when one is added. Only
//! a call that none of those fits goes on to the added ones.

use crdb_settings::Dialect;
use crdb_value::cast::{CastContext, cast_context};
use crdb_value::{Category, Result, SqlError, SqlState, SqlType};

use super::builtin::{Arg, Builtin, Origin, Ret, integer_type};
use super::missing;
use super::overload::{self, NoOverload};
use super::procs::candidates;

/// A call whose overload is to be found.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub name: &'a str,
    pub types: &'a [SqlType],
    /// The names of the last arguments, which are given by name.
    pub names: &'a [&'a str],
    /// Whether the last argument is an array of all variadic ones.
    pub is_variadic: bool,
    pub dialect: Dialect,
    /// Whether it has to give the results of release 0.1-10, even the wrong ones.
    pub keeps_released_results: bool,
}

/// The source of a parameter's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The call's argument at this position.
    Given(usize),
    /// The parameter's default, as a literal.
    Default(&'static str),
}

/// A resolved call.
pub struct Resolved {
    pub entry: &'static Builtin,
    /// The value and the concrete type of each parameter.
    pub args: Vec<(Source, SqlType)>,
    pub result: SqlType,
}

/// The quality of an overload's match. Higher is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    exact: usize,
    preferred: usize,
    strings: usize,
}

fn casts_implicitly(from: SqlType, to: SqlType) -> bool {
    from == to || cast_context(from, to) == Some(CastContext::Implicit)
}

/// Returns the common element type of the polymorphic arguments.
fn element_type(entry: &Builtin, given: &[SqlType]) -> Option<SqlType> {
    let mut found: Option<SqlType> = None;
    for (i, ty) in given.iter().enumerate() {
        let elem = match (arg_at(entry, i)?, &ty.vector_as_array()) {
            (_, SqlType::Unknown) => continue,
            (Arg::Elem | Arg::NonArray | Arg::Common, ty) => *ty,
            (Arg::Arr | Arg::CommonArr, SqlType::Array(elem)) => **elem,
            (Arg::Arr | Arg::CommonArr, _) => return None,
            _ => continue,
        };
        found = Some(match found {
            None => elem,
            Some(old) if casts_implicitly(elem, old) => old,
            Some(old) if casts_implicitly(old, elem) => elem,
            Some(_) => return None,
        });
    }
    Some(found.unwrap_or(SqlType::Text))
}

fn arg_at(entry: &Builtin, i: usize) -> Option<Arg> {
    entry.args.get(i).or(if entry.variadic { entry.args.last() } else { None }).copied()
}

fn match_overload(entry: &'static Builtin, given: &[SqlType]) -> Option<(Score, Resolved)> {
    let required = if entry.variadic { entry.args.len() - 1 } else { entry.args.len() };
    if given.len() < required || (!entry.variadic && given.len() > required) {
        return None;
    }
    let elem = element_type(entry, given)?;
    let mut score = Score { exact: 0, preferred: 0, strings: 0 };
    let mut args = Vec::with_capacity(given.len());
    for (i, ty) in given.iter().enumerate() {
        let wanted = match arg_at(entry, i)? {
            Arg::T(wanted) => wanted,
            Arg::Any if *ty == SqlType::Unknown => SqlType::Text,
            Arg::Any => *ty,
            Arg::Integer => SqlType::Int8,
            Arg::Elem | Arg::NonArray | Arg::Common => elem,
            Arg::Arr | Arg::CommonArr => elem.array_of()?,
        };
        if *ty == SqlType::Unknown {
            score.strings += usize::from(wanted.category() == Category::String);
        } else if wanted == *ty {
            score.exact += 1;
        } else if !casts_implicitly(*ty, wanted) {
            return None;
        }
        score.preferred += usize::from(wanted.is_preferred() && wanted != *ty);
        args.push((Source::Given(i), wanted));
    }
    let result = match entry.ret {
        Ret::T(ty) => ty,
        Ret::Integer => SqlType::Int8,
        Ret::Elem => elem,
        Ret::Arr => elem.array_of()?,
    };
    Some((score, Resolved { entry, args, result }))
}

/// Chooses among the released overloads.
fn choose_released(call: Call<'_>) -> std::result::Result<Resolved, NoOverload> {
    let Call { name, types: given, .. } = call;
    let other = if call.keeps_released_results { Origin::Corrected } else { Origin::Superseded };
    let (mut best, mut tie) = (None::<(Score, Resolved)>, false);
    for entry in candidates(name).iter().filter(|it| ![Origin::Added, other].contains(&it.origin)) {
        let Some((score, resolved)) = match_overload(entry, given) else { continue };
        let is_excluded = match (name, given, resolved.result) {
            // An integer or a literal would prefer the float overload, but is rounded as a numeric.
            ("round", [value, _], SqlType::Float8) => !value.is_float(),
            // A literal would prefer CockroachDB's overload, but means PostgreSQL's.
            ("sha256", [SqlType::Unknown], SqlType::Text) => {
                call.dialect.rules().has_postgres_catalogs && !call.keeps_released_results
            }
            // A correction takes only the types whose result was wrong.
            _ => {
                entry.origin == Origin::Corrected
                    && score.exact == 0
                    && superseded_by(entry).is_none()
            }
        };
        match &best {
            _ if is_excluded => {}
            Some((old, _)) if *old > score => {}
            Some((old, _)) if *old == score => tie = true,
            _ => (best, tie) = (Some((score, resolved)), false),
        }
    }
    match best {
        Some((score, _)) if tie && score.exact < given.len() => Err(NoOverload::Ambiguous),
        Some((_, resolved)) => Ok(resolved),
        None => Err(NoOverload::Undefined),
    }
}

/// Returns the overload that a corrected one replaces.
pub fn superseded_by(entry: &Builtin) -> Option<&'static Builtin> {
    let mut all = candidates(entry.name).iter().copied();
    all.find(|it| it.origin == Origin::Superseded && it.args == entry.args)
        .filter(|_| entry.origin == Origin::Corrected)
}

/// Returns the position of each argument among the parameters, unless they do not fit.
fn positions(entry: &Builtin, call: Call<'_>) -> Option<Vec<usize>> {
    let (count, params) = (call.types.len(), entry.args.len());
    let positional = count.checked_sub(call.names.len())?;
    let named = call.names.iter().map(|name| entry.names.iter().position(|it| it == name));
    let all: Vec<usize> = (0..positional).map(Some).chain(named).collect::<Option<_>>()?;
    let is_complete = (0..params - entry.defaults.len()).all(|at| all.contains(&at));
    let has_room = count <= params || entry.variadic && !call.is_variadic;
    (is_complete && has_room && all.iter().skip(positional).all(|at| *at >= positional))
        .then_some(all)
}

/// Chooses by PostgreSQL's rules among the overloads that it has.
fn choose_postgres(call: Call<'_>) -> std::result::Result<Resolved, NoOverload> {
    // PostgreSQL also has `age(xid)`.
    if call.name == "age" && call.types == [SqlType::Unknown] {
        return Err(NoOverload::Ambiguous);
    }
    let mut fitting = Vec::new();
    for entry in candidates(call.name) {
        let is_listed = !matches!(entry.origin, Origin::Cockroach | Origin::Superseded);
        let Some(positions) = positions(entry, call).filter(|_| is_listed) else { continue };
        let mut params = Vec::from_iter(positions.iter().filter_map(|at| arg_at(entry, *at)));
        if let Some(last) = params.last_mut().filter(|_| call.is_variadic && entry.variadic) {
            *last = match *last {
                Arg::T(ty) => ty.array_of().map_or(Arg::Arr, Arg::T),
                _ => Arg::Arr,
            };
        }
        fitting.push((*entry, positions, params));
    }
    let params = Vec::from_iter(fitting.iter().map(|(.., params)| params.as_slice()));
    let choice = match call.dialect.rules().has_postgres_overloads {
        true => overload::choose(&params, call.types),
        false => overload::choose_narrowing(&params, call.types),
    }?;
    let (entry, positions, _) = fitting.swap_remove(choice.at);
    let first_default = entry.args.len() - entry.defaults.len();
    let arg = |at: usize| match positions.iter().position(|it| *it == at) {
        Some(given) => Some((Source::Given(given), *choice.args.get(given)?)),
        None => {
            let Arg::T(ty) = entry.args.get(at)? else { return None };
            Some((Source::Default(entry.defaults.get(at - first_default)?), *ty))
        }
    };
    let args = (0..entry.args.len().max(positions.len())).map(arg).collect::<Option<_>>();
    let result = if entry.ret == Ret::Integer {
        integer_type(call.dialect)
    } else {
        choice.result(entry.ret)
    };
    Ok(Resolved { entry, args: args.ok_or(NoOverload::Undefined)?, result })
}

/// Returns the function of `jsonb` that stands for one of `json`, in a dialect without that type.
pub fn jsonb_twin(name: &str, types: &[SqlType], dialect: Dialect) -> Option<String> {
    let is_alias = !dialect.rules().has_json_type && !types.contains(&SqlType::Json);
    name.strip_prefix("json_").filter(|_| is_alias).map(|rest| format!("jsonb_{rest}"))
}

/// Selects the overload for a call.
pub fn resolve(call: Call<'_>) -> Result<Resolved> {
    let twin = jsonb_twin(call.name, call.types, call.dialect);
    let own = Call { name: twin.as_deref().unwrap_or(call.name), ..call };
    let is_plain = call.names.is_empty() && !call.is_variadic;
    let released =
        (is_plain && !call.dialect.rules().has_postgres_overloads).then(|| choose_released(own));
    let chosen = match released {
        None | Some(Err(NoOverload::Undefined)) => choose_postgres(own),
        Some(chosen) => chosen,
    };
    chosen.map_err(|why| {
        let is_known = candidates(own.name).is_empty() && missing::is_unimplemented(own.name);
        if is_known {
            missing::unimplemented_error(call.name)
        } else {
            call_error(why, call.name, call.types)
        }
    })
}

/// Returns the error for a call of a function or an aggregate for which no overload was chosen.
pub fn call_error(why: NoOverload, name: &str, types: &[SqlType]) -> SqlError {
    let shown = Vec::from_iter(types.iter().map(|ty| ty.format_name())).join(", ");
    match why {
        NoOverload::Undefined => SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {name}({shown}) does not exist"),
        )
        .with_hint(
            "No function matches the given name and argument types. You might need to add \
                     explicit type casts.",
        ),
        NoOverload::Ambiguous => SqlError::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("function {name}({shown}) is not unique"),
        )
        .with_hint(
            "Could not choose a best candidate function. You might need to add explicit \
                     type casts.",
        ),
        NoOverload::Undetermined => SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            "could not determine polymorphic type because input has type unknown",
        ),
    }
}
