//! The observed state of the other sites: their nodes, their records, and the links to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdb_api::v1alpha1::{Liveness, Membership, SiteLink};

use super::faults::NodeFaults;
use super::tls::SiteBundle;
use crate::sites::{RawRecord, SharedRecord, SiteObjects, SiteRecord, Stored};

/// A node of another site. It has neither a slot nor a store here, so no step can name it.
#[derive(Clone, Debug, PartialEq)]
pub struct RemoteMember {
    /// The node's site. Empty for a node of the first site that is not converted yet.
    pub site: String,
    /// The node's id.
    pub node_id: u32,
    /// The advertised RPC address, for probes.
    pub address: String,
    /// The node's liveness status.
    pub liveness: Liveness,
    /// The time since the node's liveness expired, or zero if it is live.
    pub downtime: Duration,
    /// Active or Decommissioning.
    pub membership: Membership,
    /// Whether the node is shedding its leases and SQL clients.
    pub draining: bool,
    /// The node's slowness and faulty links.
    pub faults: NodeFaults,
}

impl RemoteMember {
    /// Returns the node's name for messages, such as `n2 (site eu)`.
    pub(crate) fn name(&self) -> String {
        match self.site.as_str() {
            "" => format!("n{} (first site)", self.node_id),
            site => format!("n{} (site {site})", self.node_id),
        }
    }

    pub(crate) fn is_live(&self) -> bool {
        self.liveness == Liveness::Live
    }
}

/// The rule that tells this object's nodes from those of other sites. Addresses prove nothing,
/// because the pods of all sites may have the same names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteScope {
    /// The name of this site, or empty.
    pub site: String,
    /// Whether some pods here have no site yet, so that all such nodes are ours.
    pub is_converting: bool,
    /// The stores that this object has known as its own.
    pub stores: BTreeSet<String>,
}

impl SiteScope {
    /// Whether a node with this site and store is local.
    pub fn contains(&self, site: &str, store: &str) -> bool {
        site == self.site
            || (site.is_empty() && (self.is_converting || self.stores.contains(store)))
    }
}

/// All site records, from one consistent read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Records {
    /// The shared record.
    pub shared: Stored<SharedRecord>,
    /// The records of the sites, including removed ones.
    pub sites: BTreeMap<String, Stored<SiteRecord>>,
    /// The parsed `ca_bundle` of each site, unless it is invalid.
    pub bundles: BTreeMap<String, SiteBundle>,
}

impl Records {
    /// Decodes records, each with its age. It leaves `bundles` empty.
    pub fn decode(raw: impl Iterator<Item = (RawRecord, Duration)>) -> Result<Records, String> {
        let mut records = Records::default();
        for (raw, age) in raw {
            if raw.site.is_empty() {
                records.shared = Stored::decode(&raw, age)?;
            } else {
                records.sites.insert(raw.site.clone(), Stored::decode(&raw, age)?);
            }
        }
        Ok(records)
    }

    /// Returns the work of the lease's holder, if it has any.
    pub(crate) fn lease_work(&self) -> Option<&str> {
        let holder = &self.sites.get(&self.shared.body.lease.site)?.body;
        holder.lease_request.as_deref().or(holder.operation.as_deref())
    }

    /// Returns the purpose for which the lease is held.
    pub(crate) fn lease_purpose(&self) -> &str {
        self.lease_work().unwrap_or("evictions")
    }

    /// Returns the objects that the coordinator has listed.
    pub fn coordinator_objects(&self) -> Option<&SiteObjects> {
        self.sites.get(&self.shared.body.coordinator)?.body.objects.as_ref()
    }

    /// Whether a site has a tombstone.
    pub(crate) fn is_removed(&self, site: &str) -> bool {
        self.sites.get(site).is_some_and(|record| record.removed)
    }
}

/// The part of an observation that concerns `spec.multiCluster`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SitesView {
    /// The rule for which nodes are local.
    pub scope: SiteScope,
    /// The records, or `None` if they were not read.
    pub records: Option<Records>,
    /// The error of reading them.
    pub error: Option<String>,
    /// The CrdbUsers and CrdbBackupSchedules of this site, or `None` if they were not read.
    pub objects: Option<SiteObjects>,
    /// The parsed `caBundle` of each active entry of the spec, or its error.
    pub introductions: BTreeMap<String, Result<SiteBundle, String>>,
    /// The results of the probes of each site, including this one.
    pub links: BTreeMap<String, Vec<SiteLink>>,
    /// The reason for which the database refuses the node that has made the probes.
    pub join_refusal: Option<String>,
    /// Whether every range keeps its quorum without this site, or else the database's prediction.
    /// Read only before a stop.
    pub stop_check: Option<Result<(), String>>,
    /// The `minAvailable` of the disruption budget, if Kubernetes has acted on it, allows no
    /// eviction, and has none in flight.
    pub closed_budget: Option<usize>,
}

impl SitesView {
    /// Returns the state of the link to a site. One node of another site suffices, because the
    /// others may be restarting. Here every probed pod must pass.
    pub(crate) fn link(&self, site: &str) -> Option<&SiteLink> {
        let all = self.links.get(site)?;
        let decisive = all.iter().find(|it| it.failed_stage.is_some() == (site == self.scope.site));
        decisive.or(all.first())
    }
}
