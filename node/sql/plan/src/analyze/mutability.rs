//! Decides whether a stored expression depends on more than its row: on the clock, the session's
//! settings, or the catalog.

use crdb_sql_catalog::TableDesc;
use crdb_sql_expr::Expr;
use crdb_sql_expr::func::collate::SORT_KEY;
use crdb_sql_expr::func::{Arg, Ret};
use crdb_value::{Category, Datum, SqlType, stack};

/// Whether an expression over the row of `table` can have different values for one row.
pub(super) fn is_mutable<U>(table: &TableDesc, e: &Expr<U>) -> bool {
    e.any(&mut |part| is_mutable_operation(table, part))
}

/// Whether the result of one operation depends on more than its operands.
fn is_mutable_operation<U>(table: &TableDesc, e: &Expr<U>) -> bool {
    let has_zone = |ty: SqlType| ty == SqlType::TimestampTz;
    match e {
        Expr::Call(function, _) if std::ptr::eq(function.0, &SORT_KEY) => true,
        Expr::Call(function, args) if function.0.name == "array_to_string" => {
            args.first().is_some_and(|array| has_mutable_text(table, array))
        }
        Expr::Call(function, _) => {
            let reads_settings = |arg: &Arg| matches!(arg, Arg::Any | Arg::T(SqlType::TimestampTz));
            function.0.volatile
                || function.0.stable
                || !matches!(function.0.name, "timezone" | "date_bin")
                    && function.0.args.iter().any(reads_settings)
        }
        Expr::Binary(op, ..) => has_zone(op.left) != has_zone(op.right),
        Expr::Cast { expr, from, to, .. } => {
            let (from, to) = (from.element(), to.ty.element());
            let is_text = |ty: SqlType| ty.is_string() || ty == SqlType::Unknown;
            has_zone(from) != has_zone(to)
                || to == SqlType::TimeTz && from != to
                || is_text(from) && has_mutable_input(to)
                || is_text(to) && has_mutable_output(from)
                || is_text(to) && from == SqlType::Record && has_mutable_text(table, expr)
        }
        Expr::Unplanned(..) => true,
        _ => false,
    }
}

fn has_mutable_input(ty: SqlType) -> bool {
    matches!(ty.category(), Category::DateTime | Category::Enum)
        || matches!(ty, SqlType::Interval | SqlType::Float4 | SqlType::Float8)
        || ty.is_oid()
        || matches!(ty, SqlType::Composite(_))
}

fn has_mutable_output(ty: SqlType) -> bool {
    // Input accepts both forms of `bytea_output`.
    has_mutable_input(ty) || ty == SqlType::Bytea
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
