//! `kubectl crdb upgrade`: starts, shows, pauses, resumes, rolls back and finalizes an upgrade.
//!
//! [`plan`] computes each command's patch, [`outcome`] judges the status while a command waits, and
//! [`report`] formats it. A rollback is an upgrade to the old release, so both wait in one way.

mod outcome;
mod plan;
pub(crate) mod report;
mod sites;

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::Release;

use self::outcome::Goal;
use self::plan::Target;
use crate::change::Change;
use crate::contexts::{self, SitesChangeFlags};
use crate::failure::Failure;
use crate::flags::{GlobalFlags, PrintFlags};
use crate::watch::print_cluster;
use crate::{cluster, site_status, staleness};

/// Flags of `upgrade`.
#[derive(Debug, Clone, Args)]
#[command(
    subcommand_negates_reqs = true,
    override_usage = "kubectl crdb upgrade [OPTIONS] <VERSION>\n       \
    kubectl crdb upgrade <COMMAND> [OPTIONS]"
)]
pub(crate) struct UpgradeArgs {
    #[command(subcommand)]
    command: Option<UpgradeCommand>,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    flags: SitesChangeFlags,
}

/// The subcommands of `upgrade`.
#[derive(Debug, Clone, Subcommand)]
enum UpgradeCommand {
    /// Show the phase of the upgrade, and the version of each node
    Status(PrintFlags),
    /// Hold an upgrade or a rolling restart before its next node
    Pause(SitesChangeFlags),
    /// Continue a paused upgrade, or retry one that was refused or rolled back
    Resume(SitesChangeFlags),
    /// Return all nodes to the old version; possible until the upgrade is finalized
    Rollback(SitesChangeFlags),
    /// Enable the features of the new version; this ends the possibility of a rollback
    Finalize(SitesChangeFlags),
}

/// Runs `upgrade`.
pub(crate) async fn run(global: &GlobalFlags, args: &UpgradeArgs) -> Result<ExitCode, Failure> {
    check_usage(args)?;
    // Any new value triggers a retry. A timestamp also records when it was requested.
    let retry = staleness::now().to_string();
    match &args.command {
        None => {
            let plan = |cluster: &CrdbCluster| plan::start(cluster, &args.target, &retry);
            execute(global, &args.flags, plan, Goal::Upgraded).await
        }
        Some(UpgradeCommand::Status(printing)) => {
            let handle = cluster::find(global, None).await?;
            let render = |cluster: &CrdbCluster| report::text(cluster, printing, staleness::now());
            print_cluster(&handle, printing.watch, render).await
        }
        Some(UpgradeCommand::Pause(flags)) => {
            execute(global, flags, |cluster| Ok(plan::pause(cluster)), Goal::Paused).await
        }
        Some(UpgradeCommand::Resume(flags)) => {
            execute(global, flags, |cluster| Ok(plan::resume(cluster, &retry)), Goal::Upgraded)
                .await
        }
        Some(UpgradeCommand::Rollback(flags)) => {
            let plan =
                |it: &CrdbCluster| sites::check_rollback(it).and_then(|()| plan::rollback(it));
            execute(global, flags, plan, Goal::Upgraded).await
        }
        Some(UpgradeCommand::Finalize(flags)) => {
            execute(global, flags, plan::finalize, Goal::Finalized).await
        }
    }
}

/// Rejects arguments before a subcommand, which would not reach it: `upgrade --dry-run rollback`
/// must not roll back. Clap's own check would also reject `upgrade -n db status`.
fn check_usage(args: &UpgradeArgs) -> Result<(), Failure> {
    if args.command.is_none()
        || (args.target == Target::default()
            && args.flags.change_flags.is_default()
            && args.flags.sites.is_empty())
    {
        return Ok(());
    }
    Err(Failure::usage("a subcommand of upgrade takes no VERSION, and its flags follow it")
        .hint("for example: kubectl crdb upgrade rollback --dry-run"))
}

async fn execute(
    global: &GlobalFlags,
    args: &SitesChangeFlags,
    plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
    goal: Goal,
) -> Result<ExitCode, Failure> {
    let (mut handles, flags) = (args.sites.find(global).await?, &args.change_flags);
    let clusters = contexts::clusters(&handles);
    if goal != Goal::Finalized {
        contexts::warn_of_missing(&clusters);
    }
    let joint = sites::JointPlan::new(&clusters, &plan, goal)?;
    contexts::apply(&mut handles, flags, |cluster| joint.change(cluster, &plan)).await?;
    let release = |it: &CrdbCluster| (site_status::site_of(it).to_owned(), Release::of(&it.spec));
    let releases: BTreeMap<_, _> = contexts::clusters(&handles).into_iter().map(release).collect();
    contexts::finish(&mut handles, flags, |cluster, status| {
        let (site, declared) = release(cluster);
        outcome::progress(&cluster.spec, status, releases.get(&site).unwrap_or(&declared), goal)
    })
    .await
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::change::tests::{cluster_with, parse};
    use crate::cli::Command;

    /// Returns a cluster that runs v0.1.0, in a phase of the upgrade to v0.2.0 unless that is
    /// empty. More fields of `status.upgrade` may follow the phase.
    pub(crate) fn upgrading(spec: &str, phase: &str) -> CrdbCluster {
        let release = |version| format!("{{version: {version}, repository: crdb-node}}");
        let (from, to) = (release("v0.1.0"), release("v0.2.0"));
        let upgrade = format!(
            "upgrade: {{id: u1, phaseTime: '2026-01-01T00:00:00Z', from: {from}, to: {to}, \
             clusterVersion: 0.1-7, upgradedNodes: 1, totalNodes: 2, message: words, phase: {phase}}}"
        );
        let upgrade = if phase.is_empty() { "" } else { &upgrade };
        cluster_with(spec, &format!("release: {from}, {upgrade}"))
    }

    pub(super) fn args(line: &str) -> Option<UpgradeArgs> {
        match parse(format!("upgrade {line}").trim_end()) {
            Ok(Command::Upgrade(args)) => check_usage(&args).ok().map(|()| args),
            _ => None,
        }
    }

    #[test]
    fn it_takes_a_version_or_a_subcommand() {
        for line in [
            "v0.2.0",
            "-y v0.2.0-rc.1 --image localhost:5000/crdb --no-digest",
            "-n db status -w",
            "rollback --dry-run -n db",
        ] {
            assert!(args(line).is_some(), "{line}");
        }
        for line in [
            "",
            "0.2.0",
            "v0.2",
            "rolback",
            "v0.2.0 --image crdb:v0.2.0",
            "v0.2.0 --digest abc",
            "v0.2.0 rollback",
            "--dry-run rollback",
            "--wait=false finalize",
        ] {
            assert!(args(line).is_none(), "{line}");
        }
    }
}
