//! A drain that an administrator ordered: the node gives its work away, and stays where it is.
//!
//! ```text
//! ordered ─▶ unready ─▶ new SQL refused, statements finish ─▶ leases away ─▶ nothing left
//!    └────────────────── renewed by each call ──────────────────────────┘
//!                        lapsed, or withdrawn ─▶ serves again
//! ```
//!
//! It lapses, so that the caller that ordered it and is gone leaves no node behind that does
//! nothing. What it is not: the graceful stop of [`drain`], which ends the process.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{DrainRequest, DrainResponse, UndrainRequest, UndrainResponse};
use crdb_raftstore::Input;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::{info, warn};

use super::shared::{Running, Shared};
use super::{drain, probe};
use crate::clock::elapsed;
use crate::decommission::counts_for_quorum;
use crate::peer::{AddressBook as _, admin_call};
use crate::quorum::has_quorum;
use crate::status_detail::{INVALID_ARGUMENT, UNKNOWN_NODE, status};

/// What an administrator ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DrainOrder {
    /// When it lapses, on the clock of [`elapsed`].
    until: Duration,
    /// SQL clients are served all the while.
    keep_clients: bool,
}

/// Carries orders out, until the node stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let mut orders = shared.leaving.drain_order.subscribe();
    loop {
        tokio::select! {
            () = shared.stop.cancelled() => return,
            () = ordered(&mut orders) => {}
        }
        let Some(order) = *orders.borrow_and_update() else { continue };
        let work = async {
            shared.heartbeat_now.notify_one();
            if !order.keep_clients {
                drain::end_sessions(&shared).await;
            }
            drain::give_leases_away(&shared).await;
            shared.leaving.drained.store(true, Ordering::Release);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = shared.stop.cancelled() => return,
            () = over(&mut orders, order) => {}
            () = work => {}
        }
        shared.leaving.drained.store(false, Ordering::Release);
        // One that came in this moment stays.
        shared
            .leaving
            .drain_order
            .send_if_modified(|order| order.take_if(|order| order.until <= elapsed()).is_some());
        if !shared.leaving.draining.load(Ordering::Acquire) {
            running.inbox.push(Input::Drain(false));
            running.pg.reopen();
        }
        shared.heartbeat_now.notify_one();
        info!("the drain is over");
    }
}

/// Waits for an order.
async fn ordered(orders: &mut watch::Receiver<Option<DrainOrder>>) {
    // The sender lives as long as the node.
    drop(orders.wait_for(Option::is_some).await);
}

/// Waits until `order` has lapsed, was withdrawn, or is another one but for its time.
async fn over(orders: &mut watch::Receiver<Option<DrainOrder>>, order: DrainOrder) {
    loop {
        let now = *orders.borrow_and_update();
        let Some(now) = now.filter(|now| now.keep_clients == order.keep_clients) else { return };
        let left = now.until.saturating_sub(elapsed());
        if left.is_zero() {
            return;
        }
        // Whichever comes first is looked at.
        drop(tokio::time::timeout(left, orders.changed()).await);
    }
}

impl Shared {
    /// Whether the call is for this node; one for another is passed on, once.
    fn is_addressee(&self, node: u32, forwarded: bool) -> Result<bool, Status> {
        let own = self.node_id();
        if node == 0 || NodeId(node) == own {
            return Ok(true);
        }
        if forwarded {
            let text = format!("this is {own}, the call is meant for n{node}");
            return Err(status(Code::NotFound, UNKNOWN_NODE, &text, ""));
        }
        Ok(false)
    }

    fn address_of(&self, node: u32) -> Result<String, Status> {
        let peer = self.view.peer_address(NodeId(node)).map(|peer| peer.address);
        peer.ok_or_else(|| {
            status(Code::NotFound, UNKNOWN_NODE, &format!("n{node} does not exist"), "")
        })
    }

