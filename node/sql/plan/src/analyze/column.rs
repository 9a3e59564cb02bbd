//! Analysis of the definition of a column: its type, its default and its sequence.

use crdb_settings::Dialect;
use crdb_sql_catalog::columns::ROW_ID_DEFAULT;
use crdb_sql_catalog::{
    CatalogData, ColumnDesc, IdentityKind, NewTable, SequenceDesc, SequenceOwner, TableDesc,
    TableName, dialect_mark, duplicate_relation, split_relation_name,
};
use crdb_sqlfront::ast;
use crdb_value::cast::CastContext;
use crdb_value::names::{quote_ident, quote_literal};
use crdb_value::{Result, SqlError, SqlState, SqlType, TypeSpec};

use super::Analyzer;
use super::call::stored_execute_error;
use super::context::AnalysisContext;
use super::dialect::{with_assignment_mark, with_mark};
use super::enums::{column_type, with_qualified_types};
use super::names::generated_name;
use super::raw::{Raw, Unplanned};
use super::scope::{Clause, Scope};
use super::sequence::new_sequence;
use super::time_literals::with_fixed_times;

/// Whether a type is a `reg` type such as `regclass`. A stored value would not track its object.
fn is_reg_type(ty: SqlType) -> bool {
    ty.is_oid() && ty != SqlType::Oid
}

pub(super) fn unsupported(what: &ast::Unsupported) -> SqlError {
    let error = SqlError::unsupported(&what.feature).with_position(what.pos.0);
    match &what.hint {
        Some(hint) => error.with_hint(hint),
        None => error,
    }
}

pub(super) fn is_serial(ty: &ast::TypeName) -> bool {
    const NAMES: [&str; 6] =
        ["smallserial", "serial", "bigserial", "serial2", "serial4", "serial8"];
    NAMES.contains(&ty.name.last().as_str())
}

/// Whether a new column gets a sequence of its own.
pub(super) fn needs_sequence(info: AnalysisContext<'_>, def: &ast::ColumnDef) -> bool {
    def.identity.is_some() || is_serial(&def.ty) && info.env.dialect.rules().has_serial_sequences
}

/// Rewords the `error` of a column whose default names a sequence of its own CREATE TABLE.
pub(super) fn own_sequence_error(
    info: AnalysisContext<'_>,
    (create, table): (&ast::CreateTable, &TableName),
    def: &ast::ColumnDef,
    error: SqlError,
) -> SqlError {
    let is_own = |name: String| {
        create.columns.iter().filter(|it| needs_sequence(info, it)).any(|it| {
            name == generated_name(info, &table.name, [it.name.as_str()], "seq", |_: &str| false)
        })
    };
    let mut names_own = false;
    if let Some(default) = &def.default {
        default.clone().visit(&mut |part: &mut ast::Expr| {
            if let ast::Expr::Literal(ast::Literal::String(text), _) = part {
                names_own |= split_relation_name(text, info.env.dialect).pop().is_some_and(is_own);
            }
        });
    }
    if error.code != SqlState::UNDEFINED_TABLE || !names_own {
        return error;
    }
    let error = match info.env.dialect.rules().has_postgres_overloads {
        true => SqlError::unsupported("a default that uses a sequence of its own CREATE TABLE"),
        false => error,
    };
    error.with_hint("Add the default with ALTER TABLE afterwards.")
}

