//! One database in three namespaces, each with its own operator and with pods of the same names.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions::{self, DEGRADED, READY, SITES_CONNECTED, SITES_IN_SYNC};
use crdb_api::v1alpha1::{CrdbBackupSchedule, CrdbCluster, CrdbClusterStatus, CrdbUser, SitePhase};
use crdb_proto::admin::Membership::{Decommissioned, Decommissioning};
use crdb_testkit::Timeout;
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, EvictParams, Patch, PatchParams};
use serde_json::{Value, json};

use crate::control_plane;
use crate::fixture::{Fixture, is_settled, spec};
use crate::mounts::entry;

const NAMES: [&str; 3] = ["us", "eu", "ap"];
const POLL: Duration = Duration::from_millis(300);
const POD: &str = "prod-a-1-0";
/// The fault points that a site reaches without a disruptive step.
const POINTS: [&str; 4] = ["observed", "applied", "status-written", "site-record-written"];

fn site_spec() -> Value {
    let mut spec = spec(&[("a", 1)]);
    spec["tls"] = json!({"mode": "OperatorCA", "caOverlapSeconds": 0});
    spec
}

fn sites_patch(fields: Value) -> Value {
    json!({"spec": {"multiCluster": fields}})
}

/// Lets the operator exit at each point in turn, and then run.
async fn crash_at(site: &mut Fixture, points: &[&str]) -> Result<()> {
    for point in points {
        site.run(&[&format!("--exit-at={point}")])?;
        ensure!(site.operator_exit().await? == Some(86), "{point}");
    }
    site.run(&[])
}

async fn in_sync(site: &Fixture) -> Result<CrdbClusterStatus> {
    site.wait("prod", "in sync with all sites", |status| {
        let holds = |type_| conditions::is_true(&status.conditions, type_);
        is_settled(status) && holds(SITES_CONNECTED) && holds(SITES_IN_SYNC)
    })
    .await
}

async fn pod_uid(site: &Fixture) -> Result<Option<String>> {
    Ok(site.api::<Pod>().get(POD).await?.uid())
}

async fn own_ca(site: &Fixture) -> Result<String> {
    Ok(entry(&site.api::<Secret>().get("prod-tls-ca").await?, "tls.crt"))
}

async fn wait_for_trust(site: &Fixture, ca: &str, expected: bool) -> Result<()> {
    site.until(&format!("the trust in a CA is {expected}"), async || {
        let bundle = entry(&site.api::<Secret>().get("prod-tls-node").await?, "ca.crt");
        ensure!(bundle.contains(ca) == expected, "{bundle}");
        Ok(())
    })
    .await
}

/// Converts a running cluster, and adds two sites. Also returns the entries of `sites`.
async fn three_sites(test: &str) -> Result<([Fixture; 3], [Value; 3])> {
    let mut us = Fixture::new(&format!("{test}-us")).await?;
    let database = us.database.clone();
    database.state().sites.is_supported = true;
    database.state().sites.unresolved = NAMES.map(str::to_owned).into();
    us.limits.insert("user_poll_interval", POLL);
    us.run(&[])?;
    us.create("prod", site_spec()).await?;
    let id = us.settled("prod").await?.cluster_id;
    let mut entries = [0, 1, 2].map(|at| {
        let (name, cidr) = (NAMES[at], format!("10.{at}.0.0/16"));
        json!({"name": name, "peerDomain": format!("peers.{name}.example"), "cidrs": [cidr]})
    });
    let field = |site: &str, sites: &[Value]| json!({"site": site, "clusterID": id, "coordinator": "us", "sites": sites});
    let unconverted = pod_uid(&us).await?;
    us.change("prod", sites_patch(field("us", &entries[..1]))).await?;
    us.wait_for_reason("prod", SITES_CONNECTED, "SiteUnreachable").await?;
    assert_eq!(pod_uid(&us).await?, unconverted, "a domain that does not resolve is not used");
    database.state().sites.unresolved.remove("us");
    let bundle = |status: CrdbClusterStatus| json!(status.multi_cluster.map(|it| it.ca_bundle));
    entries[0]["caBundle"] = bundle(in_sync(&us).await?);
    let converted = pod_uid(&us).await?;

    let eu = us.other_site(&format!("{test}-eu")).await?;
    let ap = us.other_site(&format!("{test}-ap")).await?;
    let mut sites = [us, eu, ap];
    for at in [1, 2] {
        let (site, mut spec) = (&mut sites[at], site_spec());
        spec["multiCluster"] = field(NAMES[at], &entries);
        site.limits.insert("user_poll_interval", POLL);
        site.create("prod", spec).await?;
        crash_at(site, &POINTS[..3]).await?;
        // Its node waits for Init now, as that of a new cluster would.
        let status = site.wait_for_reason("prod", SITES_CONNECTED, "SiteUnreachable").await?;
        entries[at]["caBundle"] = bundle(status);
    }
    for site in &sites {
        site.change("prod", sites_patch(json!({"sites": entries}))).await?;
    }
    database.state().sites.unresolved.clear();
    for site in &sites {
        let status = in_sync(site).await?;
        assert_eq!((&status.cluster_id, status.node_rows.len()), (&id, 1));
    }
    assert_eq!(pod_uid(&sites[0]).await?, converted, "a new site restarts nothing");
    assert_eq!(database.init_calls().len(), 1);
    Ok((sites, entries))
}

