//! `crdb node finalize-upgrade`: raises the cluster version, and waits until every node has it.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_proto::admin::FinalizeUpgradeRequest;
use crdb_server::Version;
use crdb_shell::ConnectionArgs;

use super::failure::Failure;
use super::node_name::id;
use super::output::{print, print_error};
use super::{client, values};

/// The interval between two reads of the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Flags of `node finalize-upgrade`.
#[derive(Debug, Clone, Args)]
pub(crate) struct FinalizeUpgradeArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Timeout for the command, such as 10s; the finalization continues after it
    #[arg(long, value_name = "DURATION", value_parser = values::parse_duration)]
    timeout: Option<Duration>,
}

/// Runs `crdb node finalize-upgrade`.
pub(super) async fn run(args: &FinalizeUpgradeArgs) -> Result<ExitCode, Failure> {
    client::with_timeout(args.timeout, async {
        let mut admin = client::Admin::connect(&args.connection).await?;
        admin.cluster_status().await?;
        let mut waiting_for = String::new();
        let reached = loop {
            let response = admin.client.finalize_upgrade(FinalizeUpgradeRequest {}).await;
            let progress = response.map_err(|status| admin.failure(&status))?.into_inner();
            if progress.done {
                break progress.target_version;
            }
            if progress.waiting_for != waiting_for {
                waiting_for = progress.waiting_for;
                print_error(&format!("waiting for {waiting_for}\n"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        // Success must not be mistaken for the end of an upgrade that some nodes still lack.
        let cluster = admin.cluster_status().await?;
        let members = cluster
            .nodes
            .iter()
            .filter(|node| node.membership() != crdb_proto::admin::Membership::Decommissioned);
        let binaries: Vec<_> = members
            .filter_map(|node| Some((id(node), node.descriptor.as_ref()?.newest_version)))
            .collect();
        let newest = binaries.iter().map(|(_, newest)| *newest).max().unwrap_or_default();
        let older = binaries.iter().filter(|(_, own)| *own < newest);
        let older: Vec<_> = older.map(|(node, _)| format!("n{node}")).collect();
        if !older.is_empty() {
            let (newest, older) = (Version::from_wire(newest), older.join(", "));
            let text = format!(
                "the cluster is at version {reached}; the binary of {older} does not know {newest}"
            );
            return Err(Failure::new(text).hint("start every node with the newer binary."));
        }
        print(&format!("The cluster is at version {reached}\n"))
    })
    .await
}
