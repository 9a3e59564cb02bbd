//! Reserved names: those of the objects that a running restore will publish.
//!
//! Invariant: no catalog version gives an object a reserved name, except the one that also removes
//! the reservation.

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_value::{Result, SqlError, SqlState};

use super::references::NameScope;
use super::reserved_names::{NameClass, Reservation, ReservedName};
use super::{CatalogData, Descriptor, Draft};

impl Descriptor {
    /// Returns the name that the object occupies. Relations and types share theirs.
    pub fn occupied_name(&self) -> Option<ReservedName> {
        let (scope, name) = self.name()?;
        let (class, parent) = match scope {
            NameScope::Databases => (NameClass::Database, 0),
            NameScope::Roles => (NameClass::Role, 0),
            NameScope::Schemas(database) => (NameClass::Schema, database),
            NameScope::Relations(schema) | NameScope::Types(schema) => (NameClass::Member, schema),
        };
        Some(ReservedName { class: class.into(), parent, name: name.to_owned() })
    }
}

impl CatalogData {
    /// Finds the reservation of a restore job.
    pub fn reservation_of(&self, job: i64) -> Option<&Reservation> {
        self.reservations.values().map(|it| &**it).find(|it| it.job == job)
    }

    /// Fails with 55006 if the writes of a change give an object a reserved name.
    pub fn check_writes_unreserved(&self, writes: &[(Key, Option<Bytes>)]) -> Result<()> {
        let is_removed = |id: &u64| writes.contains(&(layout::descriptor_key(*id), None));
        if self.reservations.keys().all(is_removed) {
            Ok(())
        } else {
            self.check_unreserved(&Draft::of(writes)?)
        }
    }

    /// Like [`Self::check_writes_unreserved`], for a draft.
    pub fn check_unreserved(&self, draft: &Draft) -> Result<()> {
        let is_kept = |it: &&std::sync::Arc<Reservation>| draft.removed().all(|id| id != it.id);
        for reservation in self.reservations.values().filter(is_kept) {
            let mut names = draft.written().filter_map(Descriptor::occupied_name);
            if let Some(taken) = names.find(|it| reservation.names.binary_search(it).is_ok()) {
                return Err(reserved_error(&taken.name, reservation.job));
            }
        }
        Ok(())
    }

    /// Fails with 55006 if a name is reserved.
    pub fn check_name_unreserved(&self, name: &ReservedName) -> Result<()> {
        match self.reservations.values().find(|it| it.names.binary_search(name).is_ok()) {
            Some(reservation) => Err(reserved_error(&name.name, reservation.job)),
            None => Ok(()),
        }
    }
}

fn reserved_error(name: &str, job: i64) -> SqlError {
    let message = format!("the name \"{name}\" is reserved by restore job {job}");
    SqlError::new(SqlState::OBJECT_IN_USE, message)
        .with_hint("Wait for the job to finish, or cancel it. SHOW JOBS has its progress.")
}
