//! Analysis of CREATE TABLE and ADD PRIMARY KEY, which yields a table descriptor.

use crdb_settings::Dialect;
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::names::{quote_ident, quote_literal};
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::constraint::add_constraint;
use super::names::{column_id, generated_name, table_name};
use super::raw::Unplanned;
use super::scope::{Clause, Scope};
use super::sequence::new_sequence;
use super::types::type_spec;
use super::{Analyzer, apply_partitioning};
use crate::catalog::elements::{Elements, IndexState, SecondaryIndex, Validity};
use crate::catalog::{
    CatalogData, ColumnDesc, DescState, IdentityKind, IndexDesc, KeyColumn, NewTable, Partitioning,
    SequenceDesc, SequenceOwner, TableDesc, TableName, duplicate_relation,
};
use crate::context::SessionInfo;
use crate::encoding::is_key_type;

const ROW_ID: &str = "rowid";
const HIDDEN_DEFAULT: &str = "unique_rowid()";

/// Whether a type is a `reg` type such as `regclass`. A stored value would not track its object.
fn is_reg_type(ty: SqlType) -> bool {
    ty.is_oid() && ty != SqlType::Oid
}

fn unsupported(what: &ast::Unsupported) -> SqlError {
    let error = SqlError::unsupported(&what.feature).with_position(what.pos.0);
    match &what.hint {
        Some(hint) => error.with_hint(hint),
        None => error,
    }
}

