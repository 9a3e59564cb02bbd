//! The place of each restored object in the target's catalog: a new id, or an *adopted* object that
//! the target already has under its name.
//!
//! | scope | adopts |
//! |---|---|
//! | cluster | roles and empty databases |
//! | databases | nothing |
//! | tables | the database, schemas, and enums that have all the values |
//!
//! With the option `grants`, the last two also adopt the roles that their objects name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_sql_catalog::acl::ObjectKind;
use crdb_sql_catalog::role::{PUBLIC_ROLE, ROOT_ROLE, RoleId};
use crdb_sql_catalog::type_forms::{CompositeDesc, DeclaredType, DomainDesc};
use crdb_sql_catalog::{CatalogData, Descriptor, IdMap, TypeDesc};
use crdb_sql_schema::Change;
use crdb_value::{Result, SqlError, SqlState};

use super::rename::rename_restored;
use super::select::{Selection, is_permanent, place_of};
use super::spec::{RestoreSpec, RestoreTargets};

/// The objects of a restore under their new ids.
pub(super) struct Assignment {
    pub(super) ids: IdMap,
    /// Each descriptor to write, after its form in the backup, in the order of their old ids.
    pub(super) objects: Vec<(Descriptor, Descriptor)>,
    /// The objects of the target that the restore relies on, by id.
    pub(super) adopted: BTreeMap<u64, Descriptor>,
}

/// The state of [`assign`].
struct Assigner<'a> {
    source: &'a CatalogData,
    target: &'a CatalogData,
    change: &'a mut Change,
    ids: IdMap,
    adopted: BTreeMap<u64, Descriptor>,
    /// The descriptors to write, under their old ids.
    written: Vec<Descriptor>,
    /// The schemas that a restore of tables creates, by database and name.
    new_schemas: BTreeMap<(u64, &'a str), u64>,
}

/// Gives the selected objects their ids, which it takes from `change`. Unless their grants are
/// restored, they belong to `user`. Fails if one of their names is taken.
pub(super) fn assign(
    (source, selection): (&CatalogData, &Selection),
    (target, change): (&CatalogData, &mut Change),
    spec: &RestoreSpec,
    user: RoleId,
) -> Result<Assignment> {
    let is_cluster = matches!(spec.targets, RestoreTargets::Cluster);
    if is_cluster {
        check_empty(target)?;
    }
    let keeps_grants = is_cluster || spec.options.grants;
    let mut assigner = Assigner {
        source,
        target,
        change,
        ids: IdMap { owner: (!keeps_grants).then_some(user), ..IdMap::default() },
        adopted: BTreeMap::new(),
        written: Vec::new(),
        new_schemas: BTreeMap::new(),
    };
    for object in selection.objects.values() {
        let existing = match spec.targets {
            RestoreTargets::Cluster => assigner.namesake(object),
            RestoreTargets::Databases(_) => None,
            RestoreTargets::Tables { .. } => {
                let schema = assigner.find_schema(object, spec.options.into_db.as_deref())?;
                assigner.existing_type(object, schema)?
            }
        };
        assigner.add(object, existing);
    }
    assigner.keep_order_of_keys();
    if spec.options.grants {
        assigner.adopt_grantees()?;
    } else if !keeps_grants {
        // A policy that lost a role could hide fewer rows from it.
        let tables = assigner
            .written
            .iter()
            .filter_map(|it| if let Descriptor::Table(it) = it { Some(it) } else { None });
        let roles = tables.flat_map(|it| it.policies()).flat_map(|it| it.roles.iter().copied());
        assigner
            .adopt_roles(roles.collect())
            .map_err(|error| error.with_hint("Policies name these roles. Create them first."))?;
    }
    let Assigner { ids, adopted, written, .. } = assigner;
    let mut objects = Vec::new();
    for old in written {
        let mut new = ids.apply(&old)?;
        if let (Descriptor::Database(it), Some(name)) = (&mut new, &spec.options.new_db_name) {
            Arc::make_mut(it).name.clone_from(name);
        }
        if !keeps_grants {
            grant_defaults(target, &mut new);
        }
        objects.push((old, new));
    }
    if let Some(name) = &spec.options.new_table_name {
        rename_restored(target, objects.iter_mut().map(|(_, new)| new).collect(), name)?;
    }
    let assignment = Assignment { ids, objects, adopted };
    assignment.check_names(target)?;
    Ok(assignment)
}

/// Fails if a cluster has a permanent object other than a role or a database.
fn check_empty(target: &CatalogData) -> Result<()> {
    let is_container =
        |it: &Descriptor| matches!(it, Descriptor::Role(_) | Descriptor::Database(_));
    let found = target.descriptors().filter(|it| !is_container(it) && is_permanent(target, it));
    let Some(name) = found.min_by_key(Descriptor::id).and_then(|it| it.occupied_name()) else {
        return Ok(());
    };
    let message = format!(
        "a cluster restore needs a cluster without user data, but \"{}\" exists",
        name.name
    );
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
        .with_hint("Restore into a new cluster, or use RESTORE DATABASE or RESTORE TABLE."))
}

