//! `kubectl crdb site coordinator`: hands the coordinator's work to another site.

use std::collections::BTreeMap;
use std::process::ExitCode;

use crdb_api::v1alpha1::CrdbBackupScheduleSpec;
use crdb_api::{CrdbBackupSchedule, CrdbCluster, CrdbClusterSpec, CrdbUser, conditions};
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};

use super::specs;
use crate::change::Change;
use crate::cluster::ClusterHandle;
use crate::contexts::{self, SitesChangeFlags};
use crate::edit;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::warn;
use crate::progress::Progress;
use crate::site_status::{self, site_of};

/// The reason of a site that would change zone configurations as the coordinator.
pub(super) const HANDOVER_BLOCKED: &str = "HandoverBlocked";

/// Runs `site coordinator`.
pub(super) async fn run(
    global: &GlobalFlags,
    name: &str,
    args: &SitesChangeFlags,
) -> Result<ExitCode, Failure> {
    let (mut handles, flags) = (args.sites.find(global).await?, &args.change_flags);
    let clusters = contexts::clusters(&handles);
    specs::check_none_removed(&clusters)?;
    // Only live sites have to agree, so that the work can be taken from one that is cut off.
    specs::check_complete(&handles, |site| specs::is_down(&clusters, site))?;
    check(&clusters, name)?;
    check_succession(&clusters, Some(name), None)?;
    Box::pin(check_duties(&handles, name)).await?;
    let manifests = specs::preview(&handles, flags, |it| plan(it, name)).await?;
    if flags.dry_run {
        return specs::print_manifests(&manifests, flags.output);
    }
    edit::confirm(&format!("Make site {name} the coordinator?"), flags)?;
    contexts::send(&mut handles, flags, |it| plan(it, name)).await?;
    contexts::finish(&mut handles, flags, |it, _| progress(it, name)).await
}

/// Checks that a site can become the coordinator.
pub(super) fn check(clusters: &[&CrdbCluster], name: &str) -> Result<(), Failure> {
    let is_active = clusters.iter().any(|it| site_of(it) == name && specs::is_active(it));
    if is_active && !specs::is_down(clusters, name) && !specs::is_removed(clusters, name) {
        return Ok(());
    }
    Err(Failure::refused(format!("site {name} cannot be the coordinator"))
        .hint("choose a site of --contexts that stays Active and has a live node"))
}

/// Checks that a coordinator that is down can be succeeded by `next`: another live site has to
/// agree, unless the old one is `removed`.
pub(super) fn check_succession(
    clusters: &[&CrdbCluster],
    next: Option<&str>,
    removed: Option<&str>,
) -> Result<(), Failure> {
    let current = clusters.iter().find_map(|it| site_status::reported(it)?.coordinator.as_deref());
    let Some(lost) = current.filter(|it| specs::is_down(clusters, it)) else { return Ok(()) };
    let live = clusters.iter().filter(|it| !specs::is_down(clusters, site_of(it))).count();
    if live == 0 {
        return Err(Failure::refused(
            "no site reports a live node, so the database may have no quorum",
        )
        .hint("see 'kubectl crdb doctor --contexts'"));
    }
    if removed == Some(lost) || specs::is_removed(clusters, lost) || next.is_some() && live > 1 {
        return Ok(());
    }
    Err(Failure::refused(format!("the coordinator {lost} is down")).hint(format!(
        "if it is lost, run 'kubectl crdb site remove {lost} --site-is-dead --coordinator SITE'"
    )))
}

/// Checks that site `name` declares all that the coordinator does, which gives its work up.
pub(super) async fn check_duties(handles: &[ClusterHandle], name: &str) -> Result<(), Failure> {
    let Some(next) = handles.iter().find(|it| site_of(&it.cluster) == name) else { return Ok(()) };
    let Some(current) = handles.iter().find(|it| it.cluster.is_coordinator()) else {
        warn(&format!(
            "only the spec, CrdbBackupSchedules and CrdbUsers of site {name} will take effect"
        ));
        return Ok(());
    };
    let mut differences = spec_differences(&next.cluster.spec, &current.cluster.spec);
    differences.extend(Duties::read(next).await?.differences(&Duties::read(current).await?));
    if differences.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!("at site {name}, {}", differences.join("; ")))
        .hint("give both sites the same ones first: only those of the coordinator take effect"))
}

/// Describes the fields that only the coordinator applies, and in which two specs differ.
fn spec_differences(a: &CrdbClusterSpec, b: &CrdbClusterSpec) -> Vec<String> {
    let fields = [
        ("topology", a.topology != b.topology),
        ("replication", a.replication != b.replication),
        ("databases", a.databases != b.databases),
        ("clusterSettings", a.cluster_settings != b.cluster_settings),
        // A shorter delay may finalize an upgrade at once, which ends every site's rollback.
        ("upgrade", a.upgrade.finalize_delay_seconds() != b.upgrade.finalize_delay_seconds()),
        ("profile", a.profile != b.profile),
    ];
    let differing = fields.into_iter().filter(|(_, differs)| *differs);
    differing.map(|(field, _)| format!("spec.{field} differs")).collect()
}

/// The schedules and users of a site.
struct Duties {
    /// The spec of each schedule, with only the times of its drill.
    schedules: BTreeMap<String, (CrdbBackupScheduleSpec, Option<String>)>,
    /// Whether each user is Ready. For that, the operators have compared the passwords too.
    users: BTreeMap<String, bool>,
}

