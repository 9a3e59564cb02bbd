//! Announces a member to the nodes of its `--join` list, until each has responded once.
//!
//! A node of another cluster in that list is a fatal error until this node serves SQL. So that it
//! is detected in time, the end of the first round is signalled through [`Forming::join_checked`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_proto::kv::NodeDescriptor;
use crdb_proto::peer::JoinRequest;
use tokio::task::JoinSet;
use tracing::{debug, warn};

use crate::address::Address;
use crate::node::cluster::gossip::Gossip;
use crate::node::error::NodeError;
use crate::node::forming::Forming;
use crate::node::lifecycle::Lifecycle;
use crate::peer::{PeerDialer, call_once};
use crate::status_detail::{
    CALLER_IS_ADDRESSEE, OTHER_CLUSTER, OTHER_STORE, OTHER_VERSION, REMOVED, detail,
};
use crate::store_file::StoreDir;

/// The delay between two rounds of announcements.
const ANNOUNCE_RETRY: Duration = Duration::from_millis(500);

/// The task that announces this node. It ends once every entry has responded.
pub(super) struct Announcer {
    pub(super) descriptor: NodeDescriptor,
    pub(super) cluster_id: String,
    /// Whether `--expect-cluster-id` has confirmed the store, so that only an entry can be wrong.
    pub(super) is_cluster_expected: bool,
    /// The entries of `--join`, except this node.
    pub(super) entries: Vec<Address>,
    pub(super) gossip: Arc<Gossip>,
    pub(super) forming: Arc<Forming>,
    pub(super) dir: Arc<StoreDir>,
    pub(super) lifecycle: Lifecycle,
    pub(super) dialer: PeerDialer,
}

impl Announcer {
    pub(super) async fn run(self) {
        if self.is_cluster_expected {
            // The first round would wait for every address of a site that is down.
            self.forming.join_checked.notify_one();
        }
        let mut pending = self.entries.clone();
        loop {
            pending = match self.announce_round(pending).await {
                Ok(pending) => pending,
                Err(error) => return self.lifecycle.fail(error),
            };
            self.forming.announced.store(pending.is_empty(), Ordering::Release);
            self.forming.join_checked.notify_one();
            if pending.is_empty() {
                return;
            }
            tokio::time::sleep(ANNOUNCE_RETRY).await;
        }
    }

    /// Calls all `entries` concurrently, and returns those that must be retried.
    async fn announce_round(&self, entries: Vec<Address>) -> Result<Vec<Address>, NodeError> {
        let mut calls = JoinSet::new();
        for entry in entries {
            let request = JoinRequest {
                descriptor: Some(self.descriptor.clone()),
                cluster_id: self.cluster_id.clone(),
                expected_cluster_id: String::new(),
            };
            let dialer = self.dialer.clone();
            calls.spawn(async move {
                let address = entry.to_string();
                let call =
                    call_once(
                        &address,
                        &dialer,
                        |mut client| async move { client.join(request).await },
                    );
                let response = call.await;
                (entry, response)
            });
        }
        let mut again = Vec::new();
        while let Some(finished) = calls.join_next().await {
            let Ok((entry, response)) = finished else { continue };
            let status = match response {
                Ok(response) => {
                    self.gossip.check_version(response.active_version);
                    self.gossip.merge_join_response(response);
                    continue;
                }
                Err(status) => status,
            };
            let detail = detail(&status).unwrap_or_default();
            match detail.reason.as_str() {
                // The address of a node that is down or gone has been reused.
                OTHER_CLUSTER if self.lifecycle.is_serving() || self.is_cluster_expected => {
                    let cluster = detail.cluster_id;
                    warn!(%entry, cluster, "ignoring an entry of --join of another cluster");
                }
                OTHER_CLUSTER => {
                    return Err(NodeError::OtherCluster {
                        store: self.dir.path().to_owned(),
                        own: self.cluster_id.clone(),
                        peer: entry.to_string(),
                        theirs: detail.cluster_id,
                    });
                }
                OTHER_VERSION | OTHER_STORE | REMOVED => {
                    return Err(NodeError::refused(&entry, &status));
                }
                // The entry is another name for this node's own address.
                CALLER_IS_ADDRESSEE => {}
                _ => {
                    debug!(%entry, reason = status.message(), "announcement failed; will retry");
                    again.push(entry);
                }
            }
        }
        Ok(again)
    }
}