#[tokio::test]
async fn restarts_and_evictions_take_turns_although_every_operator_crashes_everywhere() -> Result<()>
{
    let (mut sites, _) = Box::pin(three_sites("turns")).await?;
    try_join_all(sites.iter_mut().map(async |site| {
        // One wait of the last site spans the turns of both others, with all their crashes.
        site.timeout = Timeout::Long;
        let before = pod_uid(site).await?;
        site.kill_operator();
        let change = json!({"upgrade": {"restartRequest": "1"}, "tls": {"renewalRequest": "1"}});
        site.change("prod", json!({"spec": change})).await?;
        crash_at(site, &[&["secret-written", "recorded", "executed"][..], &POINTS].concat())
            .await?;
        let is_replaced =
            async || (pod_uid(site).await? != before).then_some(()).context("not yet");
        site.until("the pod is replaced", is_replaced).await
    }))
    .await?;
    try_join_all(sites.iter().map(in_sync)).await?;
    try_join_all(sites.iter().map(async |site| {
        let evict = async || Ok(site.api::<Pod>().evict(POD, &EvictParams::default()).await?);
        site.until("the eviction is allowed", evict).await
    }))
    .await?;
    try_join_all(sites.iter().map(in_sync)).await?;
    let database = &sites[0].database;
    assert_eq!(database.state().sites.overlaps, []);
    assert_eq!((database.init_calls().len(), database.membership_changes()), (1, vec![]));
    Ok(())
}

#[tokio::test]
async fn a_ca_rotates_across_sites_and_a_lost_site_goes_only_on_request() -> Result<()> {
    let ([mut us, eu, mut ap], mut entries) = Box::pin(three_sites("loss")).await?;
    let database = us.database.clone();
    let (old_ca, us_ca) = (own_ca(&eu).await?, own_ca(&us).await?);
    ap.kill_operator();
    eu.change("prod", json!({"spec": {"tls": {"caRotationRequest": "1"}}})).await?;
    let rotation = |it: &CrdbClusterStatus| Some(it.tls.clone()?.rotation?.message);
    let waits = "waiting for the sites ap to load the new CA; neither they nor this one may be \
                 paused or invalid";
    eu.wait("prod", waits, |it| rotation(it).is_some_and(|text| text == waits)).await?;
    database.mounts.state().distrust.clear();
    ap.run(&[])?;
    eu.wait("prod", "rotated", |it| rotation(it).is_none()).await?;
    let distrust = database.mounts.state().distrust.clone();
    assert!(distrust.iter().all(|(_, peer)| *peer != eu.database.key(POD)), "{distrust:?}");
    // The specs still have the old CA.
    wait_for_trust(&ap, &old_ca, false).await?;

    us.kill_operator();
    database.cut_off(POD);
    database.backdate_heartbeats(Duration::from_secs(3600));
    eu.wait_for_reason("prod", DEGRADED, "NodeDown").await?;
    eu.wait_for_reason("prod", SITES_CONNECTED, "SiteUnreachable").await?;
    let (_, listed) = eu.plugin(&["sites"]).await?;
    assert!(listed.contains("SiteUnreachable"), "{listed}");
    let reverted = sites_patch(json!({"sites": entries}));
    entries[0] = json!({"name": "us", "state": "Removed"});
    let removal = sites_patch(json!({"coordinator": "eu", "sites": entries}));
    eu.change("prod", removal.clone()).await?;
    eu.wait_for_reason("prod", SITES_IN_SYNC, "CoordinatorPending").await?;
    assert_eq!(database.membership_changes(), []);
    ap.change("prod", removal).await?;
    for site in [&eu, &ap] {
        let status = in_sync(site).await?.multi_cluster.unwrap_or_default();
        assert_eq!(status.coordinator.as_deref(), Some("eu"));
        assert_eq!(status.sites.last().map(|it| it.phase), Some(SitePhase::Removed));
        wait_for_trust(site, &us_ca, false).await?;
    }

    // The site returns with the manifest that names it as the coordinator.
    database.reconnect(POD);
    us.run(&[])?;
    us.wait_for_reason("prod", READY, "SiteRemoved").await?;
    assert_eq!(
        in_sync(&eu).await?.multi_cluster.and_then(|it| it.coordinator).as_deref(),
        Some("eu")
    );
    Box::pin(leftovers_are_refused(&us)).await?;
    for site in [&eu, &ap] {
        site.change("prod", reverted.clone()).await?;
    }
    let stays = "site us stays removed";
    eu.wait("prod", stays, |it| it.conditions.iter().any(|it| it.message.contains(stays))).await?;
    assert_eq!(database.membership_changes(), [(1, Decommissioning), (1, Decommissioned)]);
    assert_eq!(database.init_calls().len(), 1);
    Ok(())
}

