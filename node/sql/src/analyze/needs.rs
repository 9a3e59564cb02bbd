//! The privileges that utility statements, SHOW and virtual tables need. Those of other statements
//! are collected while they are planned.
//!
//! A name that does not resolve needs nothing, so that the statement itself reports it.

use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{
    BackupStatement, BackupTargets, GrantTarget, RangesTarget, Show, ShowBackup, Statement,
    SystemPrivilege, ZoneTarget,
};
use crdb_value::{Result, SqlError, SqlState};

use super::enums::{find_enum, undefined_type};
use super::names::{
    NamedRelation, index_name, lookup_table, new_name, table_name, table_name_in,
    undefined_database,
};
use crate::catalog::acl::{
    CREATE, DELETE, INSERT, REFERENCES, SELECT, TEMPORARY, TRUNCATE, UPDATE,
};
use crate::catalog::{
    CatalogData, DatabaseDesc, DescState, Need, Object, Rights, SchemaDesc, SchemaRef, SearchPath,
    Snapshot, TableName, VirtualDesc, undefined_schema, undefined_table,
};
use crate::context::SessionInfo;

const VIEW_CLUSTER: Need = Need::system(SystemPrivilege::ViewClusterMetadata);
const VIEW_SETTINGS: Need = Need::system(SystemPrivilege::ViewClusterSetting);

/// A session with the utility statement that it is running.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub(crate) info: &'a SessionInfo,
    pub(crate) statement: &'a Statement,
}

impl Caller<'_> {
    /// Checks the statement's needs, and returns the session's rights. A schema change repeats this
    /// at the version that it changes, where its names may stand for other objects.
    pub(crate) fn authorize(self, snapshot: &Snapshot) -> Result<Rights> {
        let rights = self.info.env.rights_at(&snapshot.data());
        if !rights.is_admin()
            && let Some(needs) =
                (Names { info: self.info, catalog: snapshot }).needs(self.statement)
        {
            rights.check(&needs)?;
        }
        Ok(rights)
    }
}

/// Returns the needs of a SHOW.
pub(crate) fn show_needs(info: &SessionInfo, catalog: &CatalogData, show: &Show) -> Vec<Need> {
    let names = Names { info, catalog };
    let visible = |name| names.found(name).map(|id| Need::Visible(Object::Relation(id)));
    let connect = |name: &str| names.database(name).map(Need::connect);
    let unless = |need, other| if info.env.rights.allows(need) { None } else { other };
    let current = info.env.database.as_str();
    Vec::from_iter(match show {
        Show::Columns { table }
        | Show::Indexes { table }
        | Show::Constraints { table }
        | Show::CreateTable { table } => visible(table),
        Show::Statistics(table) => names.found(table).map(|id| Need::relation(id, SELECT)),
        Show::Ranges { of: RangesTarget::Table(of), .. }
        | Show::RangeForRow { of, .. }
        | Show::Partitions(of) => unless(VIEW_CLUSTER, visible(&of.table)),
        Show::Ranges { .. } => Some(VIEW_CLUSTER),
        Show::DatabasePartitions(_) | Show::Zones => Some(Need::VIEW_ZONES),
        Show::Zone { target } => unless(
            Need::VIEW_ZONES,
            match target {
                ZoneTarget::Range(_) => Some(Need::VIEW_ZONES),
                ZoneTarget::Database(name) => connect(&name.value),
                ZoneTarget::Table(table) => visible(table),
                // The name may be that of an index alone.
                ZoneTarget::Index(of) | ZoneTarget::Partition { of, .. } => {
                    visible(&of.table).or(Some(Need::VIEW_ZONES))
                }
            },
        ),
        Show::Backup(show) => match **show {
            ShowBackup::Chains(_)
            | ShowBackup::Times(..)
            | ShowBackup::Contents { .. }
            | ShowBackup::Connections(_) => Some(Need::VIEW_BACKUPS),
            // These list only the rows that the user may see.
            ShowBackup::Schedules(_) | ShowBackup::ScheduleJobs(_) => None,
        },
        // Drivers read the version when they connect.
        Show::ClusterSetting { name, .. } if name == "version" => None,
        Show::ClusterSetting { .. } | Show::ClusterSettings { .. } => Some(VIEW_SETTINGS),
        Show::Schemas { database } => connect(database.as_ref().map_or(current, |it| &it.value)),
        Show::CreateDatabase { database } => connect(&database.value),
        // These list only the rows that the user may see.
        Show::Tables { .. }
        | Show::Sequences
        | Show::Jobs(_)
        | Show::Activity { .. }
        | Show::Grants(_) => None,
        Show::Databases
        | Show::Users
        | Show::All
        | Show::Variable { .. }
        | Show::Regions
        | Show::Locality
        | Show::Types => None,
    })
}

