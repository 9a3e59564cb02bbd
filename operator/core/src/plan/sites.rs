//! The part of a plan that follows `spec.multiCluster`.

use std::collections::BTreeSet;

use crdb_api::v1alpha1::Membership;

use crate::reason::Reason;
use crate::sites::{RawRecord, SiteIdentity};

/// The decisions about sites. The default is that of a cluster without any.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SitesPlan {
    /// The site in all pod templates.
    pub node_site: Option<SiteIdentity>,
    /// The networks of the other sites.
    pub remote_cidrs: BTreeSet<String>,
    /// The number of members at other sites.
    pub remote_members: usize,
    /// The event after which this site may stop a healthy node, or `None` if it may now.
    pub lease_wait: Option<String>,
    /// The work that needs the disruption lease.
    pub lease_request: Option<String>,
    /// Whether this reconcile has not confirmed that this site is the coordinator.
    pub is_follower: bool,
    /// Whether the site serves no clients.
    pub is_closed: bool,
    /// Whether the site that began the initial restore was removed or rebuilt before its end.
    pub(crate) is_restore_orphaned: bool,
    /// The records to write, in order and up to the first failure.
    pub writes: Vec<RecordWrite>,
    /// The next change for a node of a site that has a tombstone.
    pub removal: Option<RemovalStep>,
    /// The reasons why the sites are not as declared, the most urgent first.
    pub(crate) findings: Vec<(Reason, String)>,
    /// Whether the stop is of this site alone, and so needs the lease and a check of the quorums.
    pub(crate) is_stop_deferred: bool,
    /// The reason why `spec.power` does not stop this site yet.
    pub(crate) stop_blocker: Option<(Reason, String)>,
}

impl SitesPlan {
    /// Requests the disruption lease for work that nothing else blocks. Returns the event to wait
    /// for, unless the lease is held.
    pub(crate) fn request_lease(&mut self, purpose: String) -> Option<String> {
        self.lease_request.get_or_insert(purpose);
        self.lease_wait.clone()
    }
}

/// The compare-and-set of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordWrite {
    /// The new record.
    pub record: RawRecord,
    /// Whether the database must confirm in the same call that every member responds.
    pub requires_health: bool,
}

/// A membership change for a node of a removed site. It is the only action on a remote node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovalStep {
    /// The node's id.
    pub node_id: u32,
    /// The new membership.
    pub to: Membership,
    /// The membership generation of the preflight check.
    pub generation: Option<u64>,
}
