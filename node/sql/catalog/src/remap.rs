//! The mapping of descriptors to new ids, for a restore.
//!
//! Every descriptor and element is destructured without `..`, so a new field does not compile until
//! someone has decided whether it holds a reference.
//!
//! The ids of columns, indexes and partitions are local to their table and stay. So do the keys of
//! enum values. The key of a row therefore changes only in its table id.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_value::enums::FIRST_ENUM_OID;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType, TypeSpec};

use super::acl::{Acl, DatabaseAccess, DefaultGrant};
use super::comment::{TableComment, TablePart};
use super::elements::{Check, Elements, ForeignKey, IndexKeyPart, SecondaryIndex};
use super::enums::{EnumValue, TypeDesc};
use super::extension::{Extension, Extensions};
use super::partition::{Partition, Partitioning};
use super::policy::{Policy, RowSecurity};
use super::relation::primary_index_oid;
use super::role::{ManagedObject, RoleDesc, RoleId, is_predefined};
use super::sequence::{SequenceDesc, SequenceOwner};
use super::stored_partitions::{InheritedElement, PartitionOf};
use super::type_forms::{AttributeDesc, CompositeDesc, DeclaredType, DomainCheck, DomainDesc};
use super::view::{Reference, ViewDesc};
use super::{ColumnDesc, DatabaseDesc, Descriptor, IndexDesc, SchemaDesc, TableDesc, index_oid};
use crate::encoding::{remap_datum, take_datum};

/// The new id for each id in a set of descriptors.
#[derive(Clone, Debug, Default)]
pub struct IdMap {
    /// Databases, relations, enums and roles, and the OIDs of indexes, constraints and labels.
    pub objects: BTreeMap<u64, u64>,
    /// Schemas. An initial one has the id of its database, but need not map to an initial one.
    pub schemas: BTreeMap<u64, u64>,
    /// The role that gets all objects, without grants. With `None`, owners and grants are mapped.
    pub owner: Option<RoleId>,
}

impl Descriptor {
    /// Lists the OIDs that the descriptor's parts have taken from the counter of descriptor ids.
    pub fn part_oids(&self) -> Vec<u32> {
        match self {
            Self::Table(it) => {
                it.elements.oids().chain(it.policies().iter().map(|it| it.oid)).collect()
            }
            Self::Type(it) => {
                let checks = it.domain.iter().flat_map(|it| &it.checks).map(|it| it.oid);
                let relation = it.composite.iter().map(|it| it.relation_oid);
                it.values.iter().map(|value| value.oid).chain(checks).chain(relation).collect()
            }
            _ => Vec::new(),
        }
    }
}

fn dangling_error(id: u64) -> SqlError {
    let message = format!("the catalog of the backup refers to object {id}, which it lacks");
    SqlError::new(SqlState::DATA_CORRUPTED, message)
}

fn map_all<T>(items: Vec<T>, map: impl FnMut(T) -> Result<T>) -> Result<Vec<T>> {
    items.into_iter().map(map).collect()
}

impl IdMap {
    /// Returns a descriptor with all its ids mapped. A table must be settled. Fails for a reference
    /// that the map lacks.
    pub fn apply(&self, descriptor: &Descriptor) -> Result<Descriptor> {
        fn owned<T: Clone>(shared: &Arc<T>) -> T {
            T::clone(shared)
        }
        Ok(match descriptor {
            Descriptor::Database(it) => Descriptor::Database(self.database(owned(it))?.into()),
            Descriptor::Schema(it) => Descriptor::Schema(self.stored_schema(owned(it))?.into()),
            Descriptor::Table(it) => Descriptor::Table(self.table(owned(it))?.into()),
            Descriptor::Sequence(it) => Descriptor::Sequence(self.sequence(owned(it))?.into()),
            Descriptor::Type(it) => Descriptor::Type(self.enum_type(owned(it))?.into()),
            Descriptor::Role(it) => Descriptor::Role(self.role(owned(it))?.into()),
            Descriptor::Lock(_) | Descriptor::Reservation(_) => {
                return Err(SqlError::internal("only objects can be restored"));
            }
        })
    }

