//! The choice of an overload by PostgreSQL's rules, for functions, operators and aggregates.
//!
//! Of the candidates to which all arguments can be cast, it keeps in turn those with the most exact
//! types, with the most preferred types, and with the best category for each untyped literal.

use crdb_value::cast::CastContext;
use crdb_value::{Category, Semantics, SqlType};

use super::builtin::{Arg, Ret};

/// The reason why no overload was chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoOverload {
    Undefined,
    Ambiguous,
    /// Only untyped literals stand at the polymorphic parameters.
    Undetermined,
}

/// A chosen overload.
#[derive(Debug)]
pub struct Choice {
    /// Its position among the candidates.
    pub at: usize,
    /// The types to which the arguments are cast.
    pub args: Vec<SqlType>,
    /// The type that its polymorphic parameters stand for.
    element: SqlType,
}

impl Choice {
    pub fn result(&self, ret: Ret) -> SqlType {
        match ret {
            Ret::T(ty) => ty,
            Ret::Integer => SqlType::Int4,
            Ret::Elem => self.element,
            Ret::Arr => self.element.array_of().unwrap_or(self.element),
        }
    }
}

fn casts_implicitly(from: SqlType, to: SqlType) -> bool {
    Semantics::Postgres.cast_context(from, to) == Some(CastContext::Implicit)
}

fn concrete(arg: Arg) -> Option<SqlType> {
    match arg {
        Arg::T(ty) => Some(ty),
        Arg::Integer => Some(SqlType::Int4),
        _ => None,
    }
}

/// Returns the type that the polymorphic parameters stand for, which is `Unknown` if no argument
/// tells it. Returns `None` if an argument does not fit its parameter.
fn element_type(params: &[Arg], given: &[SqlType]) -> Option<SqlType> {
    let mut found = SqlType::Unknown;
    for (param, ty) in params.iter().zip(given).filter(|(_, ty)| **ty != SqlType::Unknown) {
        let element = match (*param, ty.vector_as_array()) {
            (Arg::Any, _) => continue,
            (param, _) if let Some(wanted) = concrete(param) => {
                casts_implicitly(*ty, wanted).then_some(())?;
                continue;
            }
            (Arg::Arr | Arg::CommonArr, SqlType::Array(element)) => *element,
            (Arg::Arr | Arg::CommonArr, _) | (Arg::NonArray, SqlType::Array(_)) => return None,
            _ => *ty,
        };
        let is_cast = matches!(param, Arg::Common | Arg::CommonArr);
        found = match (casts_implicitly(element, found), casts_implicitly(found, element)) {
            _ if found == SqlType::Unknown || found == element => element,
            _ if !is_cast || found.category() != element.category() => return None,
            (false, true) if !found.is_preferred() => element,
            (true, _) => found,
            _ => return None,
        };
    }
    let needs_array = params.iter().any(|it| matches!(it, Arg::Arr | Arg::CommonArr));
    (!needs_array || !matches!(found, SqlType::Array(_))).then_some(found)
}

/// A candidate's position, and its parameter for each argument.
type Candidate<'a> = (usize, &'a [Arg]);

/// Keeps the candidates with the most typed arguments for which `counts` is true.
fn keep_most(
    all: &mut Vec<Candidate<'_>>,
    given: &[SqlType],
    counts: fn(SqlType, SqlType) -> bool,
) {
    let count = |params: &[Arg]| {
        let pairs = params.iter().zip(given).filter_map(|(it, ty)| Some((concrete(*it)?, *ty)));
        pairs.filter(|(param, ty)| *ty != SqlType::Unknown && counts(*param, *ty)).count()
    };
    let most = all.iter().map(|(_, params)| count(params)).max();
    all.retain(|(_, params)| Some(count(params)) == most);
}

