//! The objects of a BACKUP by their full names, which a schedule resolves again for each run.

use crdb_backup::TablePatterns;
use crdb_sql_catalog::acl::BACKUP;
use crdb_sql_catalog::role::system_mask;
use crdb_sql_catalog::{
    CatalogData, Need, Object, Rights, SearchPath, undefined_schema, undefined_table,
};
use crdb_sql_plan::analyze::{object_name, undefined_database};
use crdb_sqlfront::ast::{BackupTargets, ObjectName, SystemPrivilege, TablePattern};
use crdb_value::{Result, SqlError, SqlState};
use prost::Message;

use super::spec::BackupScope;

/// The objects of a backup; none for the cluster. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Targets {
    #[prost(string, repeated, tag = "1")]
    databases: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    tables: Vec<TableTarget>,
}

/// One relation, or all of a schema or database. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, Message)]
struct TableTarget {
    #[prost(string, tag = "1")]
    database: String,
    #[prost(string, optional, tag = "2")]
    schema: Option<String>,
    #[prost(string, optional, tag = "3")]
    name: Option<String>,
}

impl Targets {
    /// Completes the names of a statement with a session's search path.
    pub fn new(targets: &BackupTargets, path: &SearchPath, catalog: &CatalogData) -> Result<Self> {
        let mut all = Self::default();
        match targets {
            BackupTargets::Cluster => {}
            BackupTargets::Databases(names) => {
                all.databases = names.iter().map(|it| it.value.clone()).collect();
            }
            BackupTargets::Tables(patterns) => {
                let tables = patterns.iter().map(|it| TableTarget::new(it, path, catalog));
                all.tables = tables.collect::<Result<_>>()?;
            }
        }
        Ok(all)
    }

    /// Fails unless `rights` have the system privilege BACKUP, or BACKUP on each database.
    pub fn check(&self, rights: &Rights, catalog: &CatalogData) -> Result<()> {
        let of_cluster = Need::system(SystemPrivilege::Backup);
        if *self == Self::default() || rights.allows(of_cluster) {
            return rights.check(&[of_cluster]);
        }
        rights.check(&[Need::SystemOrBackup(system_mask(SystemPrivilege::Backup))])?;
        let mut names = self.databases.iter().chain(self.tables.iter().map(|it| &it.database));
        names.try_for_each(|name| match catalog.database(name) {
            Some(it) => rights.check(&[Need::Privilege(Object::Database(it.id), BACKUP)]),
            None => rights.check(&[of_cluster]),
        })
    }

    /// Resolves the names, and fails if one does not exist.
    pub fn scope(&self, catalog: &CatalogData) -> Result<BackupScope> {
        let mut ids = Vec::new();
        for name in &self.databases {
            ids.push(database_id(catalog, name)?);
        }
        let mut patterns = TablePatterns::default();
        for target in &self.tables {
            let mut relations = target.relations(catalog)?;
            let partitions = relations.iter().flat_map(|id| catalog.partitions_of(*id));
            relations.extend(Vec::from_iter(partitions.map(|it| it.id)));
            match (target.parents(catalog)?, &target.name) {
                (_, Some(_)) => patterns.tables.extend(&relations),
                ((_, Some(schema)), None) => patterns.schemas.push(schema),
                ((database, None), None) => patterns.databases.push(database),
            }
            ids.extend(relations);
        }
        for ids in [&mut ids, &mut patterns.tables, &mut patterns.schemas, &mut patterns.databases]
        {
            ids.sort_unstable();
            ids.dedup();
        }
        let has_wildcard = self.tables.iter().any(|it| it.name.is_none());
        Ok(match (self.databases.is_empty(), self.tables.is_empty()) {
            (true, true) => BackupScope::Cluster,
            (false, _) => BackupScope::Databases(ids),
            (true, false) if has_wildcard => BackupScope::Wildcards(ids, patterns),
            (true, false) => BackupScope::Tables(ids),
        })
    }
}

