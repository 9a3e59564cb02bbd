//! The contents of a backup: the versions of the catalog that it holds, and the spans of its rows.
//!
//! Rows are chosen by table and not by index. Every schema change writes its keys at the present,
//! so a table's span since the previous backup has all of a new index or a new primary key.

use std::collections::{BTreeMap, BTreeSet};

use crdb_backup::{KeyVersion, Scope, TablePatterns, Target};
use crdb_keys::{Key, Span, Timestamp, encoding, layout};
use crdb_proto::kv;
use crdb_sql_catalog::{DescState, Descriptor, VersionRecord};
use crdb_sql_runtime::export_cursor::{ExportCursor, Interval};
use crdb_value::names::quote_ident;
use crdb_value::{Result, SqlError, SqlState};

use super::Backups;
use super::counters::Counter;
use super::schedule::schedule_definition;
use super::spans::SpanSet;
use super::spec::BackupScope;

/// The system keys of any backup, and those that only a backup of the cluster holds.
fn system_spans(scope: &BackupScope) -> SpanSet {
    let version = layout::catalog_version_key();
    let catalog = [
        Span::new(version.clone(), encoding::next_key(&version)),
        layout::descriptor_span(),
        layout::zone_config_span(),
        layout::retained_span(),
    ];
    let cluster = [layout::setting_span(), layout::schedule_span(), layout::connection_span()];
    let cluster = cluster.into_iter().filter(|_| *scope == BackupScope::Cluster);
    catalog.into_iter().chain(cluster).collect()
}

/// All that a backup holds besides its rows.
pub(super) struct Contents {
    /// The versions of system keys, in key order and for each key the newest first. They give the
    /// catalog at any time from `history_from` on, without an earlier backup.
    pub(super) system: Vec<KeyVersion>,
    /// The earliest time for which `system` and `spans` are complete.
    pub(super) history_from: Timestamp,
    pub(super) spans: SpanSet,
    /// The part of `spans` that belongs to sequences.
    pub(super) sequence_spans: SpanSet,
    /// The counters of the sequences that exist at the end time, in key order.
    pub(super) counters: Vec<Counter>,
    /// The scope, with the names of the end time.
    pub(super) scope: Scope,
    /// The spans of the objects that may join a partitioned table of the scope: all those in its
    /// database. `None` if the scope has no such table.
    pub(super) attachable_spans: Option<SpanSet>,
    /// The next free descriptor id at the end time.
    pub(super) next_id: u64,
}

impl Backups {
    /// Reads the contents of a backup. With all versions, they include every object that was in
    /// the scope at some time of the interval.
    pub(super) async fn read_contents(
        &self,
        scope: &BackupScope,
        interval: Interval,
    ) -> Result<Contents> {
        let Interval { since, end, all_versions } = interval;
        let mut from = if all_versions { since.unwrap_or_default() } else { end };
        let copy = Key::copy_from_slice;
        let mut system: Vec<KeyVersion> = Vec::new();
        for span in system_spans(scope).iter() {
            let whole = Interval { since: None, ..interval };
            let mut cursor = ExportCursor::new(&self.node, span.clone(), whole);
            while let Some(page) = cursor.next_page().await? {
                from = from.max(cursor.gc_threshold);
                for kv::KeyVersion { key, timestamp, value } in page {
                    let last = system.last().filter(|it| it.key == key);
                    if last.is_none_or(|newer| newer.timestamp > from) {
                        // A slice would keep the whole page, with the versions that are left out.
                        let (key, value) = (copy(&key), value.as_deref().map(copy));
                        let timestamp = timestamp.map(Timestamp::from).unwrap_or_default();
                        system.push(KeyVersion { key, timestamp, value });
                    }
                }
                self.node.timer.yield_now().await;
            }
        }
        let key = layout::catalog_version_key();
        let records = || system.iter().filter(|it| it.key == key);
        let (Some(KeyVersion { value: Some(newest), .. }), Some(oldest)) =
            (records().next(), records().next_back())
        else {
            let message = "AS OF SYSTEM TIME: the cluster did not exist at that time";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        };
        let (next_id, from) = (VersionRecord::decode(newest)?.next_id, from.max(oldest.timestamp));
        let from = from.max(first_target_time(&system, scope));
        Contents::select(system, scope, from, next_id)
    }
}

