//! The choice of the objects that a restore takes from the catalog of a backup.
//!
//! Invariant: apart from databases, schemas and roles, the chosen objects refer only to each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_backup::{Manifest, Scope, Target};
use crdb_keys::layout;
use crdb_sql_catalog::definition::foreign_key;
use crdb_sql_catalog::role::PUBLIC_ROLE;
use crdb_sql_catalog::{CatalogData, Descriptor, SearchPath, TableDesc, ViewDesc};
use crdb_sql_plan::analyze::named_types;
use crdb_value::system_names::PUBLIC;
use crdb_value::{Result, SqlError, SqlState};

use super::spec::{RestoreOptions, RestoreTargets};
use crate::spans::SpanSet;
use crate::targets::with_searched_schema;

type Objects = BTreeMap<u64, Descriptor>;

/// The objects to restore, under their ids in the backup.
pub(super) struct Selection {
    pub(super) objects: Objects,
    pub(super) notices: Vec<String>,
}

/// Returns the database and the schema of a relation or type.
pub(super) fn place_of(descriptor: &Descriptor) -> Option<(u64, u64)> {
    match descriptor {
        Descriptor::Table(it) => Some((it.database, it.schema)),
        Descriptor::Sequence(it) => Some((it.database, it.schema())),
        Descriptor::Type(it) => Some((it.database, it.schema)),
        _ => None,
    }
}

fn database_of(descriptor: &Descriptor) -> Option<u64> {
    match descriptor {
        Descriptor::Database(it) => Some(it.id),
        Descriptor::Schema(it) => Some(it.database),
        other => place_of(other).map(|(database, _)| database),
    }
}

/// Whether an object is neither temporary nor being dropped.
pub(super) fn is_permanent(catalog: &CatalogData, descriptor: &Descriptor) -> bool {
    let schema = match descriptor {
        Descriptor::Schema(it) => Some(it.id),
        other => place_of(other).map(|(_, schema)| schema),
    };
    !descriptor.is_dropping()
        && !schema.is_some_and(|it| catalog.is_temporary(it))
        && database_of(descriptor).is_none_or(|it| catalog.database_by_id(it).is_some())
}

fn tables(objects: &Objects) -> impl Iterator<Item = &Arc<TableDesc>> {
    objects.values().filter_map(|it| if let Descriptor::Table(it) = it { Some(it) } else { None })
}

/// Lists the objects that statements could see and whose rows the backup has.
fn available(source: &CatalogData, backup: &Manifest) -> Objects {
    let public = source.roles.by_id(PUBLIC_ROLE).cloned().map(Descriptor::Role);
    let visible = source.descriptors().chain(public).filter(|it| is_permanent(source, it));
    let mut objects: Objects = visible.map(|it| (it.id(), it)).collect();
    for table in tables(&objects).cloned().collect::<Vec<_>>() {
        for unborn in table.elements.pending_alteration().iter().flat_map(|it| &it.added_sequences)
        {
            objects.remove(unborn);
        }
        objects.insert(table.id, Descriptor::Table(Arc::new(table.settled())));
    }
    let is_target = |targets: &[Target], id: u64| targets.iter().any(|it| it.id == id);
    let covered: SpanSet = backup.spans.iter().cloned().collect();
    objects.retain(|id, object| match (&backup.scope, object) {
        (Scope::Cluster, _) | (Scope::Tables(_), Descriptor::Type(_)) => true,
        (Scope::Databases(all), it) => database_of(it).is_some_and(|id| is_target(all, id)),
        (Scope::Tables(_), Descriptor::Sequence(_)) => covered.overlaps(&layout::table_span(*id)),
        // A partition that was dropped or detached before the backup's end may be no target.
        (Scope::Tables(all), Descriptor::Table(it)) if it.partition_of().is_some() => {
            is_target(all, *id) || covered.overlaps(&layout::table_span(*id))
        }
        (Scope::Tables(all), _) => is_target(all, *id),
    });
    objects
}