/// Gives a relation in an existing database the default privileges that a new one would get.
pub(super) fn grant_defaults(target: &CatalogData, object: &mut Descriptor) {
    let Some(place) = place_of(object) else { return };
    let Some(database) = target.database_by_id(place.0) else { return };
    let acl = |kind, owner| database.access.new_acl(place, kind, owner);
    match object {
        Descriptor::Table(it) => {
            let table = Arc::make_mut(it);
            let mut acl = acl(ObjectKind::Table, table.acl.owner());
            acl.audited = table.acl.audited;
            table.acl = acl;
        }
        Descriptor::Sequence(it) => {
            *it = Arc::new((**it).clone().with_acl(&acl(ObjectKind::Sequence, it.acl().owner())));
        }
        _ => {}
    }
}

/// Whether every value of `restored` has the same label and key in `existing`, and both have the
/// same parts and constraints. `map` gives the parts of `restored` their types in the target.
pub(super) fn has_values(
    existing: &TypeDesc,
    restored: &TypeDesc,
    map: impl Fn(DeclaredType) -> Option<DeclaredType>,
) -> bool {
    let form = |ty: &TypeDesc| {
        let checks =
            |it: &DomainDesc| Vec::from_iter(it.checks.iter().map(|it| it.expression.clone()));
        let names =
            |it: &CompositeDesc| Vec::from_iter(it.attributes.iter().map(|it| it.name.clone()));
        (ty.domain.as_ref().map(|it| (it.not_null, checks(it))), ty.composite.as_ref().map(names))
    };
    if form(existing) != form(restored)
        || existing.part_types().map(Some).ne(restored.part_types().map(map))
    {
        return false;
    }
    let keys: BTreeMap<_, _> = existing.values.iter().map(|it| (&it.label, &it.key)).collect();
    restored.values.iter().all(|it| keys.get(&it.label) == Some(&&it.key))
}

impl<'a> Assigner<'a> {
    /// Finds the target's role or database with the name of `object`.
    fn namesake(&self, object: &Descriptor) -> Option<Descriptor> {
        let roles = &self.target.roles;
        match object {
            Descriptor::Role(it) if it.id == PUBLIC_ROLE => {
                roles.by_id(PUBLIC_ROLE).cloned().map(Descriptor::Role)
            }
            Descriptor::Role(it) => roles.find(&it.name).cloned().map(Descriptor::Role),
            Descriptor::Database(it) => {
                self.target.database(&it.name).cloned().map(Descriptor::Database)
            }
            _ => None,
        }
    }

    /// Adopts the roles that have grants on the written objects, or defaults in their databases.
    fn adopt_grantees(&mut self) -> Result<()> {
        let mut named = BTreeSet::from_iter(self.written.iter().flat_map(Descriptor::roles));
        let databases = self.written.iter().filter(|it| matches!(it, Descriptor::Database(_)));
        let databases = Vec::from_iter(databases.map(Descriptor::id));
        for object in self.source.descriptors() {
            let Descriptor::Role(role) = object else { continue };
            let role = role.within(&databases);
            if !role.defaults.is_empty() {
                named.insert(role.id);
                self.written.push(Descriptor::Role(role.into()));
            }
        }
        self.adopt_roles(named)
    }

