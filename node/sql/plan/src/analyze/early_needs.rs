//! The needs of a schema change that are known before it commits the open transaction.
//!
//! The change checks each object itself, so these grant nothing. They only spare a transaction the
//! commit if the change that follows would be refused. A name that does not resolve needs nothing.

use crdb_sql_catalog::acl::{CREATE, Mask, REFERENCES, SELECT, TEMPORARY, TRUNCATE};
use crdb_sql_catalog::{CatalogData, Need, Object};
use crdb_sqlfront::ast::{self, Statement};
use crdb_value::{Result, SqlState};

use super::comment::commented;
use super::context::AnalysisContext;
use super::enums::find_type;
use super::names::{index_name, new_name, table_name};
use super::objects::{resolve_schema, schema_database, target_schema};

/// Fails with 42501 if the user lacks a privilege on an object that a schema change names.
pub fn check_early_needs(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    statement: &Statement,
) -> Result<()> {
    let rights = &info.env.rights;
    match statement {
        Statement::Comment(it) => match commented(info, catalog, rights, &it.object) {
            Err(error) if error.code == SqlState::INSUFFICIENT_PRIVILEGE => Err(error),
            _ => Ok(()),
        },
        _ => rights.check(&EarlyNeeds { info, catalog }.of(statement)),
    }
}

#[derive(Clone, Copy)]
struct EarlyNeeds<'a> {
    info: AnalysisContext<'a>,
    catalog: &'a CatalogData,
}