    pub fn id(&self, old: u64) -> Result<u64> {
        let predefined = is_predefined(old).then_some(old);
        predefined.or_else(|| self.objects.get(&old).copied()).ok_or_else(|| dangling_error(old))
    }

    fn schema(&self, old: u64) -> Result<u64> {
        self.schemas.get(&old).copied().ok_or_else(|| dangling_error(old))
    }

    fn oid(&self, old: u32) -> Result<u32> {
        u32::try_from(self.id(old.into())?)
            .map_err(|_| SqlError::new(SqlState::PROGRAM_LIMIT, "the cluster has run out of OIDs"))
    }

    /// Maps the OID of a built-in type, an enum, or an array of an enum.
    fn type_oid(&self, old: u32) -> Result<u32> {
        if old < FIRST_ENUM_OID { Ok(old) } else { Ok(self.oid(old & !1)? | old & 1) }
    }

    fn acl(&self, acl: &Acl) -> Result<Acl> {
        let Some(owner) = self.owner else { return acl.map_roles(|it| self.id(it)) };
        let mut owned = Acl::owned_by(owner);
        owned.audited = acl.audited;
        Ok(owned)
    }

    fn role(&self, role: RoleDesc) -> Result<RoleDesc> {
        let RoleDesc {
            id,
            ref member_of,
            name: _,
            can_login: _,
            verifier: _,
            valid_until: _,
            create_db: _,
            create_role: _,
            system: _,
            system_grantable: _,
            managed_by: _,
            managed_record: _,
            bypasses_row_security: _,
            connection_limit: _,
            audited: _,
            ref defaults,
            ref managed_objects,
        } = role;
        let member_of = member_of.iter().map(|(parent, admin)| Ok((self.id(*parent)?, *admin)));
        let member_of = member_of.collect::<Result<_>>()?;
        // The list may still have dropped objects.
        let managed = managed_objects.iter().filter_map(|it| {
            let ids = if it.path.len() == 2 { &self.schemas } else { &self.objects };
            Some(ManagedObject { id: *ids.get(&it.id)?, path: it.path.clone() })
        });
        let defaults = defaults.iter().filter_map(|(database, it)| match database {
            0 => Some((0, it.clone())),
            _ => Some((*self.objects.get(database)?, it.clone())),
        });
        let (managed_objects, defaults) = (managed.collect(), defaults.collect());
        Ok(RoleDesc { id: self.id(id)?, member_of, managed_objects, defaults, ..role })
    }

    fn database(&self, database: DatabaseDesc) -> Result<DatabaseDesc> {
        let DatabaseDesc {
            id,
            ref access,
            ref extensions,
            name: _,
            defaults: _,
            comments: _,
            initial_schema: _,
            regions: _,
            locale: _,
            state: _,
            modified: _,
            modified_nanos: _,
        } = database;
        let extensions = extensions.clone().map(|Extensions { installed }| Extensions {
            installed: installed.into_iter().map(|it| self.extension(it)).collect(),
        });
        Ok(DatabaseDesc { id: self.id(id)?, access: self.access(access)?, extensions, ..database })
    }

    fn extension(&self, extension: Extension) -> Extension {
        let Extension { schema, name: _, comment: _ } = extension;
        // The OIDs of `pg_catalog` and of an initial schema are constants.
        let stored = self.schemas.get(&schema.into()).and_then(|it| u32::try_from(*it).ok());
        Extension { schema: stored.unwrap_or(schema), ..extension }
    }

    fn access(&self, access: &DatabaseAccess) -> Result<DatabaseAccess> {
        if let Some(owner) = self.owner {
            return Ok(DatabaseAccess::owned_by(owner));
        }
        let DatabaseAccess { database, schema, default_grants } = access;
        let mut grants = Vec::new();
        for grant in default_grants.iter().copied() {
            let DefaultGrant { creator, grantee, scope, on_sequences: _, held: _ } = grant;
            let scope = match scope {
                None | Some(DefaultGrant::ALL_SCHEMAS) => scope,
                Some(schema) if self.schemas.contains_key(&schema) => Some(self.schema(schema)?),
                // The schema is temporary or dropped.
                Some(_) => continue,
            };
            let (creator, grantee) = (self.id(creator)?, self.id(grantee)?);
            grants.push(DefaultGrant { creator, grantee, scope, ..grant });
        }
        let (database, schema) = (self.acl(database)?, self.acl(schema)?);
        Ok(DatabaseAccess { database, schema, default_grants: grants })
    }

