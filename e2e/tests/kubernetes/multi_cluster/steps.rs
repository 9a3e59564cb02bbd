//! The set-up and the steps of the soak on three Kubernetes clusters.

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::{CertificateRole, CrdbClusterStatus, SitePhase, SiteStatus, UpgradePhase};
use crdb_kind::Site::{Ap, Eu, Us};
use crdb_kind::{Site, Sites};
use crdb_testkit::Timeout;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::site::{SiteHandle, across, change, is_ready, wait_until_settled};
use crate::day_two::CRASHING;
use crate::fixture::{
    InNamespace as _, ProgressTimeout as _, dev_cluster, environment, eventually, is_replicated,
    note, refusal,
};
use crate::installation::{self, CRDS, OPERATOR};
use crate::tls::fingerprint;

const NAMESPACE: &str = "e2e-sites";
/// The tag of today's image under a later version.
const NEXT: &str = "v9.0.1-next";
/// The nodes of each site. With two, its clients have one during a restart.
const NODES: usize = 2;

/// An unplanned event, during which statements may fail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    CutOff(Site),
    Destroyed(Site),
}

type Action = fn(&Sites) -> Result<()>;

/// A step of the soak. It takes all state from the clusters, so that a run can start with it.
pub(super) struct Step {
    pub(super) title: &'static str,
    /// The sites that serve clients when it begins.
    pub(super) clients: &'static [Site],
    pub(super) fault: Option<Fault>,
    pub(super) action: Action,
}

impl Step {
    pub(super) const fn planned(
        title: &'static str,
        clients: &'static [Site],
        action: Action,
    ) -> Step {
        Step { title, clients, fault: None, action }
    }

    const fn unplanned(title: &'static str, fault: Fault, action: Action) -> Step {
        Step { title, clients: &Site::ALL, fault: Some(fault), action }
    }
}

pub(super) static STEPS: [Step; 13] = [
    Step::planned("convert us", &[Us], |_| convert()),
    Step::planned("add eu", &[Us], |_| add(Eu, &[Us])),
    Step::planned("add ap", &[Us, Eu], |_| add(Ap, &[Us, Eu])),
    Step::planned("shrink us to two nodes", &Site::ALL, |_| shrink()),
    Step::planned("drain the machines of eu and ap", &Site::ALL, drain_two_sites),
    Step::planned("upgrade to a failing image", &Site::ALL, |_| fail_an_upgrade()),
    Step::planned("upgrade to a good image", &Site::ALL, |_| upgrade()),
    Step::planned("rotate the CA of eu", &Site::ALL, |_| rotate_ca()),
    Step::unplanned("cut ap off and heal it", Fault::CutOff(Ap), cut_off_and_heal),
    Step::unplanned("destroy us, the coordinator", Fault::Destroyed(Us), destroy),
    Step::planned("remove us", &[Eu, Ap], |_| remove()),
    Step::planned("create an empty Kubernetes cluster for us", &[Eu, Ap], recreate),
    Step::planned("add us again", &[Eu, Ap], |_| add(Us, &[Eu, Ap])),
];

/// Returns a new handle, because a recreated cluster has another address and other credentials.
pub(super) fn handle(site: Site) -> Result<SiteHandle> {
    SiteHandle::new(site.name(), site.name(), NAMESPACE)
}

pub(super) fn handles(sites: &[Site]) -> Result<Vec<SiteHandle>> {
    sites.iter().copied().map(handle).collect()
}

/// Loads the images into a site's cluster, and installs or replaces its operator.
pub(super) fn install(sites: &Sites, site: Site) -> Result<()> {
    let environment = environment()?;
    let (repository, version) = installation::image(&environment.node_image)?;
    let mut images = [version, CRASHING, NEXT].map(|tag| format!("{repository}:{tag}")).to_vec();
    images.push(environment.operator_image.clone());
    sites.cluster(site).load_images(&images)?;
    let (machine, site) = (sites.machine(site), handle(site)?);
    // An earlier run may have ended during a drain.
    site.kubectl("uncordon")?.arg(machine).run()?;
    let context = ["--kube-context", site.name];
    installation::install_command(CRDS, true)?.args_of(&context).run()?;
    installation::install_command(OPERATOR, false)?
        .args_of(&context)
        .words("--set replicas=1")
        .run()?;
    // A new image with the same tag does not restart the pod.
    for verb in ["restart", "status"] {
        let rollout = site.in_context(&format!("rollout {verb} deployment/{OPERATOR}"))?;
        rollout.within(installation::NAMESPACE).timeout(Timeout::Medium.duration()).run()?;
    }
    create_namespace(&site)
}

fn create_namespace(site: &SiteHandle) -> Result<()> {
    let manifest =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}});
    site.kubectl("apply --filename=-")?.stdin(manifest.to_string()).run()
}

