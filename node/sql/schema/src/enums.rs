//! CREATE, ALTER and DROP TYPE. Each takes one catalog version, because no change of a type
//! changes the stored form of a value.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql_catalog::acl::{CREATE, ObjectKind};
use crdb_sql_catalog::enums::EnumValue;
use crdb_sql_catalog::{Access, CatalogData, Rights, TypeDesc, dependents_error, duplicate_type};
use crdb_sql_plan::analyze::{display_name, find_domain, new_name, undefined_type};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{self, LabelPlace, TypeAction, TypeStatement};
use crdb_value::enums::{FIRST_ENUM_OID, key_between};
use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::SchemaChanger;
use super::change::Change;
use super::table_edits::TableEdits;
use super::views::unless_missing;

/// The maximum size of a label, which is that of a name.
const LABEL_BYTES: usize = 63;

impl Change {
    /// Allocates the id of a new type, and the OID of its array type.
    pub fn take_type_id(&mut self) -> u64 {
        loop {
            let id = self.take_id();
            if id >= FIRST_ENUM_OID.into() && id.is_multiple_of(2) {
                self.take_id();
                return id;
            }
        }
    }

    pub(super) fn remove_type(&mut self, ty: &TypeDesc) {
        self.writes.push((layout::descriptor_key(ty.id), None));
    }

    pub(super) fn put_type(&mut self, ty: &TypeDesc) {
        self.writes.push((layout::descriptor_key(ty.id), Some(ty.encode_descriptor())));
    }
}

pub(super) fn check_label(label: &str) -> Result<()> {
    if label.len() <= LABEL_BYTES && !label.contains('\0') {
        return Ok(());
    }
    Err(SqlError::new(SqlState::INVALID_NAME, format!("invalid enum label \"{label}\""))
        .with_detail(format!("Labels must be {LABEL_BYTES} bytes or less.")))
}