/// Keeps the candidates that have the best category for each untyped literal: that of strings, or
/// else the only one. Keeps all if there is no such category, or no such candidate.
fn keep_by_literals(all: &mut Vec<Candidate<'_>>, given: &[SqlType]) {
    let mut kept = all.clone();
    for at in (0..given.len()).filter(|at| given.get(*at) == Some(&SqlType::Unknown)) {
        let param = |(_, params): &Candidate<'_>| params.get(at).copied().and_then(concrete);
        let category = |it: &Candidate<'_>| param(it).map(SqlType::category);
        let best = match all.first().map(category) {
            _ if all.iter().any(|it| category(it) == Some(Category::String)) => {
                Some(Category::String)
            }
            Some(first) if all.iter().all(|it| category(it) == first) => first,
            _ => return,
        };
        let is_preferred = |it: &Candidate<'_>| param(it).is_some_and(SqlType::is_preferred);
        let has_preferred = all.iter().any(|it| category(it) == best && is_preferred(it));
        kept.retain(|it| category(it) == best && (is_preferred(it) || !has_preferred));
    }
    if !kept.is_empty() {
        *all = kept;
    }
}

/// Chooses among `candidates`, each of which has one parameter for each argument.
pub fn choose(candidates: &[&[Arg]], given: &[SqlType]) -> Result<Choice, NoOverload> {
    let mut all = Vec::from_iter(candidates.iter().copied().enumerate());
    all.retain(|(_, params)| params.len() == given.len() && element_type(params, given).is_some());
    if all.is_empty() {
        return Err(NoOverload::Undefined);
    }
    keep_most(&mut all, given, |param, ty| param == ty);
    keep_most(&mut all, given, |param, ty| {
        param == ty || param.is_preferred() && param.category() == ty.category()
    });
    keep_by_literals(&mut all, given);
    let mut typed = given.iter().filter(|ty| **ty != SqlType::Unknown);
    if all.len() > 1
        && let Some(only) = typed.next().filter(|first| typed.all(|ty| ty == *first))
    {
        all.retain(|(_, params)| element_type(params, &vec![*only; given.len()]).is_some());
    }
    let [(at, params)] = *all else { return Err(NoOverload::Ambiguous) };
    let element = match element_type(params, given).unwrap_or(SqlType::Unknown) {
        SqlType::Unknown
            if params.iter().any(|it| matches!(it, Arg::Elem | Arg::NonArray | Arg::Arr)) =>
        {
            return Err(NoOverload::Undetermined);
        }
        SqlType::Unknown => SqlType::Text,
        known => known,
    };
    let cast_to = |(param, ty): (&Arg, &SqlType)| match param {
        Arg::Any if *ty == SqlType::Unknown => Some(SqlType::Text),
        Arg::Any => Some(*ty),
        Arg::Arr | Arg::CommonArr => element.array_of(),
        _ => concrete(*param).or(Some(element)),
    };
    let args = params.iter().zip(given).map(cast_to).collect::<Option<_>>();
    Ok(Choice { at, args: args.ok_or(NoOverload::Undefined)?, element })
}

/// Like [`choose`], for a dialect whose integer literals have 8 bytes. If nothing else fits, such
/// an integer may stand for a smaller one.
pub fn choose_narrowing(candidates: &[&[Arg]], given: &[SqlType]) -> Result<Choice, NoOverload> {
    choose(candidates, given).or_else(|first| {
        let narrowed = |at: usize, ty: &SqlType| {
            let param = |it: &&[Arg]| it.get(at).copied().and_then(concrete);
            let small = match ty {
                SqlType::Int8 => SqlType::Int4,
                SqlType::Array(SqlType::Int8) => SqlType::Array(&SqlType::Int4),
                _ => *ty,
            };
            if candidates.iter().any(|it| param(it) == Some(small)) { small } else { *ty }
        };
        let given = Vec::from_iter(given.iter().enumerate().map(|(at, ty)| narrowed(at, ty)));
        choose(candidates, &given).map_err(|_| first)
    })
}