/// Deletes the database of an earlier run, and starts an ordinary cluster in us.
pub(super) fn create_database() -> Result<()> {
    let all = handles(&Site::ALL)?;
    for wait in [false, true] {
        for site in &all {
            let release =
                site.kubectl("label crdbclusters,persistentvolumeclaims --all --overwrite")?;
            let release = release.arg("crdb.dev/release=true");
            let delete = site.in_context(&format!("delete namespace {NAMESPACE} --wait={wait}"))?;
            let delete = delete.arg("--ignore-not-found").timeout(Timeout::Long.duration());
            // The admission policy reads the labels from a cache.
            eventually("the namespace is deleted", || release.run().and_then(|()| delete.run()))?;
        }
    }
    all.iter().try_for_each(create_namespace)?;
    let regions = Site::ALL.map(|site| json!({"name": site.name(), "zones": [site.zone()]}));
    let manifest = dev_cluster(json!({
        "tls": {"mode": "OperatorCA"},
        "topology": {"regions": regions},
        "nodeDefaults": {
            "hostAntiAffinity": "Preferred",
            // Without a request, the control planes starve the nodes.
            "resources": {"requests": {"cpu": "250m"}},
            "storage": {"data": {"size": "1Gi"}},
        },
        "upgrade": {"canary": {"soakSeconds": 10}, "finalizeAfterSeconds": 10},
        // While it is alone, the site needs three nodes to keep its quorum through a restart.
        "pools": [{"name": "us", "region": "us", "zone": Us.zone(), "nodes": 3}],
    }))?;
    let us = handle(Us)?;
    us.kubectl("apply --filename=-")?.stdin(manifest.to_string()).run()?;
    us.until("is ready and replicated", |it| is_ready(it) && is_replicated(it)).map(drop)
}

/// Returns the arguments of `site add` that name a site and its network.
fn site_add(site: Site) -> Result<String> {
    let domain = handle(site)?.peer_domain(&site.domain());
    Ok(format!("site add {} --peer-domain {domain} --cidr {}", site.name(), site.pod_subnet()))
}

fn convert() -> Result<()> {
    change(handle(Us)?.plugin(&site_add(Us)?)?)?;
    wait_until_settled(&handles(&[Us])?)
}

fn add(site: Site, joined: &[Site]) -> Result<()> {
    let (mut all, new) = (handles(joined)?, handle(site)?);
    let pool = format!("{0}={0}/{1}:{NODES}", site.name(), site.zone());
    let add = across(&all, &site_add(site)?)?;
    change(add.args_of(&["--to-context", &new.target(), "--pool", &pool]))?;
    note(&new.plugin("sites")?.output()?);
    all.push(new);
    wait_until_settled(&all)
}

fn shrink() -> Result<()> {
    let (us, all) = (handle(Us)?, handles(&Site::ALL)?);
    change(us.plugin(&format!("scale us={NODES}"))?)?;
    eventually("the third pod is gone", || {
        ensure!(us.node_pods()?.len() == NODES, "it exists");
        Ok(())
    })?;
    wait_until_settled(&all)?;
    // Only for the report: it also judges the machines, and a site here has just one.
    note(&across(&all, "doctor")?.output().unwrap_or_else(|error| format!("{error:#}")));
    Site::ALL.into_iter().try_for_each(wait_until_dispensable)
}

/// Waits until no range has its quorum in one site, which full replication does not imply.
fn wait_until_dispensable(site: Site) -> Result<()> {
    let what_if = handle(site)?.plugin("what-if --output json --region")?.arg(site.name());
    let poll = Timeout::Long.poll(format!("the database would survive without {}", site.name()));
    let check = || -> Result<()> {
        let answer: Value = serde_json::from_str(&what_if.output()?)?;
        let tables = answer.get("tables").and_then(Value::as_array).context("no tables")?;
        let survives = answer.get("clusterUnavailable") == Some(&json!(false))
            && tables.iter().all(|table| table.get("unavailable") == Some(&json!(0)));
        ensure!(survives, "{answer}");
        Ok(())
    };
    Ok(poll.until(check)?)
}

fn drain_two_sites(sites: &Sites) -> Result<()> {
    std::thread::scope(|scope| {
        let (eu, ap) = (scope.spawn(|| drain(sites, Eu)), drain(sites, Ap));
        eu.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(ap)
    })?;
    wait_until_settled(&handles(&Site::ALL)?)
}