/// Returns the needs of a statement on backups. Its destinations, the database of `into_db` and the
/// owners of schedules are checked when they are resolved.
fn backup_needs(statement: &BackupStatement) -> Vec<Need> {
    use SystemPrivilege as P;
    match statement {
        BackupStatement::Backup(_)
        | BackupStatement::CreateSchedule(_)
        | BackupStatement::AlterSchedule(..) => {
            vec![Need::system(P::Backup)]
        }
        BackupStatement::Restore(ast::Restore { targets, options, .. }) => {
            let creates = match targets {
                BackupTargets::Cluster => Some(Need::Admin("restore a cluster")),
                BackupTargets::Databases(_) => Some(Need::system(P::CreateDb)),
                BackupTargets::Tables(_) => None,
            };
            // These place rows outside the regions that their zone configurations name.
            let moves = options.has("skip_zone_configs") || options.has("skip_localities_check");
            let places = moves.then_some(Need::system(P::ModifyZoneConfig));
            [Some(Need::system(P::Restore)), creates, places].into_iter().flatten().collect()
        }
        BackupStatement::CreateConnection { .. }
        | BackupStatement::AlterConnection { .. }
        | BackupStatement::DropConnection { .. } => {
            vec![Need::Admin("manage external connections")]
        }
        BackupStatement::DropChain { .. } => vec![Need::Admin("delete backups")],
        BackupStatement::ControlSchedules(..) => Vec::new(),
    }
}

/// Returns the needs for reading a virtual table.
pub(super) fn virtual_needs(
    info: &SessionInfo,
    catalog: &CatalogData,
    table: &VirtualDesc,
) -> impl Iterator<Item = Need> + use<> {
    let own = Need::of_virtual_table(table.schema, table.name);
    let database = if table.database.is_empty() { &info.env.database } else { &table.database };
    catalog.database(database).map(|it| Need::connect(it.id)).into_iter().chain(own)
}

/// Resolves the names in a statement to ids.
#[derive(Clone, Copy)]
struct Names<'a> {
    info: &'a SessionInfo,
    catalog: &'a CatalogData,
}