/// Returns the time of the oldest version of any object that a scope names. An earlier time would
/// restore nothing, and hide the chain of a dropped object with the same name.
fn first_target_time(system: &[KeyVersion], scope: &BackupScope) -> Timestamp {
    let ids: BTreeSet<&u64> = match scope {
        BackupScope::Cluster => BTreeSet::new(),
        BackupScope::Databases(ids) | BackupScope::Tables(ids) => ids.iter().collect(),
        BackupScope::Wildcards(_, it) => {
            it.tables.iter().chain(&it.schemas).chain(&it.databases).collect()
        }
    };
    let is_target =
        |key: &Key| layout::parse_descriptor_key(key).is_some_and(|id| ids.contains(&id));
    system.iter().filter(|it| is_target(&it.key)).map(|it| it.timestamp).min().unwrap_or_default()
}

/// One version of a descriptor.
struct Revision {
    id: u64,
    descriptor: Descriptor,
    /// Whether it is the version at the end time.
    is_last: bool,
}

impl Revision {
    /// Returns the database and the schema of an object. A database and a schema are their own.
    fn parents(&self) -> Option<(u64, u64)> {
        match &self.descriptor {
            Descriptor::Database(it) => Some((it.id, it.id)),
            Descriptor::Schema(it) => Some((it.database, it.id)),
            Descriptor::Table(it) => Some((it.database, it.schema)),
            Descriptor::Sequence(it) => Some((it.database, it.schema())),
            Descriptor::Type(it) => Some((it.database, it.schema)),
            _ => None,
        }
    }

    /// Whether it is a relation that a wildcard takes.
    fn matches(&self, patterns: &TablePatterns) -> bool {
        let is_relation = match &self.descriptor {
            Descriptor::Table(table) => table.state != DescState::Dropping,
            other => matches!(other, Descriptor::Sequence(_)),
        };
        is_relation
            && self.parents().is_some_and(|(database, schema)| {
                patterns.databases.contains(&database) || patterns.schemas.contains(&schema)
            })
    }

    /// Returns the partitioned table of a partition that is not being dropped.
    fn partitioned_table(&self) -> Option<u64> {
        let Descriptor::Table(table) = &self.descriptor else { return None };
        table.partition_of().filter(|_| table.state != DescState::Dropping).map(|it| it.table)
    }

    /// Whether a backup of `scope` holds it. That includes `partitions` and their sequences.
    fn is_in(&self, scope: &BackupScope, partitions: &BTreeSet<u64>) -> bool {
        match (scope, &self.descriptor) {
            (BackupScope::Cluster, _) => true,
            (BackupScope::Databases(ids), _) => {
                self.parents().is_some_and(|(database, _)| ids.binary_search(&database).is_ok())
            }
            (BackupScope::Wildcards(_, patterns), _) if self.matches(patterns) => true,
            (
                BackupScope::Tables(ids) | BackupScope::Wildcards(ids, _),
                Descriptor::Sequence(sequence),
            ) => {
                let mut own = sequence.owner.map(|it| it.table).into_iter().chain([self.id]);
                own.any(|id| ids.binary_search(&id).is_ok() || partitions.contains(&id))
            }
            (BackupScope::Tables(ids) | BackupScope::Wildcards(ids, _), _) => {
                ids.binary_search(&self.id).is_ok() || partitions.contains(&self.id)
            }
        }
    }