pub(super) fn identity_type_error() -> SqlError {
    let message = "identity column type must be smallint, integer, or bigint";
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Returns the default of a column that draws from its own sequence.
pub fn next_value_call(sequence: &str) -> String {
    format!("nextval({}::regclass)", quote_literal(&quote_ident(sequence)))
}

/// Returns the sequence for a SERIAL or identity column, and makes the column's default call it.
/// `earlier` are the sequences of the table's other new columns.
pub(super) fn attach_sequence(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    (table, earlier): (&TableName, &[SequenceDesc]),
    (identity, pos): (Option<&ast::Identity>, ast::Pos),
    column: &mut ColumnDesc,
) -> Result<SequenceDesc> {
    if !column.spec.ty.is_int() || column.spec.domain != 0 {
        return Err(identity_type_error().with_position(pos.0));
    }
    let is_taken = |name: &str| {
        name == table.name
            || snapshot.has_relation(table.schema, name)
            || earlier.iter().any(|it| it.name == name)
    };
    let name = match identity.and_then(|identity| identity.sequence_name.as_ref()) {
        Some(name) if is_taken(&name.last().value) => {
            return Err(duplicate_relation(&name.last().value));
        }
        Some(name) => name.last().value.clone(),
        None => generated_name(info, &table.name, [column.name.as_str()], "seq", is_taken),
    };
    let options = identity.map(|identity| identity.options.clone()).unwrap_or_default();
    let sequence = new_sequence(info, snapshot, (table.schema, &name), column.spec.ty, &options)?;
    column.default = Some(next_value_call(&name));
    column.identity = identity.map(|it| IdentityKind::of(it.always));
    Ok(SequenceDesc {
        owner: Some(SequenceOwner { table: NewTable::OWN_ID, column: column.id }),
        ..sequence
    })
}

/// Gives a column of a table in `database` a type and a collation.
pub(super) fn set_type(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    database: u64,
    column: &mut ColumnDesc,
    (ty, pos): (&ast::TypeName, ast::Pos),
    collation: Option<&ast::ObjectName>,
) -> Result<()> {
    let spec = column_type(info, snapshot, database, ty)?;
    if is_reg_type(spec.ty) && info.env.dialect.rules().has_postgres_values {
        let feature = format!("a column of type {}", spec.ty);
        return Err(SqlError::unsupported(feature).with_position(pos.0));
    }
    if matches!(spec.ty, SqlType::Unknown | SqlType::Void) || is_reg_type(spec.ty) {
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("column \"{}\" cannot be of type {}", column.name, spec.ty),
        )
        .with_position(pos.0));
    }
    column.collation = crdb_sql_catalog::collation::of_column(collation, spec.ty)?;
    column.spec = spec;
    Ok(())
}

/// Builds the descriptor of a column. The caller analyzes a generation expression, which needs the
/// table.
pub(super) fn new_column(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    def: &ast::ColumnDef,
    id: u32,
    database: u64,
) -> Result<ColumnDesc> {
    if let Some(first) = def.unsupported.first() {
        return Err(unsupported(first));
    }
    let (name, serial) = (&def.name.value, is_serial(&def.ty));
    let mut column = ColumnDesc::new(id, name.clone(), TypeSpec::plain(SqlType::Unknown));
    set_type(
        info,
        snapshot,
        database,
        &mut column,
        (&def.ty, def.name.pos),
        def.collation.as_ref(),
    )?;
    // The values of `unique_rowid()` need all 64 bits.
    if serial && !info.env.dialect.rules().has_serial_sequences {
        column.spec = TypeSpec::plain(SqlType::Int8);
    }
    let conflict = |what: &str| {
        let message = format!("{what} specified for column \"{name}\"");
        Err(SqlError::syntax(message).with_position(def.name.pos.0))
    };
    match &def.default {
        default if def.identity.is_some() && (serial || default.is_some()) => {
            return conflict("both default and identity");
        }
        Some(_) if serial => return conflict("multiple default values"),
        None if serial && def.generated.is_some() => {
            return conflict("both default and generation expression");
        }
        None if serial => column.default = Some(ROW_ID_DEFAULT.to_owned()),
        default => set_default(info, snapshot, database, &mut column, default.as_ref())?,
    }
    if def.nullable == Some(true) && def.primary_key.is_some() {
        return Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("conflicting NULL/NOT NULL declarations for column \"{name}\""),
        )
        .with_position(def.name.pos.0));
    }
    let not_null = serial
        || def.identity.is_some()
        || def.primary_key.is_some()
        || def.nullable == Some(false);
    let generated =
        def.generated.as_ref().map(|e| with_qualified_types(info, snapshot, database, e));
    let generated = generated.transpose()?.map(|e| with_assignment_mark(info, e).to_string());
    Ok(ColumnDesc { nullable: !not_null, hidden: def.hidden, generated, ..column })
}

/// Returns the hidden key column for a table with `columns` and no primary key.
pub(super) fn row_id_column(id: u32, columns: &[ColumnDesc]) -> ColumnDesc {
    ColumnDesc {
        nullable: false,
        default: Some(ROW_ID_DEFAULT.to_owned()),
        hidden: true,
        ..ColumnDesc::new(id, TableDesc::free_row_id_name(columns), TypeSpec::plain(SqlType::Int8))
    }
}

