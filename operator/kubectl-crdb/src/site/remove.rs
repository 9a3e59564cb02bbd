//! `kubectl crdb site remove`. A lost site skips the handover and the scaling.
//!
//! ```text
//! check ─ what-if ─ ask ─ hand over the coordinator ─ scale to 0 ─ set Removed ─ wait
//! ```

use std::process::ExitCode;

use crdb_api::v1alpha1::{DecommissionState, Site, SitePhase, SiteState};
use crdb_api::{CrdbCluster, CrdbClusterStatus};
use kube::ResourceExt as _;

use super::{coordinator, specs};
use crate::change::Change;
use crate::cluster::ClusterHandle;
use crate::contexts::{self, SitesChangeFlags};
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{note, warn};
use crate::progress::{self, Progress};
use crate::site_status::{self, site_of};
use crate::what_if::SiteImpact;
use crate::{edit, nodes, preflight, scale, what_if};

/// Flags of `site remove`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct RemoveArgs {
    /// Name of the site
    name: String,
    /// The site is permanently lost; only the contexts of the other sites are needed
    #[arg(long)]
    site_is_dead: bool,
    /// Site that becomes the coordinator; required to remove the coordinator
    #[arg(long, value_name = "SITE")]
    coordinator: Option<String>,
    #[command(flatten)]
    flags: SitesChangeFlags,
}

/// Runs `site remove`.
pub(super) async fn run(global: &GlobalFlags, args: &RemoveArgs) -> Result<ExitCode, Failure> {
    let (name, flags) = (args.name.as_str(), &args.flags.change_flags);
    let mut handles = args.flags.sites.find(global).await?;
    handles.retain(|it| !args.site_is_dead || site_of(&it.cluster) != name);
    let mut survivors = contexts::clusters(&handles);
    survivors.retain(|it| site_of(it) != name);
    specs::check_none_removed(&survivors)?;
    check(&survivors, args)?;
    if handles.iter().any(|it| site_of(&it.cluster) == name && it.cluster.is_powered_off()) {
        return Err(Failure::refused(format!("site {name} is stopped, so its nodes cannot leave"))
            .hint("start it first, or pass --site-is-dead"));
    }
    if let Some(next) = &args.coordinator {
        Box::pin(coordinator::check_duties(&handles, next)).await?;
    }
    // Several sites may be lost at once.
    specs::check_complete(&handles, |site| args.site_is_dead && specs::is_down(&survivors, site))?;
    let object = survivors.first().map(|it| it.name_any()).unwrap_or_default();
    if let Some(survivor) = handles.iter().find(|it| site_of(&it.cluster) != name) {
        Box::pin(show_impact(survivor, args)).await?;
    }
    let manifests = specs::preview(&handles, flags, |it| removal(it, args)).await?;
    if flags.dry_run {
        if !args.site_is_dead {
            note("apply the coordinator, then the pools, and the state once the site is empty");
        }
        return specs::print_manifests(&manifests, flags.output);
    }
    edit::confirm(&format!("Permanently remove site {name} and all its nodes?"), flags)?;
    if !args.site_is_dead {
        let resumable =
            |it: Failure| it.hint("the site is not removed yet; run the same command to continue");
        if let Some(next) = &args.coordinator {
            contexts::send(&mut handles, flags, |it| coordinator::plan(it, next)).await?;
            contexts::watch(&mut handles, flags, |it, _| coordinator::progress(it, next))
                .await
                .map_err(resumable)?;
        }
        contexts::send(&mut handles, flags, |it| scale_to_zero(it, name)).await?;
        if !flags.wait
            && handles.iter().any(|it| site_of(&it.cluster) != name && !is_empty(&it.cluster, name))
        {
            note("the nodes are leaving; run the same command again to complete the removal");
            return Ok(ExitCode::SUCCESS);
        }
        contexts::watch(&mut handles, flags, |it, status| scale_progress(it, status, name))
            .await
            .map_err(resumable)?;
    }
    contexts::send(&mut handles, flags, |it| removal(it, args)).await?;
    handles.retain(|it| site_of(&it.cluster) != name);
    let code = contexts::finish(&mut handles, flags, |it, _| removal_progress(it, name)).await?;
    note(&format!(
        "If site {name} still has its object, turn off its deletionProtection, and run in its \
         context:\n  kubectl delete crdbcluster {object}\n\
         Its volume claims and the Secrets {object}-tls-* cannot be used again: label them \
         crdb.dev/release=true, and delete them."
    ));
    Ok(code)
}