    /// Returns the keys that the object has or may get.
    fn span(&self) -> Option<Span> {
        match &self.descriptor {
            Descriptor::Table(table) if !table.is_view() => {
                // Index ids only grow, so this leaves out the deletions of a TRUNCATE.
                let indexes = table.elements.indexes.iter().map(|it| it.id);
                let first =
                    layout::index_prefix(table.id, indexes.fold(table.primary.id, u64::min));
                Some(Span::new(first, layout::table_span(table.id).end))
            }
            Descriptor::Sequence(_) => Some(layout::table_span(self.id)),
            _ => None,
        }
    }
}

impl Contents {
    /// Picks the objects of a scope, whose ids are sorted, from the versions of all system keys.
    fn select(
        mut system: Vec<KeyVersion>,
        scope: &BackupScope,
        history_from: Timestamp,
        next_id: u64,
    ) -> Result<Self> {
        let mut revisions = revisions(&system)?;
        let temporary = revisions
            .iter()
            .filter(|it| matches!(&it.descriptor, Descriptor::Schema(it) if it.is_temporary()));
        let temporary: BTreeSet<u64> = temporary.map(|it| it.id).collect();
        revisions.retain(|it| it.parents().is_none_or(|(_, schema)| !temporary.contains(&schema)));

        let partitions = partitions_in(scope, &revisions);
        let chosen = || revisions.iter().filter(|it| it.is_in(scope, &partitions));
        let databases: BTreeSet<u64> = chosen().filter_map(|it| Some(it.parents()?.0)).collect();
        let described = revisions.iter().filter(|it| match it.parents() {
            Some((database, _)) => databases.contains(&database),
            None => *scope == BackupScope::Cluster || matches!(it.descriptor, Descriptor::Role(_)),
        });
        let described: BTreeSet<u64> = described.map(|it| it.id).collect();
        system.retain(|it| {
            layout::parse_descriptor_key(&it.key).is_none_or(|id| described.contains(&id))
        });
        reduce(&mut system, scope, &revisions)?;
        let sequences = || chosen().filter(|it| matches!(it.descriptor, Descriptor::Sequence(_)));
        let counters = chosen().filter_map(|it| match &it.descriptor {
            Descriptor::Sequence(sequence) if it.is_last => Some(Counter::of(sequence)),
            _ => None,
        });
        Ok(Self {
            system,
            history_from,
            spans: chosen().filter_map(Revision::span).collect(),
            sequence_spans: sequences().filter_map(Revision::span).collect(),
            counters: counters.collect(),
            attachable_spans: attachable_spans(chosen(), &revisions),
            scope: named_scope(scope, &revisions, partitions)?,
            next_id,
        })
    }
}

/// Returns [`Contents::attachable_spans`] for the `chosen` ones of all `revisions`.
fn attachable_spans<'a>(
    chosen: impl Iterator<Item = &'a Revision>,
    revisions: &[Revision],
) -> Option<SpanSet> {
    let databases = chosen.filter_map(|it| match &it.descriptor {
        Descriptor::Table(table) if table.is_partitioned_table() => Some(table.database),
        _ => None,
    });
    let databases: BTreeSet<u64> = databases.collect();
    let is_beside = |it: &&Revision| it.parents().is_some_and(|(id, _)| databases.contains(&id));
    let spans = revisions.iter().filter(is_beside).filter_map(Revision::span);
    (!databases.is_empty()).then(|| spans.collect())
}

/// Lists the tables that were at some time a partition of a table in `scope`, in any schema. A
/// restore of that time needs them, even if they have since been dropped or detached.
fn partitions_in(scope: &BackupScope, revisions: &[Revision]) -> BTreeSet<u64> {
    let tables = revisions.iter().filter(|it| it.is_in(scope, &BTreeSet::new()));
    let tables: BTreeSet<u64> = tables.map(|it| it.id).collect();
    let is_held = |it: &&Revision| it.partitioned_table().is_some_and(|id| tables.contains(&id));
    revisions.iter().filter(is_held).map(|it| it.id).collect()
}