impl Names<'_> {
    fn database(self, name: &str) -> Option<u64> {
        self.catalog.database(name).map(|it| it.id)
    }

    /// Resolves a table or sequence as a schema change does.
    fn relation(self, name: &ast::ObjectName) -> Option<u64> {
        let name = table_name(self.info, self.catalog, name).ok()?;
        let table = self.catalog.table(name.schema, &name.name);
        let table = table.filter(|it| it.state != DescState::Dropping).map(|it| it.id);
        table.or_else(|| self.catalog.sequence(name.schema, &name.name).map(|it| it.id))
    }

    /// Resolves a table as a query does.
    fn found(self, name: &ast::ObjectName) -> Option<u64> {
        match lookup_table(self.info, self.catalog, name).ok()? {
            NamedRelation::Table(table, _) => Some(table.id),
            _ => None,
        }
    }

    fn owner(self, name: &ast::ObjectName) -> Vec<Need> {
        let ids = self.relation(name).into_iter().chain(self.found(name));
        ids.map(|id| Need::Owner(Object::Relation(id))).collect()
    }

    fn create(self, name: &ast::ObjectName) -> Vec<Need> {
        let path = &self.info.env.path;
        // The temporary schema may not exist yet.
        if path.is_temporary_target(name) {
            let database = self.database(&path.database);
            return Vec::from_iter(
                database.map(|id| Need::Privilege(Object::Database(id), TEMPORARY)),
            );
        }
        let name = new_name(self.info, self.catalog, name).ok();
        Vec::from_iter(name.map(|it| Need::Privilege(Object::Schema(it.schema), CREATE)))
    }

    fn schema_owner(self, name: &ast::ObjectName) -> Option<Need> {
        let schema = resolve_schema(self.catalog, &self.info.env.path, name).ok()?;
        Some(Need::Owner(Object::Schema(schema.id)))
    }

    /// Returns the need for giving a schema a name in the database of `name`.
    fn create_schema(self, name: Option<&ast::ObjectName>) -> Option<Need> {
        let path = &self.info.env.path;
        let database = match name {
            Some(name) => schema_database(self.catalog, path, name).ok()?.id,
            None => self.database(&path.database)?,
        };
        Some(Need::Privilege(Object::Database(database), CREATE))
    }

    fn create_in(self, set: &ast::SetSchema) -> Option<Need> {
        let database = table_name(self.info, self.catalog, &set.name).ok()?.database;
        let schema =
            target_schema(self.catalog, &self.info.env.path, database, &set.schema).ok()?;
        Some(Need::Privilege(Object::Schema(schema.id), CREATE))
    }

    fn references<'c>(self, all: impl Iterator<Item = &'c ast::TableConstraint>) -> Vec<Need> {
        let parents = all.filter_map(|constraint| match constraint {
            ast::TableConstraint::ForeignKey(key) => self.relation(&key.table),
            _ => None,
        });
        parents.map(|id| Need::relation(id, REFERENCES)).collect()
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

    /// A rename also needs CREATE on the schema. Any of these statements can name an index.
    fn altered_relation(self, alter: &ast::AlterRelation) -> Vec<Need> {
        let name = &alter.name.table;
        let mut needs = [self.owner(name), self.index_owner(&alter.name)].concat();
        let schemas =
            [table_name, index_name].map(|resolve| resolve(self.info, self.catalog, name));
        let schemas = schemas.into_iter().flatten().filter(|it| it.schema != TableName::NO_SCHEMA);
        if matches!(alter.change, ast::RelationChange::Rename(_)) && !needs.is_empty() {
            needs.extend(schemas.map(|it| Need::Privilege(Object::Schema(it.schema), CREATE)));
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

    /// The privileges on the tables of a view are checked when it is read.
    fn view(self, statement: &ast::ViewStatement) -> Vec<Need> {
        match statement {
            ast::ViewStatement::Create(create) => {
                let name = new_name(self.info, self.catalog, &create.name).ok();
                let old = name.and_then(|it| self.catalog.table(it.schema, &it.name));
                let old = old.filter(|_| create.or_replace).map(|it| Object::Relation(it.id));
                self.create(&create.name).into_iter().chain(old.map(Need::Owner)).collect()
            }
            ast::ViewStatement::Alter { name, .. } => self.owner(name),
            ast::ViewStatement::Drop { names, .. } => {
                names.iter().filter_map(|it| self.relation(it)).map(Need::Drop).collect()
            }
        }
    }

    fn enum_id(self, name: &ast::ObjectName) -> Option<u64> {
        Some(find_enum(&self.info.env.path, self.catalog, name).ok()??.id)
    }

    fn user_type(self, statement: &ast::TypeStatement) -> Vec<Need> {
        match statement {
            ast::TypeStatement::Create { name, .. } => self.create(name),
            ast::TypeStatement::Alter { name, .. } => {
                Vec::from_iter(self.enum_id(name).map(|id| Need::Owner(Object::Type(id))))
            }
            ast::TypeStatement::Drop { names, .. } => {
                names.iter().filter_map(|it| self.enum_id(it)).map(Need::Drop).collect()
            }
        }
    }

    fn create_table(self, create: &ast::CreateTable) -> Vec<Need> {
        let of_columns = create.columns.iter().flat_map(|it| &it.constraints);
        let references = self.references(of_columns.chain(&create.constraints));
        // The plan of AS lists the needs of its query.
        let copied = create.like.iter().filter_map(|it| self.found(&it.source));
        let copied = copied.map(|id| Need::relation(id, SELECT)).collect();
        [self.create(&create.name), references, copied].concat()
    }

    fn lock_table(self, lock: &ast::LockTable) -> Vec<Need> {
        let mask = match lock.mode {
            ast::TableLockMode::AccessShare => SELECT | INSERT,
            ast::TableLockMode::RowShare | ast::TableLockMode::RowExclusive => INSERT,
            _ => 0,
        };
        let ids = lock.names.iter().filter_map(|it| self.found(it));
        ids.map(|id| Need::relation(id, mask | UPDATE | DELETE | TRUNCATE)).collect()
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

    fn create_extension(self, create: &ast::CreateExtension) -> Vec<Need> {
        let database = self.catalog.database(&self.info.env.database);
        let database = database.filter(|it| it.extension(create.name.as_str()).is_err());
        Vec::from_iter(database.map(|it| Need::Privilege(Object::Database(it.id), CREATE)))
    }

    /// Returns the needs of a statement, or `None` if it affects only its own session. The match
    /// has no default, so that a new kind of statement must be decided here.
    fn needs(self, statement: &Statement) -> Option<Vec<Need>> {
        use Statement as S;
        let system = |privilege| vec![Need::system(privilege)];
        let owns_database = |name: &ast::Ident| {
            Vec::from_iter(self.database(&name.value).map(|id| Need::Owner(Object::Database(id))))
        };
        Some(match statement {
            S::CreateDatabase(_) => system(SystemPrivilege::CreateDb),
            S::DropDatabase(drop) => owns_database(&drop.name),
            S::SetDatabaseDefault(set) => owns_database(&set.database),
            S::RenameDatabase(it) => {
                [owns_database(&it.name), system(SystemPrivilege::CreateDb)].concat()
            }
            S::CreateSchema(it) => Vec::from_iter(self.create_schema(it.name.as_ref())),
            S::DropSchema(it) => it.names.iter().filter_map(|it| self.schema_owner(it)).collect(),
            S::RenameSchema(it) => self
                .schema_owner(&it.name)
                .into_iter()
                .chain(self.create_schema(Some(&it.name)))
                .collect(),
            S::SetSchema(it) if it.kind == ast::MovedKind::Type => {
                let owner = self.enum_id(&it.name).map(|id| Need::Owner(Object::Type(id)));
                owner.into_iter().chain(self.create_in(it)).collect()
            }
            S::SetSchema(it) => {
                self.owner(&it.name).into_iter().chain(self.create_in(it)).collect()
            }
            S::CreateTable(create) => self.create_table(create),
            S::DropTable(ast::DropTable { names, .. })
            | S::DropSequence(ast::DropSequence { names, .. }) => {
                names.iter().filter_map(|it| self.relation(it)).map(Need::Drop).collect()
            }
            S::Truncate(truncate) => self.truncate(truncate),
            S::LockTable(lock) => self.lock_table(lock),
            S::CreateIndex(create) => self.owner(&create.table),
            S::DropIndex(drop) => drop.names.iter().flat_map(|it| self.index_owner(it)).collect(),
            S::AlterTable(alter) => self.alter_table(alter),
            S::AlterRelation(alter) => self.altered_relation(alter),
            S::CreateSequence(it) => [self.create(&it.name), self.owned_by(&it.options)].concat(),
            S::AlterSequence(it) => [self.owner(&it.name), self.owned_by(&it.options)].concat(),
            S::Analyze(tables) => tables.iter().flat_map(|it| self.owner(it)).collect(),
            S::AddPrimaryKey(add) => self.owner(&add.table),
            S::Repartition(alter) => self.owner(&alter.of.table),
            S::SplitAt(ast::SplitAt { of, .. }) | S::UnsplitAt(ast::UnsplitAt { of, .. }) => {
                self.owner(&of.table)
            }
            S::Scatter(scatter) => self.owner(&scatter.of.table),
            S::Relocate(_) => system(SystemPrivilege::RepairCluster),
            S::ConfigureZone(_) => system(SystemPrivilege::ModifyZoneConfig),
            S::SetClusterSetting { name, .. } => match crdb_settings::find(name) {
                Some(setting) if setting.requires_admin() => {
                    vec![Need::Admin("change this setting")]
                }
                _ => system(SystemPrivilege::ModifyClusterSetting),
            },
            S::Backup(statement) => backup_needs(statement),
            S::View(view) => self.view(view),
            S::Type(ty) => self.user_type(ty),
            S::Comment(comment) => {
                let object = super::comment::commented(self.info, self.catalog, &comment.object);
                Vec::from_iter(object.ok().map(|it| it.need()))
            }
            S::CreateExtension(create) => self.create_extension(create),
            S::DropExtension(_) => owns_database(&ast::Ident::synthetic(&self.info.env.database)),
            S::Copy(copy) => match &copy.target {
                ast::CopyTarget::Table(name, _) if copy.from => {
                    Vec::from_iter(self.found(name).map(|id| Need::relation(id, INSERT)))
                }
                _ => Vec::new(),
            },
            // These check each role, object, job or session when they have found it.
            S::Access(_) | S::ControlJobs(_) | S::Cancel(_) | S::Inspect(_) => Vec::new(),
            // Their plans list the needs.
            S::Query(_) | S::Insert(_) | S::Update(_) | S::Delete(_) | S::Explain(_) => Vec::new(),
            // The statements that they run check their own needs.
            S::Declare(_) | S::Execute(_) | S::Prepare(_) => return None,
            S::Fetch(_) | S::Close(_) | S::Unsupported(_) => return None,
            // `show_needs` also covers a SHOW inside a query.
            S::Show(_) => return None,
            S::SetConstraints(_) | S::SetVariable { .. } | S::ResetVariable { .. } => return None,
            S::ResetAll | S::Discard(_) | S::Deallocate(_) | S::Maintenance(_) => return None,
            S::SetTransaction(_) | S::SetSessionCharacteristics(_) => return None,
            S::Begin { .. } | S::Commit { .. } | S::Rollback { .. } => return None,
            S::Savepoint(_) | S::ReleaseSavepoint(_) | S::RollbackToSavepoint(_) => return None,
        })
    }
}

/// Resolves the database of a schema that is given as `[database.]schema`.
pub(crate) fn schema_database<'a>(
    catalog: &'a CatalogData,
    path: &SearchPath,
    name: &ast::ObjectName,
) -> Result<&'a DatabaseDesc> {
    let database = match name.parts.as_slice() {
        [_] => path.database.as_str(),
        [database, _] => database.as_str(),
        _ => return Err(SqlError::syntax("improper qualified name (too many dotted names)")),
    };
    Ok(catalog.database(database).ok_or_else(|| undefined_database(database))?)
}

/// Resolves the schema of a SET SCHEMA, for an object of `database`.
pub(crate) fn target_schema<'a>(
    catalog: &'a CatalogData,
    path: &SearchPath,
    database: u64,
    schema: &ast::Ident,
) -> Result<&'a SchemaDesc> {
    let database =
        ast::Ident::synthetic(catalog.database_by_id(database).map_or("", |it| &it.name));
    resolve_schema(catalog, path, &ast::ObjectName { parts: vec![database, schema.clone()] })
}