/// Sets or removes the default of a column of a table in `database`.
pub(super) fn set_default(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    database: u64,
    column: &mut ColumnDesc,
    default: Option<&ast::Expr>,
) -> Result<()> {
    (column.default, column.sequences) = (None, Vec::new());
    let Some(e) = default else { return Ok(()) };
    let e = &with_fixed_times(info, snapshot, (Scope::default(), column.spec), e)?;
    let mark = dialect_mark::split(&with_mark(info, e.clone()))
        .0
        .filter(|it| it.rules().has_postgres_overloads);
    let marked = dialect_mark::marked(dialect_mark::split(e).1.clone(), mark);
    let value;
    (value, column.sequences) = check_default(info, snapshot, &marked, column)?;
    // Most defaults mean the same in all dialects, and some are recognized by their text.
    let is_alike = mark.is_none_or(|mark| {
        (column.sequences.is_empty() || has_portable_names(e, mark))
            && check_default(info, snapshot, e, column).is_ok_and(|it| it.0 == value)
    });
    let e = if is_alike && dialect_mark::split(e).0.is_none() { e } else { &marked };
    let mut sequences = column.sequences.iter().filter_map(|id| snapshot.sequence_by_id(*id));
    if sequences.any(|it| it.database != database) {
        return Err(SqlError::unsupported("a default that uses a sequence of another database")
            .with_position(e.pos().0));
    }
    column.default = Some(with_qualified_types(info, snapshot, database, e)?.to_string());
    Ok(())
}

/// Whether the released dialects read the strings of a default as the same names as `dialect`.
fn has_portable_names(e: &ast::Expr, dialect: Dialect) -> bool {
    let mut is_portable = true;
    e.clone().visit(&mut |part: &mut ast::Expr| {
        if let ast::Expr::Literal(ast::Literal::String(text), _) = part {
            is_portable &=
                split_relation_name(text, dialect) == split_relation_name(text, Dialect::default());
        }
    });
    is_portable
}

/// Rewords the `error` of assigning a value of type `found` to a column, if that is a mismatch.
pub(super) fn default_mismatch_error(
    error: SqlError,
    column: &ColumnDesc,
    found: SqlType,
) -> SqlError {
    if error.code != SqlState::DATATYPE_MISMATCH {
        return error;
    }
    let (name, ty) = (&column.name, column.spec.ty);
    SqlError::new(
        SqlState::DATATYPE_MISMATCH,
        format!("column \"{name}\" is of type {ty} but default expression is of type {found}"),
    )
    .with_hint("You will need to rewrite or cast the expression.")
}

/// Rejects a DEFAULT expression that reads columns, has a subquery or has the wrong type. Returns
/// its value, and the ids of the sequences that it uses.
fn check_default(
    info: AnalysisContext<'_>,
    snapshot: &CatalogData,
    e: &ast::Expr,
    column: &ColumnDesc,
) -> Result<(Raw, Vec<u64>)> {
    let mut analyzer = Analyzer::new(info, snapshot, Vec::new());
    analyzer.is_new_definition = true;
    analyzer.gate_syntax(|visitor| e.clone().visit(visitor))?;
    let expr = analyzer.as_stored(e, |analyzer, e| {
        let (wanted, clause) =
            ((column.spec.ty, CastContext::Assignment), Clause::Plain("DEFAULT expressions"));
        let typed = analyzer.expr_for(&mut Scope::default(), e, wanted, clause);
        let typed = typed.map_err(|error| match error.code {
            SqlState::UNDEFINED_COLUMN => SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use column reference in DEFAULT expression",
            )
            .with_position(e.pos().0),
            _ => error,
        })?;
        let found = typed.ty();
        let expr = analyzer.coerce(typed, column.spec, CastContext::Assignment);
        expr.map_err(|error| default_mismatch_error(error, column, found))
    })?;
    if expr.has(|part| !matches!(part, Unplanned::Call(_))) {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in DEFAULT expression",
        )
        .with_position(e.pos().0));
    }
    if analyzer.has_nested {
        return Err(stored_execute_error());
    }
    let used = analyzer.uses.iter().map(|it| it.table);
    Ok((expr, used.filter(|id| analyzer.snapshot.sequence_by_id(*id).is_some()).collect()))
}