/// Lists the relations of a database, or those in one schema or with one name.
pub(super) fn matching_relations(
    catalog: &CatalogData,
    (database, schema): (&String, Option<&String>),
    name: Option<&String>,
) -> Result<Vec<u64>> {
    TableTarget { database: database.clone(), schema: schema.cloned(), name: name.cloned() }
        .relations(catalog)
}

/// Returns the parts of a relation's name with a schema, if it has none and one of `search_path`
/// has such a relation in the catalog of a backup. Other names without a schema mean `public`.
pub(super) fn with_searched_schema(
    catalog: &CatalogData,
    (database, search_path): (&str, &[String]),
    parts: &[String],
) -> Vec<String> {
    let ([name], Some(database)) = (parts, catalog.database(database)) else {
        return parts.to_vec();
    };
    let mut schemas = search_path.iter().filter_map(|it| catalog.schema(database.id, it));
    let found = schemas.find(|schema| catalog.has_live_relation(schema.id, name));
    found.map(|schema| &schema.name).into_iter().chain(parts).cloned().collect()
}

fn database_id(catalog: &CatalogData, name: &str) -> Result<u64> {
    Ok(catalog.database(name).ok_or_else(|| undefined_database(name))?.id)
}

impl TableTarget {
    fn new(pattern: &TablePattern, path: &SearchPath, catalog: &CatalogData) -> Result<Self> {
        let all = |database: &str, schema: Option<&str>| Self {
            database: database.to_owned(),
            schema: schema.map(str::to_owned),
            name: None,
        };
        let current = catalog.database(&path.database);
        let is_schema = |name| current.is_some_and(|it| catalog.schema(it.id, name).is_some());
        Ok(match pattern.parts.as_slice() {
            parts if !pattern.is_wildcard => {
                let name = ObjectName { parts: parts.to_vec() };
                let has = |schema, name: &str| catalog.has_live_relation(schema, name);
                let name = object_name(path, catalog, &name, has)?;
                if !has(name.schema, &name.name) {
                    return Err(undefined_table(&name.shown));
                }
                if catalog.is_temporary(name.schema) {
                    return Err(SqlError::unsupported("a backup of a temporary table"));
                }
                let database = catalog.database_by_id(name.database).map_or("", |it| &it.name);
                let schema = catalog.schema_name(name.schema);
                Self { name: Some(name.name), ..all(database, Some(schema)) }
            }
            [] => all(&path.database, None),
            [schema] if is_schema(schema.as_str()) => all(&path.database, Some(schema.as_str())),
            [database] => all(database.as_str(), None),
            [database, schema, ..] => all(database.as_str(), Some(schema.as_str())),
        })
    }

    /// Returns the ids of its database and of its schema.
    fn parents(&self, catalog: &CatalogData) -> Result<(u64, Option<u64>)> {
        let database = database_id(catalog, &self.database)?;
        let find = |name| catalog.schema(database, name).ok_or_else(|| undefined_schema(name));
        Ok((database, self.schema.as_deref().map(find).transpose()?.map(|it| it.id)))
    }

    fn relations(&self, catalog: &CatalogData) -> Result<Vec<u64>> {
        let (database, schema) = self.parents(catalog)?;
        let is_searched = |id| schema.is_none_or(|it| it == id) && !catalog.is_temporary(id);
        let matching: Vec<u64> = match &self.name {
            Some(name) => catalog
                .schemas(database)
                .filter(|it| is_searched(it.id) && catalog.has_live_relation(it.id, name))
                .filter_map(|it| catalog.relation_id(it.id, name))
                .collect(),
            None => catalog
                .objects(database)
                .filter_map(|object| match object {
                    Object::Relation(id) if is_searched(catalog.object(object)?.schema) => Some(id),
                    _ => None,
                })
                .collect(),
        };
        match (matching, &self.name) {
            (ids, _) if !ids.is_empty() => Ok(ids),
            (_, Some(name)) => Err(undefined_table(name)),
            (_, None) => {
                let place = self.schema.as_ref().unwrap_or(&self.database);
                Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("\"{place}\" has no tables")))
            }
        }
    }
}
