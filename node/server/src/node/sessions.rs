//! The calls that the SQL layer makes to other nodes: list sessions or replicas, cancel a
//! statement, adopt a catalog version. They are rare, so each opens its own connection.

use std::sync::Arc;

use bytes::Bytes;
use crdb_allocator::StoreInfo;
use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp};
use crdb_proto::admin::NodeStatus;
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_proto::peer::{
    AdoptCatalogRequest, BackendKey, CancelSqlRequest, Hello, ListReplicasRequest,
    ListSqlSessionsRequest, SqlSession,
};
use crdb_sql::{CancelTarget, SqlPeers};
use futures::future::{BoxFuture, join, join_all};
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::transport::Channel;
use tracing::debug;

use super::catalog_watch::CatalogWatch;
use super::shared::{DiskStore, Shared};
use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::limits::Limits;
use crate::peer::hello::hello;
use crate::peer::{AddressBook as _, Identity, call_once};

/// The [`SqlPeers`] of a member, implemented with the peer service.
pub(crate) struct NodeSqlPeers {
    own: Identity,
    store: DiskStore,
    view: Arc<ClusterView>,
    catalog: Arc<CatalogWatch>,
    clock: Clock,
    limits: Limits,
    /// Limits the connections that these calls open.
    calls: Semaphore,
}

impl NodeSqlPeers {
    pub(crate) fn new(shared: &Shared, own: Identity, store: DiskStore) -> Self {
        let (view, catalog) = (Arc::clone(&shared.view), Arc::clone(&shared.catalog));
        let (clock, limits) = (shared.clock.clone(), *shared.limits());
        let calls = Semaphore::new(shared.files.sql_peer_calls);
        Self { own, store, view, catalog, clock, limits, calls }
    }

    async fn ask<T, F>(
        &self,
        node: NodeId,
        call: impl FnOnce(PeerClient<Channel>, Hello) -> F + Send,
    ) -> Result<T, String>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>> + Send,
    {
        let peer = self.view.peer_address(node);
        let peer = peer.ok_or_else(|| format!("the address of {node} is not known"))?;
        let greeting = hello(&self.own, node, &peer.store_uuid);
        let answer = async {
            let _permit = self.calls.acquire().await;
            call_once(&peer.address, &self.limits, |client| call(client, greeting)).await
        };
        let patience = self.limits.sql_peer_timeout;
        match tokio::time::timeout(patience, answer).await {
            Ok(answer) => answer.map_err(|status| status.message().to_owned()),
            Err(_) => Err(format!("{node} did not answer within {} s", patience.as_secs())),
        }
    }
}

impl SqlPeers for NodeSqlPeers {
    fn nodes(&self) -> Vec<NodeId> {
        self.view.peers(self.own.node_id, self.clock.now(), elapsed())
    }

    fn sessions(&self, node: NodeId) -> BoxFuture<'_, Result<Vec<SqlSession>, String>> {
        Box::pin(async move {
            let answer = self.ask(node, |mut client, greeting| async move {
                let request = ListSqlSessionsRequest { hello: Some(greeting) };
                client.list_sql_sessions(request).await
            });
            Ok(answer.await?.sessions)
        })
    }

    fn cancel(&self, node: NodeId, target: CancelTarget) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            let (id, session) = match target {
                CancelTarget::Query(id) => (id, false),
                CancelTarget::Session(id) => (id, true),
            };
            let answer = self.ask(node, |mut client, greeting| async move {
                let id = id.to_be_bytes().to_vec().into();
                let backend = None;
                let request = CancelSqlRequest { hello: Some(greeting), id, session, backend };
                client.cancel_sql(request).await
            });
            Ok(answer.await?.found)
        })
    }

    fn cancel_backend(
        &self,
        node: NodeId,
        process_id: i32,
        secret: Bytes,
    ) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            let answer = self.ask(node, |mut client, greeting| async move {
                let backend = Some(BackendKey { process_id, secret });
                let request = CancelSqlRequest { hello: Some(greeting), backend, ..<_>::default() };
                client.cancel_sql(request).await
            });
            Ok(answer.await?.found)
        })
    }

    fn status(&self) -> Vec<NodeStatus> {
        let (now, mono) = (Timestamp::new(self.clock.wall_nanos(), 0), elapsed());
        self.view.status(now, mono, 0).nodes
    }

    fn stores(&self) -> Vec<StoreInfo> {
        self.view.stores(self.clock.now(), elapsed())
    }

    fn replicas(&self, node: NodeId) -> BoxFuture<'_, Result<Vec<RangeDescriptor>, String>> {
        Box::pin(async move {
            if node == self.own.node_id {
                return Ok(self.store.spans());
            }
            let answer = self.ask(node, |mut client, greeting| async move {
                client.list_replicas(ListReplicasRequest { hello: Some(greeting) }).await
            });
            Ok(answer.await?.ranges)
        })
    }

    fn adopt_catalog(&self, version: u64) -> BoxFuture<'_, ()> {
        let others = self.nodes().into_iter().map(move |node| async move {
            let answer = self.ask(node, |mut client, greeting| async move {
                let request = AdoptCatalogRequest { hello: Some(greeting), version };
                client.adopt_catalog(request).await
            });
            if let Err(reason) = answer.await {
                debug!(%node, reason, "not told of a catalog version");
            }
        });
        let here = self.catalog.adopt(version, self.limits.catalog_poll);
        Box::pin(async move { drop(join(here, join_all(others)).await) })
    }
}