/// Chooses the objects of `targets`, and the types and sequences that belong with them.
pub(super) fn select(
    source: &CatalogData,
    backup: &Manifest,
    targets: &RestoreTargets,
    options: &RestoreOptions,
) -> Result<Selection> {
    let available = available(source, backup);
    let mut objects = available.clone();
    match targets {
        RestoreTargets::Cluster if backup.scope == Scope::Cluster => {}
        RestoreTargets::Cluster => {
            let message = "the backup is not of a whole cluster";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(
                "Use RESTORE DATABASE or RESTORE TABLE. SHOW BACKUP lists its objects.",
            ));
        }
        RestoreTargets::Databases(names) => {
            let find = |name: &String| {
                let found = source.database(name).filter(|it| available.contains_key(&it.id));
                found
                    .map(|it| it.id)
                    .ok_or_else(|| absent(SqlState::INVALID_CATALOG_NAME, "database", name))
            };
            let ids = names.iter().map(find).collect::<Result<BTreeSet<u64>>>()?;
            objects.retain(|_, it| database_of(it).is_some_and(|id| ids.contains(&id)));
        }
        RestoreTargets::Tables { names, wildcards, current_database, search_path } => {
            let lookup = Lookup { source, available: &available, current_database };
            let path = (current_database.as_str(), search_path.as_slice());
            let names = names.iter().map(|it| with_searched_schema(source, path, it));
            let mut ids = names.map(|it| lookup.relation(&it)).collect::<Result<BTreeSet<_>>>()?;
            for prefix in wildcards {
                ids.extend(lookup.relations(prefix)?);
            }
            for partition in ids.clone().into_iter().flat_map(|id| source.partitions_of(id)) {
                if !available.contains_key(&partition.id) {
                    return Err(absent(SqlState::UNDEFINED_TABLE, "partition", &partition.name));
                }
                ids.insert(partition.id);
            }
            objects.retain(|id, it| {
                ids.contains(id)
                    || matches!(it, Descriptor::Sequence(it) if it.owner.is_some_and(|it| ids.contains(&it.table)))
            });
        }
    }
    let mut selection = Selection { objects, notices: Vec::new() };
    selection.drop_broken_views(source, options)?;
    selection.drop_broken_references(source, options)?;
    let types: BTreeSet<u64> =
        tables(&selection.objects).flat_map(|it| used_types(source, it)).collect();
    selection.objects.extend(available.into_iter().filter(|(id, _)| types.contains(id)));
    Ok(selection)
}

fn absent(code: SqlState, kind: &str, name: &str) -> SqlError {
    SqlError::new(code, format!("{kind} \"{name}\" is not in the backup at that time"))
        .with_hint("SHOW BACKUP lists the objects of a backup.")
}

/// The resolution of names among the relations of a backup.
struct Lookup<'a> {
    source: &'a CatalogData,
    available: &'a Objects,
    current_database: &'a str,
}

impl Lookup<'_> {
    /// Returns the database and the schema that a qualifier stands for.
    fn place<'n>(&'n self, qualifier: &'n [String]) -> Option<(&'n str, Option<&'n str>)> {
        let current = self.source.database(self.current_database);
        match qualifier {
            [] => Some((self.current_database, None)),
            [name] if current.is_some_and(|it| self.source.schema(it.id, name).is_some()) => {
                Some((self.current_database, Some(name)))
            }
            [name] => Some((name, None)),
            [database, schema] => Some((database, Some(schema))),
            _ => None,
        }
    }

    fn relation(&self, parts: &[String]) -> Result<u64> {
        let found = parts.split_last().and_then(|(name, qualifier)| {
            self.place(qualifier).and_then(|(database, schema)| {
                let database = self.source.database(database)?.id;
                let schema = self.source.schema(database, schema.unwrap_or(PUBLIC))?.id;
                self.source.relation_id(schema, name).filter(|id| self.available.contains_key(id))
            })
        });
        found.ok_or_else(|| absent(SqlState::UNDEFINED_TABLE, "table", &parts.join(".")))
    }

    fn relations(&self, prefix: &[String]) -> Result<Vec<u64>> {
        let found = self.place(prefix).and_then(|(database, schema)| {
            let database = self.source.database(database)?.id;
            let schema = match schema {
                Some(name) => Some(self.source.schema(database, name)?.id),
                None => None,
            };
            let is_inside = |it: (u64, u64)| it.0 == database && schema.is_none_or(|id| id == it.1);
            let relations = self.available.values().filter(|it| !matches!(it, Descriptor::Type(_)));
            let ids =
                relations.filter(|it| place_of(it).is_some_and(is_inside)).map(Descriptor::id);
            Some(ids.collect::<Vec<_>>()).filter(|ids| !ids.is_empty())
        });
        let pattern = || [prefix, &["*".to_owned()]].concat().join(".");
        found.ok_or_else(|| absent(SqlState::UNDEFINED_TABLE, "table", &pattern()))
    }
}

/// Lists the types in the columns, the query and the stored expressions of a table or view, and
/// those that they consist of.
pub(super) fn used_types(source: &CatalogData, table: &Arc<TableDesc>) -> Vec<u64> {
    let mut ids = Vec::from_iter(Descriptor::Table(Arc::clone(table)).references());
    let keys = table.elements.indexes.iter().flat_map(|it| &it.key);
    ids.extend(keys.filter_map(|part| source.type_by_oid(part.type_oid)).map(|it| it.id));
    let mut copy = TableDesc::clone(table);
    let defaults = table.columns.iter().filter_map(|it| it.default.as_ref());
    for sql in defaults.chain(copy.sql_mut().map(|it| &*it)) {
        ids.extend(named_types(source, table.database, sql).iter().map(|it| it.id));
    }
    source.with_used_types(ids).into_iter().collect()
}

