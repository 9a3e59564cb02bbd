//! `kubectl crdb recover`: runs `crdb debug recover` on the volumes of the surviving nodes.
//!
//! ```text
//! check ─ record ─ stop ─ collect ─ plan ─ ask ─ record the plan ─ apply ─ start ─ delete record
//! ```
//!
//! The operator stops and starts the nodes for `spec.power`. Afterwards it finds the lost nodes
//! decommissioned, and replaces them like any others.
//!
//! Invariants:
//! 1. Only this command starts a recovery, and the same command continues an interrupted one.
//! 2. No volume changes before the confirmed plan is in the [`Record`]. Until then, a failure
//!    starts the cluster again. From then on, it leaves the cluster stopped.
//! 3. The backup schedules are suspended before a volume changes.
//! 4. Every site takes part or is named as dead. No site starts before all have applied the plan.
//! 5. Each site has a record, from which its pods read the plan. Only the leader's holds the state,
//!    and it is deleted last. The leader is the first site by name.

mod backups;
mod record;
mod sites;
mod step;

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::Args;
use crdb_api::v1alpha1::{
    Liveness, Membership, NodeRow, Power, PowerState, Reconcile, UpgradePhase,
};
use crdb_api::{CrdbCluster, CrdbClusterStatus, conditions};
use kube::ResourceExt as _;

use self::record::{PLAN_FILE, Record};
use self::step::{FILES_PATH, Step, Survivor};
use crate::change::{self, Change};
use crate::cluster::ClusterHandle;
use crate::contexts::{self, ContextFlags, at_site};
use crate::failure::Failure;
use crate::flags::{ChangeFlags, GlobalFlags};
use crate::nodes::label;
use crate::output::note;
use crate::progress::{self, Progress};
use crate::{edit, output, power};

/// The arguments of `recover`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RecoverArgs {
    /// All nodes that are lost for good
    #[arg(value_name = "NODE", required_unless_present = "dead_sites")]
    nodes: Vec<String>,
    /// Make the ranges empty of which no surviving node has a replica
    #[arg(long)]
    discard_lost_data: bool,
    /// Sites that are lost for good with all their nodes, separated by commas
    #[arg(long, value_name = "SITES", value_delimiter = ',')]
    dead_sites: Vec<String>,
    #[command(flatten)]
    sites: ContextFlags,
    #[command(flatten)]
    change_flags: ChangeFlags,
}

/// Runs `recover`.
pub(crate) async fn run(global: &GlobalFlags, args: &RecoverArgs) -> Result<ExitCode, Failure> {
    let (handles, flags) = (args.sites.find(global).await?, &args.change_flags);
    let clusters = contexts::clusters(&handles);
    let dead: BTreeSet<&str> = args.dead_sites.iter().map(String::as_str).collect();
    sites::check_coverage(&clusters, &dead)?;
    let lost = args.nodes.iter().map(|name| sites::node_id(&clusters, name));
    let lost: BTreeSet<u32> = lost.collect::<Result<_, _>>()?;
    let mut recovery = Recovery { args, lost: &lost, sites: Vec::new() };
    for handle in &handles {
        let site = Box::pin(Participant::read(handle, flags, &lost, &dead)).await;
        recovery.sites.push(site.map_err(|it| at_site(&handle.cluster, it))?);
    }
    recovery.planner()?;
    // A cluster that was started after an interruption may have its nodes back.
    let is_stopped = clusters.iter().any(|it| it.spec.power != Power::Running);
    let record = recovery.record()?;
    let continues = record.is_applied() || record.exists() && is_stopped;
    if !continues {
        for handle in &handles {
            check_quorum_is_lost(handle, &lost).map_err(|it| at_site(&handle.cluster, it))?;
        }
        sites::check_status(&clusters, &dead)?;
    }
    let names: Vec<String> =
        recovery.survivors().map(|(_, it)| format!("n{}", it.node_id)).collect();
    let (cluster, names) = (recovery.planner()?.0.handle.cluster.name_any(), names.join(", "));
    if flags.dry_run {
        return output::print(&format!("would stop {cluster} and plan a recovery from {names}\n"));
    }
    if continues {
        note("continuing the recovery that was interrupted");
    } else {
        edit::confirm(&format!("Stop {cluster}, and plan a recovery from {names}?"), flags)?;
    }
    for site in recovery.sites.iter_mut().filter(|it| !it.record.exists()) {
        site.record.create().await?;
    }
    if let Err(failure) = Box::pin(recovery.recover()).await {
        return Err(Box::pin(recovery.give_up(failure)).await);
    }
    Box::pin(recovery.end()).await?;
    for command in sites::removals(&clusters, &dead) {
        note(&format!("next, with the same --contexts: {command}"));
    }
    let mut handles: Vec<_> = recovery.sites.into_iter().map(|it| it.handle).collect();
    contexts::finish(&mut handles, flags, |_, status| replacement_progress(status, &lost)).await
}

