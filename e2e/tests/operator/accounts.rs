//! The users and databases of the fake database, as the admin API describes them.

use std::collections::{BTreeMap, BTreeSet};

use crdb_proto::admin::{
    ApplyDatabaseRequest, ApplyDatabaseResponse, ApplyUserRequest, ApplyUserResponse,
    DropUserRequest, DropUserResponse, Grant, GrantTarget,
};
use tonic::Status;

/// A privilege that the fake database does not know.
pub(crate) const UNKNOWN_PRIVILEGE: &str = "FLY";

/// A SQL user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Account {
    pub(crate) verifier: String,
    pub(crate) managed_by: String,
    pub(crate) record: String,
    /// The roles as `role NAME`, and the privileges as `PRIVILEGE DATABASE/NAME`.
    pub(crate) rights: BTreeSet<String>,
}

/// The users, databases and tables.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    pub(crate) users: BTreeMap<String, Account>,
    /// The owner and dialect of each database.
    pub(crate) databases: BTreeMap<String, (String, String)>,
    pub(crate) tables: BTreeSet<String>,
    /// Every `ApplyUser` request so far.
    pub(crate) requests: Vec<ApplyUserRequest>,
}

fn rights(roles: &[String], grants: &[Grant]) -> Vec<String> {
    let privileges = grants.iter().flat_map(|grant| {
        grant.privileges.iter().map(|it| format!("{it} {}/{}", grant.database, grant.name))
    });
    roles.iter().map(|role| format!("role {role}")).chain(privileges).collect()
}

impl Accounts {
    pub(crate) fn apply_user(
        &mut self,
        request: &ApplyUserRequest,
    ) -> Result<ApplyUserResponse, Status> {
        self.requests.push(request.clone());
        let mut named = request.grants.iter().flat_map(|it| &it.privileges);
        if named.any(|privilege| privilege == UNKNOWN_PRIVILEGE) {
            return Err(Status::invalid_argument(format!("no privilege {UNKNOWN_PRIVILEGE}")));
        }
        let before = self.users.get(&request.name).cloned();
        if before.as_ref().is_some_and(|it| it.managed_by != request.managed_by && !request.adopt) {
            return Err(Status::already_exists("the user exists"));
        }
        let (grants, missing): (Vec<_>, Vec<_>) =
            request.grants.iter().cloned().partition(|grant| match grant.target() {
                GrantTarget::System => true,
                GrantTarget::Table => self.tables.contains(&grant.name),
                _ => self.databases.contains_key(&grant.database),
            });
        let user = self.users.entry(request.name.clone()).or_default();
        user.managed_by.clone_from(&request.managed_by);
        if let Some(verifier) = &request.verifier {
            user.verifier.clone_from(verifier);
        }
        if let Some(record) = &request.managed_record {
            user.record.clone_from(record);
        }
        for right in rights(&request.revoke_roles, &request.revokes) {
            user.rights.remove(&right);
        }
        user.rights.extend(rights(&request.grant_roles, &grants));
        let missing = missing.iter().map(|it| format!("no {}/{}", it.database, it.name)).collect();
        let managed_record = Some(user.record.clone());
        Ok(ApplyUserResponse { changed: before.as_ref() != Some(user), missing, managed_record })
    }

    pub(crate) fn drop_user(
        &mut self,
        request: &DropUserRequest,
    ) -> Result<DropUserResponse, Status> {
        if self.users.get(&request.name).is_none_or(|it| it.managed_by != request.managed_by) {
            return Ok(DropUserResponse { changed: false });
        }
        if self.databases.values().any(|(owner, _)| *owner == request.name) {
            return Err(Status::failed_precondition("the user owns a database"));
        }
        self.users.remove(&request.name);
        Ok(DropUserResponse { changed: true })
    }

    pub(crate) fn apply_database(
        &mut self,
        request: ApplyDatabaseRequest,
    ) -> ApplyDatabaseResponse {
        let before = self.databases.get(&request.name).cloned();
        let new = || ("root".to_owned(), String::new());
        let database = self.databases.entry(request.name).or_insert_with(new);
        let owner_exists = self.users.contains_key(&request.owner);
        let owner_missing = !owner_exists && !request.owner.is_empty();
        if owner_exists {
            database.0 = request.owner;
        }
        if !request.dialect.is_empty() {
            database.1 = request.dialect;
        }
        ApplyDatabaseResponse {
            changed: before.as_ref() != Some(database),
            owner_missing,
            has_regions: request.regions.is_some(),
            survival_problems: Vec::new(),
        }
    }
}
