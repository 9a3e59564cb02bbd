//! The privileges that utility statements, SHOW and virtual tables need. Those of other statements
//! are collected while they are planned.
//!
//! A name that does not resolve needs nothing, so that the statement itself reports it.

use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{GrantTarget, RangesTarget, Show, Statement, SystemPrivilege, ZoneTarget};
use crdb_value::system_names::{PUBLIC, schema_oid};
use crdb_value::{Result, SqlError, SqlState};

use super::names::{NamedRelation, lookup_table, table_name, table_name_in};
use crate::catalog::acl::{CREATE, INSERT, REFERENCES, SELECT, TRUNCATE};
use crate::catalog::{
    CatalogData, DescState, Need, Object, Rights, Snapshot, VirtualDesc, undefined_table,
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

    /// Resolves a table or sequence as a schema change does, which ignores the search path.
    fn relation(self, name: &ast::ObjectName) -> Option<u64> {
        let name = table_name(self.info, self.catalog, name).ok()?;
        let table = self.catalog.table(name.database, &name.name);
        let table = table.filter(|it| it.state != DescState::Dropping).map(|it| it.id);
        table.or_else(|| self.catalog.sequence(name.database, &name.name).map(|it| it.id))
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
        let name = table_name(self.info, self.catalog, name).ok();
        Vec::from_iter(name.map(|it| Need::Privilege(Object::Schema(it.database), CREATE)))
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
        match table_name(self.info, self.catalog, &index.table) {
            Ok(name) if index.index.is_none() => {
                let tables = self.catalog.tables_with_index(name.database, &name.name);
                tables.map(|it| Need::Owner(Object::Relation(it.id))).collect()
            }
            _ => self.owner(&index.table),
        }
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
            S::CreateTable(create) => {
                let of_columns = create.columns.iter().flat_map(|it| &it.constraints);
                [self.create(&create.name), self.references(of_columns.chain(&create.constraints))]
                    .concat()
            }
            S::DropTable(ast::DropTable { names, .. })
            | S::DropSequence(ast::DropSequence { names, .. }) => {
                names.iter().filter_map(|it| self.relation(it)).map(Need::Drop).collect()
            }
            S::Truncate(truncate) => self.truncate(truncate),
            S::CreateIndex(create) => self.owner(&create.table),
            S::DropIndex(drop) => drop.names.iter().flat_map(|it| self.index_owner(it)).collect(),
            S::AlterTable(alter) => {
                let added = alter.actions.iter().filter_map(|action| match action {
                    ast::AlterTableAction::AddConstraint { constraint, .. } => Some(&**constraint),
                    _ => None,
                });
                [self.owner(&alter.table), self.references(added)].concat()
            }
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
            S::Copy(copy) => match &copy.target {
                ast::CopyTarget::Table(name, _) if copy.from => {
                    Vec::from_iter(self.found(name).map(|id| Need::relation(id, INSERT)))
                }
                _ => Vec::new(),
            },
            // These check each role, object, job or session when they have found it.
            S::Access(_) | S::ControlJobs(_) | S::Cancel(_) => Vec::new(),
            // Their plans list the needs.
            S::Query(_) | S::Insert(_) | S::Update(_) | S::Delete(_) | S::Explain(_) => Vec::new(),
            // `show_needs` also covers a SHOW inside a query.
            S::Show(_) => return None,
            S::SetConstraints(_) | S::SetVariable { .. } | S::ResetVariable { .. } => return None,
            S::ResetAll | S::Discard(_) | S::Deallocate(_) => return None,
            S::SetTransaction(_) | S::SetSessionCharacteristics(_) => return None,
            S::Begin { .. } | S::Commit { .. } | S::Rollback { .. } => return None,
            S::Savepoint(_) | S::ReleaseSavepoint(_) | S::RollbackToSavepoint(_) => return None,
            S::Maintenance(_) | S::Unsupported(_) => return None,
        })
    }
}

pub(crate) fn undefined_database(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// Resolves a schema, given as `[database.]public`, to the id of its database.
pub(crate) fn schema_database(
    catalog: &CatalogData,
    current: &str,
    name: &ast::ObjectName,
) -> Result<u64> {
    let (database, schema) = match name.parts.as_slice() {
        [schema] => (current, schema.as_str()),
        [database, schema] => (database.as_str(), schema.as_str()),
        _ => return Err(SqlError::syntax("improper qualified name (too many dotted names)")),
    };
    let found = catalog.database(database).ok_or_else(|| undefined_database(database))?;
    match schema {
        PUBLIC => Ok(found.id),
        _ if schema_oid(schema).is_some() => {
            Err(SqlError::unsupported(format!("privileges on the built-in schema {schema}")))
        }
        _ => Err(SqlError::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{schema}\" does not exist"),
        )),
    }
}

/// Resolves the objects of a GRANT. `current` is the database for unqualified names.
pub(crate) fn grant_objects(
    catalog: &CatalogData,
    current: &str,
    target: &GrantTarget,
) -> Result<Vec<Object>> {
    let mut objects = Vec::new();
    for name in target.names() {
        let schema = || schema_database(catalog, current, name);
        match target {
            GrantTarget::Databases(_) => {
                let name = name.last().as_str();
                let found = catalog.database(name).ok_or_else(|| undefined_database(name))?;
                objects.push(Object::Database(found.id));
            }
            GrantTarget::Schemas(_) => objects.push(Object::Schema(schema()?)),
            GrantTarget::AllTables(_) => {
                objects.extend(catalog.tables(schema()?).map(|it| Object::Relation(it.id)));
            }
            GrantTarget::AllSequences(_) => {
                objects.extend(catalog.sequences(schema()?).map(|it| Object::Relation(it.id)));
            }
            GrantTarget::Tables(_) | GrantTarget::Sequences(_) => {
                let name = table_name_in(current, catalog, name)?;
                let table = catalog.table(name.database, &name.name);
                let table = table.filter(|it| it.state != DescState::Dropping).map(|it| it.id);
                if table.is_some() && matches!(target, GrantTarget::Sequences(_)) {
                    let message = format!("\"{}\" is not a sequence", name.shown);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                let id = table.or_else(|| Some(catalog.sequence(name.database, &name.name)?.id));
                objects.push(Object::Relation(id.ok_or_else(|| undefined_table(&name.shown))?));
            }
        }
    }
    Ok(objects)
}
