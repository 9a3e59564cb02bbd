//! The admin calls that apply and drop a SQL user. They carry names as fields, and of a password
//! only its SCRAM verifier.

use crdb_api::keys;
use crdb_api::v1alpha1::{CrdbCluster, CrdbUser, Grant, GrantTarget};
use crdb_auth::Verifier;
use crdb_operator_core::user::{
    Access, AccessCall, Applied, Change, Credential, Login, Problem, Reason,
};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{self, ApplyUserRequest, ApplyUserResponse, DropUserRequest};
use kube::ResourceExt as _;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::admin::{describe_status, is_refusal};
use crate::cluster::{Context, access};

/// A connection to a cluster, for the calls about one user.
pub(super) struct UserAdmin<'a> {
    client: AdminClient<Channel>,
    user: &'a CrdbUser,
}

impl<'a> UserAdmin<'a> {
    pub(super) async fn connect(
        ctx: &Context,
        cluster: &CrdbCluster,
        user: &'a CrdbUser,
    ) -> Result<UserAdmin<'a>, String> {
        // Boxed: the future is large.
        let client = Box::pin(access::admin_client(ctx, cluster)).await;
        Ok(UserAdmin { client: client.map_err(|error| error.to_string())?, user })
    }

    /// Returns the marker that the database stores with the user. It survives the re-creation of
    /// the CrdbUser.
    fn marker(&self) -> String {
        let namespace = self.user.namespace().unwrap_or_default();
        format!("{}/{namespace}/{}", keys::MANAGER, self.user.name_any())
    }

    /// Returns the marker that operators before v0.2 stored.
    fn uid_marker(&self) -> String {
        format!("{}/{}", keys::MANAGER, self.user.uid().unwrap_or_default())
    }

    /// Applies the user. Without a `login`, its password stays as it is. Also returns whether
    /// somebody else's user was taken over.
    pub(super) async fn apply(
        &mut self,
        login: Option<&Login>,
        change: &Change,
    ) -> (Applied, bool) {
        let request = ApplyUserRequest {
            name: self.user.username().to_owned(),
            verifier: login.map(|login| verifier(self.user, login)),
            managed_by: self.marker(),
            ..ApplyUserRequest::default()
        };
        match self.claim(&request).await {
            Ok((claimed, took_over)) => {
                let stored = claimed.managed_record.unwrap_or_default();
                (self.apply_access(&request, change, &stored).await, took_over)
            }
            Err(failure) => (failure, false),
        }
    }

    /// Creates the user or gives it the marker, and changes no privilege. Also returns whether
    /// somebody else's user was taken over.
    async fn claim(
        &mut self,
        user: &ApplyUserRequest,
    ) -> Result<(ApplyUserResponse, bool), Applied> {
        // The password changes together with the privileges, so that a failure changes neither.
        let probe = ApplyUserRequest { verifier: None, ..user.clone() };
        match self.send(probe.clone()).await {
            Err(Applied::Exists) => {}
            other => return Ok((other?, false)),
        }
        let by_uid = ApplyUserRequest { managed_by: self.uid_marker(), ..probe };
        let is_foreign = match self.send(by_uid).await {
            Ok(_) => false,
            Err(Applied::Exists) if self.user.spec.take_over => true,
            Err(failure) => return Err(failure),
        };
        Ok((self.send(ApplyUserRequest { adopt: true, ..user.clone() }).await?, is_foreign))
    }

    /// Applies everything or, if that is refused, everything but the grants: a misspelled
    /// privilege must not hold up a new password or a revocation.
    async fn apply_access(
        &mut self,
        user: &ApplyUserRequest,
        change: &Change,
        stored: &str,
    ) -> Applied {
        let request = |AccessCall { change, record }| ApplyUserRequest {
            grant_roles: change.grant.roles(),
            grants: encode(&change.grant),
            revoke_roles: change.revoke.roles(),
            revokes: encode(&change.revoke),
            managed_record: Some(record),
            ..user.clone()
        };
        let [whole, without_grants] = match change.calls(stored) {
            Ok(calls) => calls.map(request),
            Err(why) => return Applied::Rejected(why),
        };
        match self.send(whole).await {
            Ok(response) => Applied::Done(response.missing),
            Err(Applied::Rejected(why)) if !change.grant.is_empty() => {
                self.send(without_grants).await.err().unwrap_or(Applied::GrantsRejected(why))
            }
            Err(failure) => failure,
        }
    }

    async fn send(&mut self, request: ApplyUserRequest) -> Result<ApplyUserResponse, Applied> {
        Err(match self.client.apply_user(request).await {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) if status.code() == Code::AlreadyExists => Applied::Exists,
            Err(status) if is_refusal(&status) => Applied::Rejected(describe_status(&status)),
            Err(status) => Applied::Failed(format!("ApplyUser: {}", describe_status(&status))),
        })
    }

    /// Drops the user if it carries a marker of this CrdbUser. Returns whether it did.
    pub(super) async fn drop_user(&mut self) -> Result<bool, Problem> {
        for managed_by in [self.marker(), self.uid_marker()] {
            let name = self.user.username().to_owned();
            match self.client.drop_user(DropUserRequest { name, managed_by }).await {
                Ok(response) if response.get_ref().changed => return Ok(true),
                Ok(_) => {}
                Err(status) => return drop_failure(&status).map_or(Ok(false), Err),
            }
        }
        Ok(false)
    }
}

/// Returns the problem behind a failed `DropUser`, or `None` if no such user can exist.
fn drop_failure(status: &Status) -> Option<Problem> {
    let reason = match status.code() {
        Code::InvalidArgument | Code::Unimplemented => return None,
        Code::FailedPrecondition => Reason::DropRefused,
        _ => Reason::ReconcileError,
    };
    let why = describe_status(status);
    Some(reason.with(format!(
        "the user cannot be dropped: {why}. To keep it, set spec.deletionPolicy to Retain"
    )))
}

/// Returns the verifier, which is empty for a user without a password. The salt follows from the
/// object's UID, so that applying the same password again changes nothing. It is hashed, because
/// the fixed bits of a UID would tell a real user from an unknown one before the login.
fn verifier(user: &CrdbUser, login: &Login) -> String {
    let Login::Known(Credential::Password(password)) = login else { return String::new() };
    let uid = user.uid().unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
    Verifier::with_seed(&password.text, uid.as_bytes()).to_text()
}

fn encode(access: &Access) -> Vec<admin::Grant> {
    let encode = |Grant { target, database, schema, name, privileges }| {
        let target = match target {
            GrantTarget::System => admin::GrantTarget::System,
            GrantTarget::Database => admin::GrantTarget::Database,
            GrantTarget::Schema => admin::GrantTarget::Schema,
            GrantTarget::Table => admin::GrantTarget::Table,
            GrantTarget::Sequence => admin::GrantTarget::Sequence,
            GrantTarget::AllTables => admin::GrantTarget::AllTables,
            GrantTarget::AllSequences => admin::GrantTarget::AllSequences,
        };
        let [database, schema, name] = [database, schema, name].map(Option::unwrap_or_default);
        admin::Grant { privileges, target: target.into(), database, schema, name }
    };
    access.grants().into_iter().map(encode).collect()
}