fn rows(cluster: &CrdbCluster) -> impl Iterator<Item = &NodeRow> {
    cluster.status.iter().flat_map(|status| &status.node_rows)
}

/// Returns the members that are not `lost` and still have their slots.
fn survivors(cluster: &CrdbCluster, lost: &BTreeSet<u32>) -> Result<Vec<Survivor>, Failure> {
    if let Some(pool) = change::ephemeral_pool(&cluster.spec) {
        let text = format!("pool {pool} has ephemeral storage, so stopping it would lose its data");
        return Err(Failure::refused(text));
    }
    if cluster.spec.reconcile == Reconcile::Paused {
        return Err(Failure::refused("the operator cannot stop the nodes while it is paused")
            .hint("set spec.reconcile to Enabled"));
    }
    let survivor = |row: &NodeRow| {
        let node_id = row.node_id.filter(|id| !lost.contains(id))?;
        let has_slot = row.pod.strip_suffix("-0") == Some(&row.name);
        let is_member = row.membership != Some(Membership::Decommissioned);
        (has_slot && is_member).then(|| Survivor { node_id, slot: row.name.clone() })
    };
    Ok(rows(cluster).filter_map(survivor).collect())
}

/// Checks by the status of the running cluster that it needs a recovery from the loss of `lost`.
fn check_quorum_is_lost(handle: &ClusterHandle, lost: &BTreeSet<u32>) -> Result<(), Failure> {
    if let Some(stale) = &handle.stale {
        return Err(Failure::refused(format!("a recovery needs a running operator: {stale}")));
    }
    check_status(&handle.cluster, lost)
}

fn check_status(cluster: &CrdbCluster, lost: &BTreeSet<u32>) -> Result<(), Failure> {
    if cluster.spec.power != Power::Running {
        return Err(Failure::refused("the cluster is stopped, so lost nodes cannot be identified")
            .hint("run 'kubectl crdb start' first"));
    }
    let mut named = rows(cluster).filter(|row| row.node_id.is_some_and(|id| lost.contains(&id)));
    if let Some(row) = named.find(|row| row.liveness == Liveness::Live || row.ready) {
        return Err(Failure::refused(format!("{} still answers", label(row))).hint(
            "name only nodes that are lost; the pod of a dead machine is Ready for a minute",
        ));
    }
    if cluster.status.iter().any(|it| conditions::is_true(&it.conditions, conditions::AVAILABLE)) {
        return Err(Failure::refused("every range has a quorum")
            .hint("remove lost nodes with 'kubectl crdb replace NODE --node-is-dead'"));
    }
    Ok(())
}

/// A surviving site, or the whole cluster if it has no sites.
struct Participant {
    handle: ClusterHandle,
    survivors: Vec<Survivor>,
    record: Record,
}

impl Participant {
    async fn read(
        handle: &ClusterHandle,
        flags: &ChangeFlags,
        lost: &BTreeSet<u32>,
        dead: &BTreeSet<&str>,
    ) -> Result<Self, Failure> {
        let survivors = survivors(&handle.cluster, lost)?;
        edit::check_ownership(&handle.cluster, flags, "power")?;
        let record = Record::read(handle, &sites::arguments(lost, dead)).await?;
        Ok(Self { handle: handle.clone(), survivors, record })
    }

    async fn set_power(&mut self, flags: &ChangeFlags, power: Power) -> Result<(), Failure> {
        let plan = |cluster: &CrdbCluster| {
            let set = (cluster.spec.power != power).then(|| change::set("power", power));
            Ok(Change { operations: set.into_iter().collect(), ..Change::default() })
        };
        let applied = Box::pin(change::apply(&mut self.handle, flags, plan)).await;
        applied.map_err(|it| at_site(&self.handle.cluster, it))
    }
}

