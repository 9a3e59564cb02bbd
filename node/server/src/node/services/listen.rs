//! Starts the RPC, SQL and HTTP servers on a node's listeners.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tracing::warn;

use super::authorize::{Authorize, CallGate};
use super::console;
use super::http::NodeHttpSource;
use super::peer::NodePeerHandler;
use super::sql::SqlGate;
use crate::cluster_view::ClusterView;
use crate::http;
use crate::net::accept::{AcceptLimits, Accepts, Destinations, accept_loop};
use crate::net::bind::AddressLock;
use crate::net::evictable::MarkBusy;
use crate::net::negotiate::TlsAcceptor;
use crate::net::slots::Slots;
use crate::node::admin::service::AdminService;
use crate::node::listeners::Listeners;
use crate::node::member::MemberSlot;
use crate::node::process::Process;
use crate::peer::{PeerService, Relay};

/// Spawns the servers on the I/O runtime, and returns the locks on the listen addresses.
pub(crate) fn serve(
    process: &Arc<Process>,
    slot: &Arc<MemberSlot>,
    listeners: Listeners,
) -> Vec<Option<AddressLock>> {
    let _runtime = process.tasks.io.enter();
    let (rpc, incoming) = mpsc::channel(64);
    let sql = Arc::new(SqlGate::new(Arc::clone(process), Arc::clone(slot)));
    let (streams, offered) = mpsc::channel(64);
    let (tasks, stop, limits) = (&process.tasks.tracker, &process.tasks.stop, process.limits());
    let accept_limits = AcceptLimits::new(process.files.sql + process.files.handshakes, limits);
    let rpc_slots = Slots::new(process.files.grpc, limits);
    let tls = process.credentials.clone().map(|credentials| TlsAcceptor {
        credentials,
        runtime: process.tasks.main.clone(),
        tasks: tasks.clone(),
    });
    let destinations = Destinations { rpc, rpc_slots, streams, sql, tls: tls.clone() };
    let rpc_accepts = if listeners.sql.is_some() { Accepts::Rpc } else { Accepts::Both };
    let mut locks = vec![listeners.rpc.lock];
    tasks.spawn(accept_loop(
        listeners.rpc.listener,
        rpc_accepts,
        accept_limits.clone(),
        destinations.clone(),
        tasks.clone(),
        stop.clone(),
    ));
    if let Some(sql) = listeners.sql {
        locks.push(sql.lock);
        tasks.spawn(accept_loop(
            sql.listener,
            Accepts::Sql,
            accept_limits,
            destinations,
            tasks.clone(),
            stop.clone(),
        ));
    }
    let handler =
        Arc::new(NodePeerHandler { process: Arc::clone(process), slot: Arc::clone(slot) });
    let (main, streams) = (process.tasks.main.clone(), process.kv_streams.clone());
    let relay = Relay::new(
        Arc::<ClusterView>::clone(&process.view),
        &process.dialer,
        process.files.tunnels,
    );
    let peer =
        PeerService::new(handler, relay, *limits, main, streams, tasks.clone(), stop.clone());
    tasks.spawn(Arc::clone(&peer).serve_streams(offered));
    let admin = AdminService::server(Arc::clone(process), Arc::clone(slot));
    let gate = Arc::new(CallGate { audit: Arc::clone(&process.audit), slot: Arc::clone(slot) });
    let console = console::router(process, slot, admin.clone(), Arc::clone(&gate));
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(5)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
        .initial_stream_window_size(limits.window_bytes)
        .initial_connection_window_size(limits.window_bytes)
        .layer(tower::layer::layer_fn(move |inner| Authorize { inner, gate: Arc::clone(&gate) }))
        .layer(tower::layer::layer_fn(MarkBusy))
        .add_service(peer.calls())
        .add_service(admin);
    let stopped = stop.clone();
    tasks.spawn(async move {
        let streams = ReceiverStream::new(incoming);
        let served = server.serve_with_incoming_shutdown(streams, stopped.cancelled_owned()).await;
        if let Err(error) = served {
            warn!(%error, "the RPC server ended");
        }
    });
    serve_http(process, slot, listeners.http.listener, tls, console);
    locks
}

fn serve_http(
    process: &Arc<Process>,
    slot: &Arc<MemberSlot>,
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    console: axum::Router,
) {
    let (tasks, stop, limits) = (&process.tasks.tracker, &process.tasks.stop, process.limits());
    let source = Arc::new(NodeHttpSource { process: Arc::clone(process), slot: Arc::clone(slot) });
    let accept_limits = AcceptLimits::new(process.files.http, limits);
    let served = http::serve(listener, accept_limits, tls, source, console, stop.clone());
    tasks.spawn(async move {
        if let Err(error) = served.await {
            warn!(%error, "the HTTP server ended");
        }
    });
}