impl Duties {
    async fn read(site: &ClusterHandle) -> Result<Duties, Failure> {
        let (name, all) = (site.cluster.name_any(), ListParams::default());
        let failed = |error| Failure::request("list the schedules and users", &error);
        let schedules = Api::<CrdbBackupSchedule>::namespaced(site.client.clone(), &site.namespace);
        let schedules = schedules.list(&all).await.map_err(failed)?.into_iter();
        let schedules = schedules.filter(|it| it.spec.cluster == name).map(|mut it| {
            let drills = it.spec.drill.take().map(|drill| drill.schedule.unwrap_or_default());
            (it.name_any(), (it.spec, drills))
        });
        let users = Api::<CrdbUser>::namespaced(site.client.clone(), &site.namespace);
        let users = users.list(&all).await.map_err(failed)?.into_iter();
        let users = users.filter(|it| it.spec.cluster == name).map(|it| {
            (
                it.name_any(),
                conditions::is_true(&it.status.unwrap_or_default().conditions, conditions::READY),
            )
        });
        Ok(Duties { schedules: schedules.collect(), users: users.collect() })
    }

    /// Describes the objects that a handover from `current` would end, change or bring back.
    fn differences(&self, current: &Duties) -> Vec<String> {
        let schedules =
            current.schedules.iter().filter_map(|(name, spec)| match self.schedules.get(name) {
                None => Some(format!("CrdbBackupSchedule {name} is missing")),
                Some(own) => (own != spec).then(|| format!("CrdbBackupSchedule {name} differs")),
            });
        let users =
            current.users.iter().filter_map(|(name, is_ready)| match self.users.get(name) {
                None => Some(format!("CrdbUser {name} is missing")),
                Some(own) => (*is_ready && !own).then(|| format!("CrdbUser {name} is not Ready")),
            });
        // Such as a user that the coordinator has dropped.
        let new_users = self.users.keys().filter(|it| !current.users.contains_key(*it));
        let new_schedules = self.schedules.keys().filter(|it| !current.schedules.contains_key(*it));
        let extra = new_users
            .map(|it| ("CrdbUser", it))
            .chain(new_schedules.map(|it| ("CrdbBackupSchedule", it)));
        let extra =
            extra.map(|(kind, name)| format!("{kind} {name} is unknown to the coordinator"));
        schedules.chain(users).chain(extra).collect()
    }
}

pub(super) fn plan(cluster: &CrdbCluster, name: &str) -> Result<Change, Failure> {
    specs::plan(cluster, |spec| spec.coordinator = name.to_owned())
}

pub(super) fn progress(cluster: &CrdbCluster, name: &str) -> Progress {
    if site_status::reported(cluster).is_some_and(|it| it.coordinator.as_deref() == Some(name)) {
        return Progress::done(&format!("the coordinator is {name}"));
    }
    // An operator learns of the change only through its own nodes.
    if cluster.status.iter().flat_map(|it| &it.nodes).any(|it| it.live == 0)
        && site_of(cluster) != name
    {
        return Progress::done("the spec is changed; the site has no live node");
    }
    sync_progress(cluster, &[HANDOVER_BLOCKED], "the specs keep the new coordinator")
}

/// Follows the condition SitesInSync, and fails at one of the `blocked` reasons. `left` describes
/// the edit that stays.
pub(super) fn sync_progress(cluster: &CrdbCluster, blocked: &[&str], left: &str) -> Progress {
    match site_status::condition(cluster, conditions::SITES_IN_SYNC) {
        Some(sync) if blocked.contains(&sync.reason.as_str()) => {
            let hint = format!("{left}, so the operators continue once that is solved");
            Progress::failed(Failure::refused(&sync.message).hint(hint))
        }
        sync => Progress::waiting(sync.map_or("waiting for the operator", |it| &it.message)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::change::tests::cluster_with;

    #[test]
    fn a_handover_must_not_change_a_zone_configuration() {
        let pinned = cluster_with("replication: {default: {numReplicas: 5}}", "").spec;
        assert!(spec_differences(&pinned, &pinned).is_empty());
        let outdated = cluster_with("", "").spec;
        assert_eq!(spec_differences(&outdated, &pinned), ["spec.replication differs"]);
    }

    #[test]
    fn a_handover_must_not_finalize_an_upgrade_that_is_held() {
        let held = cluster_with("upgrade: {finalization: Manual}", "").spec;
        assert_eq!(spec_differences(&cluster_with("", "").spec, &held), ["spec.upgrade differs"]);
    }

    #[test]
    fn a_handover_must_not_change_a_retention_or_a_password() {
        let duties = |retention: u32, is_ready| {
            let spec = json!({
                "cluster": "prod", "schedule": "@daily", "storage": {"url": "s3://b"},
                "retentionSeconds": retention,
            });
            let schedules =
                [("a".to_owned(), (serde_json::from_value(spec).unwrap(), None))].into();
            Duties { schedules, users: [("b".to_owned(), is_ready)].into() }
        };
        let dropped = Duties { users: BTreeMap::new(), ..duties(90, true) };
        assert_eq!(
            duties(90, false).differences(&dropped),
            ["CrdbUser b is unknown to the coordinator"]
        );
        assert!(duties(90, false).differences(&duties(90, false)).is_empty());
        assert_eq!(
            duties(7, false).differences(&duties(90, true)),
            ["CrdbBackupSchedule a differs", "CrdbUser b is not Ready"]
        );
    }
}
