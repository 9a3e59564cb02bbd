//! Analysis of CREATE TABLE and ADD PRIMARY KEY, which yields a table descriptor.

use std::sync::Arc;

use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::columns::reads_column;
use crdb_sql_catalog::comment::NamedComment;
use crdb_sql_catalog::elements::{Elements, IndexState, SecondaryIndex, Validity};
use crdb_sql_catalog::encoding::is_key_type;
use crdb_sql_catalog::{
    Access, CatalogData, ColumnDesc, DescState, IndexDesc, KeyColumn, NewTable, Partitioning,
    SequenceDesc, TableDesc, TableName, duplicate_relation,
};
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::column::{
    attach_sequence, needs_sequence, new_column, own_sequence_error, row_id_column, unsupported,
};
use super::constraint::add_constraint;
use super::context::AnalysisContext;
use super::dialect::with_assignment_mark;
use super::enums::check_type_database;
use super::index::is_name_taken;
use super::locality::{
    apply_locality, implicit_region_column, restore_region_key, set_region_constraint,
};
use super::names::{column_id, generated_name, key_column, new_name};
use super::partitioned_table::partition_key;
use super::table_source::{Like, query_columns};
use super::{Analyzer, apply_partitioning};
use crate::physical::Column;

/// Builds the descriptor for a CREATE TABLE, without its ids. `result` has the columns of its
/// query, if it has one.
pub fn new_table(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    create: &ast::CreateTable,
    result: &[Column],
) -> Result<NewTable> {
    if let Some(first) = create.unsupported.first() {
        return Err(unsupported(first));
    }
    check_column_count(info, create.columns.len() + result.len())?;
    let name = new_name(info, snapshot, &create.name)?;
    let name = name.check(&info.env.rights, Access::Privilege(CREATE))?;
    let likes = create.like.iter().map(|clause| Like::resolve(info, snapshot, clause));
    let likes: Vec<Like<'_>> = likes.collect::<Result<_>>()?;
    let (mut columns, sequences) = new_columns(info, snapshot, (create, &likes), &name, result)?;
    if let Some(def) = implicit_region_column(snapshot, name.database, create, &columns)? {
        let id = u32::try_from(columns.len() + 1).unwrap_or(u32::MAX);
        columns.push(new_column(info, snapshot, &def, id, name.database)?);
    }
    let (key, key_name) = primary_key(create, &likes, &mut columns, &name.name)?;
    columns
        .iter()
        .try_for_each(|it| check_type_database(snapshot, name.database, it.spec.declared().0))?;
    let mut desc = TableDesc {
        id: NewTable::OWN_ID,
        acl: Default::default(),
        elements: Elements::default(),
        database: name.database,
        schema: name.schema,
        on_commit: create.on_commit.map(Into::into).unwrap_or_default(),
        name: name.name,
        columns,
        primary: IndexDesc {
            id: 1,
            name: String::new(),
            key,
            partitioning: Partitioning::default(),
        },
        next_index_id: 2,
        rewriting: None,
        view: None,
        state: DescState::Public,
        modified: 0,
        modified_nanos: 0,
    };
    desc.primary.name = match desc.row_id_key().filter(|_| key_name.is_none()) {
        Some(_) => format!("{}_pkey", desc.name),
        None => primary_key_name(info, snapshot, &desc, key_name.as_deref())?,
    };
    let desc = Arc::new(desc);
    for def in &create.columns {
        let column = desc.columns.iter().find(|it| it.name == def.name.value);
        if let (Some(expr), Some(column)) = (&def.generated, column) {
            let marked = with_assignment_mark(info, expr.clone());
            Analyzer::new(info, snapshot, Vec::new())
                .generation_expression(&desc, column, &marked, true)?;
        }
    }
    let mut desc = apply_partitioning(info, snapshot, &desc, create.partition_by.as_ref())?;
    if let Some(locality) = &create.locality {
        desc = apply_locality(snapshot, &desc, locality)?;
    }
    desc.elements.partition_key = partition_key(info, snapshot, create, &desc)?;
    let comments = add_elements(info, snapshot, (create, &likes), &mut desc)?;
    set_region_constraint(snapshot, &mut desc, create.region_constraint.as_ref())?;
    desc.check_partitioned_keys()?;
    Ok(NewTable { desc, sequences, comments })
}

