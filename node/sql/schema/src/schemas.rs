//! CREATE, DROP and the rename of schemas, and the rename of a database.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql_catalog::acl::CREATE;
use crdb_sql_catalog::{
    Access, Acl, BUILT_IN_SCHEMAS, CatalogData, DatabaseDesc, DescState, InitialSchema, Need,
    Object, ROOT, Rights, SchemaDesc, SequenceDesc, SequenceOwner, TableDesc, denied,
};
use crdb_sql_plan::analyze::{resolve_database, resolve_schema, schema_database};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::system_names::{PUBLIC, SYSTEM};
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::access::resolve_role;
use super::table_edits::TableEdits;

const DUPLICATE_SCHEMA: SqlState = SqlState("42P06");
const RESERVED_NAME: SqlState = SqlState("42939");

/// The most dependent objects that an error lists.
const SHOWN_DEPENDENTS: usize = 100;

/// Fails unless a schema of `database` can get this name.
fn check_schema_name(catalog: &CatalogData, database: u64, name: &str) -> Result<()> {
    if name.starts_with("pg_") {
        return Err(SqlError::new(RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    if BUILT_IN_SCHEMAS.contains(&name) || catalog.schema(database, name).is_some() {
        return Err(SqlError::new(DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists")));
    }
    Ok(())
}

/// Resolves a schema to drop or rename.
fn changed_schema<'a>(
    info: &SessionInfo,
    catalog: &'a CatalogData,
    rights: &Rights,
    name: &ast::ObjectName,
) -> Result<&'a SchemaDesc> {
    let last = name.last().as_str();
    let database = schema_database(&info.env.path, name)?;
    // The virtual tables of `system` are in its `public`.
    if BUILT_IN_SCHEMAS.contains(&last) || database == SYSTEM && last == PUBLIC {
        let message =
            format!("cannot change schema {last} because it is required by the database system");
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message));
    }
    resolve_schema(catalog, &info.env.path, name)?.check(rights, Access::Owner)
}

/// Describes the objects in a schema, without the sequences that belong to columns.
fn contents(info: &SessionInfo, catalog: &CatalogData, schema: &SchemaDesc) -> Vec<String> {
    let text = |name| info.env.path.relation_text(catalog, schema.id, name);
    let tables = catalog.tables(schema.database).chain(catalog.views(schema.database));
    let tables = tables
        .filter(|it| it.schema == schema.id)
        .map(|it| (it.id, format!("{} {}", it.noun(), text(&it.name))));
    let types = catalog.types(schema.database).filter(|it| it.schema == schema.id);
    let types = types.filter_map(|it| {
        Some((it.id, format!("type {}", info.env.path.type_text(catalog, it.oid())?)))
    });
    let sequences = catalog.sequences(schema.database);
    let sequences = sequences.filter(|it| it.schema() == schema.id && it.owner.is_none());
    let sequences = sequences.map(|it| (it.id, format!("sequence {}", text(&it.name))));
    let database = catalog.database_by_id(schema.database).into_iter();
    let extensions = database.flat_map(|it| it.installed_extensions());
    let extensions = extensions.filter(|it| it.schema == schema.oid());
    let relations: BTreeMap<u64, String> = tables.chain(sequences).chain(types).collect();
    extensions.map(|it| format!("extension {}", it.name)).chain(relations.into_values()).collect()
}

fn not_empty_error(schema: &SchemaDesc, contents: &[String]) -> SqlError {
    let name = &schema.name;
    let lines = contents.iter().take(SHOWN_DEPENDENTS);
    let mut lines: Vec<_> = lines.map(|it| format!("{it} depends on schema {name}")).collect();
    let more = contents.len() - lines.len();
    lines.extend((more > 0).then(|| format!("and {more} other objects")));
    let message = format!("cannot drop schema {name} because other objects depend on it");
    SqlError::new(SqlState::DEPENDENT_OBJECTS, message)
        .with_detail(lines.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

/// Removes what the descriptor of a database says about one of its schemas.
fn forget_schema(database: &mut DatabaseDesc, schema: &SchemaDesc) {
    database.access.default_grants.retain(|it| it.scope.unwrap_or(schema.database) != schema.id);
    if database.installed_extensions().iter().any(|it| it.schema == schema.oid()) {
        database.installed_extensions_mut().retain(|it| it.schema != schema.oid());
    }
    if schema.is_initial() {
        (database.initial_schema, database.access.schema) =
            (InitialSchema::Dropped, Acl::default());
    }
}

impl TableEdits<'_> {
    pub(super) fn create_schema(&mut self, database: u64, name: &str, acl: Acl) {
        let id = self.change.take_id();
        self.change.put_schema(&SchemaDesc {
            id,
            database,
            name: name.to_owned(),
            acl,
            comment: None,
        });
    }

    /// Drops tables and sequences of one database, with whatever depends on them.
    pub(super) fn drop_relations(
        &mut self,
        tables: &[&Arc<TableDesc>],
        sequences: &[&SequenceDesc],
    ) -> Result<()> {
        let snapshot = self.snapshot;
        tables.iter().for_each(|table| self.edit(table).state = DescState::Dropping);
        for table in tables {
            let keys = snapshot.foreign_keys_to(table.id).map(|(child, key)| (child.id, key.oid));
            self.drop_foreign_keys(&Vec::from_iter(keys), &format!("table {}", table.name), true)?;
        }
        self.drop_sequences(sequences, true)
    }

    /// Drops schemas with their objects, and with whatever depends on those.
    pub(super) fn drop_schemas(&mut self, schemas: &[&SchemaDesc]) -> Result<()> {
        let snapshot = self.snapshot;
        let mut databases: BTreeMap<u64, Vec<&SchemaDesc>> = BTreeMap::new();
        schemas.iter().for_each(|it| databases.entry(it.database).or_default().push(it));
        for (database, schemas) in databases {
            let is_dropped = |id| schemas.iter().any(|it| it.id == id);
            let tables = Vec::from_iter(snapshot.tables(database).filter(|it| {
                let parent = snapshot.partitioned_table_of(it);
                is_dropped(it.schema) || parent.is_some_and(|it| is_dropped(it.schema))
            }));
            let is_owned = |owner: SequenceOwner| tables.iter().any(|it| it.id == owner.table);
            let sequences = snapshot
                .sequences(database)
                .filter(|it| is_dropped(it.schema()) || it.owner.is_some_and(is_owned));
            let views = Vec::from_iter(snapshot.views(database).filter(|it| is_dropped(it.schema)));
            views.iter().for_each(|view| self.remove_view(view));
            for relation in tables.iter().chain(&views) {
                self.drop_views_of(relation.id, &relation.described(), true)?;
            }
            self.drop_relations(&tables, &Vec::from_iter(sequences.map(|it| &**it)))?;
            let types = snapshot.types(database).filter(|it| is_dropped(it.schema));
            self.drop_together(&Vec::from_iter(types.map(Arc::as_ref)), true)?;
            let stored = schemas.iter().filter(|it| !it.is_initial());
            self.change.writes.extend(stored.map(|it| (layout::descriptor_key(it.id), None)));
            let Some(before) = snapshot.database_by_id(database) else { continue };
            let mut after = DatabaseDesc::clone(before);
            schemas.iter().for_each(|schema| forget_schema(&mut after, schema));
            if after != **before {
                self.edit_database(&after, |_| {});
            }
        }
        Ok(())
    }
}

impl SchemaChanger {
    /// Runs CREATE SCHEMA, and returns the notices.
    pub async fn create_schema(
        &self,
        info: &SessionInfo,
        create: &ast::CreateSchema,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "schemas").await?;
        let env = &info.env;
        self.edit_schema(info, &|edits, rights| {
            let snapshot = edits.snapshot;
            let spec = create.owner.as_ref().unwrap_or(&ast::RoleSpec::CurrentUser);
            let owner = resolve_role(env, &snapshot.roles, rights, spec)?;
            rights.check(&[Need::Member(owner)])?;
            let name = create.name.clone().unwrap_or_else(|| {
                ast::ObjectName::unqualified(ast::Ident::synthetic(snapshot.roles.name(owner)))
            });
            let database = resolve_database(snapshot, schema_database(&env.path, &name)?)?;
            let database = database.check(rights, Access::Privilege(CREATE))?.id;
            match check_schema_name(snapshot, database, name.last().as_str()) {
                Ok(()) => {
                    edits.create_schema(database, name.last().as_str(), Acl::of_new_schema(owner))
                }
                Err(error) if create.if_not_exists && error.code == DUPLICATE_SCHEMA => {
                    edits.notices.push(format!("{}, skipping", error.message));
                }
                Err(error) => return Err(error),
            }
            Ok(())
        })
        .await
    }

    /// Runs DROP SCHEMA, and returns the notices.
    pub async fn drop_schemas(
        &self,
        info: &SessionInfo,
        drop: &ast::DropSchema,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "schemas").await?;
        self.edit_schema(info, &|edits, rights| {
            let mut schemas = BTreeMap::new();
            for name in &drop.names {
                match changed_schema(info, edits.snapshot, rights, name) {
                    Ok(schema) => schemas.extend([(schema.id, schema)]),
                    Err(error) if drop.if_exists && error.code == SqlState::INVALID_SCHEMA_NAME => {
                        edits.notices.push(format!("{}, skipping", error.message));
                    }
                    Err(error) => return Err(error),
                }
            }
            for schema in schemas.values() {
                let contents = contents(info, edits.snapshot, schema);
                if !contents.is_empty() && drop.behavior != ast::DropBehavior::Cascade {
                    return Err(not_empty_error(schema, &contents));
                }
                edits.notices.extend(contents.iter().map(|it| format!("drop cascades to {it}")));
            }
            edits.drop_schemas(&Vec::from_iter(schemas.into_values()))
        })
        .await
    }

    /// Runs ALTER SCHEMA ... RENAME TO.
    pub async fn rename_schema(
        &self,
        info: &SessionInfo,
        rename: &ast::RenameSchema,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "schemas").await?;
        self.edit_schema(info, &|edits, rights| {
            let (snapshot, name) = (edits.snapshot, rename.to.as_str());
            let schema = changed_schema(info, snapshot, rights, &rename.name)?;
            rights.check(&[Need::Privilege(Object::Database(schema.database), CREATE)])?;
            if schema.is_temporary() {
                return Err(SqlError::unsupported("renaming a temporary schema"));
            }
            check_schema_name(snapshot, schema.database, name)?;
            match snapshot.database_by_id(schema.id) {
                Some(database) => {
                    edits.edit_database(database, |it| {
                        it.initial_schema = InitialSchema::named(name)
                    });
                }
                None => {
                    edits.change.put_schema(&SchemaDesc { name: name.to_owned(), ..schema.clone() })
                }
            }
            edits.follow_type_names(schema.database, &|ty| {
                (ty.schema == schema.id).then(|| [name.to_owned(), ty.name.clone()])
            })
        })
        .await
    }

    /// Runs ALTER DATABASE ... RENAME TO.
    pub async fn rename_database(
        &self,
        info: &SessionInfo,
        rename: &ast::RenameDatabase,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::MIGRATIONS, "renames of databases").await?;
        let (old, new) = (rename.name.as_str(), rename.to.as_str());
        self.edit_schema(info, &|edits, rights| {
            let snapshot = edits.snapshot;
            let database = resolve_database(snapshot, old)?.check(rights, Access::Owner)?;
            if old == SYSTEM {
                return Err(denied("the database \"system\" cannot be renamed"));
            }
            if snapshot.database_in_any_state(new).is_some() {
                let message = format!("database \"{new}\" already exists");
                return Err(SqlError::new(SqlState::DUPLICATE_DATABASE, message));
            }
            if old == info.env.database {
                let message = "current database cannot be renamed";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            edits.change.set_name(ROOT, old, None);
            edits.change.set_name(ROOT, new, Some(database.id));
            edits.edit_database(database, |it| new.clone_into(&mut it.name));
            Ok(())
        })
        .await
    }
}
