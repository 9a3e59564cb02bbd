//! Analysis of the key of a partitioned table, and of the columns and bounds of its partitions.

use std::sync::Arc;

use crdb_sql_catalog::encoding::{is_container_type, is_key_type};
use crdb_sql_catalog::partition_bound::{PartitionBound, RangeValue, compare_ends, compare_values};
use crdb_sql_catalog::stored_partitions::{PartitionKey, PartitionOf};
use crdb_sql_catalog::{CatalogData, ColumnDesc, TableDesc, collation};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{LikeOption, PartitionValue};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::constant;
use super::context::{AnalysisContext, Params};
use super::inheritance::{Inheritance, inherited_primary_key};

fn invalid_table(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

fn invalid_object(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

fn mismatch(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}

/// Fails unless a column can be part of a partition key.
fn check_key_column(column: &ColumnDesc) -> Result<()> {
    let ty = column.spec.ty;
    if column.generated.is_some() {
        return Err(invalid_object("cannot use generated column in partition key")
            .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    if !ty.has_order() {
        super::index::check_key_type(ty)?;
    }
    // Equal values of `bpchar` without a length may differ in their padding.
    if !is_key_type(ty) || is_container_type(ty) || ty == SqlType::Bpchar && column.spec.typmod < 0
    {
        return Err(SqlError::unsupported(format!("a partition key of type {ty}")));
    }
    match column.collation.map(collation::name) {
        None | Some(Some("default" | "C" | "POSIX")) => Ok(()),
        Some(_) => Err(SqlError::unsupported("a partition key with a collation")),
    }
}

/// Analyzes the partition key of a new table, if it has one.
pub(super) fn partition_key(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    create: &ast::CreateTable,
    table: &TableDesc,
) -> Result<Option<PartitionKey>> {
    let Some(key) = &create.partition_key else { return Ok(None) };
    if create.as_query.is_some() {
        return Err(SqlError::syntax("PARTITION BY is not allowed in CREATE TABLE AS"));
    }
    if catalog.is_temporary(table.schema) {
        return Err(SqlError::unsupported("temporary partitioned tables"));
    }
    if catalog.regions(table.database).is_some() {
        return Err(SqlError::unsupported("partitioned tables in a multi-region database"));
    }
    if !key.is_range && key.columns.len() > 1 {
        let message = "cannot use \"list\" partition strategy with more than one column";
        return Err(invalid_object(message));
    }
    if key.columns.len() > info.limits.index_columns {
        let most = info.limits.index_columns;
        let message = format!("cannot partition using more than {most} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let columns = key.columns.iter().map(|name| {
        let (_, column) = table.inheritable_column(name.as_str()).ok_or_else(|| {
            let message =
                format!("column \"{}\" named in partition key does not exist", name.value);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message).with_position(name.pos.0)
        })?;
        check_key_column(column).map(|()| column.id)
    });
    let columns = columns.collect::<Result<_>>()?;
    Ok(Some(PartitionKey { is_range: key.is_range, columns, generation: 0 }))
}

/// Returns a CREATE TABLE ... PARTITION OF as the statement that creates the table to attach.
pub fn partition_definition(
    catalog: &CatalogData,
    parent: &TableDesc,
    create: &ast::CreateTable,
) -> Result<ast::CreateTable> {
    if create.partition_key.is_some() || create.partition_by.is_some() {
        return Err(SqlError::unsupported("subpartitions of a partitioned table"));
    }
    let (source, mut plain) = (catalog.full_name(parent.schema, &parent.name), create.clone());
    let including = vec![LikeOption::Defaults, LikeOption::Generated];
    (plain.like, plain.partition_of) =
        (vec![ast::LikeClause { source, position: 0, including }], None);
    plain.constraints.extend(inherited_primary_key(parent).map(|columns| {
        ast::TableConstraint::PrimaryKey { name: None, columns, pos: ast::Pos::UNKNOWN }
    }));
    Ok(plain)
}

/// Fails unless a table has the columns of `parent`, and no others.
fn check_columns(inheritance: &Inheritance<'_>, table: &Arc<TableDesc>) -> Result<()> {
    let (parent, child) = (inheritance.parent, &table.name);
    let mut own = table.columns.iter().filter(|it| it.is_inheritable());
    if let Some(extra) = own.find(|it| parent.inheritable_column(&it.name).is_none()) {
        let (column, parent) = (&extra.name, &parent.name);
        let message = format!(
            "table \"{child}\" contains column \"{column}\" not found in parent \"{parent}\""
        );
        return Err(mismatch(message)
            .with_detail("The new partition may contain only the columns present in parent."));
    }
    for column in parent.columns.iter().filter(|it| it.is_inheritable()) {
        let name = &column.name;
        let Some((_, own)) = table.inheritable_column(name) else {
            return Err(mismatch(format!("child table is missing column \"{name}\"")));
        };
        let differs =
            |what| format!("child table \"{child}\" has different {what} for column \"{name}\"");
        let in_child = |what| mismatch(format!("column \"{name}\" in child table {what}"));
        if own.spec != column.spec {
            return Err(mismatch(differs("type")));
        }
        if own.collation != column.collation {
            return Err(SqlError::new(SqlState::COLLATION_MISMATCH, differs("collation")));
        }
        if own.nullable && !column.nullable {
            return Err(in_child("must be marked NOT NULL"));
        }
        match (&column.generated, &own.generated) {
            (Some(_), None) => return Err(in_child("must be a generated column")),
            (None, Some(_)) => {
                return Err(SqlError::unsupported("a column that only a partition generates"));
            }
            (Some(inherited), Some(own)) if !inheritance.is_same_sql(table, own, inherited)? => {
                return Err(in_child("has a conflicting generation expression"));
            }
            _ => {}
        }
    }
    Ok(())
}

fn bound_value(inheritance: &Inheritance<'_>, column: &ColumnDesc, e: &ast::Expr) -> Result<Datum> {
    let params = Params { types: &[], values: &[] };
    constant(inheritance.info, inheritance.catalog, e, column.spec, params).map_err(|error| {
        let (name, ty) = (&column.name, column.spec.ty);
        let error = match error.code {
            SqlState::UNDEFINED_COLUMN => SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use column reference in partition bound expression",
            ),
            SqlState::DATATYPE_MISMATCH => mismatch(format!(
                "specified value cannot be cast to type {ty} for column \"{name}\""
            )),
            _ => error,
        };
        error.with_position(e.pos().0)
    })
}

fn range_end(
    inheritance: &Inheritance<'_>,
    key: &[&ColumnDesc],
    (word, values): (&str, &[PartitionValue]),
) -> Result<Vec<RangeValue>> {
    if values.len() != key.len() {
        let message = format!("{word} must specify exactly one value per partitioning column");
        return Err(invalid_table(message));
    }
    let mut end = Vec::new();
    for (column, value) in key.iter().zip(values) {
        let value = match value {
            PartitionValue::Min => RangeValue::Min,
            PartitionValue::Max => RangeValue::Max,
            PartitionValue::Expr(e) => RangeValue::Value(bound_value(inheritance, column, e)?),
            PartitionValue::Default => RangeValue::Value(Datum::Null),
        };
        let following = |it| mismatch(format!("every bound following {it} must also be {it}"));
        match (end.last(), &value) {
            (_, RangeValue::Value(Datum::Null)) => {
                return Err(invalid_object("cannot specify NULL in range bound"));
            }
            (Some(RangeValue::Min), RangeValue::Min) | (Some(RangeValue::Max), RangeValue::Max) => {
            }
            (Some(RangeValue::Min), _) => return Err(following("MINVALUE")),
            (Some(RangeValue::Max), _) => return Err(following("MAXVALUE")),
            _ => {}
        }
        end.push(value);
    }
    Ok(end)
}

/// Evaluates the bound of a new partition, whose key has the columns `key`.
fn bound(
    inheritance: &Inheritance<'_>,
    (is_range, key): (bool, &[&ColumnDesc]),
    written: &ast::PartitionBound,
) -> Result<PartitionBound> {
    Ok(match (written, key) {
        (ast::PartitionBound::Default, _) => PartitionBound::Default,
        (ast::PartitionBound::List(list), [column]) if !is_range => {
            let mut values: Vec<Datum> = Vec::new();
            for e in list {
                inheritance.info.interrupt.check()?;
                let value = bound_value(inheritance, column, e)?;
                if values.iter().all(|it| compare_values(it, &value).is_ne()) {
                    values.push(value);
                }
            }
            PartitionBound::List(values)
        }
        (ast::PartitionBound::Range([from, to]), _) if is_range => PartitionBound::Range(
            range_end(inheritance, key, ("FROM", from))?,
            range_end(inheritance, key, ("TO", to))?,
        ),
        _ => {
            let kind = if is_range { "range" } else { "list" };
            return Err(invalid_table(format!(
                "invalid bound specification for a {kind} partition"
            )));
        }
    })
}

/// Fails unless a table is of a kind that can become a partition of `parent`.
fn check_kind(catalog: &CatalogData, parent: &TableDesc, table: &TableDesc) -> Result<()> {
    let wrong = |message: String| Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    table.refuse_materialized("attach")?;
    if table.id == parent.id {
        return Err(SqlError::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed"));
    }
    if table.partition_of().is_some() {
        return wrong(format!("\"{}\" is already a partition", table.name));
    }
    if catalog.is_temporary(table.schema) {
        return wrong(format!(
            "cannot attach a temporary relation as partition of permanent relation \"{}\"",
            parent.name
        ));
    }
    let is_divided = !table.primary.partitioning.partitions.is_empty();
    Err(SqlError::unsupported(if table.is_partitioned_table() || is_divided {
        "subpartitions of a partitioned table"
    } else if table.database != parent.database {
        "a partition in another database"
    } else if catalog.regions(table.database).is_some() {
        "partitioned tables in a multi-region database"
    } else {
        return Ok(());
    }))
}

/// Checks that a table can become a partition with a bound, and returns its place. That has yet to
/// be validated, and lists no inherited element.
pub fn partition_place(
    inheritance: &Inheritance<'_>,
    table: &Arc<TableDesc>,
    written: &ast::PartitionBound,
) -> Result<PartitionOf> {
    let (parent, name) = (inheritance.parent, &table.name);
    let key = parent.partition_key().ok_or_else(|| SqlError::internal("a table has no key"))?;
    let columns = Vec::from_iter(key.columns.iter().filter_map(|id| parent.column_with_id(*id)));
    let bound = bound(inheritance, (key.is_range, &columns), written)?;
    check_kind(inheritance.catalog, parent, table)?;
    if matches!(&bound, PartitionBound::Range(from, to) if compare_ends(from, to).is_ge()) {
        return Err(invalid_object(format!(
            "empty range bound specified for partition \"{name}\""
        )));
    }
    let siblings = inheritance.catalog.bounded_partitions(parent.id)?;
    if let Some((other, _)) = siblings.iter().find(|(_, other)| other.overlaps(&bound)) {
        let conflict = match bound {
            PartitionBound::Default => "conflicts with existing default",
            _ => "would overlap",
        };
        let other = &other.name;
        return Err(invalid_object(format!(
            "partition \"{name}\" {conflict} partition \"{other}\""
        )));
    }
    check_columns(inheritance, table)?;
    let own = columns.iter().filter_map(|it| table.inheritable_column(&it.name));
    let columns = own.map(|(_, it)| it.id).collect();
    Ok(PartitionOf { table: parent.id, columns, is_validating: true, ..bound.stored() })
}
