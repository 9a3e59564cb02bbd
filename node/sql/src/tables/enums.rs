//! `pg_enum`, the values of enums.

use std::sync::Arc;

use crdb_sql_catalog::TypeDesc;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::virtual_table::{VirtualTable, oid, table, text};

pub(super) const TABLES: &[VirtualTable] = &[table(
    3501,
    "pg_enum",
    &[("oid", S::Oid), ("enumtypid", S::Oid), ("enumsortorder", S::Float4), ("enumlabel", S::Name)],
    values,
)];

/// Lists the user's types of the current database.
pub(super) fn listed_types(info: &SessionInfo) -> impl Iterator<Item = &Arc<TypeDesc>> {
    info.env.catalog.iter().flat_map(|catalog| {
        catalog.database(&info.env.database).into_iter().flat_map(|it| catalog.types(it.id))
    })
}

fn values(info: &SessionInfo) -> Result<Vec<Row>> {
    let rows = listed_types(info).flat_map(|ty| {
        (1_u32..).zip(&ty.values).map(|(number, value)| {
            let order = Datum::Float(number.into());
            vec![oid(value.oid), oid(ty.oid()), order, text(value.label.as_str())]
        })
    });
    Ok(rows.collect())
}