/// Adds the indexes and constraints to a new table, and returns the comments that LIKE copies.
fn add_elements(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    (create, likes): (&ast::CreateTable, &[Like<'_>]),
    desc: &mut TableDesc,
) -> Result<Vec<NamedComment>> {
    let constraints =
        create.columns.iter().flat_map(|def| &def.constraints).chain(&create.constraints);
    // A foreign key may reference a unique constraint that is declared after it.
    let (mut keys, others): (Vec<_>, Vec<_>) =
        constraints.partition(|it| matches!(it, ast::TableConstraint::ForeignKey(_)));
    // Their actions run in the order in which they are written.
    keys.sort_by_key(|it| match it {
        ast::TableConstraint::ForeignKey(key) => key.table.pos().0,
        _ => 0,
    });
    let add = |desc: &mut TableDesc, constraint: &ast::TableConstraint| {
        if is_redundant(desc, constraint) {
            return Ok(());
        }
        add_constraint(info, snapshot, desc, constraint, (IndexState::Public, Validity::Valid))
    };
    others.into_iter().try_for_each(|it| add(desc, it))?;
    let mut comments = Vec::new();
    for like in likes {
        comments.extend(like.add_elements(desc)?);
    }
    keys.into_iter().try_for_each(|it| add(desc, it))?;
    Ok(comments)
}

/// Builds the columns of a new table in their order, and the sequences that they own.
fn new_columns(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    (create, likes): (&ast::CreateTable, &[Like<'_>]),
    name: &TableName,
    result: &[Column],
) -> Result<(Vec<ColumnDesc>, Vec<SequenceDesc>)> {
    let (mut columns, mut sequences) = (query_columns(info, create, result)?, Vec::new());
    for at in 0..=create.columns.len() {
        for like in likes.iter().filter(|it| it.clause.position == at) {
            like.add_columns(name, &mut columns, &mut sequences)?;
        }
        check_column_count(info, columns.len())?;
        let Some(def) = create.columns.get(at) else { break };
        let id = u32::try_from(columns.len() + 1).unwrap_or(u32::MAX);
        let mut column = new_column(info, snapshot, def, id, name.database)
            .map_err(|error| own_sequence_error(info, (create, name), def, error))?;
        if needs_sequence(info, def) {
            let identity = (def.identity.as_ref(), def.name.pos);
            sequences.push(attach_sequence(
                info,
                snapshot,
                (name, &sequences),
                identity,
                &mut column,
            )?);
        }
        if columns.iter().any(|c| c.name == column.name) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{}\" specified more than once", column.name),
            )
            .with_position(def.name.pos.0));
        }
        columns.push(column);
    }
    Ok((columns, sequences))
}

fn check_column_count(info: AnalysisContext<'_>, count: usize) -> Result<()> {
    let max = info.limits.columns;
    if count > max {
        let message = format!("tables can have at most {max} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    Ok(())
}

/// Whether a constraint is a UNIQUE without a name that repeats the primary key or an earlier one.
fn is_redundant(table: &TableDesc, constraint: &ast::TableConstraint) -> bool {
    let ast::TableConstraint::Index(
        def @ ast::IndexDef {
            name: None,
            kind: ast::IndexKind::UniqueConstraint,
            predicate: None,
            ..
        },
    ) = constraint
    else {
        return false;
    };
    let id = |part: &ast::IndexColumn| match &part.expr {
        ast::Expr::Column(name) => column_id(table, name.column(), "").ok(),
        _ => None,
    };
    let Some(ids) =
        def.columns.iter().map(id).collect::<Option<Vec<_>>>().filter(|_| def.stored.is_empty())
    else {
        return false;
    };
    let repeats = |index: &SecondaryIndex| {
        index.is_constraint && index.key.iter().map(|part| part.column).eq(ids.iter().copied())
    };
    table.declared_key().iter().map(|part| part.column).eq(table.positions(&ids))
        || table.elements.indexes.iter().any(repeats)
}

/// Resolves the columns of a PRIMARY KEY clause.
pub(super) fn key_columns(
    columns: &[ColumnDesc],
    parts: &[ast::IndexColumn],
    pos: ast::Pos,
) -> Result<Vec<KeyColumn>> {
    let mut key: Vec<KeyColumn> = Vec::new();
    for part in parts {
        let ast::Expr::Column(reference) = &part.expr else {
            return Err(SqlError::unsupported("expressions in a primary key").with_position(pos.0));
        };
        let column = key_column(columns, reference.column(), part.descending)?;
        if key.iter().any(|k| k.column == column.column) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_COLUMN,
                format!(
                    "column \"{}\" appears twice in primary key constraint",
                    reference.column().value
                ),
            )
            .with_position(pos.0));
        }
        key.push(column);
    }
    Ok(key)
}