fn position(ty: &TypeDesc, label: &str) -> Result<usize> {
    ty.position(label).ok_or_else(|| {
        let message = format!("\"{label}\" is not an existing enum label");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

fn duplicate_label(label: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("enum label \"{label}\" already exists"))
}

/// Whether a new type cannot have this name. In PostgreSQL every table is also a type.
fn is_taken(catalog: &CatalogData, schema: u64, name: &str) -> bool {
    let table = catalog.relation_id(schema, name).and_then(|id| catalog.table_by_id(id));
    catalog.resolve_type(schema, name).is_some() || table.is_some()
}

/// Fails in `postgresql15` for the name of a type that is also an alias, such as `string`. Without
/// a schema, it would mean the built-in type here and the user's type in PostgreSQL.
pub(super) fn check_not_alias(info: &SessionInfo, name: &str) -> Result<()> {
    match SqlType::from_name(name).filter(|it| it.pg_name() != name) {
        Some(ty) if info.env.dialect.rules().has_postgres_overloads => {
            Err(SqlError::unsupported(format!("naming a type \"{name}\""))
                .with_hint(format!("That is an alias of the type {ty}. Choose another name.")))
        }
        _ => Ok(()),
    }
}

impl SchemaChanger {
    /// Runs a statement about types, and returns the notices.
    pub async fn change_types(
        &self,
        info: &SessionInfo,
        statement: &TypeStatement,
    ) -> Result<Vec<String>> {
        match statement {
            TypeStatement::Create { .. } => {
                self.node.require_version(Version::MIGRATIONS, "enums").await?
            }
            TypeStatement::CreateDomain(_) => {
                self.node.require_version(Version::V0_2, "domains").await?
            }
            TypeStatement::CreateComposite(..) => {
                self.node.require_version(Version::V0_2, "composite types").await?
            }
            _ => {}
        }
        self.edit_schema(info, &|edits, rights| {
            let snapshot = edits.snapshot;
            let owned = |name, is_domain| {
                let ty = find_domain(&info.env.path, snapshot, (name, is_domain))?;
                ty.ok_or_else(|| undefined_type(name))?.check(rights, Access::Owner)
            };
            match statement {
                TypeStatement::Create { name, if_not_exists, labels } => {
                    self.create_type(edits, (info, rights), (name, *if_not_exists), |edits, ty| {
                        edits.add_labels(info, ty, labels)
                    })
                }
                TypeStatement::CreateDomain(create) => {
                    self.create_type(edits, (info, rights), (&create.name, false), |edits, ty| {
                        edits.new_domain(info, ty, create).map(|it| ty.domain = Some(it))
                    })
                }
                TypeStatement::CreateComposite(name, attributes) => {
                    self.create_type(edits, (info, rights), (name, false), |edits, ty| {
                        edits.new_composite(info, ty, attributes).map(|it| ty.composite = Some(it))
                    })
                }
                TypeStatement::Alter { name, action } => {
                    edits.alter_enum(info, owned(name, false)?, action)
                }
                TypeStatement::AlterDomain(name, action) => {
                    edits.alter_domain(info, owned(name, true)?, action)
                }
                TypeStatement::AlterAttributes(name, actions) => {
                    edits.alter_attributes(info, owned(name, false)?, actions)
                }
                TypeStatement::Drop { is_domain, names, if_exists, behavior } => {
                    let cascade = *behavior == ast::DropBehavior::Cascade;
                    edits.drop_types(info, rights, (names, *is_domain), *if_exists, cascade)
                }
            }
        })
        .await
    }

    /// Creates a type, which `define` completes.
    fn create_type(
        &self,
        edits: &mut TableEdits<'_>,
        (info, rights): (&SessionInfo, &Rights),
        (name, if_not_exists): (&ast::ObjectName, bool),
        define: impl FnOnce(&mut TableEdits<'_>, &mut TypeDesc) -> Result<()>,
    ) -> Result<()> {
        let snapshot = edits.snapshot;
        let name =
            new_name(info.analysis(), snapshot, name)?.check(rights, Access::Privilege(CREATE))?;
        if snapshot.is_temporary(name.schema) {
            return Err(SqlError::unsupported("temporary types"));
        }
        if is_taken(snapshot, name.schema, &name.name) {
            edits.notices.push(format!("type \"{}\" already exists, skipping", name.name));
            return if if_not_exists { Ok(()) } else { Err(duplicate_type(&name.name)) };
        }
        check_not_alias(info, &name.name)?;
        let owner = rights.role()?;
        let mut ty = TypeDesc {
            id: edits.change.take_type_id(),
            acl: self.new_acl(snapshot, name.schema, ObjectKind::Type, owner)?,
            database: name.database,
            schema: name.schema,
            name: name.name,
            ..TypeDesc::default()
        };
        define(edits, &mut ty)?;
        edits.change.put_type(&ty);
        Ok(())
    }
}

impl TableEdits<'_> {
    fn add_labels(
        &mut self,
        info: &SessionInfo,
        ty: &mut TypeDesc,
        labels: &[String],
    ) -> Result<()> {
        let mut seen = BTreeSet::new();
        for label in labels {
            if !seen.insert(label) {
                // PostgreSQL leaves this to the unique index of `pg_enum`.
                return Err(SqlError::new(
                    SqlState::UNIQUE_VIOLATION,
                    &duplicate_label(label).message,
                ));
            }
            let end = ty.values.len();
            self.add_value(info, ty, end, label)?;
        }
        Ok(())
    }

    fn add_value(
        &mut self,
        info: &SessionInfo,
        ty: &mut TypeDesc,
        at: usize,
        label: &str,
    ) -> Result<()> {
        check_label(label)?;
        let max = info.node.limits.enum_values;
        if ty.values.len() >= max {
            let message = format!("an enum can have at most {max} values");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        let key = |at: usize| ty.values.get(at).map(|it| it.key.as_slice());
        let key = key_between(at.checked_sub(1).and_then(key), key(at), label);
        let oid = u32::try_from(self.change.take_id()).unwrap_or(u32::MAX);
        ty.values.insert(at, EnumValue { oid, label: label.to_owned(), key });
        Ok(())
    }

    fn check_not_region_type(ty: &TypeDesc) -> Result<()> {
        if !ty.is_region_type {
            return Ok(());
        }
        let message =
            format!("type {} lists the regions of its database, and cannot be changed", ty.name);
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("Use ALTER DATABASE ... ADD REGION or DROP REGION."))
    }

    fn alter_enum(
        &mut self,
        info: &SessionInfo,
        old: &TypeDesc,
        action: &TypeAction,
    ) -> Result<()> {
        Self::check_not_region_type(old)?;
        let mut new = old.clone();
        match action {
            TypeAction::AddValue { .. } | TypeAction::RenameValue(..) if !old.is_enum() => {
                let message = format!("{} is not an enum", old.ty());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            TypeAction::AddValue { label, if_not_exists, .. } if old.position(label).is_some() => {
                let error = duplicate_label(label);
                self.notices.push(format!("{}, skipping", error.message));
                return if *if_not_exists { Ok(()) } else { Err(error) };
            }
            TypeAction::AddValue { label, place, .. } => {
                let at = match place {
                    LabelPlace::Last => old.values.len(),
                    LabelPlace::Before(other) => position(old, other)?,
                    LabelPlace::After(other) => position(old, other)? + 1,
                };
                self.add_value(info, &mut new, at, label)?;
            }
            TypeAction::RenameValue(from, to) => {
                check_label(to)?;
                let value = new.values.get_mut(position(old, from)?);
                if old.position(to).is_some() {
                    return Err(duplicate_label(to));
                }
                value.into_iter().for_each(|value| value.label.clone_from(to));
                self.refuse_unknown_labels(old)?;
                self.follow_labels(info, &new)?;
            }
            TypeAction::Rename(name) => {
                check_not_alias(info, &name.value)?;
                new.name.clone_from(&name.value);
                self.follow_moved_type(&new)?;
            }
        }
        self.change.put_type(&new);
        Ok(())
    }

    /// Adapts the tables of its database to the new name or schema of a type.
    pub(super) fn follow_moved_type(&mut self, new: &TypeDesc) -> Result<()> {
        Self::check_not_region_type(new)?;
        if is_taken(self.snapshot, new.schema, &new.name) {
            return Err(duplicate_type(&new.name));
        }
        self.follow_column_types(new);
        let names = [self.snapshot.schema_name(new.schema).to_owned(), new.name.clone()];
        self.follow_type_names(new.database, &|ty| (ty.id == new.id).then(|| names.clone()))
    }

    fn drop_types(
        &mut self,
        info: &SessionInfo,
        rights: &Rights,
        (names, is_domain): (&[ast::ObjectName], bool),
        if_exists: bool,
        cascade: bool,
    ) -> Result<()> {
        let (mut seen, mut types) = (BTreeSet::new(), Vec::new());
        for name in names {
            match unless_missing(
                find_domain(&info.env.path, self.snapshot, (name, is_domain)),
                if_exists,
            )?
            .flatten()
            {
                Some(ty) if seen.insert(ty.id()) => types.push(ty.check(rights, Access::Drop)?),
                Some(_) => {}
                None if if_exists => {
                    let name = display_name(name);
                    self.notices.push(format!("type \"{name}\" does not exist, skipping"));
                }
                None => return Err(undefined_type(name)),
            }
        }
        self.drop_together(&types, cascade)
    }

    /// Drops types, which may use each other. With `cascade`, also drops the domains over them.
    pub(super) fn drop_together(&mut self, types: &[&TypeDesc], cascade: bool) -> Result<()> {
        let snapshot = self.snapshot;
        let mut all = BTreeMap::from_iter(types.iter().map(|it| (it.id, *it)));
        for derived in
            types.iter().filter(|_| cascade).flat_map(|it| snapshot.with_derived_domains(it))
        {
            if all.insert(derived.id, derived).is_none() {
                self.notices.push(format!("drop cascades to type {}", derived.ty()));
            }
        }
        for ty in all.values() {
            let mut staying = snapshot.types(ty.database).filter(|it| !all.contains_key(&it.id));
            let Some(user) = staying.find(|it| it.used_types().any(|id| id == ty.id)) else {
                continue;
            };
            let object = format!("type {}", ty.ty());
            let line = format!("type {} depends on {object}", user.ty());
            return Err(match cascade {
                true => SqlError::unsupported("this cascade from a type")
                    .with_detail(line)
                    .with_hint("Change or drop it first."),
                false => dependents_error(&object, &[line]),
            });
        }
        all.values().try_for_each(|ty| self.drop_type(ty, cascade))
    }

    /// Drops one type. Without `cascade`, fails if a table or view that stays uses it.
    fn drop_type(&mut self, ty: &TypeDesc, cascade: bool) -> Result<()> {
        if self.snapshot.regions(ty.database).is_some() {
            Self::check_not_region_type(ty)?;
        }
        let object = format!("type {}", ty.ty());
        // A materialized view that goes with the type must not count as a table that stays.
        if cascade {
            self.drop_views_of(ty.id, &object, true)?;
        }
        self.drop_uses_in_tables(ty, &object, cascade)?;
        self.drop_views_of(ty.id, &object, cascade)?;
        self.change.remove_type(ty);
        Ok(())
    }
}