/// Deletes the object of the removed site, but not its volume, and tries to add the site again.
async fn leftovers_are_refused(us: &Fixture) -> Result<()> {
    let api = us.api::<CrdbCluster>();
    us.change("prod", json!({"spec": {"deletionProtection": false}})).await?;
    api.delete("prod", &DeleteParams::default()).await?;
    let is_gone = async || api.get_opt("prod").await?.is_none().then_some(()).context("it exists");
    us.until("the object is gone", is_gone).await?;
    let command = "site add us -y --contexts c=loss-eu,c=loss-ap --to-context c=loss-us \
                   --peer-domain peers.us.example --cidr 10.0.0.0/16";
    let (code, output) = us.plugin(&Vec::from_iter(command.split(' '))).await?;
    assert!(code != Some(0) && output.contains("secret/prod-tls-node"), "{output}");
    is_gone().await
}

/// Applies an object with the name `app`.
async fn declare(site: &Fixture, mut object: Value) -> Result<()> {
    object["metadata"]["name"] = json!("app");
    object["metadata"]["namespace"] = json!(site.namespace);
    control_plane::apply(&site.client, &serde_json::from_value(object)?).await
}

async fn declare_user(site: &Fixture, password: &str) -> Result<()> {
    let metadata = json!({"annotations": {crdb_api::keys::ANNOTATION_PASSWORD_FOR: "app"}});
    let data = json!({"password": password});
    declare(
        site,
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}),
    )
    .await?;
    let spec = json!({"cluster": "prod", "passwordSecret": {"name": "app", "key": "password"}});
    declare(site, json!({"apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbUser", "spec": spec}))
        .await
}

#[tokio::test]
async fn an_object_is_ready_at_another_site_only_if_the_coordinator_has_applied_it() -> Result<()> {
    let ([mut us, eu, ap], mut entries) = Box::pin(three_sites("objects")).await?;
    let password = async |reason| {
        eu.user_is("app", reason).await?;
        let secret = eu.api::<Secret>().get_opt("app-credentials").await?;
        anyhow::Ok(secret.map(|it| entry(&it, "password")))
    };
    for (site, declared, reason, expected) in [
        (&eu, "first", "NotInEffect", None),
        (&us, "first", "NotCoordinator", Some("first")),
        (&eu, "second", "NotInEffect", Some("first")),
        (&us, "second", "NotCoordinator", Some("second")),
        (&us, "third", "NotInEffect", Some("second")),
    ] {
        declare_user(site, declared).await?;
        assert_eq!(password(reason).await?.as_deref(), expected, "{declared}");
    }

    eu.api::<Secret>().delete("app", &DeleteParams::default()).await?;
    assert_eq!(password("PasswordNotFound").await?.as_deref(), Some("second"));

    let spec = json!({"cluster": "prod", "schedule": "@yearly", "storage": {"url": "s3://b"}});
    let schedule =
        json!({"apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbBackupSchedule", "spec": spec});
    declare(&eu, schedule.clone()).await?;
    eu.until("the schedule is not in effect", async || {
        let status = eu.api::<CrdbBackupSchedule>().get("app").await?.status.unwrap_or_default();
        let ready = conditions::find(&status.conditions, READY).context("no status")?;
        ensure!(ready.status == "False" && ready.message.contains("us has no"), "{ready:?}");
        Ok(())
    })
    .await?;
    declare(&us, schedule).await?;
    ap.wait_for_reason("prod", SITES_IN_SYNC, "SpecDiffers").await?;
    in_sync(&eu).await?;

    // The successor of a lost coordinator must still know of a deletion.
    let (users, drops) = (eu.api::<CrdbUser>(), json!({"spec": {"deletionPolicy": "Drop"}}));
    users.patch("app", &PatchParams::default(), &Patch::Merge(drops)).await?;
    let finalizer = async || users.get("app").await?.finalizers().first().cloned().context("none");
    eu.until("the user has its finalizer", finalizer).await?;
    us.kill_operator();
    us.database.cut_off(POD);
    eu.wait_for_reason("prod", DEGRADED, "NodeDown").await?;
    users.delete("app", &DeleteParams::default()).await?;
    eu.user_is("app", "ClusterNotReady").await?;
    for site in [&eu, &ap] {
        site.change("prod", sites_patch(json!({"coordinator": "eu"}))).await?;
    }
    let is_gone = async || users.get_opt("app").await?.is_none().then_some(()).context("it exists");
    eu.until("the successor has dropped the user", is_gone).await?;

    // An invalid spec keeps the status of the former coordinator from changing.
    entries[0]["cidrs"] = json!(["10.0.0.1/16"]);
    us.change("prod", sites_patch(json!({"sites": entries}))).await?;
    declare_user(&us, "fourth").await?;
    us.database.reconnect(POD);
    us.run(&[])?;
    us.until("the former coordinator applies no user", async || {
        let status = us.api::<CrdbUser>().get("app").await?.status.unwrap_or_default();
        let ready = conditions::find(&status.conditions, READY).context("no status")?;
        ensure!(ready.message.contains("eu is the coordinator now"), "{ready:?}");
        Ok(())
    })
    .await
}
