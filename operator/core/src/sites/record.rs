//! The records that the operators keep in the database, as JSON.
//!
//! Fields may be added with a default. A change that an older operator must not ignore raises
//! [`FORMAT`]: an operator that cannot read every record takes no disruptive step.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::SiteObjects;

/// The format of the records that this operator reads and writes.
const FORMAT: u32 = 1;

/// A record as the admin API carries it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawRecord {
    /// The site, or empty for the shared record.
    pub site: String,
    /// The revision that was read, on which a write is conditional.
    pub revision: u64,
    /// Whether the site has a tombstone.
    pub removed: bool,
    /// The JSON text.
    pub body: String,
}

/// A decoded record. The default stands for one that does not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored<T> {
    /// The number of writes so far.
    pub revision: u64,
    /// The time since the last write, by the database's clock.
    pub age: Duration,
    /// Whether the site has a tombstone.
    pub removed: bool,
    /// The content.
    pub body: T,
}

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    format: u32,
    content: T,
}

impl<T: Serialize + DeserializeOwned> Stored<T> {
    /// Decodes a record. The error says what to do.
    pub fn decode(raw: &RawRecord, age: Duration) -> Result<Stored<T>, String> {
        let invalid = |error| format!("the site record {:?} is invalid: {error}", raw.site);
        let Envelope { format, content } = serde_json::from_str(&raw.body).map_err(invalid)?;
        if format != FORMAT {
            let site = &raw.site;
            return Err(format!(
                "the site record {site:?} has format {format}: upgrade this operator"
            ));
        }
        let body = serde_json::from_value(content).map_err(invalid)?;
        Ok(Stored { revision: raw.revision, age, removed: raw.removed, body })
    }

    /// Returns the record that replaces this one.
    pub(crate) fn replaced(&self, site: &str, content: &T) -> RawRecord {
        let body = serde_json::to_string(&Envelope { format: FORMAT, content });
        let body = body.expect("a record consists of strings and numbers");
        RawRecord { site: site.to_owned(), revision: self.revision, removed: self.removed, body }
    }
}

/// The one record that all sites write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SharedRecord {
    /// The coordinator, or empty before the first.
    pub coordinator: String,
    /// The disruption lease.
    pub lease: Lease,
}

/// The disruption lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The holder, or the last one.
    pub site: String,
    /// The state.
    pub state: LeaseState,
}

/// The state of the disruption lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseState {
    /// The next site may acquire it.
    #[default]
    Free,
    /// The holder may stop a node, and opens its disruption budget.
    Held,
    /// The holder is closing its disruption budget.
    Releasing,
}

/// The record of one site. Its operator writes it; the coordinator only sets or clears a tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SiteRecord {
    /// The version of the site's operator.
    pub operator_version: String,
    /// The UID of its CrdbCluster.
    pub object_uid: String,
    /// Whether all its pods have the site's name and domain.
    pub is_converted: bool,
    /// Whether all its declared nodes have joined.
    pub is_complete: bool,
    /// The networks of its pods.
    pub cidrs: Vec<String>,
    /// The regions of its pools.
    pub regions: BTreeSet<String>,
    /// The addresses of its proxies.
    pub proxies: BTreeSet<IpAddr>,
    /// Its CAs and certificate names.
    pub ca_bundle: String,
    /// The fingerprints of its former CAs, which no `caBundle` of a spec introduces again.
    pub retired: BTreeSet<String>,
    /// For each other site, the digest of that site's bundle as all nodes here have loaded it.
    pub loaded: BTreeMap<String, String>,
    /// The digest of each field of its spec on which the sites should agree.
    pub spec: BTreeMap<String, String>,
    /// The coordinator that its spec names.
    pub coordinator: String,
    /// The sites that its spec lists as Removed.
    pub removes: BTreeSet<String>,
    /// The work for which it needs the disruption lease.
    pub lease_request: Option<String>,
    /// Its disruptive operation in progress.
    pub operation: Option<String>,
    /// Whether its spec asks for a stop.
    pub is_stopping: bool,
    /// Whether that stop waits for the lease or for the requests of all sites.
    pub is_stop_deferred: bool,
    /// Whether it has yet to restore the backup from which the database starts.
    pub is_restoring: bool,
    /// The state of its upgrade.
    pub release: ReleaseRecord,
    /// Its CrdbUsers and CrdbBackupSchedules, if it is the coordinator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects: Option<SiteObjects>,
}

/// The releases of one site. A release is written as `REPOSITORY:VERSION[@DIGEST]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReleaseRecord {
    /// The versions of its pod templates.
    pub versions: BTreeSet<String>,
    /// The release of its canary.
    pub canary: Option<String>,
    /// The latest release that has passed a canary, while the site runs it.
    pub proven: String,
    /// The time since which it is ready for a finalization, in Unix seconds.
    pub upgraded_at: Option<i64>,
    /// Its last failed canary.
    pub failed: Option<FailedRelease>,
}

/// A release whose canary has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FailedRelease {
    /// The release.
    pub release: String,
    /// The value of `spec.upgrade.retryRequest` for that attempt.
    pub retry_request: String,
    /// The failure.
    pub message: String,
}