/// Removes the parts of records that a restore of this scope does not use.
fn reduce(system: &mut [KeyVersion], scope: &BackupScope, revisions: &[Revision]) -> Result<()> {
    let roles = revisions.iter().filter(|it| matches!(it.descriptor, Descriptor::Role(_)));
    let roles: BTreeSet<Key> = roles.map(|it| layout::descriptor_key(it.id)).collect();
    let schedules = layout::schedule_span();
    let databases = if let BackupScope::Databases(ids) = scope { ids.as_slice() } else { &[] };
    for KeyVersion { key, value, .. } in system {
        let Some(value) = value else { continue };
        if schedules.contains_key(key) {
            // The state changes with every run, which would keep compaction from merging catalogs.
            *value = schedule_definition(value)?;
        } else if *scope != BackupScope::Cluster
            && roles.contains(key)
            && let Descriptor::Role(role) = Descriptor::decode(value)?
        {
            // The right to read some tables must not reveal password verifiers. Old nodes ignore
            // the roles in such a backup.
            *value = role.within(databases).encode_descriptor();
        }
    }
    Ok(())
}

fn revisions(system: &[KeyVersion]) -> Result<Vec<Revision>> {
    let (mut revisions, mut previous): (_, Option<&Key>) = (Vec::new(), None);
    for KeyVersion { key, value, .. } in system {
        let is_last = previous.replace(key) != Some(key);
        if let (Some(id), Some(value)) = (layout::parse_descriptor_key(key), value) {
            revisions.push(Revision { id, descriptor: Descriptor::decode(value)?, is_last });
        }
    }
    Ok(revisions)
}

/// Adds the names to a scope. Fails unless all its objects exist at the end time.
///
/// Only a scope with wildcards gains `partitions`. The next backup of any other must have the same
/// targets, so only the spans record its former partitions.
fn named_scope(
    scope: &BackupScope,
    revisions: &[Revision],
    partitions: BTreeSet<u64>,
) -> Result<Scope> {
    // A relation that matched a wildcard and was dropped has the name of its newest revision.
    let last = revisions.iter().rev().filter(|it| it.is_last || scope.patterns().is_some());
    let last: BTreeMap<u64, &Descriptor> = last.map(|it| (it.id, &it.descriptor)).collect();
    let database = |id: u64| match last.get(&id)? {
        Descriptor::Database(it) => Some(it),
        _ => None,
    };
    let relation = |id: u64| {
        let (parent, schema, name) = match last.get(&id)? {
            Descriptor::Table(it) => (it.database, it.schema, &it.name),
            Descriptor::Sequence(it) => (it.database, it.schema(), &it.name),
            _ => return None,
        };
        let schema = match last.get(&schema)? {
            Descriptor::Schema(it) => &it.name,
            _ => database(parent)?.initial_schema.name()?,
        };
        Some([&database(parent)?.name, schema, name].map(quote_ident).join("."))
    };
    let targets = |ids: &[u64], name: &dyn Fn(u64) -> Option<String>| {
        let target = |&id: &u64| {
            name(id).map(|name| Target { id, name }).ok_or_else(|| {
                let message = format!("object {id} is temporary or missing at the backup's time");
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })
        };
        ids.iter().map(target).collect::<Result<Vec<_>>>()
    };
    Ok(match scope {
        BackupScope::Cluster => Scope::Cluster,
        BackupScope::Databases(ids) => {
            Scope::Databases(targets(ids, &|id| Some(database(id)?.name.clone()))?)
        }
        BackupScope::Tables(ids) => Scope::Tables(targets(ids, &relation)?),
        BackupScope::Wildcards(_, patterns) => {
            let matching = revisions.iter().filter(|it| it.matches(patterns)).map(|it| it.id);
            let ids: BTreeSet<u64> =
                matching.chain(patterns.tables.iter().copied()).chain(partitions).collect();
            let name = |id| Some(relation(id).unwrap_or_else(|| format!("[{id}]")));
            Scope::Tables(targets(&Vec::from_iter(ids), &name)?)
        }
    })
}