impl EarlyNeeds<'_> {
    fn of(self, statement: &Statement) -> Vec<Need> {
        use Statement as S;
        let current = self.info.env.database.as_str();
        match statement {
            S::DropDatabase(it) => self.database_owner(it.name.as_str()),
            S::RenameDatabase(it) => self.database_owner(it.name.as_str()),
            S::SetDatabaseDefault(it) => self.database_owner(it.database.as_str()),
            S::AlterRegions(it) => self.database_owner(it.database.as_str()),
            S::CreateExtension(it) => match self.catalog.database(current) {
                Some(database) if database.extension(it.name.as_str()).is_ok() => Vec::new(),
                _ => self.on_database(current, CREATE),
            },
            S::DropExtension(_) => self.database_owner(current),
            S::CreateSchema(it) => self.create_schema(it.name.as_ref()),
            S::DropSchema(it) => it.names.iter().flat_map(|it| self.schema_owner(it)).collect(),
            S::RenameSchema(it) => {
                [self.schema_owner(&it.name), self.create_schema(Some(&it.name))].concat()
            }
            S::SetSchema(it) => self.set_schema(it),
            S::CreateTable(it) => self.create_table(it),
            S::DropTable(ast::DropTable { names, .. })
            | S::DropSequence(ast::DropSequence { names, .. }) => self.drop(names),
            S::Truncate(it) => self.truncate(it),
            S::CreateIndex(it) => self.owner(&it.table),
            S::DropIndex(it) => it.names.iter().flat_map(|it| self.index_owner(it)).collect(),
            S::AlterTable(it) => self.alter_table(it),
            S::AlterRelation(it) => self.alter_relation(it),
            S::CreateSequence(it) => [self.create(&it.name), self.owned_by(&it.options)].concat(),
            S::AlterSequence(it) => [self.owner(&it.name), self.owned_by(&it.options)].concat(),
            S::AddPrimaryKey(it) => self.owner(&it.table),
            S::Policy(it) => self.owner(&it.table),
            S::AlterLocality(it) => self.owner(&it.table),
            S::AlterPartitions(it) => match it.action {
                ast::PartitionAction::Attach(_) => {
                    [self.owner(&it.name), self.owner(&it.partition)].concat()
                }
                _ => self.owner(&it.name),
            },
            S::Repartition(it) => self.owner(&it.of.table),
            S::SplitAt(ast::SplitAt { of, .. }) | S::UnsplitAt(ast::UnsplitAt { of, .. }) => {
                self.owner(&of.table)
            }
            S::Scatter(it) => self.owner(&it.of.table),
            S::View(it) => self.view(it),
            S::Type(it) => self.user_type(it),
            _ => Vec::new(),
        }
    }

    fn database(self, name: &str) -> Option<Object> {
        self.catalog.database(name).map(|it| Object::Database(it.id))
    }

    fn database_owner(self, name: &str) -> Vec<Need> {
        Vec::from_iter(self.database(name).map(Need::Owner))
    }

    fn on_database(self, name: &str, privilege: Mask) -> Vec<Need> {
        Vec::from_iter(self.database(name).map(|it| Need::Privilege(it, privilege)))
    }

    fn schema_owner(self, name: &ast::ObjectName) -> Vec<Need> {
        let schema = resolve_schema(self.catalog, &self.info.env.path, name);
        Vec::from_iter(schema.map(|it| Need::Owner(it.object())))
    }

    fn create_schema(self, name: Option<&ast::ObjectName>) -> Vec<Need> {
        let path = &self.info.env.path;
        let database = name.map_or(Ok(path.database.as_str()), |it| schema_database(path, it));
        database.map(|it| self.on_database(it, CREATE)).unwrap_or_default()
    }

    fn set_schema(self, set: &ast::SetSchema) -> Vec<Need> {
        let mut needs = match set.kind {
            ast::MovedKind::Type | ast::MovedKind::Domain => self.type_owner(&set.name),
            _ => self.owner(&set.name),
        };
        if let (false, Ok(name)) =
            (needs.is_empty(), table_name(self.info, self.catalog, &set.name))
        {
            let to = target_schema(self.catalog, &self.info.env.path, name.database, &set.schema);
            needs.extend(to.map(|it| Need::Privilege(it.object(), CREATE)));
        }
        needs
    }

    fn relation(self, name: &ast::ObjectName) -> Option<u64> {
        let name = table_name(self.info, self.catalog, name).ok()?;
        let table = self.catalog.table(name.schema, &name.name).map(|it| it.id());
        table.or_else(|| self.catalog.sequence(name.schema, &name.name).map(|it| it.id()))
    }

    fn owner(self, name: &ast::ObjectName) -> Vec<Need> {
        Vec::from_iter(self.relation(name).map(|id| Need::Owner(Object::Relation(id))))
    }

    fn drop(self, names: &[ast::ObjectName]) -> Vec<Need> {
        names.iter().filter_map(|it| self.relation(it)).map(Need::Drop).collect()
    }

    fn create(self, name: &ast::ObjectName) -> Vec<Need> {
        let path = &self.info.env.path;
        // The temporary schema may not exist yet.
        if path.is_temporary_target(name) {
            return self.on_database(&path.database, TEMPORARY);
        }
        let name = new_name(self.info, self.catalog, name);
        Vec::from_iter(name.map(|it| Need::Privilege(it.object(), CREATE)))
    }

    fn create_table(self, create: &ast::CreateTable) -> Vec<Need> {
        let of_columns = create.columns.iter().flat_map(|it| &it.constraints);
        let references = self.references(of_columns.chain(&create.constraints));
        let copied = create.like.iter().filter_map(|it| self.relation(&it.source));
        let copied = copied.map(|id| Need::relation(id, SELECT)).collect();
        let parent = create.partition_of.iter().flat_map(|it| self.owner(&it.table)).collect();
        [self.create(&create.name), references, copied, parent].concat()
    }

    /// Returns the needs of foreign keys. One on a table with column grants is left to the change.
    fn references<'c>(self, all: impl Iterator<Item = &'c ast::TableConstraint>) -> Vec<Need> {
        let parents = all.filter_map(|constraint| match constraint {
            ast::TableConstraint::ForeignKey(key) => self.relation(&key.table),
            _ => None,
        });
        let rights = &self.info.env.rights;
        let lacking =
            parents.filter(|id| rights.check_columns(*id, REFERENCES, &[].into()).is_err());
        lacking.map(|id| Need::relation(id, REFERENCES)).collect()
    }

    fn alter_table(self, alter: &ast::AlterTable) -> Vec<Need> {
        let added = alter.actions.iter().flat_map(|action| match action {
            ast::AlterTableAction::AddConstraint { constraint, .. } => {
                std::slice::from_ref(&**constraint)
            }
            ast::AlterTableAction::AddColumn { column, .. } => &column.constraints,
            _ => &[],
        });
        [self.owner(&alter.table), self.references(added)].concat()
    }

    fn owned_by(self, options: &ast::SequenceOptions) -> Vec<Need> {
        let column = options.owned_by.iter().flatten().filter(|it| !it.qualifier().is_empty());
        column
            .flat_map(|it| self.owner(&ast::ObjectName { parts: it.qualifier().to_vec() }))
            .collect()
    }

    fn index_owner(self, index: &ast::TableOrIndex) -> Vec<Need> {
        match index_name(self.info, self.catalog, &index.table) {
            Ok(name) if index.index.is_none() => {
                let tables = self.catalog.tables_with_index(name.schema, &name.name);
                tables.map(|it| Need::Owner(Object::Relation(it.id))).collect()
            }
            _ => self.owner(&index.table),
        }
    }

    /// Any of these statements can name an index. A rename also needs CREATE on the schema.
    fn alter_relation(self, alter: &ast::AlterRelation) -> Vec<Need> {
        let (Self { info, catalog }, name) = (self, &alter.name.table);
        let (mut needs, name) = match self.relation(name) {
            Some(_) => (self.owner(name), table_name(info, catalog, name)),
            None => (self.index_owner(&alter.name), index_name(info, catalog, name)),
        };
        if matches!(alter.change, ast::RelationChange::Rename(_)) && !needs.is_empty() {
            needs.extend(name.map(|it| Need::Privilege(Object::Schema(it.schema), CREATE)));
        }
        needs
    }

    fn truncate(self, truncate: &ast::Truncate) -> Vec<Need> {
        let mut ids: Vec<u64> = truncate.names.iter().filter_map(|it| self.relation(it)).collect();
        let (mut needs, mut next) = (Vec::new(), 0);
        while let Some(id) = ids.get(next).copied() {
            next += 1;
            needs.push(Need::relation(id, TRUNCATE));
            for (child, _) in self.catalog.foreign_keys_to(id) {
                if truncate.behavior == ast::DropBehavior::Cascade && !ids.contains(&child.id) {
                    ids.push(child.id);
                }
            }
            let table = self.catalog.table_by_id(id).filter(|_| truncate.restart_identity);
            let sequences = table.into_iter().flat_map(|it| self.catalog.owned_sequences(it));
            needs.extend(sequences.map(|it| Need::Owner(Object::Relation(it.id))));
        }
        needs
    }

    fn view(self, statement: &ast::ViewStatement) -> Vec<Need> {
        match statement {
            ast::ViewStatement::Create(create) => {
                let schema = new_name(self.info, self.catalog, &create.name).ok();
                let old = schema.filter(|_| create.or_replace).and_then(|schema| {
                    self.catalog.table(schema.id(), create.name.last().as_str())
                });
                let owner = old.map(|it| Need::Replace(it.id()));
                self.create(&create.name).into_iter().chain(owner).collect()
            }
            ast::ViewStatement::CreateMaterialized { create, .. } => self.create(&create.name),
            ast::ViewStatement::Alter { name, .. }
            | ast::ViewStatement::AlterMaterialized { name, .. }
            | ast::ViewStatement::Refresh(ast::RefreshView { name, .. }) => self.owner(name),
            ast::ViewStatement::Drop { names, .. } => self.drop(names),
        }
    }

    fn enum_id(self, name: &ast::ObjectName) -> Option<u64> {
        Some(find_type(&self.info.env.path, self.catalog, name).ok()??.id())
    }

    fn type_owner(self, name: &ast::ObjectName) -> Vec<Need> {
        Vec::from_iter(self.enum_id(name).map(|id| Need::Owner(Object::Type(id))))
    }

    fn user_type(self, statement: &ast::TypeStatement) -> Vec<Need> {
        match statement {
            ast::TypeStatement::Create { name, .. }
            | ast::TypeStatement::CreateComposite(name, _) => self.create(name),
            ast::TypeStatement::CreateDomain(create) => self.create(&create.name),
            ast::TypeStatement::Alter { name, .. }
            | ast::TypeStatement::AlterAttributes(name, _)
            | ast::TypeStatement::AlterDomain(name, _) => self.type_owner(name),
            ast::TypeStatement::Drop { names, .. } => {
                names.iter().filter_map(|it| self.enum_id(it)).map(Need::Drop).collect()
            }
        }
    }
}
