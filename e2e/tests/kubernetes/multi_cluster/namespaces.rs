//! Three sites of one node each, in three namespaces of one Kubernetes cluster.

use anyhow::{Context as _, Result, ensure};
use crdb_api::keys;
use crdb_testkit::Timeout;
use kube::ResourceExt as _;
use serde_json::json;

use super::site::{SiteHandle, across, change, is_ready, wait_until_settled};
use super::stops::StopWatcher;
use crate::fixture::{Namespace, kubectl, note, step};
use crate::schedule::Access;
use crate::{installation, scaling};

const DOMAIN: &str = "cluster.local";
/// The pod network of kind, which the sites share.
const CIDR_FLAG: &str = "--cidr=10.244.0.0/16";

#[test]
fn sites_in_three_namespaces_share_a_database_and_restart_in_turn() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabaseLong)?;
    let context = kubectl("config current-context")?.output()?;
    let us = Namespace::new("e2e-site-us")?;
    let eu = Namespace::new("e2e-site-eu")?;
    let ap = Namespace::new("e2e-site-ap")?;
    let site = |name, namespace| SiteHandle::new(name, context.trim(), namespace);
    let sites = [site("us", us.name())?, site("eu", eu.name())?, site("ap", ap.name())?];
    run(&sites).inspect_err(|error| {
        eprintln!("{error:#}");
        sites.iter().for_each(SiteHandle::print_diagnostics);
    })
}

fn run(sites: &[SiteHandle; 3]) -> Result<()> {
    let [us, eu, ap] = sites;
    step("an ordinary cluster starts", || create(us))?;
    us.endpoint()?.retry("CREATE TABLE IF NOT EXISTS visits (site TEXT PRIMARY KEY)")?;
    us.endpoint()?.retry("UPSERT INTO visits VALUES ('us')")?;
    step("it becomes the first site", || {
        change(us.plugin("site add us --peer-domain")?.arg(us.peer_domain(DOMAIN)).arg(CIDR_FLAG))
    })?;
    for (joined, site, pool) in [(1, eu, "b=r1/r1-b:1"), (2, ap, "c=r1/r1-c:1")] {
        let (name, target, domain) = (site.name, site.target(), site.peer_domain(DOMAIN));
        let add = format!("site add {name} --to-context {target} --peer-domain {domain}");
        let add = across(sites.split_at(joined).0, &add)?.args_of(&["--pool", pool, CIDR_FLAG]);
        step(&format!("{name} is added"), || change(add))?;
    }
    wait_until_settled(sites)?;
    note(&ap.plugin("sites")?.output()?);
    eu.endpoint()?.retry("UPSERT INTO visits VALUES ('eu')")?;
    check_rows(ap)?;
    step("all sites restart", || restart(sites))?;
    sites.iter().try_for_each(check_rows)
}

fn create(site: &SiteHandle) -> Result<()> {
    // The topology has the zones of all sites, and the first site only the first pool.
    let mut manifest = scaling::declared(&[("a", 1), ("b", 1), ("c", 1)])?;
    let pools = manifest.pointer_mut("/spec/pools").and_then(|pools| pools.as_array_mut());
    pools.context("no pools")?.truncate(1);
    // The sites share a pod network, so no CIDR tells them apart.
    let fields = json!({"tls": {"mode": "OperatorCA"}, "networkPolicy": {"enabled": false}});
    k8s_openapi::DeepMerge::merge_from(&mut manifest, json!({"spec": fields}));
    site.kubectl("apply --filename=-")?.stdin(manifest.to_string()).run()?;
    site.until("is ready", is_ready).map(drop)
}

fn check_rows(site: &SiteHandle) -> Result<()> {
    let rows = site.endpoint()?.retry("SELECT site FROM visits ORDER BY site")?;
    ensure!(rows == ["eu", "us"], "{} reads {rows:?}", site.name);
    Ok(())
}

/// Requests a restart at all sites at once, and checks that they take turns.
fn restart(sites: &[SiteHandle]) -> Result<()> {
    let watcher = StopWatcher::start(sites)?;
    for site in sites {
        site.plugin("restart --yes --wait=false")?.run()?;
    }
    for site in sites {
        Timeout::Long.poll(format!("{} has restarted", site.name)).until(|| -> Result<()> {
            let pod = site.node_pods()?.pop().context("no pod")?;
            let request = pod.annotations().get(keys::ANNOTATION_RESTART);
            ensure!(request.is_some_and(|it| !it.is_empty()), "it has the old pod");
            ensure!(installation::is_ready(&pod), "the new pod is not ready");
            Ok(())
        })?;
    }
    wait_until_settled(sites)?;
    let stops = watcher.finish()?;
    ensure!(stops.len() == sites.len(), "not one stop for each site: {stops:?}");
    Ok(())
}