    fn stored_schema(&self, schema: SchemaDesc) -> Result<SchemaDesc> {
        let SchemaDesc { id, database, ref acl, name: _, comment: _ } = schema;
        let acl = self.owner.map_or_else(|| self.acl(acl), |it| Ok(Acl::of_new_schema(it)))?;
        Ok(SchemaDesc { id: self.schema(id)?, database: self.id(database)?, acl, ..schema })
    }

    fn enum_type(&self, ty: TypeDesc) -> Result<TypeDesc> {
        let TypeDesc {
            id,
            database,
            schema,
            name,
            values,
            acl,
            comment,
            is_region_type,
            domain,
            composite,
        } = ty;
        let value =
            |EnumValue { oid, label, key }| Ok(EnumValue { oid: self.oid(oid)?, label, key });
        Ok(TypeDesc {
            id: self.id(id)?,
            database: self.id(database)?,
            schema: self.schema(schema)?,
            values: map_all(values, value)?,
            acl: self.acl(&acl)?,
            name,
            comment,
            is_region_type,
            domain: domain.map(|it| self.domain(it)).transpose()?,
            composite: composite.map(|it| self.composite(it)).transpose()?,
        })
    }

    /// Maps the base type of a domain, or the type of an attribute.
    pub fn declared_type(&self, ty: DeclaredType) -> Result<DeclaredType> {
        Ok(DeclaredType { oid: self.type_oid(ty.oid)?, ..ty })
    }

    fn domain(&self, domain: DomainDesc) -> Result<DomainDesc> {
        let DomainDesc { base, not_null, default_sql, checks, named_types } = domain;
        Ok(DomainDesc {
            base: self.declared_type(base)?,
            checks: map_all(checks, |it| Ok(DomainCheck { oid: self.oid(it.oid)?, ..it }))?,
            named_types: map_all(named_types, |it| self.id(it))?,
            not_null,
            default_sql,
        })
    }

    fn composite(&self, composite: CompositeDesc) -> Result<CompositeDesc> {
        let CompositeDesc { relation_oid, attributes } = composite;
        let attributes =
            map_all(attributes, |it| Ok(AttributeDesc { ty: self.declared_type(it.ty)?, ..it }))?;
        Ok(CompositeDesc { relation_oid: self.oid(relation_oid)?, attributes })
    }

    fn sequence(&self, sequence: SequenceDesc) -> Result<SequenceDesc> {
        let SequenceDesc {
            id,
            database,
            owner,
            stored_acl: _,
            stored_schema: _,
            name: _,
            type_oid: _,
            start: _,
            increment: _,
            min: _,
            max: _,
            cache: _,
            cycle: _,
            first_start: _,
            first_increment: _,
            modified: _,
            comment: _,
            restarts: _,
        } = sequence;
        let (schema, acl) = (self.schema(sequence.schema())?, self.acl(sequence.acl())?);
        let owner = owner.map(|SequenceOwner { table, column }| {
            self.id(table).map(|table| SequenceOwner { table, column })
        });
        let (id, database, owner) = (self.id(id)?, self.id(database)?, owner.transpose()?);
        Ok(SequenceDesc { id, database, owner, ..sequence }.with_schema(schema).with_acl(&acl))
    }

