//! Resolution of the object of a COMMENT ON.

use crdb_settings::Dialect;
use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::comment::TablePart;
use crdb_sql_catalog::{
    Access, CatalogData, DatabaseDesc, ResolvedTable, Rights, SchemaDesc, SequenceDesc, TableDesc,
    TypeDesc, undefined_index, undefined_table,
};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::CommentObject;
use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::context::AnalysisContext;
use super::enums::{find_domain, undefined_type};
use super::names::{NamedRelation, column_id, display_name, index_name, lookup_table};
use super::objects::{resolve_database, resolve_schema};

/// The object of a comment.
#[derive(Clone, Copy)]
pub enum Commented<'a> {
    /// A part of a table or view, with the id that its comment is stored under.
    Table(&'a TableDesc, TablePart, u32),
    Sequence(&'a SequenceDesc),
    Database(&'a DatabaseDesc),
    /// The initial schema of a database.
    Public(&'a DatabaseDesc),
    Schema(&'a SchemaDesc),
    Type(&'a TypeDesc, TypePart),
    Extension(&'a DatabaseDesc, &'a str),
}

/// The part of a user's type that a comment is on.
#[derive(Clone, Copy)]
pub enum TypePart {
    Whole,
    /// A constraint of a domain, by position.
    Check(usize),
    /// An attribute of a composite type, by position.
    Attribute(usize),
}

/// Resolves the object of a COMMENT ON if it is a user's type or a part of one.
fn type_part<'a>(
    info: AnalysisContext<'_>,
    catalog: &'a CatalogData,
    rights: &Rights,
    object: &CommentObject,
) -> Result<Option<Commented<'a>>> {
    let find = |name, is_domain| match find_domain(&info.env.path, catalog, (name, is_domain)) {
        Err(error) if error.code == SqlState::WRONG_OBJECT_TYPE && !is_domain => {
            Err(SqlError::unsupported("COMMENT ON a built-in type"))
        }
        found => found?.ok_or_else(|| undefined_type(name))?.check(rights, Access::Owner),
    };
    let missing = |code, kind: &str, name: &ast::Ident, ty: &TypeDesc| {
        SqlError::new(code, format!("{kind} \"{}\" of type {} does not exist", name.value, ty.ty()))
    };
    let is_composite = |name: &ast::ObjectName| {
        let parts = Vec::from_iter(name.parts.iter().map(ast::Ident::as_str));
        info.env.path.user_type(catalog, &parts).is_some_and(SqlType::is_row)
            && lookup_table(info, catalog, name).is_err()
    };
    Ok(Some(match object {
        CommentObject::Type(name) => Commented::Type(find(name, false)?, TypePart::Whole),
        CommentObject::Domain(name) => Commented::Type(find(name, true)?, TypePart::Whole),
        CommentObject::DomainConstraint { domain, name } => {
            let ty = find(domain, true)?;
            let at =
                ty.domain.iter().flat_map(|it| &it.checks).position(|it| it.name == name.value);
            let at =
                at.ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "constraint", name, ty))?;
            Commented::Type(ty, TypePart::Check(at))
        }
        CommentObject::Column { table, column } if is_composite(table) => {
            let ty = find(table, false)?;
            let mut all = ty.composite.iter().flat_map(|it| &it.attributes);
            let at = all.position(|it| it.name == column.value);
            let at = at.ok_or_else(|| missing(SqlState::UNDEFINED_COLUMN, "column", column, ty))?;
            Commented::Type(ty, TypePart::Attribute(at))
        }
        _ => return Ok(None),
    }))
}

/// Resolves the object of a COMMENT ON, which its owner may change.
pub fn commented<'a>(
    info: AnalysisContext<'_>,
    catalog: &'a CatalogData,
    rights: &Rights,
    object: &'a CommentObject,
) -> Result<Commented<'a>> {
    if let Some(found) = type_part(info, catalog, rights, object)? {
        return Ok(found);
    }
    let database = |name: &str, access| resolve_database(catalog, name)?.check(rights, access);
    let relation = |name| relation(info, catalog, rights, name);
    let table = |name, kind| match relation(name)? {
        Commented::Table(table, ..) => Ok(table),
        _ => Err(wrong_kind_error(name, kind)),
    };
    Ok(match object {
        CommentObject::Table(name)
        | CommentObject::View(name)
        | CommentObject::MaterializedView(name) => {
            let kind = match object {
                CommentObject::View(_) => "a view",
                CommentObject::MaterializedView(_) => "a materialized view",
                _ => "a table",
            };
            let is_kind = |noun: &str| kind.strip_prefix("a ") == Some(noun);
            let found = Some(table(name, kind)?).filter(|it| is_kind(it.noun()));
            Commented::Table(
                found.ok_or_else(|| wrong_kind_error(name, kind))?,
                TablePart::Whole,
                0,
            )
        }
        CommentObject::Sequence(name) => match relation(name)? {
            found @ Commented::Sequence(_) => found,
            _ => return Err(wrong_kind_error(name, "a sequence")),
        },
        CommentObject::Index(name) => index(info, catalog, rights, name)?,
        CommentObject::Column { table: name, column } => {
            let table = table(name, "a table or view")?;
            let role = format!("of relation \"{}\" ", display_name(name));
            Commented::Table(table, TablePart::Column, column_id(table, column, &role)?)
        }
        CommentObject::Constraint { table: of, name } => constraint(table(of, "a table")?, name)?,
        CommentObject::Schema(name) => {
            let schema =
                resolve_schema(catalog, &info.env.path, name)?.check(rights, Access::Owner)?;
            catalog
                .database_by_id(schema.id)
                .map_or(Commented::Schema(schema), |it| Commented::Public(it))
        }
        CommentObject::Type(name)
        | CommentObject::Domain(name)
        | CommentObject::DomainConstraint { domain: name, .. } => return Err(undefined_type(name)),
        CommentObject::Database(name) => {
            Commented::Database(database(name.as_str(), Access::Owner)?)
        }
        CommentObject::Extension(name) => {
            // Whoever can restore a dump's CREATE EXTENSION can restore its comment.
            let database = database(&info.env.database, Access::Privilege(CREATE))?;
            Commented::Extension(database, &database.extension(name.as_str())?.name)
        }
    })
}

