//! The functions as `pg_proc` and the type `regproc` know them: those that read and write values of
//! a type, which drivers look for by name, and the library.
//!
//! The names are PostgreSQL's, the object ids are ours.

use crdb_value::SqlType;

use super::{Arg, Builtin, Ret, library};

/// The object id of the first function that reads or writes a type.
const FIRST_OF_TYPES: u32 = 15_000;
/// The object id of the first function of the library.
const FIRST_OF_LIBRARY: u32 = 16_000;
/// Object ids of the pseudo-types.
const ANY: u32 = 2276;
const ANY_ARRAY: u32 = 2277;
const ANY_ELEMENT: u32 = 2283;
const INTERNAL: u32 = 2281;
const CSTRING: u32 = 2275;

/// What a function does with the values of a type; the order is that of the object ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IoFunction {
    Input,
    Output,
    Receive,
    Send,
}

const IO_FUNCTIONS: [(IoFunction, &str); 4] = [
    (IoFunction::Input, "in"),
    (IoFunction::Output, "out"),
    (IoFunction::Receive, "recv"),
    (IoFunction::Send, "send"),
];

/// One row of `pg_proc`.
pub(crate) struct Proc {
    pub(crate) oid: u32,
    pub(crate) name: String,
    pub(crate) args: Vec<u32>,
    pub(crate) result: u32,
    pub(crate) strict: bool,
    /// As `provolatile` has it.
    pub(crate) volatility: &'static str,
    pub(crate) variadic: u32,
}

/// The scalar types, and an array for all arrays.
fn types() -> impl Iterator<Item = SqlType> {
    SqlType::scalars().iter().copied().chain(SqlType::Text.array_of())
}

fn io_function_name(ty: SqlType, suffix: &str) -> String {
    use SqlType as T;
    let (stem, joint) = match ty {
        T::Array(_) => ("array", "_"),
        T::Date | T::Time | T::Timestamp | T::TimestampTz | T::Interval => (ty.pg_name(), "_"),
        T::Numeric | T::Uuid | T::Jsonb | T::Void => (ty.pg_name(), "_"),
        _ => (ty.pg_name(), ""),
    };
    format!("{stem}{joint}{suffix}")
}

/// The object id of the function that reads or writes a type.
pub(crate) fn of_type(ty: SqlType, wanted: IoFunction) -> u32 {
    let same = |other: SqlType| {
        other == ty || matches!((other, ty), (SqlType::Array(_), SqlType::Array(_)))
    };
    let number = types().position(same).unwrap_or(0) * IO_FUNCTIONS.len()
        + IO_FUNCTIONS.iter().position(|(one, _)| *one == wanted).unwrap_or(0);
    FIRST_OF_TYPES + u32::try_from(number).unwrap_or(0)
}

/// All functions.
pub(crate) fn all() -> impl Iterator<Item = Proc> {
    let of_types = types().flat_map(|ty| {
        IO_FUNCTIONS.iter().map(move |(wanted, suffix)| {
            let (arg, result) = match wanted {
                IoFunction::Input => (CSTRING, ty.oid()),
                IoFunction::Output => (ty.oid(), CSTRING),
                IoFunction::Receive => (INTERNAL, ty.oid()),
                IoFunction::Send => (ty.oid(), SqlType::Bytea.oid()),
            };
            Proc {
                oid: of_type(ty, *wanted),
                name: io_function_name(ty, suffix),
                args: vec![arg],
                result,
                strict: true,
                volatility: "i",
                variadic: 0,
            }
        })
    });
    of_types.chain((FIRST_OF_LIBRARY..).zip(library()).map(|(oid, entry)| of_library(oid, entry)))
}

fn of_library(oid: u32, entry: &Builtin) -> Proc {
    let arg = |arg: &Arg| match arg {
        Arg::T(ty) => ty.oid(),
        Arg::Any => ANY,
        Arg::Elem => ANY_ELEMENT,
        Arg::Arr => ANY_ARRAY,
    };
    let args: Vec<u32> = entry.args.iter().map(arg).collect();
    Proc {
        oid,
        name: entry.name.to_owned(),
        result: match entry.ret {
            Ret::T(ty) => ty.oid(),
            Ret::Elem => ANY_ELEMENT,
            Ret::Arr => ANY_ARRAY,
        },
        strict: entry.strict,
        volatility: match (entry.volatile, entry.stable) {
            (true, _) => "v",
            (_, true) => "s",
            _ => "i",
        },
        variadic: if entry.variadic { args.last().copied().unwrap_or(0) } else { 0 },
        args,
    }
}

/// The object id of a function by name.
pub(crate) fn oid_of(name: &str) -> Option<u32> {
    let name = name.trim().to_ascii_lowercase();
    let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
    all().find(|one| one.name == name).map(|one| one.oid)
}

/// The name of a function by object id; that of none is a hyphen.
pub(crate) fn name_of(oid: u32) -> Option<String> {
    if oid == 0 {
        return Some("-".to_owned());
    }
    all().find(|one| one.oid == oid).map(|one| one.name)
}
