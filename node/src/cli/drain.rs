//! `crdb node drain`: moves leases and clients off a node, so that it can be stopped.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_proto::admin::{DrainRequest, DrainResponse};
use crdb_shell::ConnectionArgs;
use tonic::Code;

use super::failure::Failure;
use super::node_name::NodeName;
use super::output::{print, print_error};
use super::{client, values};

/// The interval between polls of the drain's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Flags of `node drain`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DrainArgs {
    /// Node to drain, by id or address
    #[arg(value_name = "NODE_ID")]
    node: Option<String>,
    /// Drain the node that this command connects to
    #[arg(long = "self")]
    itself: bool,
    /// Timeout for the drain, and the time for which the node then stays drained
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = values::parse_duration)]
    drain_wait: Duration,
    /// Stop the process once it is drained
    #[arg(long)]
    shutdown: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// The parameters of a drain.
#[derive(Debug, Clone, Copy)]
pub(super) struct DrainOptions {
    /// The node id; 0 means the connected node.
    pub(super) node: u32,
    pub(super) keep_clients: bool,
    pub(super) shutdown: bool,
    /// The time for which the node stays drained.
    pub(super) ttl: Duration,
}

impl DrainOptions {
    /// Drains the node, and waits up to `timeout` for completion. Calls `on_progress` with each
    /// response.
    pub(super) async fn drain(
        self,
        admin: &client::Admin,
        timeout: Duration,
        mut on_progress: impl FnMut(&DrainResponse),
    ) -> Result<(), Failure> {
        let mut client = admin.client.clone();
        let mut left = timeout;
        loop {
            let request = DrainRequest {
                node: self.node,
                ttl_seconds: self.ttl.as_secs().max(1),
                reason: "crdb node".to_owned(),
                keep_clients: self.keep_clients,
                shutdown: self.shutdown,
                forwarded: false,
            };
            let response = client.drain(request).await.map_err(|status| match status.code() {
                Code::NotFound => Failure::new("node does not exist"),
                _ => admin.failure(&status),
            })?;
            let response = response.into_inner();
            on_progress(&response);
            if response.complete {
                return Ok(());
            }
            if left.is_zero() {
                return Err(Failure::new(format!(
                    "the node is not drained after {timeout:?}: {} leases and {} clients are left",
                    response.leases, response.clients
                ))
                .hint("raise --drain-wait, or the server.shutdown.* settings for each step."));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            left = left.saturating_sub(POLL_INTERVAL);
        }
    }
}

/// Runs `crdb node drain`.
pub(super) async fn run(args: &DrainArgs) -> Result<ExitCode, Failure> {
    let node = match (&args.node, args.itself) {
        (Some(_), true) => {
            return Err(Failure::new("cannot use --self with an explicit node ID"));
        }
        (Some(node), false) => NodeName::parse(node)?,
        (None, true) => NodeName::Id(0),
        (None, false) => {
            print_error(
                "warning: draining a node without node ID or passing --self explicitly is \
                 deprecated.\n",
            );
            NodeName::Id(0)
        }
    };
    let mut admin = client::Admin::connect(&args.connection).await?;
    let node = match node {
        NodeName::Id(id) => id,
        NodeName::Address(_) => node.resolve(&admin.cluster_status().await?)?,
    };
    let options =
        DrainOptions { node, keep_clients: false, shutdown: args.shutdown, ttl: args.drain_wait };
    let on_progress = |response: &DrainResponse| {
        let left = response.leases + response.clients;
        let complete = if response.complete { " (complete)" } else { "" };
        print_error(&format!("node is draining... remaining: {left}{complete}\n"));
        for warning in &response.warnings {
            print_error(&format!("WARNING: {warning}\n"));
        }
    };
    options.drain(&admin, args.drain_wait, on_progress).await?;
    if args.shutdown {
        return print("drain ok\nshutdown ok\n");
    }
    let stays = args.drain_wait.as_secs().max(1);
    print_error(&format!(
        "the node stays drained for {stays} s, then it serves again unless it was stopped\n"
    ));
    print("drain ok\n")
}
