//! Resolution of the names of databases and schemas, and of the objects of a GRANT.

use crdb_sql_catalog::{
    CatalogData, DatabaseDesc, Object, Resolved, SchemaDesc, SchemaRef, SearchPath,
    undefined_schema, undefined_table,
};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::GrantTarget;
use crdb_value::{Result, SqlError, SqlState};

use super::enums::{find_domain, undefined_type};
use super::names::{table_name_in, undefined_database};

/// Resolves the name of a database.
pub fn resolve_database<'a>(
    catalog: &'a CatalogData,
    name: &str,
) -> Result<Resolved<&'a DatabaseDesc>> {
    let found = catalog.database(name).ok_or_else(|| undefined_database(name))?;
    Ok(Resolved::new(Object::Database(found.id), found))
}

/// Returns the name of the database of a schema that is given as `[database.]schema`.
pub fn schema_database<'a>(path: &'a SearchPath, name: &'a ast::ObjectName) -> Result<&'a str> {
    match name.parts.as_slice() {
        [_] => Ok(&path.database),
        [database, _] => Ok(database.as_str()),
        _ => Err(SqlError::syntax("improper qualified name (too many dotted names)")),
    }
}

/// Resolves the schema of a SET SCHEMA, for an object of `database`.
pub fn target_schema<'a>(
    catalog: &'a CatalogData,
    path: &SearchPath,
    database: u64,
    schema: &ast::Ident,
) -> Result<Resolved<&'a SchemaDesc>> {
    let database =
        ast::Ident::synthetic(catalog.database_by_id(database).map_or("", |it| &it.name));
    resolve_schema(catalog, path, &ast::ObjectName { parts: vec![database, schema.clone()] })
}

/// Resolves a stored schema, given as `[database.]schema`.
pub fn resolve_schema<'a>(
    catalog: &'a CatalogData,
    path: &SearchPath,
    name: &ast::ObjectName,
) -> Result<Resolved<&'a SchemaDesc>> {
    let (database, schema) = (schema_database(path, name)?, name.last().as_str());
    catalog.database(database).ok_or_else(|| undefined_database(database))?;
    let found = match path.schema(catalog, database, schema) {
        Some(SchemaRef::BuiltIn(_)) => {
            return Err(SqlError::unsupported(format!("changes of the built-in schema {schema}")));
        }
        found => found.and_then(|it| catalog.schema_by_id(it.stored()?)),
    };
    let found = found.ok_or_else(|| undefined_schema(schema))?;
    Ok(Resolved::new(Object::Schema(found.id), found))
}

/// Resolves the objects of a GRANT. `AccessEdits` checks the author's rights on each.
pub fn grant_objects(
    catalog: &CatalogData,
    path: &SearchPath,
    target: &GrantTarget,
) -> Result<Vec<Object>> {
    let mut objects = Vec::new();
    for name in target.names() {
        let schema = || resolve_schema(catalog, path, name);
        let place = || {
            let id = schema()?.id();
            Ok::<_, SqlError>((catalog.schema_by_id(id).map_or(id, |it| it.database), id))
        };
        match target {
            GrantTarget::Databases(_) => {
                objects.push(resolve_database(catalog, name.last().as_str())?.object());
            }
            GrantTarget::Schemas(_) => objects.push(schema()?.object()),
            GrantTarget::AllTables(_) => {
                let (database, schema) = place()?;
                let tables = catalog.tables(database).chain(catalog.views(database));
                let tables = tables.filter(|it| it.schema == schema);
                objects.extend(tables.map(|it| Object::Relation(it.id)));
            }
            GrantTarget::AllSequences(_) => {
                let (database, schema) = place()?;
                let all = catalog.sequences(database).filter(|it| it.schema() == schema);
                objects.extend(all.map(|it| Object::Relation(it.id)));
            }
            GrantTarget::Types(_) | GrantTarget::Domains(_) => {
                let is_domain = matches!(target, GrantTarget::Domains(_));
                let found = find_domain(path, catalog, (name, is_domain))?;
                objects.push(found.ok_or_else(|| undefined_type(name))?.object());
            }
            GrantTarget::Tables(_)
            | GrantTarget::Sequences(_)
            | GrantTarget::Views(_)
            | GrantTarget::MaterializedViews(_) => {
                let name = table_name_in(path, catalog, name)?;
                let table = catalog.table(name.schema, &name.name);
                if matches!(target, GrantTarget::Views(_))
                    && catalog.has_relation(name.schema, &name.name)
                    && table.is_none_or(|it| !it.is_view())
                {
                    let message = format!("\"{}\" is not a view", name.shown);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                if matches!(target, GrantTarget::MaterializedViews(_))
                    && catalog.has_relation(name.schema, &name.name)
                    && table.is_none_or(|it| !it.is_materialized())
                {
                    let message = format!("\"{}\" is not a materialized view", name.shown);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                if table.is_some() && matches!(target, GrantTarget::Sequences(_)) {
                    let message = format!("\"{}\" is not a sequence", name.shown);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                let sequence = || Some(catalog.sequence(name.schema, &name.name)?.object());
                let found = table.map(|it| it.object()).or_else(sequence);
                objects.push(found.ok_or_else(|| undefined_table(&name.shown))?);
            }
        }
    }
    Ok(objects)
}
