//! The registry of functions: their overloads by name, and their rows in `pg_proc`.
//!
//! `pg_proc` and `regproc` know the built-in functions and the types' I/O functions, which drivers
//! look up by name. The names are PostgreSQL's, but the OIDs are not.

use std::collections::HashMap;
use std::sync::LazyLock;

use crdb_settings::Dialect;
use crdb_value::SqlType;

use super::builtin::{Arg, Builtin, Origin, integer_type};
use super::{
    array, binary_string, bit_string, checks, crypto, dump, encodings, generators, json, math,
    network, printing, privilege, regexp, string, system, time, to_char, trigonometry, unicode,
};

/// The OID of the first I/O function.
const FIRST_OF_TYPES: u32 = 15_000;
/// The OID of the first built-in function. pg_dump would dump one with an OID from 16384 on.
const FIRST_OF_LIBRARY: u32 = 15_400;
/// The OIDs of the pseudo-types.
const ANY: u32 = 2276;
const ANY_ARRAY: u32 = 2277;
const ANY_ELEMENT: u32 = 2283;
const ANY_NON_ARRAY: u32 = 2776;
const ANY_COMPATIBLE: u32 = 5077;
const ANY_COMPATIBLE_ARRAY: u32 = 5078;
const INTERNAL: u32 = 2281;
const CSTRING: u32 = 2275;

/// One of a type's four I/O functions, in OID order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoFunction {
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

/// Returns all overloads of all functions.
fn library() -> impl Iterator<Item = &'static Builtin> {
    [
        string::TABLE,
        math::TABLE,
        to_char::TABLE,
        system::TABLE,
        privilege::TABLE,
        dump::TABLE,
        encodings::TABLE,
        generators::TABLE,
        checks::TABLE,
        array::TABLE,
        binary_string::TABLE,
        bit_string::TABLE,
        crypto::TABLE,
        network::TABLE,
        printing::TABLE,
        regexp::TABLE,
        trigonometry::TABLE,
        unicode::TABLE,
    ]
    .into_iter()
    .chain(time::TABLES)
    .chain(json::TABLES)
    .flatten()
}

pub(super) static BY_NAME: LazyLock<HashMap<&'static str, Vec<&'static Builtin>>> =
    LazyLock::new(|| {
        let mut map: HashMap<&'static str, Vec<&'static Builtin>> = HashMap::new();
        for entry in library() {
            map.entry(entry.name).or_default().push(entry);
        }
        map
    });

/// Returns the overload with an OID.
pub fn by_oid(oid: u32) -> Option<&'static Builtin> {
    library().nth(oid.checked_sub(FIRST_OF_LIBRARY)? as usize)
}

/// Returns the OID of an overload.
pub fn oid_of_overload(entry: &Builtin) -> u32 {
    (FIRST_OF_LIBRARY..)
        .zip(library())
        .find(|(_, it)| std::ptr::eq(*it, entry))
        .map_or(0, |it| it.0)
}

/// Returns the overloads of a function.
pub fn candidates(name: &str) -> &'static [&'static Builtin] {
    BY_NAME.get(name).map_or(&[], Vec::as_slice)
}

/// One row of `pg_proc`.
pub struct Proc {
    pub oid: u32,
    pub name: String,
    pub args: Vec<u32>,
    pub result: u32,
    pub strict: bool,
    pub returns_set: bool,
    /// The value of `provolatile`.
    pub volatility: &'static str,
    pub variadic: u32,
}

/// The OID of PostgreSQL's pseudo-type `anyenum`.
const ANY_ENUM: u32 = 3500;

/// Returns the scalar types, and two types that stand for all arrays and all enums.
fn types() -> impl Iterator<Item = SqlType> {
    let any_enum = SqlType::of_enum(ANY_ENUM, "anyenum");
    SqlType::scalars().iter().copied().chain(SqlType::Text.array_of()).chain([any_enum])
}

fn io_function_name(ty: SqlType, suffix: &str) -> String {
    use SqlType as T;
    let (stem, joint) = match ty {
        T::Array(_) => ("array", "_"),
        T::Enum(_) => ("enum", "_"),
        T::Date | T::Time | T::Timestamp | T::TimestampTz | T::Interval => (ty.pg_name(), "_"),
        T::Numeric | T::Uuid | T::Jsonb | T::Void => (ty.pg_name(), "_"),
        _ if ty.is_new_in_0_2() => (ty.pg_name(), "_"),
        _ => (ty.pg_name(), ""),
    };
    format!("{stem}{joint}{suffix}")
}