    /// Maps the roles that the written objects name to those of the same names in the target.
    fn adopt_roles(&mut self, named: BTreeSet<RoleId>) -> Result<()> {
        let mut missing = BTreeSet::new();
        for id in named {
            let role = self.source.roles.by_id(id).ok_or_else(|| {
                let message = "the backup does not have the names of its roles";
                SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_hint(
                    "Before release 0.2, only backups of a cluster had them. Restore without the \
                     option grants.",
                )
            })?;
            if let Some(Descriptor::Role(own)) = self.namesake(&Descriptor::Role(Arc::clone(role)))
            {
                self.ids.objects.insert(id, own.id);
                self.adopted.insert(own.id, Descriptor::Role(own.name_only().into()));
            } else {
                missing.insert(format!("\"{}\"", role.name));
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let missing = Vec::from_iter(missing).join(", ");
        let message =
            format!("the backup's grants or policies need roles that do not exist: {missing}");
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            .with_hint("Create them first, or restore without the option grants."))
    }

    /// Maps the database and the schema of a relation or type, and returns the schema's new id.
    fn find_schema(&mut self, object: &Descriptor, into_db: Option<&str>) -> Result<u64> {
        let (source, target) = (self.source, self.target);
        let old = place_of(object).and_then(|(database, schema)| {
            source.database_by_id(database).zip(source.schema_by_id(schema))
        });
        let (old_database, schema) =
            old.ok_or_else(|| SqlError::internal("an object has no schema"))?;
        let name = into_db.unwrap_or(&old_database.name);
        let database = target.database(name).filter(|it| it.id != crdb_zoneconfig::SYSTEM_DATABASE);
        let database = database.ok_or_else(|| {
            let message = format!("database \"{name}\" does not exist, or cannot hold tables");
            SqlError::new(SqlState::INVALID_CATALOG_NAME, message)
                .with_hint("Create it first, or name another one with the option into_db.")
        })?;
        self.ids.objects.insert(old_database.id, database.id);
        self.adopted.insert(database.id, Descriptor::Database(Arc::clone(database)));
        let id = match target.schema(database.id, &schema.name) {
            Some(found) => {
                self.adopted
                    .entry(found.id)
                    .or_insert_with(|| Descriptor::Schema(Arc::clone(found)));
                found.id
            }
            None => *self.new_schemas.entry((database.id, &schema.name)).or_insert_with(|| {
                self.written.push(Descriptor::Schema(Arc::clone(schema)));
                self.change.take_id()
            }),
        };
        self.ids.schemas.insert(schema.id, id);
        Ok(id)
    }

    /// Finds the type in a schema of the target that can stand in for `object`.
    fn existing_type(&self, object: &Descriptor, schema: u64) -> Result<Option<Descriptor>> {
        let Descriptor::Type(restored) = object else { return Ok(None) };
        let existing = self.target.resolve_type(schema, &restored.name);
        let Some(existing) = existing.and_then(|it| self.target.type_by_id(it.id())) else {
            return Ok(None);
        };
        if has_values(existing, restored, |it| self.ids.declared_type(it).ok()) {
            return Ok(Some(Descriptor::Type(Arc::clone(existing))));
        }
        let message = format!(
            "type \"{}\" already exists, and does not store its values as in the backup",
            restored.name
        );
        Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message)
            .with_hint("Restore into another database with the option into_db."))
    }

    /// Gives the foreign keys their new OIDs in the order of the old ones, which is that of their
    /// actions.
    fn keep_order_of_keys(&mut self) {
        let keys = self.written.iter().flat_map(|object| match object {
            Descriptor::Table(table) => table.elements.foreign_keys.as_slice(),
            _ => &[],
        });
        let old: BTreeSet<u64> = keys.map(|key| key.oid.into()).collect();
        let new: BTreeSet<u64> =
            old.iter().filter_map(|it| self.ids.objects.get(it).copied()).collect();
        self.ids.objects.extend(old.into_iter().zip(new));
    }

    /// Maps an object to `existing`, or to a new id.
    fn add(&mut self, object: &Descriptor, existing: Option<Descriptor>) {
        let id = match (&existing, object) {
            (Some(existing), _) => existing.id(),
            (None, Descriptor::Type(_)) => self.change.take_type_id(),
            (None, _) => self.change.take_id(),
        };
        self.ids.objects.insert(object.id(), id);
        if matches!(object, Descriptor::Database(_) | Descriptor::Schema(_)) {
            self.ids.schemas.insert(object.id(), id);
        }
        // Adopted roles and databases are merged with those of the backup.
        if !matches!(existing, Some(Descriptor::Type(_))) {
            for oid in object.part_oids() {
                self.ids.objects.insert(oid.into(), self.change.take_id());
            }
            self.written.push(object.clone());
        }
        self.adopted.extend(existing.map(|it| (id, it)));
    }
}

impl Assignment {
    /// Lists the objects that the target does not have yet.
    pub(super) fn new_objects(&self) -> impl Iterator<Item = &Descriptor> {
        self.objects.iter().map(|(_, new)| new).filter(|it| !self.adopted.contains_key(&it.id()))
    }

    /// Lists a warning for each view of another user that will run as the restoring one.
    pub(super) fn view_warnings(&self, source: &CatalogData, target: &CatalogData) -> Vec<String> {
        let Some(user) = self.ids.owner.map(|it| target.roles.name(it)) else { return Vec::new() };
        let warning = |(old, _): &(Descriptor, Descriptor)| {
            let Descriptor::Table(view) = old else { return None };
            let owner = view.acl.owner();
            let gains_rights = owner != ROOT_ROLE && source.roles.name(owner) != user;
            (gains_rights && !view.query()?.runs_as_invoker).then(|| {
                format!(
                    "{} \"{}\" had another owner, and now reads with the rights of \"{user}\": \
                     check its query, or give it back with ALTER {} ... OWNER TO",
                    view.noun(),
                    view.name,
                    view.noun().to_uppercase()
                )
            })
        };
        self.objects.iter().filter_map(warning).collect()
    }

    fn check_names(&self, target: &CatalogData) -> Result<()> {
        let mut taken: BTreeSet<_> =
            target.descriptors().filter_map(|it| it.occupied_name()).collect();
        for object in self.new_objects() {
            let Some(name) = object.occupied_name() else { continue };
            target.check_name_unreserved(&name)?;
            if taken.insert(name.clone()) {
                continue;
            }
            let (code, kind, option) = match object {
                Descriptor::Database(_) => {
                    (SqlState::DUPLICATE_DATABASE, "database", "new_db_name")
                }
                Descriptor::Type(_) => (SqlState::DUPLICATE_OBJECT, "type", "into_db"),
                _ => (SqlState::DUPLICATE_TABLE, "relation", "into_db or new_table_name"),
            };
            return Err(SqlError::new(code, format!("{kind} \"{}\" already exists", name.name))
                .with_hint(format!("Drop or rename it first, or use the option {option}.")));
        }
        Ok(())
    }
}
