//! The handle that name resolution returns.
//!
//! Invariant: a name from a statement is resolved once, and yields a descriptor only through a
//! privilege check on that descriptor's id. Lookups by id serve jobs, and the objects that depend
//! on a checked one.

use std::sync::Arc;

use crdb_value::{Result, SqlType};

use super::acl::Mask;
use super::plan_needs::{PlanNeeds, RunAs};
use super::rights::{Need, Object, Rights};
use super::{CatalogData, ColumnDesc, DescState, SequenceDesc, TableDesc};

/// The kind of access that a statement needs to an object that it names.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// At least one of these privileges.
    Privilege(Mask),
    /// This privilege on a table, or on any of its columns.
    AnyColumn(Mask),
    /// SELECT on a whole table, of which no policy hides a row.
    AllRows,
    /// Ownership, or any privilege.
    Visible,
    /// Like `Visible`, unless the user meets this need on the cluster.
    VisibleOr(Need),
    Owner,
    /// Ownership of a relation or type, or of its schema.
    Drop,
    /// See [`Need::Replace`].
    Replace,
    /// The right to drop the type with this id, for a table with a column of it.
    DropOfType(u64),
}

/// An object whose name has been resolved, but whose privileges have not been checked.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Resolved<T> {
    object: Object,
    value: T,
}

/// A table or view before the privilege check.
pub type ResolvedTable<'a> = Resolved<&'a Arc<TableDesc>>;

impl<T> Resolved<T> {
    /// Guards `value` with the privileges on `object`.
    pub fn new(object: Object, value: T) -> Self {
        Self { object, value }
    }

    pub fn object(&self) -> Object {
        self.object
    }

    pub fn id(&self) -> u64 {
        let (Object::Database(id) | Object::Schema(id) | Object::Relation(id) | Object::Type(id)) =
            self.object;
        id
    }

    /// Returns the object, or fails with 42501.
    pub fn check(self, rights: &Rights, access: Access) -> Result<T> {
        let need = match access {
            Access::Privilege(mask) => Need::Privilege(self.object, mask),
            Access::AnyColumn(mask) if !rights.is_admin() => {
                rights.check(&[Need::Reachable(self.id())])?;
                return rights.check_columns(self.id(), mask, &[].into()).map(|()| self.value);
            }
            Access::AnyColumn(mask) => Need::Privilege(self.object, mask),
            Access::AllRows => Need::AllRows(self.id()),
            Access::VisibleOr(need) if rights.allows(need) => need,
            Access::Visible | Access::VisibleOr(_) => Need::Visible(self.object),
            Access::Owner => Need::Owner(self.object),
            Access::Drop => Need::Drop(self.id()),
            Access::Replace => Need::Replace(self.id()),
            Access::DropOfType(id) => Need::Drop(id),
        };
        rights.check(&[need]).map(|()| self.value)
    }

    /// Returns a relation for a plan, each execution of which checks `needs`. They get `privilege`
    /// on any column, unless that is 0.
    pub fn require(self, needs: &mut PlanNeeds, run_as: RunAs, privilege: Mask) -> T {
        if privilege != 0 {
            needs.add_relation((run_as, self.id(), privilege), []);
        }
        self.value
    }
}

/// The parts of a definition that decide how a statement goes on. `pg_catalog` shows them to all.
impl<'a> ResolvedTable<'a> {
    pub fn of(table: &'a Arc<TableDesc>) -> Self {
        Self::new(Object::Relation(table.id), table)
    }

    pub fn name(&self) -> &'a str {
        &self.value.name
    }

    pub fn is_view(&self) -> bool {
        self.value.is_view()
    }

    pub fn is_materialized(&self) -> bool {
        self.value.is_materialized()
    }

    pub fn is_partitioned_table(&self) -> bool {
        self.value.is_partitioned_table()
    }

    /// See [`TableDesc::refuse_materialized`].
    pub fn refuse_materialized(&self, verb: &str) -> Result<()> {
        self.value.refuse_materialized(verb)
    }

    pub fn is_offline(&self) -> bool {
        self.value.state == DescState::Offline
    }

    pub fn is_emptied_at_commit(&self) -> bool {
        self.value.on_commit == super::OnCommit::DeleteRows
    }

    pub fn columns(&self) -> &'a [ColumnDesc] {
        &self.value.columns
    }

    /// Lists the types of the columns of the stored key.
    pub fn key_types(&self) -> Vec<SqlType> {
        let key = self.value.primary.key.iter();
        key.filter_map(|part| self.columns().get(part.column)).map(|it| it.spec.ty).collect()
    }
}

impl CatalogData {
    /// Finds a table or view by schema and name, unless it is being dropped.
    pub fn table(&self, schema: u64, name: &str) -> Option<ResolvedTable<'_>> {
        let table = self.table_by_id(self.relation_id(schema, name)?);
        table.filter(|it| it.state != DescState::Dropping).map(ResolvedTable::of)
    }

    /// Finds a sequence by schema and name.
    pub fn sequence(&self, schema: u64, name: &str) -> Option<Resolved<&Arc<SequenceDesc>>> {
        let sequence = self.sequence_by_id(self.relation_id(schema, name)?)?;
        Some(Resolved::new(Object::Relation(sequence.id), sequence))
    }
}
