//! Sets of roles and privileges, in which two ways of writing a grant compare as equal.

use std::collections::BTreeSet;

use crdb_api::v1alpha1::Grant;
use serde_json::{Deserializer, json};

/// The schema of a grant that names none.
const DEFAULT_SCHEMA: &str = "public";

/// A set of role memberships and privileges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    roles: BTreeSet<String>,
    /// Each privilege with its object, which is a grant without privileges.
    privileges: BTreeSet<(Grant, String)>,
}

impl Access {
    /// Collects the lists of a spec or a status.
    pub(crate) fn new(roles: &[String], grants: &[Grant]) -> Access {
        let privileges = grants.iter().flat_map(|grant| {
            let schema = grant.schema.as_deref().unwrap_or(DEFAULT_SCHEMA);
            let schema = grant.target.has_schema().then(|| schema.to_owned());
            let object = Grant { schema, privileges: Vec::new(), ..grant.clone() };
            grant.privileges.iter().map(move |privilege| (object.clone(), privilege.clone()))
        });
        Access { roles: roles.iter().cloned().collect(), privileges: privileges.collect() }
    }

    /// Returns the record that the database stores with a user. Backups hold it, so its form never
    /// changes: a JSON array of the roles and the grants.
    pub(crate) fn to_record(&self) -> String {
        let mut record = json!([self.roles(), self.grants()]);
        record.sort_all_objects();
        record.to_string()
    }

    /// Parses such a record. A user that never had one has an empty text, and a restore may have
    /// appended the record of its backup.
    pub(super) fn from_record(record: &str) -> serde_json::Result<Access> {
        let mut parts = Deserializer::from_str(record).into_iter::<(Vec<String>, Vec<Grant>)>();
        parts.try_fold(Access::default(), |all, part| {
            part.map(|(roles, grants)| all.union(&Access::new(&roles, &grants)))
        })
    }

    pub(super) fn union(&self, other: &Access) -> Access {
        Access {
            roles: &self.roles | &other.roles,
            privileges: &self.privileges | &other.privileges,
        }
    }

    pub(super) fn difference(&self, other: &Access) -> Access {
        Access {
            roles: &self.roles - &other.roles,
            privileges: &self.privileges - &other.privileges,
        }
    }

    /// Whether there is no role and no privilege.
    pub fn is_empty(&self) -> bool {
        self.roles.is_empty() && self.privileges.is_empty()
    }

    /// Returns the roles, sorted.
    pub fn roles(&self) -> Vec<String> {
        self.roles.iter().cloned().collect()
    }

    /// Returns one grant for each object, sorted.
    pub fn grants(&self) -> Vec<Grant> {
        let all: Vec<&(Grant, String)> = self.privileges.iter().collect();
        let by_object = all.chunk_by(|left, right| left.0 == right.0).filter_map(|chunk| {
            let privileges = chunk.iter().map(|(_, privilege)| privilege.clone()).collect();
            Some(Grant { privileges, ..chunk.first()?.0.clone() })
        });
        by_object.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appended_records_count_together() {
        let record = |role: &str| Access::new(&[role.to_owned()], &[]).to_record();
        let both = record("readers") + &record("admin");
        assert_eq!(Access::from_record(&both).unwrap().roles(), ["admin", "readers"]);
        assert!(Access::from_record("").unwrap().is_empty());
        assert!(Access::from_record(&(both + "[")).is_err());
    }
}
