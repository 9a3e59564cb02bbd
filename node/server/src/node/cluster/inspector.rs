//! Outgoing inspections, which read the state of any node from its memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_proto::peer::{InspectQuery, InspectRequest, Inspection};
use futures::future::join_all;
use parking_lot::Mutex;
use tonic::Code;
use tonic::transport::Channel;

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::limits::Limits;
use crate::node::store::inspection::StoreInspector;
use crate::peer::hello::hello;
use crate::peer::{AddressBook as _, Identity, PeerDialer, dial_any};

/// The error for a node that gave no report.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InspectError {
    #[error("{0} is not live")]
    NotLive(NodeId),
    #[error("{0} did not answer: {1}")]
    Unreachable(NodeId, String),
    #[error("{0} runs an older version, which gives no reports")]
    Unsupported(NodeId),
    #[error("{0} gave no report: {1}")]
    Failed(NodeId, String),
}

impl InspectError {
    /// Whether the node is up, although it gave no report.
    pub(crate) fn is_node_up(&self) -> bool {
        matches!(self, Self::Unsupported(_) | Self::Failed(..))
    }
}

/// The client for inspections of this node and its peers.
pub(crate) struct Inspector {
    pub(crate) own: Identity,
    pub(crate) local: StoreInspector,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) clock: Clock,
    pub(crate) dialer: PeerDialer,
    pub(crate) limits: Limits,
    /// The connections of the last calls. A console polls, and a TLS handshake costs more than most
    /// reports. The lock lets only one call dial a peer.
    pub(crate) clients: Mutex<BTreeMap<NodeId, Connection>>,
}

/// A client, with the address that it dialed.
type Connection = Arc<tokio::sync::Mutex<Option<(String, PeerClient<Channel>)>>>;

impl Inspector {
    /// Inspects all nodes concurrently, including this one.
    pub(crate) async fn inspect_all(
        &self,
        query: &InspectQuery,
    ) -> Vec<(NodeId, Result<Inspection, InspectError>)> {
        let mut nodes = self.view.peers(self.own.node_id, self.clock.now(), elapsed());
        self.clients.lock().retain(|node, _| nodes.contains(node));
        nodes.push(self.own.node_id);
        nodes.sort_unstable();
        let inspect = async |node| (node, self.inspect(node, query.clone()).await);
        join_all(nodes.into_iter().map(inspect)).await
    }

    /// Inspects a node. This node's report has no statements.
    pub(crate) async fn inspect(
        &self,
        node: NodeId,
        query: InspectQuery,
    ) -> Result<Inspection, InspectError> {
        if node == self.own.node_id {
            return self.local.inspect(query).await.map_err(|why| InspectError::Failed(node, why));
        }
        if self.view.down_nodes(self.clock.now(), elapsed()).contains(&node) {
            return Err(InspectError::NotLive(node));
        }
        let call = async {
            let had_connection = self.clients.lock().contains_key(&node);
            match self.call(node, query.clone()).await {
                // The peer may have restarted or closed an idle connection.
                Err(InspectError::Unreachable(..)) if had_connection => {
                    self.call(node, query).await
                }
                outcome => outcome,
            }
        };
        let outcome = tokio::time::timeout(self.limits.inspect_timeout, Box::pin(call)).await;
        outcome.unwrap_or_else(|_| {
            self.clients.lock().remove(&node);
            Err(InspectError::Unreachable(node, "timed out".to_owned()))
        })
    }

    async fn call(&self, node: NodeId, query: InspectQuery) -> Result<Inspection, InspectError> {
        let unreachable = |reason: String| {
            self.clients.lock().remove(&node);
            InspectError::Unreachable(node, reason)
        };
        let peer = self.view.peer_address(node);
        let peer = peer.ok_or_else(|| unreachable("its address is not known".to_owned()))?;
        let connection = Arc::clone(self.clients.lock().entry(node).or_default());
        let mut connection = connection.lock().await;
        let client = match &*connection {
            // A node may still answer at its old address, where no new raft link would reach it.
            Some((address, client)) if *address == peer.address => client.clone(),
            _ => dial_any(&peer.address, &self.dialer).await.map_err(unreachable)?,
        };
        *connection = Some((peer.address.clone(), client.clone()));
        drop(connection);
        let hello = Some(hello(&self.own, node, &peer.store_uuid));
        let mut client = client.max_decoding_message_size(self.limits.message_bytes_max);
        match client.inspect(InspectRequest { hello, query: Some(query) }).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(match status.code() {
                Code::Unimplemented => InspectError::Unsupported(node),
                // The report exceeds the limit on messages.
                Code::OutOfRange => InspectError::Failed(node, status.message().to_owned()),
                _ => unreachable(status.message().to_owned()),
            }),
        }
    }
}