    fn table(&self, table: TableDesc) -> Result<TableDesc> {
        let old_primary = index_oid(&table);
        let TableDesc {
            id,
            database,
            schema,
            columns,
            primary,
            elements,
            view,
            acl,
            on_commit,
            name,
            next_index_id,
            rewriting,
            state,
            modified,
            modified_nanos,
        } = table;
        let mut table = TableDesc {
            id: self.id(id)?,
            database: self.id(database)?,
            schema: self.schema(schema)?,
            columns: map_all(columns, |it| self.column(it))?,
            primary: primary_index(primary),
            elements: Elements::default(),
            view: view.map(|it| self.view(it)).transpose()?,
            acl: self.acl(&acl)?,
            on_commit,
            name,
            next_index_id,
            rewriting,
            state,
            modified,
            modified_nanos,
        };
        table.elements = self.elements(elements, (old_primary, index_oid(&table)))?;
        Ok(table)
    }

    fn column(&self, column: ColumnDesc) -> Result<ColumnDesc> {
        let ColumnDesc {
            spec: TypeSpec { ty, typmod, domain },
            ref sequences,
            ref missing,
            id: _,
            name: _,
            nullable: _,
            // Stored SQL has the names of enums and sequences, which a restore keeps.
            default: _,
            generated: _,
            hidden: _,
            identity: _,
            state: _,
            // All collations are built in.
            collation: _,
        } = column;
        let sequences = map_all(sequences.clone(), |it| self.id(it))?;
        let spec = TypeSpec { ty, typmod, domain: self.type_oid(domain)? };
        if ty.enum_type().is_none() {
            return Ok(ColumnDesc { spec, sequences, ..column });
        }
        let (oid, name) = (self.type_oid(ty.oid())?, ty.element().pg_name());
        let ty = match ty.element().is_row() {
            true => SqlType::of_composite(oid, Some(name)),
            false => SqlType::of_enum(oid, name),
        };
        // The fields of a composite value can have any other type.
        let oids = self
            .objects
            .iter()
            .filter_map(|(old, new)| Some((u32::try_from(*old).ok()?, u32::try_from(*new).ok()?)));
        let missing = missing.as_deref().map(|it| remap_datum(it, &oids.collect())).transpose()?;
        Ok(ColumnDesc { spec: TypeSpec { ty, ..spec }, sequences, missing, ..column })
    }

    /// Maps the elements of a table, given the old and the new OID of its primary index.
    fn elements(&self, elements: Elements, primary: (u32, u32)) -> Result<Elements> {
        let Elements {
            indexes,
            checks,
            foreign_keys,
            comments,
            job: None,
            rewrite: None,
            alteration: None,
            restarts_sequences: _,
            row_security,
            home,
            materialized,
            is_unpopulated,
            partition_key,
            partition_of,
            statistics,
            dropped_columns,
            last_dropped_column,
        } = elements
        else {
            return Err(SqlError::internal("a table with a schema change cannot get new ids"));
        };
        let check = |check: Check| {
            let Check { oid, name: _, validity: _, expression: _, columns: _ } = check;
            Ok(Check { oid: self.oid(oid)?, ..check })
        };
        let comment = |comment: TableComment| {
            let TableComment { id, part: _, text: _ } = comment;
            let id = match comment.part() {
                TablePart::Whole | TablePart::Column => id,
                TablePart::Index | TablePart::Constraint if id == primary.0 => primary.1,
                // The comment goes with a part that is not restored.
                TablePart::Index | TablePart::Constraint => self.oid(id).ok()?,
            };
            Some(TableComment { id, ..comment })
        };
        Ok(Elements {
            indexes: map_all(indexes, |it| self.index(it))?,
            checks: map_all(checks, check)?,
            foreign_keys: map_all(foreign_keys, |it| self.foreign_key(it))?,
            comments: comments.into_iter().filter_map(comment).collect(),
            statistics,
            dropped_columns,
            last_dropped_column,
            home,
            materialized: materialized.map(|it| self.view(*it).map(Box::new)).transpose()?,
            is_unpopulated,
            partition_key,
            partition_of: partition_of.map(|it| self.partition_of(*it, primary)).transpose()?,
            row_security: row_security.map(|it| self.row_security(it)).transpose()?,
            ..Elements::default()
        })
    }