/// Returns the OID of a type's I/O function.
pub fn io_function_oid(ty: SqlType, wanted: IoFunction) -> u32 {
    let ty = if ty.is_row() { SqlType::Record } else { ty };
    let same = |other: SqlType| {
        other == ty
            || matches!(
                (other, ty),
                (SqlType::Array(_), SqlType::Array(_)) | (SqlType::Enum(_), SqlType::Enum(_))
            )
    };
    let number = types().position(same).unwrap_or(0) * IO_FUNCTIONS.len()
        + IO_FUNCTIONS.iter().position(|(one, _)| *one == wanted).unwrap_or(0);
    FIRST_OF_TYPES + u32::try_from(number).unwrap_or(0)
}

/// Returns the rows of `pg_proc` in a dialect.
pub fn all(dialect: Dialect) -> impl Iterator<Item = Proc> {
    let of_types = types().flat_map(|ty| {
        IO_FUNCTIONS.iter().map(move |(wanted, suffix)| {
            let (arg, result) = match wanted {
                IoFunction::Input => (CSTRING, ty.oid()),
                IoFunction::Output => (ty.oid(), CSTRING),
                IoFunction::Receive => (INTERNAL, ty.oid()),
                IoFunction::Send => (ty.oid(), SqlType::Bytea.oid()),
            };
            // These also take the type of the elements, or of the record, and its modifier.
            let is_generic = matches!(ty, SqlType::Array(_) | SqlType::Record)
                && result == ty.oid()
                && arg != result;
            let more = [SqlType::Oid.oid(), SqlType::Int4.oid()].into_iter().filter(|_| is_generic);
            let args = [arg].into_iter().chain(more).collect();
            Proc {
                oid: io_function_oid(ty, *wanted),
                name: io_function_name(ty, suffix),
                args,
                result,
                strict: true,
                returns_set: false,
                volatility: "i",
                variadic: 0,
            }
        })
    });
    let listed = (FIRST_OF_LIBRARY..).zip(library()).filter(move |(_, it)| is_listed(it, dialect));
    of_types.chain(listed.map(move |(oid, entry)| library_proc(oid, entry, dialect)))
}

/// Whether a call in a dialect can reach an overload.
fn is_listed(entry: &Builtin, dialect: Dialect) -> bool {
    let is_postgres = dialect.rules().has_postgres_overloads;
    let hides = |it: &&Builtin| it.origin == Origin::Cockroach && it.args == entry.args;
    match entry.origin {
        Origin::Released | Origin::Corrected => true,
        Origin::Superseded => false,
        Origin::Cockroach => !is_postgres,
        Origin::Added => is_postgres || !candidates(entry.name).iter().any(hides),
    }
}

/// Returns the OID of a parameter's type.
pub fn parameter_oid(arg: Arg, dialect: Dialect) -> u32 {
    match arg {
        Arg::T(ty) => ty.oid(),
        Arg::Integer => integer_type(dialect).oid(),
        Arg::Any => ANY,
        Arg::Elem => ANY_ELEMENT,
        Arg::NonArray => ANY_NON_ARRAY,
        Arg::Arr => ANY_ARRAY,
        Arg::Common => ANY_COMPATIBLE,
        Arg::CommonArr => ANY_COMPATIBLE_ARRAY,
    }
}

fn library_proc(oid: u32, entry: &Builtin, dialect: Dialect) -> Proc {
    let args = Vec::from_iter(entry.args.iter().map(|arg| parameter_oid(*arg, dialect)));
    Proc {
        oid,
        name: entry.name.to_owned(),
        result: parameter_oid(entry.ret.into(), dialect),
        strict: entry.strict,
        returns_set: entry.returns_set,
        volatility: match (entry.volatile, entry.stable) {
            (true, _) => "v",
            (_, true) => "s",
            _ => "i",
        },
        variadic: if entry.variadic { args.last().copied().unwrap_or(0) } else { 0 },
        args,
    }
}

/// Returns the OID of the first function with a name.
pub fn oid_of(name: &str, dialect: Dialect) -> Option<u32> {
    overloads(name, dialect).next().map(|one| one.oid)
}

/// Lists the functions with a name, which may be qualified.
pub fn overloads(name: &str, dialect: Dialect) -> impl Iterator<Item = Proc> + use<> {
    let name = name.trim().to_ascii_lowercase();
    let name = name.strip_prefix("pg_catalog.").unwrap_or(&name).to_owned();
    all(dialect).filter(move |one| one.name == name)
}

/// Returns the name of a function, or `-` for OID 0.
pub fn name_of(oid: u32, dialect: Dialect) -> Option<String> {
    if oid == 0 {
        return Some("-".to_owned());
    }
    all(dialect).find(|one| one.oid == oid).map(|one| one.name)
}
