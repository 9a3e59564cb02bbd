//! Unpublished changes of descriptors: the locks that they need, the catalog that results from
//! them, and their validation against the changes that others have published meanwhile.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_value::Result;

use super::inherited::{InheritedGrants, ListedRelations};
use super::lock::LockMode;
use super::merge::Versions;
use super::{CatalogData, DescState, Descriptor, TableDesc};

/// A set of writes to the catalog.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    /// The new descriptors by id, with `None` for a removed one, and their stored sizes.
    descriptors: BTreeMap<u64, (Option<Descriptor>, usize)>,
    /// The writes of other keys, such as names and audit events.
    others: BTreeMap<Key, Option<Bytes>>,
    /// The published descriptors from which those of a transaction were derived.
    origins: BTreeMap<u64, Descriptor>,
    /// The published default privileges that each new relation of a transaction has received.
    inherited: BTreeMap<u64, InheritedGrants>,
    /// The relations that a transaction's first statement on all relations has seen, by database.
    listed: BTreeMap<u64, Arc<ListedRelations>>,
    /// The name of an object whose change could not be merged with a published one.
    unmerged: Option<String>,
}

/// Returns the weakest lock under which statements that still know `old` stay correct.
pub(super) fn table_lock(old: &TableDesc, new: &TableDesc) -> LockMode {
    let mut rest = TableDesc {
        acl: old.acl.clone(),
        modified: old.modified,
        modified_nanos: old.modified_nanos,
        ..new.clone()
    };
    rest.elements.statistics.clone_from(&old.elements.statistics);
    rest.elements.comments.clone_from(&old.elements.comments);
    if rest == *old {
        return LockMode::Changes;
    }
    // Readers need not know new indexes and constraints.
    let (kept, elements) = (BTreeSet::from_iter(old.elements.oids()), &mut rest.elements);
    elements.indexes.retain(|it| kept.contains(&it.oid));
    elements.checks.retain(|it| kept.contains(&it.oid));
    elements.foreign_keys.retain(|it| kept.contains(&it.oid));
    (elements.job, rest.next_index_id) = (old.elements.job, old.next_index_id);
    rest.primary.partitioning.last_id = old.primary.partitioning.last_id;
    if rest == *old { LockMode::Writes } else { LockMode::All }
}

fn lock_for_change(old: &Descriptor, new: Option<&Descriptor>) -> LockMode {
    match (old, new) {
        (Descriptor::Table(old), Some(Descriptor::Table(new))) => table_lock(old, new),
        (Descriptor::Sequence(old), Some(Descriptor::Sequence(new)))
            if old.restarts == new.restarts =>
        {
            LockMode::Changes
        }
        _ if old.is_relation() => LockMode::All,
        _ => LockMode::Changes,
    }
}

impl Draft {
    /// Describes a written table whose locality does not fit its database, once applied to `base`.
    pub fn region_mismatch(&self, base: &CatalogData) -> Option<String> {
        let mut tables = self.written().filter_map(|descriptor| match descriptor {
            Descriptor::Table(table) => Some(table),
            _ => None,
        });
        let after = OnceCell::new();
        tables.find_map(|table| {
            let is_placed = table.elements.home.is_some() || table.is_regional_by_row();
            let after = is_placed
                .then(|| after.get_or_init(|| self.apply_to(base, base.record.next_id)))?;
            after.region_mismatch(table)
        })
    }

    /// Decodes the writes of a change.
    pub fn of(writes: &[(Key, Option<Bytes>)]) -> Result<Self> {
        let mut draft = Self::default();
        for (key, value) in writes {
            if let Some(id) = layout::parse_descriptor_key(key) {
                let descriptor = value.as_deref().map(Descriptor::decode).transpose()?;
                draft.descriptors.insert(id, (descriptor, value.as_ref().map_or(0, Bytes::len)));
            } else {
                draft.others.insert(key.clone(), value.clone());
            }
        }
        Ok(draft)
    }

