//! The needs of a schema change that are known before it commits the open transaction.
//!
//! The change checks each object itself, so these grant nothing. They only spare a transaction the
//! commit if the change that follows would be refused.

use crdb_sqlfront::ast::{self, Statement};

use super::names::{new_name, table_name};
use super::resolve_schema;
use crate::catalog::acl::{CREATE, TRUNCATE};
use crate::catalog::{CatalogData, Need, Object};
use crate::context::SessionInfo;

/// Returns the needs on the objects that a statement names first.
pub(crate) fn early_needs(
    info: &SessionInfo,
    catalog: &CatalogData,
    statement: &Statement,
) -> Vec<Need> {
    use Statement as S;
    let path = &info.env.path;
    let relation = |name: &ast::ObjectName| {
        let name = table_name(info, catalog, name).ok()?;
        let table = catalog.table(name.schema, &name.name).map(|it| it.id());
        table.or_else(|| catalog.sequence(name.schema, &name.name).map(|it| it.id()))
    };
    let database = |name: &str| catalog.database(name).map(|it| Object::Database(it.id));
    let owner = |name| relation(name).map(|id| Need::Owner(Object::Relation(id)));
    let create = |name| {
        let name =
            new_name(info, catalog, name).ok().filter(|_| !path.is_temporary_target(name))?;
        Some(Need::Privilege(name.object(), CREATE))
    };
    let schema_owner = |name| Some(Need::Owner(resolve_schema(catalog, path, name).ok()?.object()));
    let drop =
        |names: &[ast::ObjectName]| names.iter().filter_map(relation).map(Need::Drop).collect();
    Vec::from_iter(match statement {
        S::CreateTable(it) => create(&it.name),
        S::CreateSequence(it) => create(&it.name),
        S::View(view) => match &**view {
            ast::ViewStatement::Create(it) => create(&it.name),
            ast::ViewStatement::Alter { name, .. } => owner(name),
            ast::ViewStatement::Drop { names, .. } => return drop(names),
        },
        S::Type(ty) => match &**ty {
            ast::TypeStatement::Create { name, .. } => create(name),
            _ => None,
        },
        S::DropTable(ast::DropTable { names, .. })
        | S::DropSequence(ast::DropSequence { names, .. }) => {
            return drop(names);
        }
        S::Truncate(it) => {
            return it
                .names
                .iter()
                .filter_map(relation)
                .map(|id| Need::relation(id, TRUNCATE))
                .collect();
        }
        S::CreateIndex(it) => owner(&it.table),
        S::AlterTable(it) => owner(&it.table),
        S::AlterSequence(it) => owner(&it.name),
        S::AlterRelation(it) => owner(&it.name.table),
        S::AddPrimaryKey(it) => owner(&it.table),
        S::Repartition(it) => owner(&it.of.table),
        S::SplitAt(ast::SplitAt { of, .. }) | S::UnsplitAt(ast::UnsplitAt { of, .. }) => {
            owner(&of.table)
        }
        S::Scatter(it) => owner(&it.of.table),
        S::CreateSchema(it) if it.name.as_ref().is_none_or(|name| name.parts.len() == 1) => {
            database(&path.database).map(|it| Need::Privilege(it, CREATE))
        }
        S::DropSchema(it) => return it.names.iter().filter_map(schema_owner).collect(),
        S::RenameSchema(it) => schema_owner(&it.name),
        S::DropDatabase(it) => database(&it.name.value).map(Need::Owner),
        S::SetDatabaseDefault(it) => database(&it.database.value).map(Need::Owner),
        _ => None,
    })
}