/// Checks that the key columns have indexable types, and makes them NOT NULL.
pub(super) fn make_key(columns: &mut [ColumnDesc], key: &[KeyColumn]) -> Result<()> {
    for part in key {
        let Some(column) = columns.get_mut(part.column) else { continue };
        if !column.spec.ty.has_order() {
            super::index::check_key_type(column.spec.ty)?;
        }
        if !is_key_type(column.spec.ty) {
            return Err(SqlError::unsupported(format!(
                "column \"{}\" of type {} in a primary key",
                column.name, column.spec.ty
            )));
        }
        column.nullable = false;
    }
    Ok(())
}

/// Returns the table after `ALTER TABLE ... ADD PRIMARY KEY`. The hidden `rowid` column is dropped
/// unless the new key, an index or a constraint uses it.
pub fn with_primary_key(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    add: &ast::AddPrimaryKey,
) -> Result<TableDesc> {
    let Some(old) = table.row_id_key() else {
        return Err(multiple_keys_error(&table.name).with_position(add.pos.0));
    };
    if !table.primary.partitioning.partitions.is_empty() && !table.is_regional_by_row() {
        return Err(SqlError::unsupported("ADD PRIMARY KEY on a partitioned table").with_hint(
            "Use PARTITION BY NOTHING first, and partition the table again afterwards.",
        ));
    }
    let mut new = table.clone();
    new.primary.key = key_columns(&new.columns, &add.columns, add.pos)?;
    new.primary.partitioning.implicit_columns = 0;
    make_key(&mut new.columns, &new.primary.key)?;
    restore_region_key(catalog, &mut new)?;
    if !new.is_key_column(old) && !is_used(table, old) {
        new.remove_column(old);
    }
    new.primary.name.clear();
    new.primary.name =
        primary_key_name(info, catalog, &new, add.name.as_ref().map(ast::Ident::as_str))?;
    Ok(new)
}

/// Whether an index or a constraint reads the column at `position`.
pub(super) fn is_used(table: &TableDesc, position: usize) -> bool {
    let (Some(column), elements) = (table.columns.get(position), &table.elements) else {
        return false;
    };
    elements.indexes.iter().any(|index| index.uses(column))
        || table.columns.iter().flat_map(|it| &it.generated).any(|sql| reads_column(sql, column))
        || elements.checks.iter().any(|check| check.columns.contains(&column.id))
        || elements.foreign_keys.iter().any(|key| key.columns.contains(&column.id))
}

fn primary_key(
    create: &ast::CreateTable,
    likes: &[Like<'_>],
    columns: &mut Vec<ColumnDesc>,
    table: &str,
) -> Result<(Vec<KeyColumn>, Option<String>)> {
    let copied = likes.iter().filter_map(|it| it.primary_key(columns));
    let mut keys: Vec<(Vec<KeyColumn>, Option<String>)> = copied.map(|key| (key, None)).collect();
    for def in &create.columns {
        if let Some(name) = &def.primary_key {
            let key = vec![key_column(columns, &def.name, false)?];
            keys.push((key, name.as_ref().map(|n| n.value.clone())));
        }
    }
    for constraint in &create.constraints {
        let ast::TableConstraint::PrimaryKey { name, columns: parts, pos } = constraint else {
            continue;
        };
        let key = key_columns(columns, parts, *pos)?;
        keys.push((key, name.as_ref().map(|n| n.value.clone())));
    }
    if keys.len() > 1 {
        return Err(multiple_keys_error(table));
    }
    let Some((key, name)) = keys.pop() else {
        columns.push(row_id_column(u32::try_from(columns.len() + 1).unwrap_or(u32::MAX), columns));
        return Ok((vec![KeyColumn { column: columns.len() - 1, descending: false }], None));
    };
    make_key(columns, &key)?;
    Ok((key, name))
}

pub(super) fn multiple_keys_error(table: &str) -> SqlError {
    let message = format!("multiple primary keys for table \"{table}\" are not allowed");
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

/// Returns the name for the primary key of a table whose key has none yet.
pub(super) fn primary_key_name(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    given: Option<&str>,
) -> Result<String> {
    let is_taken = |name: &str| is_name_taken(info, catalog, table, name);
    match given {
        Some(name) if is_taken(name) => Err(duplicate_relation(name)),
        Some(name) => Ok(name.to_owned()),
        None => Ok(generated_name(info, &table.name, [], "pkey", is_taken)),
    }
}