/// Drains one node from a site's only machine. Its pod cannot return before the uncordon, so a
/// drain of both nodes would never end.
fn drain(sites: &Sites, site: Site) -> Result<()> {
    let (machine, site) = (sites.machine(site), handle(site)?);
    let old = site.node_pods()?.pop().context("no pod")?;
    let selector = format!("--pod-selector=statefulset.kubernetes.io/pod-name={}", old.name_any());
    let drain = site.in_context("drain --delete-emptydir-data")?.arg(&machine).arg(selector);
    let drained = drain.with_progress_timeout().run();
    site.in_context("uncordon")?.arg(&machine).run()?;
    drained?;
    eventually("the evicted pod is replaced", || {
        let pods = site.node_pods()?;
        let ready = pods.iter().filter(|pod| pod.uid() != old.uid() && installation::is_ready(pod));
        ensure!(ready.count() == NODES, "{} is not back", old.name_any());
        Ok(())
    })
}

/// Returns the number of a site's nodes whose image has a tag.
fn nodes_with(site: &SiteHandle, tag: &str) -> Result<usize> {
    let pods = site.node_pods()?;
    let images =
        pods.iter().filter_map(|pod| pod.spec.as_ref()?.containers.first()?.image.as_ref());
    Ok(images.filter(|image| image.ends_with(tag)).count())
}

fn fail_an_upgrade() -> Result<()> {
    let all = handles(&Site::ALL)?;
    let output =
        refusal(&across(&all, &format!("upgrade {CRASHING} --yes"))?.with_progress_timeout())?;
    note(&output);
    let phase = |status: &CrdbClusterStatus| status.upgrade.as_ref().map(|it| it.phase);
    let mut canaries = Vec::new();
    for site in &all {
        let status = site.until("has given up the upgrade", |it| {
            is_ready(it)
                && matches!(phase(it), Some(UpgradePhase::RolledBack | UpgradePhase::Refused))
        })?;
        if phase(&status) == Some(UpgradePhase::RolledBack) {
            canaries.push(site.name);
        }
        ensure!(nodes_with(site, CRASHING)? == 0, "{} has kept the bad image", site.name);
    }
    ensure!(canaries.len() == 1, "not one canary for all sites: {canaries:?}");
    Ok(())
}

fn upgrade() -> Result<()> {
    let all = handles(&Site::ALL)?;
    change(across(&all, &format!("upgrade {NEXT}"))?)?;
    for site in &all {
        site.until("has finalized the upgrade", |status| status.upgrade.is_none())?;
        ensure!(nodes_with(site, NEXT)? == NODES, "{} has kept the old image", site.name);
    }
    wait_until_settled(&all)
}

fn rotate_ca() -> Result<()> {
    let eu = handle(Eu)?;
    let before = eu.until("is ready", is_ready)?;
    change(eu.plugin("cert rotate-ca --overlap 10")?)?;
    eu.until("has new certificates", |after| {
        let mut roles = [CertificateRole::CA, CertificateRole::Node].into_iter();
        roles.all(|role| fingerprint(&before, role) != fingerprint(after, role))
    })?;
    wait_until_settled(&handles(&Site::ALL)?)
}

fn entry(status: &CrdbClusterStatus, site: Site) -> Option<&SiteStatus> {
    status.multi_cluster.as_ref()?.sites.iter().find(|it| it.name == site.name())
}

/// Waits until the other sites report a site as down, and commit writes without it.
fn wait_until_missed(lost: Site) -> Result<()> {
    for site in lost.others() {
        let site = handle(site)?;
        site.until(&format!("reports {} as down", lost.name()), |status| {
            !conditions::is_true(&status.conditions, conditions::SITES_CONNECTED)
                && entry(status, lost).is_some_and(|it| it.live_nodes == 0)
        })?;
        let endpoint = site.endpoint()?;
        endpoint.retry("CREATE TABLE IF NOT EXISTS survivors (site TEXT PRIMARY KEY)")?;
        endpoint.retry(&format!("UPSERT INTO survivors VALUES ('{}')", site.name))?;
    }
    Ok(())
}

fn cut_off_and_heal(sites: &Sites) -> Result<()> {
    wait_until_dispensable(Ap)?;
    sites.cut_off(Ap)?;
    wait_until_missed(Ap)?;
    sites.heal(Ap)?;
    wait_until_settled(&handles(&Site::ALL)?)
}

fn destroy(sites: &Sites) -> Result<()> {
    wait_until_dispensable(Us)?;
    sites.destroy(Us)?;
    wait_until_missed(Us)
}

fn remove() -> Result<()> {
    let survivors = handles(&[Eu, Ap])?;
    change(across(&survivors, "site remove us --site-is-dead --coordinator eu")?)?;
    for site in &survivors {
        site.until("reports us as removed, and eu as the coordinator", |status| {
            let coordinator =
                status.multi_cluster.as_ref().and_then(|it| it.coordinator.as_deref());
            coordinator == Some("eu")
                && entry(status, Us).is_some_and(|it| it.phase == SitePhase::Removed)
        })?;
    }
    wait_until_settled(&survivors)
}

fn recreate(sites: &Sites) -> Result<()> {
    sites.up()?;
    install(sites, Us)
}