/// Builds the descriptor for a CREATE TABLE, without its ids.
pub(crate) fn new_table(
    info: &SessionInfo,
    snapshot: &CatalogData,
    create: &ast::CreateTable,
) -> Result<NewTable> {
    if let Some(first) = create.unsupported.first() {
        return Err(unsupported(first));
    }
    if create.as_query.is_some() {
        return Err(SqlError::unsupported("CREATE TABLE AS")
            .with_hint("Create the table, then INSERT INTO .. SELECT."));
    }
    let max = info.node.limits.columns;
    if create.columns.len() > max {
        return Err(SqlError::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("tables can have at most {max} columns"),
        ));
    }
    let name = table_name(info, snapshot, &create.name)?;
    let (mut columns, mut sequences): (Vec<ColumnDesc>, _) = (Vec::new(), Vec::new());
    for def in &create.columns {
        let mut column = new_column(info, snapshot, def, columns.len(), name.database)?;
        if def.identity.is_some() || is_serial(def) && info.env.dialect == Dialect::PostgreSql {
            sequences.push(attach_sequence(info, snapshot, (&name, &sequences), def, &mut column)?);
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
    let (key, key_name) = primary_key(create, &mut columns, &name.name)?;
    let desc = TableDesc {
        id: NewTable::OWN_ID,
        acl: Default::default(),
        elements: Elements::default(),
        database: name.database,
        name: name.name,
        columns,
        primary: IndexDesc { id: 1, name: key_name, key, partitioning: Partitioning::default() },
        next_index_id: 2,
        rewriting: None,
        state: DescState::Public,
        modified: 0,
        modified_nanos: 0,
    };
    let mut desc = apply_partitioning(info, snapshot, &desc, create.partition_by.as_ref())?;
    let constraints =
        create.columns.iter().flat_map(|def| &def.constraints).chain(&create.constraints);
    // A foreign key may reference a unique constraint that is declared after it.
    let (keys, others): (Vec<_>, Vec<_>) =
        constraints.partition(|it| matches!(it, ast::TableConstraint::ForeignKey(_)));
    for constraint in others.into_iter().chain(keys) {
        if !is_redundant(&desc, constraint) {
            add_constraint(
                info,
                snapshot,
                &mut desc,
                constraint,
                (IndexState::Public, Validity::Valid),
            )?;
        }
    }
    Ok(NewTable { desc, sequences })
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

fn is_serial(def: &ast::ColumnDef) -> bool {
    def.ty.name.last().value.contains("serial")
}

/// Returns the sequence for a SERIAL or identity column, and makes the column's default call it.
/// `earlier` are the sequences of the table's other columns.
fn attach_sequence(
    info: &SessionInfo,
    snapshot: &CatalogData,
    (table, earlier): (&TableName, &[SequenceDesc]),
    def: &ast::ColumnDef,
    column: &mut ColumnDesc,
) -> Result<SequenceDesc> {
    if !column.spec.ty.is_int() {
        let message = "identity column type must be smallint, integer, or bigint";
        return Err(
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_position(def.name.pos.0)
        );
    }
    let is_taken = |name: &str| {
        name == table.name
            || snapshot.has_relation(table.database, name)
            || earlier.iter().any(|it| it.name == name)
    };
    let name = match def.identity.as_ref().and_then(|identity| identity.sequence_name.as_ref()) {
        Some(name) if is_taken(&name.last().value) => {
            return Err(duplicate_relation(&name.last().value));
        }
        Some(name) => name.last().value.clone(),
        None => generated_name(&table.name, [column.name.as_str()], "seq", is_taken),
    };
    let options =
        def.identity.as_ref().map(|identity| identity.options.clone()).unwrap_or_default();
    let sequence = new_sequence(info, snapshot, (table.database, &name), column.spec.ty, &options)?;
    column.default = Some(format!("nextval({}::regclass)", quote_literal(&quote_ident(&name))));
    column.identity = def
        .identity
        .as_ref()
        .map(|it| if it.always { IdentityKind::Always } else { IdentityKind::ByDefault });
    Ok(SequenceDesc {
        owner: Some(SequenceOwner { table: NewTable::OWN_ID, column: column.id }),
        ..sequence
    })
}

fn new_column(
    info: &SessionInfo,
    snapshot: &CatalogData,
    def: &ast::ColumnDef,
    position: usize,
    database: u64,
) -> Result<ColumnDesc> {
    if let Some(first) = def.unsupported.first() {
        return Err(unsupported(first));
    }

    if let Some(collation) = &def.collation {
        return Err(SqlError::unsupported("collations of columns").with_position(collation.pos().0));
    }
    let spec = type_spec(&def.ty, info.env.dialect)?;
    if matches!(spec.ty, SqlType::Unknown | SqlType::Void) || is_reg_type(spec.ty) {
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("column \"{}\" cannot be of type {}", def.name.value, spec.ty),
        )
        .with_position(def.name.pos.0));
    }
    let serial = is_serial(def);
    let mut sequences = Vec::new();
    let id = u32::try_from(position + 1).unwrap_or(u32::MAX);
    // The values of `unique_rowid()` need all 64 bits.
    let spec = if serial && info.env.dialect == Dialect::CockroachDb {
        TypeSpec::plain(SqlType::Int8)
    } else {
        spec
    };
    if def.identity.is_some() && (serial || def.default.is_some()) {
        let message =
            format!("both default and identity specified for column \"{}\"", def.name.value);
        return Err(SqlError::syntax(message).with_position(def.name.pos.0));
    }
    let default = match (&def.default, serial) {
        (Some(_), true) => {
            return Err(SqlError::syntax(format!(
                "multiple default values specified for column \"{}\"",
                def.name.value
            ))
            .with_position(def.name.pos.0));
        }
        (None, true) => Some("unique_rowid()".to_owned()),
        (Some(e), false) => {
            sequences = check_default(info, snapshot, e, spec, &def.name.value)?;
            if sequences
                .iter()
                .filter_map(|id| snapshot.sequence_by_id(*id))
                .any(|it| it.database != database)
            {
                return Err(SqlError::unsupported(
                    "a default that uses a sequence of another database",
                )
                .with_position(e.pos().0));
            }
            Some(e.to_string())
        }
        (None, false) => None,
    };
    let not_null = serial
        || def.identity.is_some()
        || def.primary_key.is_some()
        || def.nullable == Some(false);
    if def.nullable == Some(true) && def.primary_key.is_some() {
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("conflicting NULL/NOT NULL declarations for column \"{}\"", def.name.value),
        )
        .with_position(def.name.pos.0));
    }
    Ok(ColumnDesc {
        id,
        name: def.name.value.clone(),
        spec,
        nullable: !not_null,
        default,
        hidden: def.hidden,
        identity: None,
        sequences,
    })
}

/// Rejects a DEFAULT expression that reads columns, has a subquery or has the wrong type. Returns
/// the ids of the sequences that it uses.
fn check_default(
    info: &SessionInfo,
    snapshot: &CatalogData,
    e: &ast::Expr,
    spec: TypeSpec,
    column: &str,
) -> Result<Vec<u64>> {
    let mut analyzer = Analyzer::new(info, snapshot, Vec::new());
    let typed = analyzer
        .expr(&mut Scope::default(), e, Clause::Plain("DEFAULT expressions"))
        .map_err(|error| match error.code {
            SqlState::UNDEFINED_COLUMN => SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use column reference in DEFAULT expression",
            )
            .with_position(e.pos().0),
            _ => error,
        })?;
    let found = typed.ty();
    let expr = analyzer.coerce(typed, spec, CastContext::Assignment).map_err(|error| {
        if error.code != SqlState::DATATYPE_MISMATCH {
            return error;
        }
        SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "column \"{column}\" is of type {} but default expression is of type {found}",
                spec.ty
            ),
        )
        .with_hint("You will need to rewrite or cast the expression.")
    })?;
    if expr.has(|part| !matches!(part, Unplanned::Call(_))) {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in DEFAULT expression",
        )
        .with_position(e.pos().0));
    }
    Ok(analyzer.uses.iter().map(|it| it.table).collect())
}

