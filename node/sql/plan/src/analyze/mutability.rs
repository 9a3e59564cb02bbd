//! Decides whether a stored expression depends on more than its row: on the clock, the session's
//! settings, or the catalog.

use crdb_settings::Dialect;
use crdb_sql_catalog::TableDesc;
use crdb_sql_expr::func::collate::SORT_KEY;
use crdb_sql_expr::func::syntax::SPREAD;
use crdb_sql_expr::func::user_types::CHECK_MUTABLE_DOMAIN;
use crdb_sql_expr::func::{Arg, Builtin, Ret, procs};
use crdb_sql_expr::{Expr, FuncRef};
use crdb_value::{Category, Datum, SqlError, SqlType, stack};

/// The functions that take any type or a `timestamptz` without reading a setting, unless their
/// overload is stable.
const READ_NO_SETTING: &[&str] =
    &["date_bin", "isfinite", "num_nonnulls", "num_nulls", "overlaps", "timezone"];

/// The functions that only PostgreSQL marks stable, mostly for a locale or an encoding.
const STABLE_IN_POSTGRES: &[&str] =
    &["array_to_string", "convert", "convert_from", "convert_to", "format", "to_char", "to_number"];

/// Whether an expression over the row of `table` can have different values for one row.
pub(super) fn is_mutable<U>(table: &TableDesc, e: &Expr<U>) -> bool {
    e.any(&mut |part| is_mutable_operation(table, part))
}

/// Whether PostgreSQL's markings decide on a new expression that has the dialect `mark`.
pub(super) fn has_postgres_markings(mark: Option<Dialect>) -> bool {
    mark.is_some_and(|it| it.rules().has_postgres_restrictions)
}

/// Like [`is_mutable`], by PostgreSQL's markings. These differ from the facts in both directions.
pub(super) fn is_marked_mutable<U>(table: &TableDesc, e: &Expr<U>) -> bool {
    e.any(&mut |part| {
        if let Some((from, to)) = conversion(part) {
            return is_stable_cast(from, to);
        }
        let Expr::Call(FuncRef(function, _), _) = part else {
            return is_mutable_operation(table, part);
        };
        match (function.name, function.args) {
            _ if std::ptr::eq(*function, &CHECK_MUTABLE_DOMAIN) => false,
            ("age", [_, _]) | ("acldefault" | "pg_partition_root", _) => false,
            ("length", [_, _]) => true,
            // Those about objects that cannot exist here have a fixed result.
            (name, _) if name.starts_with("pg_") && !name.starts_with("pg_size_") => true,
            (name, _) => STABLE_IN_POSTGRES.contains(&name) || is_mutable_operation(table, part),
        }
    })
}

/// Returns the error for an expression that is mutable although it is not marked so.
pub(super) fn unmarked_mutability_error(place: &str) -> SqlError {
    SqlError::unsupported(format!("a value that depends on more than its row in {place}"))
        .with_hint(
            "Use encode(b, 'hex') for the text of a bytea, and cast a float to numeric first.",
        )
}

/// Returns the source and target types of a cast, or of a call that casts its argument to text.
fn conversion<U>(e: &Expr<U>) -> Option<(SqlType, SqlType)> {
    match e {
        Expr::Cast { from, to, .. } => Some((*from, to.ty)),
        Expr::Call(FuncRef(function, Some(binding)), _)
            if matches!(function.name, "quote_literal" | "quote_nullable") =>
        {
            binding.args.first().map(|from| (*from, SqlType::Text))
        }
        _ => None,
    }
}

/// Whether the result of one operation depends on more than its operands.
fn is_mutable_operation<U>(table: &TableDesc, e: &Expr<U>) -> bool {
    if let Some((from, to)) = conversion(e) {
        let mut has_mutable_field = false;
        if is_text(to.element()) && from.element() == SqlType::Record {
            e.each_child(&mut |row| has_mutable_field |= has_mutable_text(table, row));
        }
        return has_mutable_field || is_mutable_cast(from.element(), to.element());
    }
    match e {
        Expr::Call(function, _) if std::ptr::eq(function.0, &SORT_KEY) => true,
        Expr::Call(function, args) if std::ptr::eq(function.0, &SPREAD) => match args.first() {
            Some(Expr::Const(Datum::Oid(oid))) => procs::by_oid(*oid).is_none_or(is_mutable_call),
            _ => true,
        },
        Expr::Call(function, args) if function.0.name == "array_to_string" => {
            args.first().is_some_and(|array| has_mutable_text(table, array))
        }
        Expr::Call(function, _) => is_mutable_call(function.0),
        Expr::Binary(op, ..) => has_zone(op.left) != has_zone(op.right),
        Expr::Unplanned(..) => true,
        _ => false,
    }
}