    /// Maps the place of a partition, given the old and the new OID of its primary index.
    fn partition_of(&self, of: PartitionOf, primary: (u32, u32)) -> Result<Box<PartitionOf>> {
        let PartitionOf { table, columns, mut values, mut from, mut to, inherited, is_validating } =
            of;
        let table = self.id(table)?;
        let ends = from.iter_mut().chain(&mut to).filter_map(|it| it.value.as_mut());
        for value in values.iter_mut().chain(ends) {
            if let Datum::Enum(oid, _) = take_datum(&mut &value[..])? {
                *value = remap_datum(value, &BTreeMap::from([(oid, self.oid(oid)?)]))?;
            }
        }
        let inherited = inherited.into_iter().filter_map(|InheritedElement { own, parent }| {
            Some(match own == primary.0 {
                true => InheritedElement { own: primary.1, parent: primary_index_oid(table) },
                // The link goes with a part that is not restored.
                false => {
                    InheritedElement { own: self.oid(own).ok()?, parent: self.oid(parent).ok()? }
                }
            })
        });
        let inherited = inherited.collect();
        Ok(Box::new(PartitionOf { table, columns, values, from, to, inherited, is_validating }))
    }

    fn row_security(&self, security: RowSecurity) -> Result<RowSecurity> {
        let RowSecurity { is_enabled, is_forced, policies } = security;
        let policy = |Policy { oid, name, command, is_restrictive, roles, using, check }| {
            let (oid, roles) = (self.oid(oid)?, map_all(roles, |it| self.id(it))?);
            let [using, check] = [using, check].map(|it| it.map(|it| self.view(it)).transpose());
            Ok(Policy { oid, name, command, is_restrictive, roles, using: using?, check: check? })
        };
        Ok(RowSecurity { is_enabled, is_forced, policies: map_all(policies, policy)? })
    }

    fn index(&self, index: SecondaryIndex) -> Result<SecondaryIndex> {
        let SecondaryIndex {
            oid,
            ref key,
            id: _,
            name: _,
            state: _,
            unique: _,
            is_constraint: _,
            stored: _,
            predicate: _,
            subzone: _,
            backs_primary_key: _,
        } = index;
        let part = |part: IndexKeyPart| {
            let IndexKeyPart {
                type_oid,
                column: _,
                expression: _,
                descending: _,
                operator_class: _,
            } = part;
            Ok(IndexKeyPart { type_oid: self.type_oid(type_oid)?, ..part })
        };
        Ok(SecondaryIndex { oid: self.oid(oid)?, key: map_all(key.clone(), part)?, ..index })
    }

    fn foreign_key(&self, key: ForeignKey) -> Result<ForeignKey> {
        let ForeignKey {
            oid,
            parent,
            name: _,
            validity: _,
            columns: _,
            parent_columns: _,
            match_full: _,
            on_delete: _,
            on_update: _,
            deferrable: _,
            initially_deferred: _,
            infers_region: _,
        } = key;
        Ok(ForeignKey { oid: self.oid(oid)?, parent: self.id(parent)?, ..key })
    }

    fn view(&self, view: ViewDesc) -> Result<ViewDesc> {
        let ViewDesc {
            references,
            grouping_keys,
            query,
            names,
            outputs,
            is_postgresql,
            dialect_name,
            is_barrier,
            runs_as_invoker,
        } = view;
        let reference = |Reference { id, kind, columns, keys }| {
            Ok(Reference { id: self.id(id)?, kind, columns, keys })
        };
        Ok(ViewDesc {
            references: map_all(references, reference)?,
            grouping_keys: map_all(grouping_keys, |it| self.id(it))?,
            query,
            names,
            outputs,
            is_postgresql,
            dialect_name,
            is_barrier,
            runs_as_invoker,
        })
    }
}

/// Returns a primary index, none of whose fields refers to another object.
fn primary_index(index: IndexDesc) -> IndexDesc {
    let IndexDesc { id, name, key, partitioning } = index;
    let Partitioning { partitions, implicit_columns: _, prefixes: _, last_id: _, region_column: _ } =
        &partitioning;
    for partition in partitions {
        let Partition {
            id: _,
            name: _,
            parent: _,
            first_column: _,
            is_range: _,
            tuples: _,
            auto_constraints: _,
            ordinal: _,
            is_closed: _,
        } = partition;
    }
    IndexDesc { id, name, key, partitioning }
}

