//! `crdb init`: bootstraps a cluster from nodes that were started but not yet initialized.

use std::process::ExitCode;

use clap::Args;
use crdb_proto::admin::InitRequest;
use crdb_shell::ConnectionArgs;

use super::client;
use super::failure::Failure;
use super::output::print;

/// Flags of `init`.
#[derive(Debug, Clone, Args)]
pub(crate) struct InitArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// UUID of the new cluster; repeating the command with the same UUID succeeds [default: random]
    #[arg(long, value_name = "UUID")]
    cluster_id: Option<uuid::Uuid>,
}

/// Runs `crdb init`.
pub(crate) fn run(args: &InitArgs) -> Result<ExitCode, Failure> {
    client::block_on(init(args))?
}

async fn init(args: &InitArgs) -> Result<ExitCode, Failure> {
    let mut admin = client::Admin::connect_with_retry(&args.connection).await?;
    let cluster_id = args.cluster_id.map(|id| id.to_string()).unwrap_or_default();
    // Not retried: an attempt whose response was lost may have created the cluster.
    match admin.client.init(InitRequest { cluster_id }).await {
        Ok(_) => print("Cluster successfully initialized\n"),
        Err(status) => Err(admin.failure(&status)),
    }
}