/// A recovery of one database.
struct Recovery<'a> {
    args: &'a RecoverArgs,
    /// The lost nodes of the participants, without those of dead sites.
    lost: &'a BTreeSet<u32>,
    /// The participants, with the leader first.
    sites: Vec<Participant>,
}

impl Recovery<'_> {
    /// Returns the leader's record.
    fn record(&mut self) -> Result<&mut Record, Failure> {
        self.sites
            .first_mut()
            .map(|it| &mut it.record)
            .ok_or_else(|| Failure::new("there is no site"))
    }

    fn survivors(&self) -> impl Iterator<Item = (&Participant, &Survivor)> {
        self.sites.iter().flat_map(|site| site.survivors.iter().map(move |it| (site, it)))
    }

    /// Returns the survivor whose pod makes the plan.
    fn planner(&self) -> Result<(&Participant, &Survivor), Failure> {
        self.survivors().next().ok_or_else(|| {
            Failure::refused("no node is left to recover from")
                .hint("restore a backup into a new cluster")
        })
    }

    /// Stops the cluster, and brings the volumes of all survivors to the end of the plan.
    async fn recover(&mut self) -> Result<(), Failure> {
        if self.record()?.is_applied() {
            return Ok(());
        }
        let flags = &self.args.change_flags;
        for site in &mut self.sites {
            site.set_power(flags, Power::Stopped).await?;
        }
        for site in &mut self.sites {
            Box::pin(progress::watch(&mut site.handle, flags, stop_progress)).await?;
        }
        let is_confirmed = self.record()?.is_confirmed();
        if !is_confirmed {
            let plan = Box::pin(self.make_plan()).await?;
            self.record()?.set_plan(plan).await?;
        }
        let plan = self.record()?.plan()?;
        for site in self.sites.iter_mut().skip(1) {
            site.record.set_plan(plan.clone()).await?;
        }
        if !is_confirmed {
            let (site, first) = self.planner()?;
            note(self.apply_plan(site, first, "--dry-run").await?.trim_end());
            // Another site may reach a lost node. It must refuse while that can still be undone.
            for site in self.sites.iter().filter(|it| !it.survivors.is_empty()).skip(1) {
                if let Some(first) = site.survivors.first() {
                    self.apply_plan(site, first, "--dry-run").await?;
                }
            }
            note("applying the plan also suspends the cluster's backup schedules");
            if !self.args.dead_sites.is_empty() {
                output::warn(
                    "never start the dead sites again: together they could serve a second copy",
                );
            }
            if let Some(text) = self.sites.iter().find_map(|it| upgrade_warning(&it.handle.cluster))
            {
                output::warn(&text);
            }
            edit::confirm("Apply this plan?", flags)?;
            self.record()?.confirm().await?;
        }
        for site in &self.sites {
            Box::pin(backups::suspend(&site.handle)).await;
        }
        for (site, survivor) in self.survivors() {
            note(&format!("applying the plan to n{}", survivor.node_id));
            self.apply_plan(site, survivor, "--yes").await?;
        }
        self.record()?.mark_applied().await
    }

    /// Returns the flag for the nodes that were checked before they were stopped. A new, empty node
    /// may still have the address of one. The nodes of dead sites are left for the steps to probe.
    fn assume_down(&self) -> Option<String> {
        let ids: Vec<String> = self.lost.iter().map(u32::to_string).collect();
        (!ids.is_empty()).then(|| format!("--assume-down={}", ids.join(",")))
    }

    async fn apply_plan(
        &self,
        site: &Participant,
        survivor: &Survivor,
        flag: &str,
    ) -> Result<String, Failure> {
        let (path, assume_down) = (format!("{FILES_PATH}/{PLAN_FILE}"), self.assume_down());
        let args: Vec<&str> =
            ["apply-plan", &path].into_iter().chain(assume_down.as_deref()).chain([flag]).collect();
        let files = [site.record.name().to_owned()];
        Box::pin(self.step(site, survivor).run_on_store(&args, &files)).await
    }

    async fn make_plan(&self) -> Result<String, Failure> {
        let mut args = vec!["make-plan".to_owned(), "--quiet".to_owned()];
        args.extend(self.assume_down());
        args.extend(self.args.discard_lost_data.then(|| "--discard-lost-data".to_owned()));
        let (planner, first) = self.planner()?;
        let mut files = Vec::new();
        for (site, survivor) in self.survivors() {
            note(&format!("reading the store of n{}", survivor.node_id));
            let info = self.step(site, survivor).run_on_store(&["collect-info"], &[]).await?;
            let (config_map, file) = planner.record.save_info(survivor.node_id, info).await?;
            files.push(config_map);
            args.push(format!("{FILES_PATH}/{file}"));
        }
        self.step(planner, first).run(args, &files).await
    }

    /// Starts the cluster again after a failure, unless this command or another has confirmed a
    /// plan. Returns the error to report.
    async fn give_up(&mut self, failure: Failure) -> Failure {
        let undo = async {
            if self.record()?.is_confirmed() || !self.record()?.cancel().await? {
                return Ok(false);
            }
            note("no volume was changed; starting the cluster again");
            Box::pin(self.end()).await.map(|()| true)
        };
        match undo.await {
            Ok(true) => failure,
            Ok(false) => {
                let has_dead_sites = !self.args.dead_sites.is_empty();
                let first = if has_dead_sites { "stop any pod of a dead site, and " } else { "" };
                failure.hint(format!(
                    "the cluster stays stopped; {first}run the same command to continue"
                ))
            }
            Err(second) => {
                output::warn(&format!("{second}; run the same command to continue"));
                failure
            }
        }
    }

    /// Removes the pods, starts the cluster, and then deletes the records.
    async fn end(&mut self) -> Result<(), Failure> {
        for (site, survivor) in self.survivors() {
            self.step(site, survivor).remove_pod().await?;
            self.planner()?.0.record.delete_info(survivor.node_id).await?;
        }
        for site in &mut self.sites {
            site.set_power(&self.args.change_flags, Power::Running).await?;
        }
        for site in self.sites.iter().rev() {
            site.record.delete().await?;
        }
        Ok(())
    }

    fn step<'a>(&self, site: &'a Participant, survivor: &'a Survivor) -> Step<'a> {
        Step { handle: &site.handle, survivor, timeout: self.args.change_flags.timeout }
    }
}