/// Returns the notice that `part` is left out for lack of the object `needed`, or an error unless
/// the option that allows this is set.
fn leave_out(
    source: &CatalogData,
    part: &str,
    needed: u64,
    (option, is_set): (&str, bool),
) -> Result<String> {
    let needed = source.descriptor(needed).and_then(|it| it.occupied_name()).unwrap_or_default();
    let reason = format!("it needs \"{}\", which is not being restored", needed.name);
    if is_set {
        return Ok(format!("{part} is left out: {reason}"));
    }
    Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, format!("cannot restore {part}: {reason}"))
        .with_hint(format!("Restore both together, or use the option {option}.")))
}

/// Replaces by `false` the conditions of policies that use a missing object, and returns the
/// notices. Without a restrictive policy, the table would show more rows.
fn close_broken_policies(
    source: &CatalogData,
    table: &mut TableDesc,
    is_missing: impl Fn(&u64) -> bool,
    options: &RestoreOptions,
) -> Result<Vec<String>> {
    let (mut policies, mut notices) = (table.policies().to_vec(), Vec::new());
    for policy in &mut policies {
        let of = policy.described(table);
        for (clause, stored) in [("USING", &mut policy.using), ("WITH CHECK", &mut policy.check)] {
            let Some(stored) = stored else { continue };
            let Some(needed) = stored.used_objects().find(&is_missing) else { continue };
            let option = ("skip_missing_policies", options.skip_missing_policies);
            let notice = leave_out(source, &format!("a condition of {of}"), needed, option)?;
            let text = source.policy_text(table, stored, stored.dialect())?;
            notices.push(format!("{notice}; it is now false, and was {clause} {text}"));
            *stored = ViewDesc { query: "SELECT false".to_owned(), ..ViewDesc::default() };
        }
    }
    table.edit_row_security(|it| it.policies = policies);
    Ok(notices)
}

impl Selection {
    /// Removes the views that use a relation which is not chosen, directly or not.
    fn drop_broken_views(&mut self, source: &CatalogData, options: &RestoreOptions) -> Result<()> {
        loop {
            let is_missing =
                |id: &u64| !self.objects.contains_key(id) && source.type_by_id(*id).is_none();
            let broken = tables(&self.objects).filter_map(|it| {
                Some((Arc::clone(it), it.query()?.used_objects().find(is_missing)?))
            });
            let broken: Vec<_> = broken.collect();
            if broken.is_empty() {
                return Ok(());
            }
            for (view, needed) in broken {
                let option = ("skip_missing_views", options.skip_missing_views);
                self.notices.push(leave_out(source, &view.described(), needed, option)?);
                self.objects.remove(&view.id);
            }
        }
    }

    /// Removes the foreign keys, defaults and owners of sequences whose objects are not chosen.
    fn drop_broken_references(
        &mut self,
        source: &CatalogData,
        options: &RestoreOptions,
    ) -> Result<()> {
        let chosen: BTreeSet<u64> = self.objects.keys().copied().collect();
        for object in self.objects.values_mut() {
            if let Descriptor::Sequence(sequence) = object {
                Arc::make_mut(sequence).owner.take_if(|it| !chosen.contains(&it.table));
            }
            let Descriptor::Table(table) = object else { continue };
            let (of, table) = (table.described(), Arc::make_mut(table));
            let is_missing = |id: &u64| !chosen.contains(id) && source.type_by_id(*id).is_none();
            self.notices.extend(close_broken_policies(source, table, is_missing, options)?);
            if table.elements.partition_of.take_if(|it| !chosen.contains(&it.table)).is_some() {
                self.notices
                    .push(format!("{of} is detached: its partitioned table is not being restored"));
            }
            let broken =
                table.elements.foreign_keys.extract_if(.., |it| !chosen.contains(&it.parent));
            for key in broken.collect::<Vec<_>>() {
                let option = ("skip_missing_foreign_keys", options.skip_missing_foreign_keys);
                let part = format!("foreign key {} of {of}", key.name);
                let notice = leave_out(source, &part, key.parent, option)?;
                let definition = foreign_key((source, &SearchPath::default()), table, &key);
                self.notices.push(format!("{notice}; it was FOREIGN KEY {definition}"));
            }
            for column in &mut table.columns {
                let Some(needed) = column.sequences.iter().find(|it| !chosen.contains(it)) else {
                    continue;
                };
                let option = ("skip_missing_sequences", options.skip_missing_sequences);
                let part = format!("the default of column {} of {of}", column.name);
                // A backup has the descriptors of all permanent sequences in the database.
                let sequence = source.descriptor(*needed);
                self.notices.push(match sequence.is_some_and(|it| is_permanent(source, &it)) {
                    true => leave_out(source, &part, *needed, option)?,
                    false => format!("{part} is left out: its sequence was temporary"),
                });
                (column.default, column.identity, column.sequences) = (None, None, Vec::new());
            }
        }
        Ok(())
    }
}
