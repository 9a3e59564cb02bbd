//! Everything that one reconcile of a CrdbUser observed.

use crdb_api::v1alpha1::{CrdbCluster, CrdbUser};
use k8s_openapi::api::core::v1::Secret;

use super::credential::Password;
use crate::observed::{KeyPair, Trust};
use crate::sites::SiteObjects;

/// The observation of a CrdbUser. It has no `Debug`, because it holds Secrets.
#[derive(Clone, Default)]
pub struct Observed {
    /// The cluster, unless it does not exist.
    pub cluster: Option<ClusterAccess>,
    /// The CrdbUsers of the namespace, which may include this one.
    pub users: Vec<CrdbUser>,
    /// The Secret of `spec.passwordSecret`.
    pub source: SourceSecret,
    /// The Secret that has the name of the one to write.
    pub stored: StoredSecret,
    /// The client certificate in that Secret, unless it or its key is missing or damaged.
    pub certificate: Option<KeyPair>,
    /// Whether the user was applied so recently that changes made by SQL need not be undone yet.
    pub applied_recently: bool,
    /// The password that the database last accepted from this process. Others can edit or restore
    /// the Secret, so that alone does not show it.
    pub applied_password: Option<Password>,
    /// The objects that the coordinator has listed, if the cluster is a site and they are known.
    pub coordinator_objects: Option<SiteObjects>,
    /// The reason why the database does not confirm a status that makes this site the coordinator.
    pub coordinator_error: Option<String>,
    /// The time in Unix seconds.
    pub now: i64,
}

/// A cluster, with its certificate authorities.
#[derive(Clone, Debug)]
pub struct ClusterAccess {
    /// The CrdbCluster.
    pub object: CrdbCluster,
    /// The CAs, if the cluster has any.
    pub trust: Option<Trust>,
}

impl ClusterAccess {
    /// Returns the cluster name that a new client certificate gets.
    pub fn cluster_name(&self) -> Option<&str> {
        self.object.status.as_ref()?.tls.as_ref()?.cluster_name.as_deref()
    }
}

/// The Secret that holds a user's password.
#[derive(Clone, Default)]
pub enum SourceSecret {
    /// It does not exist, or the spec names none.
    #[default]
    Missing,
    /// It does not name the CrdbUser, so only its metadata was read.
    NotAllowed,
    /// It names the CrdbUser.
    Allowed(Box<Secret>),
}

/// The Secret that has the name of a user's own.
#[derive(Clone, Default)]
pub enum StoredSecret {
    /// It does not exist.
    #[default]
    Missing,
    /// It belongs to somebody else, so only its metadata was read.
    Foreign,
    /// It was written for a CrdbUser of this name.
    Own(Box<Secret>),
}

impl StoredSecret {
    /// Returns the Secret if it is the user's own.
    pub fn own(&self) -> Option<&Secret> {
        match self {
            StoredSecret::Own(secret) => Some(secret),
            StoredSecret::Missing | StoredSecret::Foreign => None,
        }
    }
}
