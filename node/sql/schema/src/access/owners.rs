//! The rules for changing the owner of an object.

use crdb_sql_catalog::acl::{CREATE, ObjectKind};
use crdb_sql_catalog::role::{ROOT_ROLE, RoleId};
use crdb_sql_catalog::{Need, Object, Rights, denied};
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::system_names::SYSTEM;
use crdb_value::{Result, SqlError, SqlState};

use super::edits::AccessEdits;

impl AccessEdits<'_> {
    /// Gives an object to `owner`. A table takes the sequences of its columns along, and a database
    /// its initial schema if that has the same owner.
    pub(super) fn set_owner(&mut self, object: Object, owner: RoleId) -> Result<()> {
        let (snapshot, info) = (self.snapshot, self.object(object)?);
        self.rights.check(&[Need::Owner(object)])?;
        if info.acl.owner() == owner {
            return Ok(());
        }
        self.rights.check(&[Need::Member(owner)])?;
        let mut objects = vec![object];
        match object {
            Object::Database(_) if info.name == SYSTEM => {
                return Err(denied("the owner of the database \"system\" cannot be changed"));
            }
            Object::Database(id) => {
                self.rights.check(&[Need::system(SystemPrivilege::CreateDb)])?;
                let schema = snapshot.schema_by_id(id);
                let follows = schema.is_some_and(|it| it.acl.owner() == info.acl.owner());
                objects.extend(follows.then_some(Object::Schema(id)));
            }
            Object::Schema(_) => {
                self.rights.check(&[Need::Privilege(Object::Database(info.database), CREATE)])?
            }
            Object::Relation(id) | Object::Type(id) => {
                if !self.rights.is_admin() {
                    let create = Need::Privilege(Object::Schema(info.schema), CREATE);
                    Rights::of(&snapshot.data(), owner).check(&[create])?;
                }
                let column = snapshot.sequence_by_id(id).and_then(|it| it.owner);
                let table = column.and_then(|it| snapshot.table_by_id(it.table));
                if let Some(table) = table.filter(|it| it.acl.owner() != owner) {
                    let message = format!("cannot change owner of sequence \"{}\"", info.name);
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .with_detail(format!("It is linked to table \"{}\".", table.name)));
                }
                let table = snapshot.table_by_id(id).into_iter();
                let sequences = table.flat_map(|it| snapshot.owned_sequences(it));
                let own = sequences.filter(|it| self.rights.is_member(it.acl().owner()));
                objects.extend(own.map(|it| Object::Relation(it.id)));
            }
        }
        objects.into_iter().try_for_each(|it| self.acl(it).map(|(acl, _)| acl.set_owner(owner)))
    }

    /// Gives `to` what `from` owns in the database `current`, and its other databases. Root keeps
    /// those, because it owns all that existed before there were users.
    pub(super) fn reassign_owned(&mut self, from: RoleId, to: RoleId, current: u64) -> Result<()> {
        self.rights.check(&[Need::connect(current), Need::Member(from), Need::Member(to)])?;
        let snapshot = self.snapshot;
        let others = snapshot
            .databases()
            .filter(|it| from != ROOT_ROLE && it.access.database.owner() == from);
        let others = others.flat_map(|it| [Object::Database(it.id), Object::Schema(it.id)]);
        let others = others.filter(|it| snapshot.object(*it).is_some());
        for object in snapshot.objects(current).chain(others) {
            let info = self.object(object)?;
            if info.acl.owner() == from && (info.kind, info.name) != (ObjectKind::Database, SYSTEM)
            {
                self.acl(object)?.0.set_owner(to);
            }
        }
        Ok(())
    }
}
