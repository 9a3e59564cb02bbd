//! `pg_cast` and `pg_operator`, for the built-in scalar types. Their OIDs are not PostgreSQL's, and
//! they name no functions.

use crdb_settings::Dialect;
use crdb_sql_expr::func::{Arg, op, operators, procs};
use crdb_sql_expr::semantics_of;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::cast::CastContext;
use crdb_value::system_names::{PG_CATALOG_OID, ROOT_OID};
use crdb_value::{Result, Row, SqlType as S};

use super::pg_catalog::table;
use super::virtual_table::{VirtualTable, oid, text};

/// The OID of the first row of each table. pg_dump would dump a cast with one from 16384 on.
const FIRST_OID: u32 = 10_000;
const COMPARISONS: [&str; 6] = ["=", "<>", "<", "<=", ">", ">="];

pub(super) const TABLES: &[VirtualTable] = &[
    table(
        2605,
        "pg_cast",
        &[
            ("oid", S::Oid),
            ("castsource", S::Oid),
            ("casttarget", S::Oid),
            ("castfunc", S::Oid),
            ("castcontext", S::QChar),
            ("castmethod", S::QChar),
        ],
        casts,
    ),
    table(
        2617,
        "pg_operator",
        &[
            ("oid", S::Oid),
            ("oprname", S::Name),
            ("oprnamespace", S::Oid),
            ("oprowner", S::Oid),
            ("oprkind", S::QChar),
            ("oprleft", S::Oid),
            ("oprright", S::Oid),
            ("oprresult", S::Oid),
            ("oprcode", S::Regproc),
        ],
        operators,
    ),
];

fn type_pairs() -> impl Iterator<Item = (S, S)> {
    let types = || S::scalars().iter().copied().filter(|it| !matches!(it, S::Unknown | S::Void));
    types().flat_map(move |left| types().map(move |right| (left, right)))
}

fn numbered(rows: impl Iterator<Item = Row>) -> Result<Vec<Row>> {
    Ok((FIRST_OID..).zip(rows).map(|(id, row)| [vec![oid(id)], row].concat()).collect())
}

/// Lists the casts. As in PostgreSQL, those that any type has to and from text are left out.
fn casts(info: &SessionInfo) -> Result<Vec<Row>> {
    let pairs = type_pairs().filter(|(from, to)| from != to && from.is_string() == to.is_string());
    numbered(pairs.filter_map(|(from, to)| {
        let context = match semantics_of(info.env.dialect).cast_context(from, to)? {
            CastContext::Implicit => "i",
            CastContext::Assignment => "a",
            CastContext::Explicit => "e",
        };
        Some(vec![oid(from.oid()), oid(to.oid()), oid(0), text(context), text("f")])
    }))
}

/// Lists the binary operators, each with the types that it takes without a cast.
fn operators(info: &SessionInfo) -> Result<Vec<Row>> {
    let dialect = info.env.dialect;
    if dialect.rules().has_postgres_overloads {
        return numbered(operators::all().map(|it| declared_operator(it, dialect)));
    }
    numbered(type_pairs().flat_map(|(left, right)| {
        let compares = left == right && op::comparison_type(left, right) == Some(left);
        let comparisons = COMPARISONS.into_iter().filter(move |_| compares).map(|it| (it, S::Bool));
        let others = op::NAMES.split(' ').filter_map(move |name| op::binary(name, left, right));
        let others = others.filter(move |it| (it.left, it.right) == (left, right));
        comparisons.chain(others.map(|it| (it.name, it.result))).map(move |(name, result)| {
            let mut row = vec![text(name), oid(PG_CATALOG_OID), oid(ROOT_OID), text("b")];
            row.extend([left.oid(), right.oid(), result.oid(), 0].map(oid));
            row
        })
    }))
}

fn declared_operator(operator: &operators::Operator, dialect: Dialect) -> Row {
    let result = Arg::from(operator.ret);
    let [result, right, left] =
        [Some(&result), operator.params.last(), operator.params.iter().rev().nth(1)]
            .map(|it| it.map_or(0, |arg| procs::parameter_oid(*arg, dialect)));
    let kind = if left == 0 { "l" } else { "b" };
    let mut row = vec![text(operator.name), oid(PG_CATALOG_OID), oid(ROOT_OID), text(kind)];
    row.extend([left, right, result, 0].map(oid));
    row
}