fn check(survivors: &[&CrdbCluster], args: &RemoveArgs) -> Result<(), Failure> {
    let name = &args.name;
    if survivors.is_empty() {
        return Err(
            Failure::refused("no other site is given").hint("list their contexts in --contexts")
        );
    }
    for cluster in survivors {
        let spec = site_status::declared(cluster)?;
        let row = site_status::row(cluster, name).ok_or_else(|| {
            Failure::usage(format!("site {} knows no site {name:?}", spec.site))
                .hint("'kubectl crdb sites' lists them")
        })?;
        if args.site_is_dead && row.live_nodes > 0 {
            return Err(Failure::refused(format!(
                "site {} sees live nodes of site {name}",
                spec.site
            ))
            .hint(
                "omit --site-is-dead; after a loss of quorum, run 'kubectl crdb recover' first",
            ));
        }
        let recorded = site_status::reported(cluster).and_then(|it| it.coordinator.as_ref());
        if args.coordinator.is_none() && (spec.coordinator == *name || recorded == Some(name)) {
            return Err(Failure::refused(format!("site {name} is the coordinator"))
                .hint("name its successor with --coordinator"));
        }
    }
    coordinator::check_succession(survivors, args.coordinator.as_deref(), Some(name))?;
    args.coordinator.iter().try_for_each(|next| coordinator::check(survivors, next))
}

/// Prints the effect of the site's failure, and refuses if its data cannot move to other sites.
async fn show_impact(survivor: &ClusterHandle, args: &RemoveArgs) -> Result<(), Failure> {
    let row = site_status::row(&survivor.cluster, &args.name);
    let Some(row) = row.filter(|it| !it.node_ids.is_empty()) else { return Ok(()) };
    match Box::pin(what_if::of_site(survivor, &args.name)).await {
        Ok(SiteImpact { text, unavailable }) => {
            let name = &args.name;
            note(&format!("Without site {name}, before any data has moved:\n{text}"));
            if args.site_is_dead && unavailable > 0 {
                let text = format!("{unavailable} ranges have no quorum without site {name}");
                return Err(Failure::refused(text).hint(format!(
                    "bring it back, or first run 'kubectl crdb recover --dead-sites {name}'"
                )));
            }
        }
        Err(failure) => warn(&failure.to_string()),
    }
    if !args.site_is_dead {
        note(Box::pin(preflight::judge_site(survivor, row)).await?.trim_end());
    }
    Ok(())
}

/// Plans empty pools for the object of site `name`, and nothing for the others.
fn scale_to_zero(cluster: &CrdbCluster, name: &str) -> Result<Change, Failure> {
    let pools = cluster.spec.pools.iter().filter(|it| it.nodes > 0 && site_of(cluster) == name);
    let sizes: Vec<_> = pools.map(|it| (it.name.clone(), 0)).collect();
    Ok(Change { operations: scale::resize_patch(cluster, &sizes)?, ..Change::default() })
}

/// Plans the final state of an object.
fn removal(cluster: &CrdbCluster, args: &RemoveArgs) -> Result<Change, Failure> {
    let mut change = specs::plan(cluster, |spec| {
        specs::upsert(
            spec,
            Site { name: args.name.clone(), state: SiteState::Removed, ..Site::default() },
        );
        if let Some(next) = &args.coordinator {
            spec.coordinator = next.clone();
        }
    })?;
    change.operations.extend(scale_to_zero(cluster, &args.name)?.operations);
    Ok(change)
}