#[cfg(test)]
mod tests {
    use crdb_value::Datum;

    use super::*;
    use crate::acl::{ObjectKind, SELECT};
    use crate::encoding::encode_datum;
    use crate::role::ROOT_ROLE;
    use crate::{DescState, TableName};

    /// Returns a table with a reference of every kind. All its ids are above `base`, which is even.
    fn table(base: u32) -> Descriptor {
        let id = |offset: u32| u64::from(base + offset);
        let (name, shown) = ("t".to_owned(), String::new());
        let name = TableName { database: id(1), schema: id(2), name, shown };
        let ty = SqlType::of_enum(base + 4, "mood");
        let labels = Datum::array(ty, vec![Datum::Null, Datum::Enum(base + 4, [7].into())]);
        let column = ColumnDesc {
            sequences: vec![id(6)],
            missing: Some(encode_datum(&labels)),
            ..ColumnDesc::new(1, "c".to_owned(), TypeSpec::plain(ty.array_of().unwrap()))
        };
        let references = vec![Reference { id: id(7), ..Reference::default() }];
        let view = ViewDesc { references, grouping_keys: vec![id(7)], ..ViewDesc::default() };
        let mut table = TableDesc::of_view(id(3), &name, vec![column], view);
        table.state = DescState::Public;
        table.acl = Acl::owned_by(id(8));
        let grant = crdb_sqlfront::ast::GrantAction::Grant { with_option: false };
        table.acl.apply(ObjectKind::Table, (&[id(8)], id(9)), grant, SELECT).unwrap();
        let comment =
            |part: TablePart, id| TableComment { part: part.into(), id, text: "x".into() };
        let key = vec![IndexKeyPart { type_oid: base + 4, ..IndexKeyPart::default() }];
        table.elements = Elements {
            indexes: vec![SecondaryIndex { id: 2, oid: base + 10, key, ..Default::default() }],
            checks: vec![Check { oid: base + 11, ..Check::default() }],
            foreign_keys: vec![ForeignKey { oid: base + 12, parent: id(7), ..Default::default() }],
            comments: vec![
                comment(TablePart::Column, 1),
                comment(TablePart::Index, index_oid(&table)),
                comment(TablePart::Constraint, base + 11),
            ],
            ..Elements::default()
        };
        Descriptor::Table(Arc::new(table))
    }

    const OLD: u32 = FIRST_ENUM_OID + 100;
    const NEW: u32 = FIRST_ENUM_OID + 50_000;

    fn ids() -> IdMap {
        let pair = |offset: u32| (u64::from(OLD + offset), u64::from(NEW + offset));
        let objects = [1, 3, 4, 6, 7, 8, 9, 10, 11, 12].map(pair).into_iter();
        let objects = objects.chain([(3, 3), (ROOT_ROLE, ROOT_ROLE)]).collect();
        IdMap { objects, schemas: [pair(2)].into(), owner: None }
    }

    #[test]
    fn every_reference_of_a_table_is_mapped() {
        assert_eq!(ids().apply(&table(OLD)).unwrap().encode(), table(NEW).encode());
    }

    #[test]
    fn a_reference_that_the_map_lacks_is_an_error() {
        for offset in [1, 3, 4, 6, 7, 8, 9, 10, 11, 12] {
            let mut ids = ids();
            ids.objects.remove(&(OLD + offset).into());
            assert_eq!(ids.apply(&table(OLD)).unwrap_err().code, SqlState::DATA_CORRUPTED);
        }
    }

    #[test]
    fn a_new_owner_replaces_all_grants() {
        let mapped = IdMap { owner: Some(77), ..ids() }.apply(&table(OLD)).unwrap();
        assert!(matches!(mapped, Descriptor::Table(it) if it.acl == Acl::owned_by(77)));
    }
}