fn wrong_kind_error(name: &ast::ObjectName, kind: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not {kind}", name.last().value))
}

/// Resolves a table, view or sequence.
fn relation<'a>(
    info: AnalysisContext<'_>,
    catalog: &'a CatalogData,
    rights: &Rights,
    name: &ast::ObjectName,
) -> Result<Commented<'a>> {
    Ok(match lookup_table(info, catalog, name)? {
        NamedRelation::Table(it, _) => {
            Commented::Table(it.check(rights, Access::Owner)?, TablePart::Whole, 0)
        }
        NamedRelation::Sequence(it) => Commented::Sequence(it.check(rights, Access::Owner)?),
        _ => return Err(SqlError::unsupported("COMMENT ON a system catalog")),
    })
}

fn index<'a>(
    info: AnalysisContext<'_>,
    catalog: &'a CatalogData,
    rights: &Rights,
    written: &ast::TableOrIndex,
) -> Result<Commented<'a>> {
    let name = written.index.as_ref().unwrap_or(written.table.last()).as_str();
    let named = relation(info, catalog, rights, &written.table);
    let tables: Vec<&TableDesc> = match (named, &written.index) {
        (Ok(Commented::Table(table, ..)), Some(_)) => vec![table],
        (Err(error), Some(_)) => return Err(error),
        (Ok(_), _) => return Err(wrong_kind_error(&written.table, "an index")),
        (Err(_), None) => {
            let schema = index_name(info, catalog, &written.table)?.schema;
            let tables = catalog.tables_with_index(schema, name).map(ResolvedTable::of);
            tables.map(|it| Ok(&**it.check(rights, Access::Owner)?)).collect::<Result<_>>()?
        }
    };
    let mut found = tables.into_iter().filter_map(|table| {
        let index = table.shown_indexes(Dialect::PostgreSql).find(|it| it.name == name)?;
        Some(Commented::Table(table, TablePart::Index, index.oid))
    });
    match (found.next(), found.next()) {
        (Some(index), None) => Ok(index),
        (None, _) if written.index.is_some() => Err(undefined_index(name)),
        (None, _) => Err(undefined_table(&display_name(&written.table))),
        _ => {
            let message = format!("index name \"{name}\" is ambiguous");
            Err(SqlError::new(SqlState::AMBIGUOUS_PARAMETER, message)
                .with_hint("Name its table too, as in table@index."))
        }
    }
}

fn constraint<'a>(table: &'a TableDesc, name: &ast::Ident) -> Result<Commented<'a>> {
    let found = table.shown_constraints(Dialect::PostgreSql).find(|it| it.name() == name.value);
    found.map(|it| Commented::Table(table, TablePart::Constraint, it.oid())).ok_or_else(|| {
        let (name, table) = (&name.value, &table.name);
        let message = format!("constraint \"{name}\" for table \"{table}\" does not exist");
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}
