//! `kubectl crdb sites` and `site`: the sites of a database that spans Kubernetes clusters.
//!
//! Each command checks all objects before it edits one, and continues when it is repeated.

mod add;
mod coordinator;
pub(crate) mod entry;
pub(crate) mod list;
mod remove;
pub(crate) mod specs;

use std::process::ExitCode;

use crate::contexts::SitesChangeFlags;
use crate::failure::Failure;
use crate::flags::GlobalFlags;

/// The subcommands of `site`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum SiteCommand {
    /// Add a site in another context, or make a cluster the first site
    Add(add::AddArgs),
    /// Move the data off a site and revoke it, or remove a site that is lost
    Remove(remove::RemoveArgs),
    /// Choose the site that writes zone configurations, settings and users
    Coordinator {
        /// Name of the site
        name: String,
        #[command(flatten)]
        flags: SitesChangeFlags,
    },
}

/// Runs `site`.
pub(crate) async fn run(global: &GlobalFlags, command: &SiteCommand) -> Result<ExitCode, Failure> {
    match command {
        SiteCommand::Add(args) => Box::pin(add::run(global, args)).await,
        SiteCommand::Remove(args) => Box::pin(remove::run(global, args)).await,
        SiteCommand::Coordinator { name, flags } => {
            Box::pin(coordinator::run(global, name, flags)).await
        }
    }
}
