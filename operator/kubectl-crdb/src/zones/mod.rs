//! `kubectl crdb zones`: declared and live zone configurations.
//!
//! `show` and `diff` read the cluster's status, `set` and `unset` patch its spec, and `conformance`
//! queries the database over a forwarded port.

mod conformance;
mod declarations;
mod live;
mod selection;
mod set;

use std::process::ExitCode;

use crdb_api::zones::ZoneTarget;

use self::live::{diff, show};
use self::selection::{Selection, target};
use crate::contexts::SitesChangeFlags;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{note, print};
use crate::{cluster, site_status};

/// The subcommands of `zones`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum ZonesCommand {
    /// List the live zone configurations, and how many ranges have yet to follow each
    Show(Selection),
    /// Set fields of an object's zone configuration; other fields are unchanged
    Set(Box<set::SetArgs>),
    /// Remove an object's declared zone configuration, so that it inherits again
    Unset {
        /// The object, such as "TABLE shop.users"
        #[arg(value_parser = target)]
        target: ZoneTarget,
        #[command(flatten)]
        flags: SitesChangeFlags,
    },
    /// Compare the live configurations with the spec; the exit status is 1 if they differ
    Diff,
    /// Check that data satisfies its placement constraints, and whether a copy was ever outside
    /// them; the exit status is 1 unless all zones are known to conform now
    Conformance {
        /// Also list each configuration change, each copy outside, and each gap in the record
        #[arg(long)]
        history: bool,
        #[command(flatten)]
        selection: Selection,
    },
}

/// Runs `zones`.
pub(crate) async fn run(global: &GlobalFlags, command: &ZonesCommand) -> Result<ExitCode, Failure> {
    let find = || Box::pin(cluster::find(global, None));
    match command {
        ZonesCommand::Show(selection) => print(&show(&find().await?.cluster, selection)?),
        ZonesCommand::Set(args) => Box::pin(set::set(global, args)).await,
        ZonesCommand::Unset { target, flags } => Box::pin(set::unset(global, target, flags)).await,
        ZonesCommand::Diff => {
            let text = diff(&find().await?.cluster);
            if text.is_empty() {
                note("the live zone configurations match the spec");
            }
            print(&text).map(|_| ExitCode::from(u8::from(!text.is_empty())))
        }
        ZonesCommand::Conformance { history, selection } => {
            let handle = find().await?;
            if !site_status::missing(&[&handle.cluster]).is_empty() {
                note("the labels of machines are checked only for this site's nodes");
            }
            Box::pin(conformance::run(&handle, selection, *history)).await
        }
    }
}