fn is_mutable_call(function: &Builtin) -> bool {
    let reads_settings = |arg: &Arg| matches!(arg, Arg::Any | Arg::T(SqlType::TimestampTz));
    function.volatile
        || function.stable
        || !READ_NO_SETTING.contains(&function.name) && function.args.iter().any(reads_settings)
}

/// Whether a cast between two types that are no arrays is mutable.
fn is_mutable_cast(from: SqlType, to: SqlType) -> bool {
    has_zone(from) != has_zone(to)
        || to == SqlType::TimeTz && from != to
        || is_text(from) && has_mutable_input(to)
        || is_text(to) && has_mutable_output(from)
}

/// Whether PostgreSQL marks a cast stable. It does so for the text of all arrays and rows, and not
/// for that of a float or a `bytea`.
fn is_stable_cast(from: SqlType, to: SqlType) -> bool {
    let has_parts = |ty: SqlType| matches!(ty, SqlType::Array(_)) || ty.is_row();
    match (from, to) {
        (SqlType::Array(from), SqlType::Array(to)) => is_stable_cast(*from, *to),
        // PostgreSQL reads a literal once, when the expression is created.
        (SqlType::Unknown, _) => false,
        (SqlType::Float4 | SqlType::Float8 | SqlType::Bytea, _) => false,
        _ => {
            from.is_string() && has_parts(to)
                || has_parts(from) && to.is_string()
                || is_mutable_cast(from.element(), to.element())
        }
    }
}

fn has_zone(ty: SqlType) -> bool {
    ty == SqlType::TimestampTz
}

fn is_text(ty: SqlType) -> bool {
    ty.is_string() || ty == SqlType::Unknown
}

fn has_mutable_input(ty: SqlType) -> bool {
    matches!(ty.category(), Category::DateTime | Category::Enum)
        || matches!(ty, SqlType::Interval | SqlType::Composite(_))
        || ty.is_oid() && ty != SqlType::Oid
}

fn has_mutable_output(ty: SqlType) -> bool {
    match ty {
        // Only their input, as of `now`, depends on the session.
        SqlType::Time | SqlType::TimeTz => false,
        // Only their output depends on `extra_float_digits` and `bytea_output`.
        SqlType::Float4 | SqlType::Float8 | SqlType::Bytea => true,
        _ => has_mutable_input(ty),
    }
}

/// Whether the value of `e`, or an element or field of it, may have a type with mutable output.
fn has_mutable_text<U>(table: &TableDesc, e: &Expr<U>) -> bool {
    if let Expr::Const(value) = e {
        return is_mutable_as_text(value);
    }
    if let Some(ty) =
        declared_type(table, e).map(SqlType::element).filter(|ty| *ty != SqlType::Record)
    {
        return has_mutable_output(ty);
    }
    // Records and polymorphic results are made of their operands.
    let mut found = false;
    e.each_child(&mut |part| found = found || stack::maybe_grow(|| has_mutable_text(table, part)));
    found
}

fn is_mutable_as_text(value: &Datum) -> bool {
    match value {
        Datum::Array(array) => array.items.iter().any(is_mutable_as_text),
        Datum::Record(record) => {
            record.composite != 0 || record.values.iter().any(is_mutable_as_text)
        }
        Datum::Null
        | Datum::Bool(_)
        | Datum::Int(_)
        | Datum::Decimal(_)
        | Datum::Text(_)
        | Datum::Uuid(_)
        | Datum::Inet(_)
        | Datum::Bits(_)
        | Datum::JsonText(_)
        | Datum::Json(_) => false,
        _ => true,
    }
}

/// Returns the type of an operation's result, unless that follows from its operands.
fn declared_type<U>(table: &TableDesc, e: &Expr<U>) -> Option<SqlType> {
    match e {
        Expr::Column(at) => table.columns.get(*at).map(|it| it.spec.ty),
        Expr::Cast { to, .. } => Some(to.ty),
        Expr::Binary(op, ..) => Some(op.result),
        Expr::Call(function, _) => match function.0.ret {
            Ret::T(ty) => Some(ty),
            Ret::Integer => Some(SqlType::Int8),
            Ret::Elem | Ret::Arr => None,
        },
        Expr::Compare(..)
        | Expr::IsNull(..)
        | Expr::Distinct { .. }
        | Expr::InList { .. }
        | Expr::Quantified { .. } => Some(SqlType::Bool),
        _ => None,
    }
}