    /// Creates the draft that writes `descriptors`, without encoding them. Their sizes count as 0.
    pub fn of_descriptors(descriptors: &[Descriptor]) -> Self {
        let descriptors = descriptors.iter().map(|it| (it.id(), (Some(it.clone()), 0))).collect();
        Self { descriptors, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.descriptors.is_empty() && self.others.is_empty() && self.unmerged.is_none()
    }

    /// Returns the size of the writes in bytes.
    pub fn bytes(&self) -> usize {
        let others =
            self.others.iter().map(|(key, it)| key.len() + it.as_ref().map_or(0, Bytes::len));
        others.chain(self.descriptors.values().map(|(_, bytes)| *bytes)).sum()
    }

    /// Merges the draft with the changes that `base` has to its descriptors; see `merge`.
    pub fn rebase(&mut self, base: &CatalogData) {
        for (id, origin) in std::mem::take(&mut self.origins) {
            let (published, mut conflicts) = (base.descriptor(id), false);
            match (self.descriptors.get_mut(&id).and_then(|(own, _)| own.as_mut()), &published) {
                (Some(own), Some(published)) => {
                    let known = own.references();
                    let all = Versions { origin: &origin, own: &*own, published };
                    *own = all.merge_descriptors(&mut conflicts);
                    let gained = &own.references() - &known;
                    conflicts |= gained.iter().any(|id| self.removes(*id))
                        || published.name() != origin.name() && self.has_namesake(published);
                }
                (None, Some(published)) => conflicts = !published.has_same_owner(&origin),
                (Some(_), None) => conflicts = self.descriptors.remove(&id).is_some(),
                (None, None) => {}
            }
            if conflicts {
                self.unmerged = Some(origin.name().map_or("", |(_, name)| name).to_owned());
            }
            self.origins.extend(published.map(|it| (id, it)));
        }
        for (id, _) in self.inherited.iter().filter(|(_, it)| it.were_revoked(base)) {
            if let Some((Some(relation), _)) = self.descriptors.get(id) {
                self.unmerged = Some(relation.name().map_or("", |(_, name)| name).to_owned());
            }
        }
        if let Some(name) = self.role_in_cycle(base).or_else(|| self.unmoved_sequence(base)) {
            self.unmerged = Some(name);
        }
    }

    fn removes(&self, id: u64) -> bool {
        self.descriptors.get(&id).is_some_and(|(it, _)| it.is_none())
    }

    fn has_namesake(&self, object: &Descriptor) -> bool {
        self.written().any(|it| it.id() != object.id() && it.name() == object.name())
    }

    /// Names a role that the memberships of the draft and of `base` make a member of itself.
    fn role_in_cycle(&self, base: &CatalogData) -> Option<String> {
        let written = Vec::from_iter(self.written().filter_map(|descriptor| match descriptor {
            Descriptor::Role(role) => Some(role),
            _ => None,
        }));
        if written.is_empty() {
            return None;
        }
        let mut roles = base.roles.clone();
        written.iter().for_each(|role| roles.insert(Arc::clone(role)));
        let found = written.into_iter().find(|role| {
            role.member_of.keys().any(|parent| roles.inherited(*parent).contains(&role.id))
        });
        found.map(|role| role.name.clone())
    }

    /// Names a sequence that a table has gained in `base` since the draft changed its owner.
    fn unmoved_sequence(&self, base: &CatalogData) -> Option<String> {
        let mut merged =
            base.sequences.values().filter_map(|it| match self.descriptors.get(&it.id) {
                None => Some(it),
                Some((Some(Descriptor::Sequence(own)), _)) => {
                    Some(own).filter(|own| own.owner == it.owner)
                }
                Some(_) => None,
            });
        let found = merged.find(|sequence| {
            let table = sequence.owner.and_then(|it| self.descriptors.get(&it.table));
            let Some((Some(Descriptor::Table(own)), _)) = table else { return false };
            let owner = sequence.acl().owner();
            own.acl.owner() != owner
                && base.table_by_id(own.id).is_some_and(|it| it.acl.owner() == owner)
        });
        found.map(|sequence| sequence.name.clone())
    }

    /// Records that a statement has changed the privileges of all relations that `base` has in a
    /// database, or in one of its schemas.
    pub fn record_listing(&mut self, database: u64, base: &CatalogData) {
        if let Some(published) = base.database_by_id(database) {
            let list = || Arc::new(ListedRelations::of(published, base));
            self.listed.entry(database).or_insert_with(list);
        }
    }

    /// Describes a relation of `base` that neither such a statement nor the draft's default
    /// privileges have reached.
    pub fn listing_conflict(&self, base: &CatalogData) -> Option<String> {
        let name = self.listed.iter().find_map(|(id, listed)| match self.descriptors.get(id) {
            Some((Some(Descriptor::Database(own)), _)) => listed.missed(own, base),
            _ => listed.missed(base.database_by_id(*id)?, base),
        })?;
        Some(format!("\"{name}\" was created meanwhile, with the previous default privileges"))
    }

    /// Adds later writes, which were computed from this draft on top of `base`.
    pub fn extend(&mut self, later: Self, base: &CatalogData) {
        let origins = later.descriptors.keys().filter_map(|id| Some((*id, base.descriptor(*id)?)));
        self.origins.extend(origins);
        let is_new = |id| !self.origins.contains_key(&id) && !self.descriptors.contains_key(&id);
        let new = later.written().filter(|it| is_new(it.id()));
        self.inherited.extend(new.filter_map(|it| Some((it.id(), InheritedGrants::of(it, base)?))));
        self.descriptors.extend(later.descriptors);
        self.others.extend(later.others);
    }

    fn changes(&self) -> impl Iterator<Item = (u64, Option<&Descriptor>)> {
        self.descriptors.iter().map(|(id, (descriptor, _))| (*id, descriptor.as_ref()))
    }

    /// Lists the descriptors that the draft writes.
    pub fn written(&self) -> impl Iterator<Item = &Descriptor> {
        self.changes().filter_map(|(_, descriptor)| descriptor)
    }

    /// Whether a written descriptor is new, or differs from the published one in its definition.
    pub fn redefines(&self, written: &Descriptor) -> bool {
        self.origins.get(&written.id()).is_none_or(|it| !written.has_same_definition(it))
    }

    /// Returns the tables and sequences that a node which lacks the draft would reach under names
    /// that have changed their meaning. `catalog` may be from before or after the commit.
    pub fn rebound_data(&self, catalog: &CatalogData) -> BTreeSet<u64> {
        let old = |id| self.origins.get(&id).cloned().or_else(|| catalog.descriptor(id));
        catalog.rebound_data(self.changes().filter_map(|(id, new)| Some((old(id)?, new))))
    }

    /// Lists the ids of the descriptors that the draft removes.
    pub fn removed(&self) -> impl Iterator<Item = u64> {
        self.changes().filter(|(_, descriptor)| descriptor.is_none()).map(|(id, _)| id)
    }

    /// Returns the locks that the draft needs on the objects of `base`: those that it changes, and
    /// the relations and types that it starts to depend on. If the cluster `merges` changes of
    /// access fields, those need none.
    pub fn needed_locks(&self, base: &CatalogData, merges: bool) -> BTreeMap<u64, LockMode> {
        let mut needed = BTreeMap::new();
        let mut need = |id: u64, mode: LockMode| {
            let known = needed.entry(id).or_insert(mode);
            *known = mode.max(*known);
        };
        for (id, new) in self.changes() {
            let old = base.descriptor(id);
            let is_access = |old: &Descriptor| {
                matches!(old, Descriptor::Role(_))
                    || new.is_some_and(|it| it.has_same_definition(old))
            };
            if merges && old.as_ref().is_some_and(is_access) {
                continue;
            }
            old.iter().for_each(|old| need(id, lock_for_change(old, new)));
            // The new query of a view may read other columns of the same tables.
            let kept = old.filter(|old| match (old, new) {
                (Descriptor::Table(old), Some(Descriptor::Table(new))) => {
                    old.view == new.view && old.policies() == new.policies()
                }
                _ => true,
            });
            let known = kept.as_ref().map(Descriptor::references).unwrap_or_default();
            for target in new.map(Descriptor::references).unwrap_or_default().difference(&known) {
                base.with_used_types([*target])
                    .into_iter()
                    .for_each(|it| need(it, LockMode::Changes));
                if base.descriptor(*target).is_some_and(|it| it.is_relation()) {
                    need(*target, LockMode::Changes);
                }
            }
            // The writers of a referenced table have to enforce the foreign key too.
            let Some(Descriptor::Table(new)) = new else { continue };
            let old_keys = base.table_by_id(id).map_or(&[][..], |it| &it.elements.foreign_keys);
            let new_keys = new.elements.foreign_keys.iter().filter(|key| !old_keys.contains(key));
            for key in new_keys.filter(|key| base.table_by_id(key.parent).is_some()) {
                need(key.parent, LockMode::Writes);
            }
        }
        needed
    }

    /// Returns `base` with the draft applied, and with `next_id` as its next free id.
    pub fn apply_to(&self, base: &CatalogData, next_id: u64) -> Arc<CatalogData> {
        let mut data = base.with_descriptors(self.descriptors.keys().copied(), self.written());
        data.record.next_id = next_id;
        Arc::new(data)
    }

    /// Describes the published change of an access field that [`Self::rebase`] could not merge.
    pub fn merge_conflict(&self) -> Option<String> {
        let name = self.unmerged.as_ref()?;
        Some(format!("the owner, privileges or attributes of \"{name}\" have changed meanwhile"))
    }

    /// Describes a change in `base` that the draft cannot be published after, if there is one.
    /// Locks prevent all but a [`Self::merge_conflict`] and these: a name was taken, or an object
    /// gained or lost a dependency.
    pub fn conflict_with(&self, base: &CatalogData) -> Option<String> {
        let names: BTreeSet<_> = self.written().filter_map(Descriptor::name).collect();
        let removed: BTreeSet<u64> = self.removed().collect();
        let describe = |it: &Descriptor| it.name().map_or("", |(_, name)| name).to_owned();
        for other in base.descriptors().filter(|it| !self.descriptors.contains_key(&it.id())) {
            if other.name().is_some_and(|name| names.contains(&name)) {
                return Some(format!("\"{}\" was created meanwhile", describe(&other)));
            }
            if !other.is_dropping() && !other.references().is_disjoint(&removed) {
                return Some(format!("\"{}\" now depends on a dropped object", describe(&other)));
            }
        }
        if let Some(conflict) = self.initial_schema_conflict(base) {
            return Some(conflict);
        }
        let exists = |id: &u64| {
            self.descriptors.contains_key(id)
                || base.descriptor(*id).is_some_and(|it| !it.is_dropping())
        };
        let orphan = self.written().find(|it| !it.references().iter().all(exists))?;
        Some(format!("an object that \"{}\" depends on was dropped meanwhile", describe(orphan)))
    }

    /// Like [`Self::conflict_with`], for the initial schemas, which have no descriptors.
    fn initial_schema_conflict(&self, base: &CatalogData) -> Option<String> {
        let merged = self.apply_to(base, 0);
        let databases = merged.descriptors().filter_map(|it| match it {
            Descriptor::Database(database) if database.state == DescState::Public => Some(database),
            _ => None,
        });
        let stored = merged.schemas.values().filter(|it| !it.is_initial());
        let stored: BTreeSet<_> = stored.map(|it| (it.database, it.name.as_str())).collect();
        for database in databases {
            let id = database.id;
            let Some(name) = database.initial_schema.name() else {
                let is_used = merged.tables(id).chain(merged.views(id)).any(|it| it.schema == id)
                    || merged.types(id).any(|it| it.schema == id)
                    || merged.sequences(id).any(|it| it.schema() == id);
                if is_used {
                    return Some("a schema was dropped while it got a new object".to_owned());
                }
                continue;
            };
            if stored.contains(&(id, name)) {
                return Some(format!("\"{name}\" was created meanwhile"));
            }
        }
        None
    }

    /// Returns the writes that make the draft the version after `base`.
    pub fn writes(&self, base: &CatalogData) -> Vec<(Key, Option<Bytes>)> {
        let mut writes = Vec::from_iter(self.others.clone());
        for (id, new) in self.changes() {
            let old = base.descriptor(id);
            let bytes = new.cloned().map(|mut new| {
                if old.as_ref().is_none_or(|old| old.modified() != new.modified()) {
                    new.set_modified(base.version() + 1);
                }
                new.encode()
            });
            if old.is_some() || bytes.is_some() {
                writes.push((layout::descriptor_key(id), bytes));
            }
        }
        writes
    }
}