/// Resolves a stored schema, given as `[database.]schema`.
pub(crate) fn resolve_schema<'a>(
    catalog: &'a CatalogData,
    path: &SearchPath,
    name: &ast::ObjectName,
) -> Result<&'a SchemaDesc> {
    let (database, schema) = (&schema_database(catalog, path, name)?.name, name.last().as_str());
    let found = match path.schema(catalog, database, schema) {
        Some(SchemaRef::BuiltIn(_)) => {
            return Err(SqlError::unsupported(format!("changes of the built-in schema {schema}")));
        }
        found => found.and_then(|it| catalog.schema_by_id(it.stored()?)),
    };
    Ok(found.ok_or_else(|| undefined_schema(schema))?)
}

/// Resolves the objects of a GRANT.
pub(crate) fn grant_objects(
    catalog: &CatalogData,
    path: &SearchPath,
    target: &GrantTarget,
) -> Result<Vec<Object>> {
    let mut objects = Vec::new();
    for name in target.names() {
        let schema = || resolve_schema(catalog, path, name);
        match target {
            GrantTarget::Databases(_) => {
                let name = name.last().as_str();
                let found = catalog.database(name).ok_or_else(|| undefined_database(name))?;
                objects.push(Object::Database(found.id));
            }
            GrantTarget::Schemas(_) => objects.push(Object::Schema(schema()?.id)),
            GrantTarget::AllTables(_) => {
                let schema = schema()?;
                let tables = catalog.tables(schema.database).chain(catalog.views(schema.database));
                let tables = tables.filter(|it| it.schema == schema.id);
                objects.extend(tables.map(|it| Object::Relation(it.id)));
            }
            GrantTarget::AllSequences(_) => {
                let schema = schema()?;
                let all = catalog.sequences(schema.database).filter(|it| it.schema() == schema.id);
                objects.extend(all.map(|it| Object::Relation(it.id)));
            }
            GrantTarget::Types(_) => {
                let found = find_enum(path, catalog, name)?;
                objects.push(Object::Type(found.ok_or_else(|| undefined_type(name))?.id));
            }
            GrantTarget::Tables(_) | GrantTarget::Sequences(_) | GrantTarget::Views(_) => {
                let name = table_name_in(path, catalog, name)?;
                let table = catalog.table(name.schema, &name.name);
                if matches!(target, GrantTarget::Views(_))
                    && catalog.has_relation(name.schema, &name.name)
                    && table.is_none_or(|it| !it.is_view())
                {
                    let message = format!("\"{}\" is not a view", name.shown);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                let table = table.filter(|it| it.state != DescState::Dropping).map(|it| it.id);
                if table.is_some() && matches!(target, GrantTarget::Sequences(_)) {
                    let message = format!("\"{}\" is not a sequence", name.shown);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                let id = table.or_else(|| Some(catalog.sequence(name.schema, &name.name)?.id));
                objects.push(Object::Relation(id.ok_or_else(|| undefined_table(&name.shown))?));
            }
        }
    }
    Ok(objects)
}