/// Waits until the operator deletes the pods. The pod of a lost machine may never go.
fn stop_progress(cluster: &CrdbCluster) -> Progress {
    let power = cluster.status.as_ref().and_then(|status| status.power.as_ref());
    match (cluster.spec.power, power.map(|it| it.state)) {
        (Power::Running, _) => Progress::failed(Failure::new("the cluster was started meanwhile")),
        (_, Some(PowerState::Stopping | PowerState::Stopped)) => Progress::done("the nodes stop"),
        _ => Progress::waiting(
            power::stop_obstacle(cluster)
                .map_or("the nodes end their sessions, for up to a minute", |it| &it.message),
        ),
    }
}

fn replacement_progress(status: &CrdbClusterStatus, lost: &BTreeSet<u32>) -> Progress {
    let is_member = |row: &NodeRow| {
        row.node_id.is_some_and(|id| lost.contains(&id))
            && row.membership != Some(Membership::Decommissioned)
    };
    if status.node_rows.iter().any(is_member) {
        return Progress::waiting("the survivors start, and remove the lost nodes");
    }
    match conditions::find(&status.conditions, conditions::READY) {
        Some(ready) if lost.is_empty() => Progress::of_ready(ready, ""),
        Some(ready) => Progress::of_ready(ready, "new nodes replace them: "),
        None => Progress::waiting("waiting for the operator"),
    }
}

/// Returns the warning of an upgrade that would restart the survivors while they are still few.
fn upgrade_warning(cluster: &CrdbCluster) -> Option<String> {
    use UpgradePhase::{Canary, Preflight, Rolling};
    let upgrade = cluster.status.as_ref()?.upgrade.as_ref()?;
    if cluster.spec.upgrade.paused || !matches!(upgrade.phase, Preflight | Canary | Rolling) {
        return None;
    }
    Some(format!(
        "the upgrade to {} continues afterwards, and with few nodes each restart is an outage; \
         'kubectl crdb upgrade pause' holds it",
        upgrade.to
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upgrade::tests::upgrading;

    #[test]
    fn an_upgrade_that_would_restart_the_survivors_is_announced() {
        let warns = |spec, phase| upgrade_warning(&upgrading(spec, phase)).is_some();
        assert!(warns("version: v0.2.0", "Canary"));
        assert!(!warns("version: v0.2.0", "AwaitingFinalize"));
        assert!(!warns("upgrade: {paused: true}", "Rolling"));
    }
}