fn is_empty(cluster: &CrdbCluster, name: &str) -> bool {
    site_status::row(cluster, name).is_some_and(|row| row.node_ids.is_empty())
}

/// Only the other sites can report the end: the leaving one loses the database with its last node.
fn scale_progress(cluster: &CrdbCluster, status: &CrdbClusterStatus, name: &str) -> Progress {
    if site_of(cluster) != name {
        return match is_empty(cluster, name) {
            true => Progress::done(&format!("site {name} has no nodes")),
            // Its operator cannot decommission without a live node, and the others do not.
            false if specs::is_down(&[cluster], name) => Progress::waiting(&format!(
                "the remaining nodes of site {name} are down; if they never return, repeat this \
                 command with --site-is-dead"
            )),
            false => Progress::waiting(&format!("site {name} still has nodes")),
        };
    }
    let mut lines = Vec::new();
    for row in &status.node_rows {
        let Some(decommission) = &row.decommission else { continue };
        let line = progress::line(&nodes::label(row), decommission);
        if decommission.state == DecommissionState::Blocked {
            return Progress::failed(Failure::refused(format!(
                "{line}; the pools stay at 0 nodes"
            )));
        }
        lines.push(line);
    }
    Progress { lines, result: Some(Ok(())) }
}

fn removal_progress(cluster: &CrdbCluster, name: &str) -> Progress {
    if site_status::row(cluster, name).is_some_and(|row| row.phase == SitePhase::Removed) {
        return Progress::done(&format!("site {name} is removed"));
    }
    let blocked = ["RemovalBlocked", coordinator::HANDOVER_BLOCKED];
    coordinator::sync_progress(cluster, &blocked, "the site stays Removed in the specs")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Command;
    use crate::site::SiteCommand;
    use crate::site_status::tests::{eu_row, site};

    fn args(line: &str) -> RemoveArgs {
        let parsed = crate::change::tests::parse(&format!("site remove {line}"));
        let Ok(Command::Site(SiteCommand::Remove(args))) = parsed else { panic!("{line}") };
        args
    }

    #[test]
    fn a_dead_site_has_no_live_node() {
        let mut us = site("us");
        assert!(check(&[&us], &args("eu --site-is-dead")).is_err());
        eu_row(&mut us).live_nodes = 0;
        assert!(check(&[&us], &args("eu --site-is-dead")).is_ok());
    }

    #[test]
    fn a_planned_removal_names_the_way_out_if_the_remaining_nodes_die() {
        let mut us = site("us");
        for (live_nodes, is_named) in [(1, false), (0, true)] {
            eu_row(&mut us).live_nodes = live_nodes;
            let progress = scale_progress(&us, us.status.as_ref().unwrap(), "eu");
            assert!(progress.result.is_none());
            assert_eq!(progress.lines.concat().contains("--site-is-dead"), is_named);
        }
    }

    #[test]
    fn the_coordinator_needs_a_surviving_successor() {
        let passes = |line| check(&[&site("eu")], &args(line)).is_ok();
        assert_eq!(
            ["us", "us --coordinator us", "us --coordinator eu"].map(passes),
            [false, false, true]
        );
        assert_eq!(removal(&site("eu"), &args("us --coordinator eu")).unwrap().operations.len(), 2);
    }

    #[test]
    fn a_lone_survivor_succeeds_a_coordinator_only_by_removing_it() {
        let mut eu = site("eu");
        eu.status.as_mut().unwrap().multi_cluster.as_mut().unwrap().sites[0].live_nodes = 0;
        let passes = |removed| coordinator::check_succession(&[&eu], Some("eu"), removed).is_ok();
        assert_eq!([None, Some("ap"), Some("us")].map(passes), [false, false, true]);
    }
}