pub(super) fn key_column(
    columns: &[ColumnDesc],
    name: &ast::Ident,
    descending: bool,
) -> Result<KeyColumn> {
    let column = columns.iter().position(|c| c.name == name.value).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{}\" named in key does not exist", name.value),
        )
        .with_position(name.pos.0)
    })?;
    Ok(KeyColumn { column, descending })
}

/// Resolves the columns of a PRIMARY KEY clause.
fn key_columns(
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
pub(crate) fn with_primary_key(table: &TableDesc, add: &ast::AddPrimaryKey) -> Result<TableDesc> {
    let hidden = |part: &KeyColumn| {
        let column = table.columns.get(part.column)?;
        let ours = column.hidden
            && column.name.starts_with(ROW_ID)
            && column.default.as_deref() == Some(HIDDEN_DEFAULT);
        ours.then_some(part.column)
    };
    let old = match table.declared_key() {
        [only] => hidden(only),
        _ => None,
    };
    let Some(old) = old else {
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("multiple primary keys for table \"{}\" are not allowed", table.name),
        )
        .with_position(add.pos.0));
    };
    if !table.primary.partitioning.partitions.is_empty() {
        return Err(SqlError::unsupported("ADD PRIMARY KEY on a partitioned table").with_hint(
            "Use PARTITION BY NOTHING first, and partition the table again afterwards.",
        ));
    }
    let mut new = table.clone();
    new.primary.key = key_columns(&new.columns, &add.columns, add.pos)?;
    make_key(&mut new.columns, &new.primary.key)?;
    if !new.is_key_column(old) && !is_used(table, old) {
        new.remove_column(old);
    }
    new.primary.name =
        add.name.as_ref().map_or_else(|| format!("{}_pkey", new.name), |name| name.value.clone());
    Ok(new)
}

/// Whether an index or a constraint may read the column at `position`.
fn is_used(table: &TableDesc, position: usize) -> bool {
    let (Some(column), elements) = (table.columns.get(position), &table.elements) else {
        return false;
    };
    let mentions =
        |text: &Option<String>| text.as_ref().is_some_and(|text| text.contains(&column.name));
    let in_index = |index: &SecondaryIndex| {
        index.key.iter().any(|part| part.column == column.id || mentions(&part.expression))
            || index.stored.contains(&column.id)
            || mentions(&index.predicate)
    };
    elements.indexes.iter().any(in_index)
        || elements.checks.iter().any(|check| check.columns.contains(&column.id))
        || elements.foreign_keys.iter().any(|key| key.columns.contains(&column.id))
}

fn primary_key(
    create: &ast::CreateTable,
    columns: &mut Vec<ColumnDesc>,
    table: &str,
) -> Result<(Vec<KeyColumn>, String)> {
    let mut keys: Vec<(Vec<KeyColumn>, Option<String>)> = Vec::new();
    for (at, def) in create.columns.iter().enumerate() {
        if let Some(name) = &def.primary_key {
            let key = vec![KeyColumn { column: at, descending: false }];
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
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("multiple primary keys for table \"{table}\" are not allowed"),
        ));
    }
    let default_name = format!("{table}_pkey");
    let Some((key, name)) = keys.pop() else {
        return Ok((vec![hidden_row_id(columns)], default_name));
    };
    make_key(columns, &key)?;
    Ok((key, name.unwrap_or(default_name)))
}

/// Adds the hidden `rowid` column to a table without a primary key.
fn hidden_row_id(columns: &mut Vec<ColumnDesc>) -> KeyColumn {
    let mut name = ROW_ID.to_owned();
    let mut number = 1;
    while columns.iter().any(|c| c.name == name) {
        name = format!("{ROW_ID}_{number}");
        number += 1;
    }
    columns.push(ColumnDesc {
        id: u32::try_from(columns.len() + 1).unwrap_or(u32::MAX),
        name,
        spec: TypeSpec::plain(SqlType::Int8),
        nullable: false,
        default: Some(HIDDEN_DEFAULT.to_owned()),
        hidden: true,
        identity: None,
        sequences: Vec::new(),
    });
    KeyColumn { column: columns.len() - 1, descending: false }
}