    /// See `Drain` of the admin service.
    pub(super) async fn drain_node(&self, request: DrainRequest) -> Result<DrainResponse, Status> {
        if !self.is_addressee(request.node, request.forwarded)? {
            let address = self.address_of(request.node)?;
            let request = DrainRequest { forwarded: true, ..request };
            let call = |mut admin: AdminClient<Channel>| async move { admin.drain(request).await };
            return admin_call(&address, self.limits(), call).await;
        }
        let running = self.running.get();
        let running = running.ok_or_else(|| Status::unavailable("this node is starting"))?;
        if request.ttl_seconds == 0 {
            let text = "a drain needs a time after which it lapses: ttl_seconds";
            return Err(status(Code::InvalidArgument, INVALID_ARGUMENT, text, ""));
        }
        let keep_clients = request.keep_clients;
        let until = elapsed().saturating_add(Duration::from_secs(request.ttl_seconds));
        if self.leaving.drain_order.send_replace(Some(DrainOrder { until, keep_clients })).is_none()
        {
            info!(reason = request.reason, "draining, as an administrator ordered");
        }
        let clients = if keep_clients { 0 } else { running.pg.connections() };
        let leases = running.store.counts().leases;
        let given = self.leaving.drained.load(Ordering::Acquire);
        let complete = given && clients == 0 && drain::transferable_leases(self) == 0;
        let warnings = if complete { self.quorum_warnings(running).await } else { Vec::new() };
        if complete && request.shutdown && self.leaving.stop_orders.send(true).is_err() {
            let text = "the process of this node cannot be stopped in this way";
            return Err(status(Code::FailedPrecondition, INVALID_ARGUMENT, text, ""));
        }
        Ok(DrainResponse { leases, clients, complete, warnings })
    }

    /// Warns of the ranges that lose their quorum when this node stops. It is no refusal, since
    /// every node of a cluster that is shut down whole is drained in turn.
    async fn quorum_warnings(&self, running: &Running) -> Vec<String> {
        // A node that passed the call on waits for `call_timeout`.
        let stores = probe::stores(self, self.limits().call_timeout / 2).await;
        let own = self.node_id();
        let stays_up = |node: NodeId| {
            node != own && stores.iter().any(|it| it.node_id == node && counts_for_quorum(it))
        };
        let mut ranges = running.store.ranges();
        ranges.retain(|range| !has_quorum(&range.descriptor, stays_up));
        let Some(first) = ranges.first() else { return Vec::new() };
        let first = first.descriptor.range_id;
        let which = match ranges.len() {
            1 => format!("range r{first} is"),
            count => format!("{count} ranges, such as r{first}, are"),
        };
        vec![format!("{which} unavailable while {own} is stopped: too few other voters are up")]
    }

    /// See `Undrain` of the admin service.
    pub(super) async fn undrain_node(
        &self,
        request: UndrainRequest,
    ) -> Result<UndrainResponse, Status> {
        if self.is_addressee(request.node, request.forwarded)? {
            self.leaving.drain_order.send_replace(None);
            return Ok(UndrainResponse {});
        }
        let address = self.address_of(request.node)?;
        let request = UndrainRequest { forwarded: true, ..request };
        let call = |mut admin: AdminClient<Channel>| async move { admin.undrain(request).await };
        admin_call(&address, self.limits(), call).await
    }

    /// Has returning nodes serve again; a node that the call misses serves when its drain lapses.
    pub(super) async fn end_drains(&self, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes {
            let request = UndrainRequest { node: node.get(), forwarded: false };
            if let Err(error) = self.undrain_node(request).await {
                warn!(%node, reason = error.message(), "stays drained until that lapses");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn an_order_holds_until_it_lapses_or_is_withdrawn() {
        let order = |seconds, keep_clients| {
            let until = elapsed() + Duration::from_secs(seconds);
            DrainOrder { until, keep_clients }
        };
        let first = order(3_600, false);
        let (orders, mut told) = watch::channel(Some(first));
        let mut over = std::pin::pin!(over(&mut told, first));
        assert!(poll!(&mut over).is_pending());
        // Renewed.
        orders.send_replace(Some(order(7_200, false)));
        assert!(poll!(&mut over).is_pending());
        orders.send_replace(Some(order(0, false)));
        assert!(poll!(&mut over).is_ready());
        let (orders, mut told) = watch::channel(Some(first));
        for next in [None, Some(order(7_200, true))] {
            orders.send_replace(next);
            super::over(&mut told, first).await;
        }
    }
}
