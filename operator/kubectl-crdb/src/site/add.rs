//! `kubectl crdb site add`: converts a cluster into the first site, or introduces another one.
//!
//! ```text
//! check ─ ask ─ create the object ─ wait for its CA ─ edit all objects ─ wait until it has joined
//! ```

use std::collections::BTreeSet;
use std::process::ExitCode;

use crdb_api::v1alpha1::{
    MultiCluster, PeerSecurity, Pool, Power, Release, Site, SitePhase, UpgradePhase,
};
use crdb_api::{CrdbCluster, CrdbClusterStatus, conditions, keys, names};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::api::{ListParams, PostParams};
use kube::{Api, ResourceExt as _};
use tokio::time::Instant;

use super::entry::{self, EntryFlags};
use super::specs;
use crate::change::{Change, set};
use crate::cluster::ClusterHandle;
use crate::contexts::{self, Context, SitesChangeFlags, at_site};
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{note, warn};
use crate::progress::{self, Progress};
use crate::site_status::{self, declared, site_of};
use crate::{client, edit, logs, staleness};

/// Flags of `site add`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct AddArgs {
    #[command(flatten)]
    site: EntryFlags,
    /// Context of the new site, CONTEXT or CONTEXT=NAMESPACE; omit it for the first site
    #[arg(long, value_name = "CONTEXT", value_parser = Context::parse)]
    to_context: Option<Context>,
    /// Pool of the new site; may be repeated
    #[arg(long, value_name = "NAME=REGION/ZONE:NODES", value_parser = entry::pool)]
    #[arg(requires = "to_context")]
    pool: Vec<Pool>,
    #[command(flatten)]
    flags: SitesChangeFlags,
}

/// Runs `site add`.
pub(super) async fn run(global: &GlobalFlags, args: &AddArgs) -> Result<ExitCode, Failure> {
    let (mut handles, flags) = (args.flags.sites.find(global).await?, &args.flags.change_flags);
    if let Some(context) = &args.to_context {
        return Box::pin(introduce(global, args, context, handles)).await;
    }
    handles.iter().try_for_each(specs::check_current)?;
    let plan = |cluster: &CrdbCluster| conversion(cluster, &args.site);
    if flags.dry_run {
        return specs::print_manifests(&specs::preview(&handles, flags, plan).await?, flags.output);
    }
    contexts::apply(&mut handles, flags, plan).await?;
    contexts::finish(&mut handles, flags, join_progress).await
}

/// Checks that a cluster runs with TLS, and returns the id of its database.
fn check_running(cluster: &CrdbCluster) -> Result<&str, Failure> {
    let name = cluster.name_any();
    let tls = cluster.status.as_ref().and_then(|it| it.tls.as_ref());
    if !cluster.spec.tls.is_enabled() || tls.is_some_and(|it| it.peers != PeerSecurity::Tls) {
        return Err(Failure::refused(format!("sites need TLS, and {name} has nodes without it"))
            .hint("set spec.tls.mode, and wait until all nodes have restarted"));
    }
    let id = site_status::cluster_id(cluster).filter(|_| cluster.spec.power == Power::Running);
    id.ok_or_else(|| Failure::refused(format!("{name} is stopped, or not initialized yet")))
}

/// Plans the conversion of a cluster into the first site.
fn conversion(cluster: &CrdbCluster, site: &EntryFlags) -> Result<Change, Failure> {
    let (name, id) = (cluster.name_any(), check_running(cluster)?.to_owned());
    // The id is recorded before the bootstrap, which an object with clusterID would never run.
    if site_status::condition(cluster, conditions::INITIALIZED).is_none_or(|it| it.status != "True")
    {
        return Err(Failure::refused(format!("{name} is not initialized yet")));
    }
    if let Some(spec) = &cluster.spec.multi_cluster {
        if spec.site != site.name {
            return Err(Failure::usage(format!("{name} is already site {}", spec.site))
                .hint("name the context of the new site with --to-context"));
        }
        site.entry(spec.entry(&site.name))?;
        return specs::plan(cluster, |spec| spec.cluster_id = Some(id));
    }
    if let Some(pool) = crate::change::ephemeral_pool(&cluster.spec) {
        let text = format!("pool {pool} has ephemeral storage, so a restart would lose its data");
        return Err(Failure::refused(text));
    }
    let spec = MultiCluster {
        site: site.name.clone(),
        cluster_id: Some(id),
        coordinator: site.name.clone(),
        sites: vec![site.entry(None)?],
    };
    let question =
        format!("Make {name} site {} for good, and restart its nodes one at a time?", site.name);
    Ok(Change {
        operations: vec![set("multiCluster", spec)],
        question: Some(question),
        ..Change::default()
    })
}

async fn introduce(
    global: &GlobalFlags,
    args: &AddArgs,
    context: &Context,
    mut handles: Vec<ClusterHandle>,
) -> Result<ExitCode, Failure> {
    let (name, flags) = (args.site.name.as_str(), &args.flags.change_flags);
    let object = handles.first().map(|it| it.cluster.name_any()).unwrap_or_default();
    let connected = client::connect(&context.flags(global)).await;
    let (client, namespace) = connected.map_err(|it| context.locate(it))?;
    let api = Api::<CrdbCluster>::namespaced(client.clone(), &namespace);
    let existing = read(&api, &object).await.map_err(|it| context.locate(it))?;
    // A repeated command may list the new site in --contexts too.
    let uid = existing.as_ref().and_then(|it| it.uid());
    handles.retain(|it| site_of(&it.cluster) != name || it.cluster.uid() != uid);
    specs::check_none_removed(&contexts::clusters(&handles))?;
    specs::check_complete(&handles, |site| site == name)?;
    let cluster = new_site(&contexts::clusters(&handles), existing.as_deref(), args)?;
    let stale = staleness::warning(&client, &cluster).await;
    let mut target = vec![ClusterHandle { client, api, namespace, cluster, stale }];
    target.iter().try_for_each(specs::check_current)?;
    let is_readded = existing.is_none() && specs::is_removed(&contexts::clusters(&handles), name);
    for new in target.iter().filter(|_| is_readded) {
        Box::pin(check_leftovers(new)).await?;
    }
    let all = snapshot(&handles, &target);
    let mut manifests = specs::preview(&handles, flags, |it| exchange(it, &all)).await?;
    if existing.is_some() {
        manifests.extend(specs::preview(&target, flags, |it| exchange(it, &all)).await?);
    }
    for new in target.iter().filter(|_| existing.is_none()) {
        manifests.push(Box::pin(create(new, true)).await?);
    }
    for target in all.iter().filter(|it| it.is_coordinator()).flat_map(open_zones) {
        warn(&format!("{target} only prohibits regions, so its rows may move to a new one"));
    }
    if flags.dry_run {
        if target.iter().any(|it| ca_bundle(&it.cluster).is_none()) {
            note(&format!(
                "site {name} has no CA yet: apply its manifest, then repeat this command"
            ));
        }
        return specs::print_manifests(&manifests, flags.output);
    }
    edit::confirm(&format!("Add site {name} to {object}, and trust it with all data?"), flags)?;
    let started = Instant::now();
    for new in target.iter_mut().filter(|_| existing.is_none()) {
        new.cluster = Box::pin(create(new, false)).await?;
    }
    let issued = contexts::watch(&mut target, flags, |it, _| ca_progress(it)).await;
    issued.map_err(|it| it.hint("run the same command to continue"))?;
    let all = snapshot(&handles, &target);
    contexts::send(&mut target, flags, |it| exchange(it, &all)).await?;
    contexts::send(&mut handles, flags, |it| exchange(it, &all)).await?;
    note("links fail until the new pods run and all nodes have loaded the new CA");
    let joining = Box::pin(async {
        let code = contexts::finish(&mut target, flags, join_progress).await?;
        if flags.wait {
            contexts::watch(&mut handles, flags, |it, _| admission_progress(it, name)).await?;
        }
        Ok(code)
    });
    let Some(limit) = flags.timeout else { return joining.await };
    let joined = tokio::time::timeout(limit.saturating_sub(started.elapsed()), joining).await;
    joined.unwrap_or_else(|_| Err(progress::timed_out(limit)))
}

/// Checks that a removed site has left no store or certificate, which the new object would adopt.
async fn check_leftovers(new: &ClusterHandle) -> Result<(), Failure> {
    let name = new.cluster.name_any();
    let failed = |error| Failure::request("look for leftovers of the removed site", &error);
    let labels = ListParams::default().labels(&logs::selector(&keys::node_selector(&name)));
    let claims = Api::<PersistentVolumeClaim>::namespaced(new.client.clone(), &new.namespace);
    let claims = claims.list_metadata(&labels).await.map_err(failed)?;
    let mut left = Vec::from_iter(claims.iter().map(|it| format!("pvc/{}", it.name_any())));
    let secrets = Api::<Secret>::namespaced(new.client.clone(), &new.namespace);
    for secret in [names::ca_secret, names::node_secret, names::root_secret] {
        let found = secrets.get_metadata_opt(&secret(&name)).await.map_err(failed)?;
        left.extend(found.map(|it| format!("secret/{}", it.name_any())));
    }
    if left.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!("the removed site has left {}", left.join(" ")))
        .hint(format!("label them {}=true, and delete them", keys::LABEL_RELEASE)))
}

fn snapshot(old: &[ClusterHandle], new: &[ClusterHandle]) -> Vec<CrdbCluster> {
    old.iter().chain(new).map(|it| it.cluster.clone()).collect()
}

async fn read(api: &Api<CrdbCluster>, name: &str) -> Result<Option<Box<CrdbCluster>>, Failure> {
    match api.get(name).await {
        Ok(cluster) => Ok(Some(Box::new(cluster))),
        Err(kube::Error::Api(status)) if status.reason == "NotFound" => Ok(None),
        // Without the CRD, the response has no typed reason, only the code 404.
        Err(kube::Error::Api(status)) if status.code == 404 => {
            Err(Failure::refused("the CrdbCluster CRD is not installed")
                .hint("install the charts crdb-operator-crds and crdb-operator there first"))
        }
        Err(error) => Err(Failure::request("read the cluster", &error)),
    }
}

async fn create(new: &ClusterHandle, dry_run: bool) -> Result<CrdbCluster, Failure> {
    let params = PostParams { dry_run, field_manager: Some(keys::PLUGIN_MANAGER.to_owned()) };
    let created = new.api.create(&params, &new.cluster).await;
    let created = created.map_err(|error| Failure::request("create the new site", &error))?;
    // An old CRD drops the field, and the object would initialize a second database.
    if created.spec.multi_cluster.is_none() {
        return Err(Failure::refused("the CRD of the new site does not know spec.multiCluster")
            .hint("upgrade the charts crdb-operator-crds and crdb-operator there"));
    }
    Ok(created)
}

fn ca_bundle(cluster: &CrdbCluster) -> Option<&String> {
    site_status::reported(cluster).map(|it| &it.ca_bundle).filter(|it| !it.is_empty())
}

/// Returns an object's entry for its own site, with its current CAs.
fn own_entry(cluster: &CrdbCluster) -> Option<Site> {
    let entry = cluster.spec.multi_cluster.as_ref()?.entry(site_of(cluster))?;
    Some(Site {
        ca_bundle: ca_bundle(cluster).unwrap_or(&entry.ca_bundle).clone(),
        ..entry.clone()
    })
}

/// Checks the addition, and returns the object of the new site.
fn new_site(
    sites: &[&CrdbCluster],
    existing: Option<&CrdbCluster>,
    args: &AddArgs,
) -> Result<CrdbCluster, Failure> {
    let name = &args.site.name;
    let base = sites.iter().find(|it| it.is_coordinator()).or(sites.first());
    let base = base.ok_or_else(|| Failure::usage("--contexts must list the other sites"))?;
    for site in sites {
        check_running(site).map_err(|it| at_site(site, it))?;
        if !specs::is_active(site) || ca_bundle(site).is_none() {
            return Err(Failure::refused(format!("site {} is not Active", site_of(site)))
                .hint("'kubectl crdb why' in its context shows what it waits for"));
        }
    }
    check_name(sites, existing, name)?;
    let entry = args.site.entry(existing.and_then(own_entry).as_ref())?;
    let others: Vec<Site> = sites.iter().filter_map(|it| own_entry(it)).collect();
    if let Some(conflict) = others.iter().find_map(|other| entry::conflict(other, &entry)) {
        return Err(Failure::refused(conflict));
    }
    if let Some(existing) = existing {
        check_pools(existing, &args.pool)?;
        return Ok(existing.clone());
    }
    check_release(base)?;
    let (mut spec, mut multi) = (base.spec.clone(), declared(base)?.clone());
    if !args.pool.is_empty() || spec.pools.iter().any(|it| it.region.is_some()) {
        spec.pools = args.pool.clone();
    }
    if spec.pools.iter().all(|it| it.nodes == 0) {
        return Err(Failure::usage("a new site needs a --pool with at least one node"));
    }
    multi.site = name.clone();
    multi.cluster_id = Some(check_running(base)?.to_owned());
    others.into_iter().chain([entry]).for_each(|it| specs::upsert(&mut multi, it));
    spec.multi_cluster = Some(multi);
    spec.topology = entry::with_pools(spec.topology.take(), &spec.pools);
    spec.decommission.clear();
    spec.maintenance.clear();
    Ok(CrdbCluster::new(&base.name_any(), spec))
}

/// Checks that the pools of a repeated command are those of the object that it has created.
fn check_pools(existing: &CrdbCluster, pools: &[Pool]) -> Result<(), Failure> {
    let outline = |pools: &[Pool]| {
        let each =
            pools.iter().map(|it| (it.name.clone(), it.region.clone(), it.zone.clone(), it.nodes));
        BTreeSet::from_iter(each)
    };
    if pools.is_empty() || outline(pools) == outline(&existing.spec.pools) {
        return Ok(());
    }
    let site = site_of(existing);
    Err(Failure::refused(format!("site {site} exists, and its pools differ from the flags"))
        .hint("leave --pool out, or edit spec.pools of its object first"))
}

/// Checks that the declared release has passed its canary, because a new site starts with it.
fn check_release(base: &CrdbCluster) -> Result<(), Failure> {
    use UpgradePhase::{AwaitingFinalize, Finalizing, Rolling};
    let upgrade = base.status.as_ref().and_then(|it| it.upgrade.as_ref());
    match upgrade.filter(|it| it.to == Release::of(&base.spec)) {
        Some(it) if !matches!(it.phase, Rolling | AwaitingFinalize | Finalizing) => {
            Err(Failure::refused(format!("{} has not passed its canary", it.to))
                .hint("wait for the upgrade, or withdraw it with 'kubectl crdb upgrade rollback'"))
        }
        _ => Ok(()),
    }
}

/// Checks that the name is free, or belongs to the `existing` object, and that this can join.
fn check_name(
    sites: &[&CrdbCluster],
    existing: Option<&CrdbCluster>,
    name: &str,
) -> Result<(), Failure> {
    let rows = || sites.iter().filter_map(|it| site_status::row(it, name));
    if rows().any(|it| it.phase == SitePhase::Removing) {
        return Err(Failure::refused(format!("site {name} is still being removed")));
    }
    let Some(existing) = existing else {
        if site_status::missing(sites).contains(name) || sites.iter().any(|it| site_of(it) == name)
        {
            return Err(Failure::refused(format!("there is already a site {name}")).hint(
                "if it is lost, apply its manifest again, or remove it with --site-is-dead",
            ));
        }
        return Ok(());
    };
    if site_of(existing) != name {
        let text = format!("--to-context has a {} that is not site {name}", existing.name_any());
        return Err(Failure::refused(text));
    }
    sites.iter().try_for_each(|site| contexts::check_pair(site, existing))?;
    let has_joined =
        existing.status.iter().flat_map(|it| &it.node_rows).any(|it| it.node_id.is_some());
    let removes_itself = declared(existing)?.removes(name);
    // The coordinator has not stored a tombstone, and a quorum may need the site's volumes.
    if rows().any(|it| it.phase == SitePhase::Active && !it.node_ids.is_empty()) {
        if removes_itself {
            return Err(Failure::refused(format!("site {name} lists itself as Removed"))
                .hint("to take the removal back, restore its entry and its pools in its object"));
        }
    } else if removes_itself || has_joined && specs::is_removed(sites, name) {
        return Err(Failure::refused(format!(
            "site {name} was removed, and its CA is never trusted again"
        ))
        .hint("delete its object, its volumes and its TLS Secrets; then add it again"));
    }
    Ok(())
}

/// Plans the edit that gives an object the entries, CAs and regions of `all` sites.
fn exchange(cluster: &CrdbCluster, all: &[CrdbCluster]) -> Result<Change, Failure> {
    let mut change = specs::plan(cluster, |spec| {
        spec.cluster_id = site_status::cluster_id(cluster).map(ToOwned::to_owned);
        all.iter().filter_map(own_entry).for_each(|entry| specs::upsert(spec, entry));
    })?;
    change.operations.extend(new_regions(cluster, all));
    Ok(change)
}

/// Returns the operation that adds the regions and zones of `all` sites, if an object lacks any.
fn new_regions(cluster: &CrdbCluster, all: &[CrdbCluster]) -> Option<serde_json::Value> {
    let old = &cluster.spec.topology;
    let new =
        all.iter().fold(old.clone(), |topology, it| entry::with_pools(topology, &it.spec.pools));
    (new != *old).then(|| set("topology", &new))
}

/// Returns the objects whose constraints exclude some regions, but not a new one.
fn open_zones(cluster: &CrdbCluster) -> impl Iterator<Item = &String> {
    let is_open = |text: &String| text.contains("-region=") && !text.contains("+region=");
    let rows = cluster.status.iter().flat_map(|it| &it.zone_configs);
    rows.filter(move |it| it.live.get("constraints").is_some_and(is_open)).map(|it| &it.target)
}

fn ca_progress(cluster: &CrdbCluster) -> Progress {
    if ca_bundle(cluster).is_some() {
        return Progress::done("it has its CA");
    }
    let valid = site_status::condition(cluster, conditions::CERTIFICATES_VALID);
    Progress::waiting(valid.map_or("waiting for its CA", |it| &it.message))
}

/// Follows another site until it reports the new one, so that the next command finds it there.
fn admission_progress(cluster: &CrdbCluster, name: &str) -> Progress {
    let row = site_status::row(cluster, name).filter(|it| it.phase == SitePhase::Active);
    if row.and_then(|it| it.link.as_ref()).is_some_and(|it| it.failed_stage.is_none()) {
        return Progress::done(&format!("site {name} has joined"));
    }
    let connected = site_status::condition(cluster, conditions::SITES_CONNECTED);
    Progress::waiting(connected.map_or("waiting for the operator", |it| &it.message))
}

fn join_progress(cluster: &CrdbCluster, status: &CrdbClusterStatus) -> Progress {
    let Some(ready) = conditions::find(&status.conditions, conditions::READY) else {
        return Progress::waiting("waiting for the operator");
    };
    // The restore may wait for sites that are still to be added.
    if ready.reason == "Restoring" && specs::is_active(cluster) {
        return Progress::done("it has joined; the first site reports the restore");
    }
    let mut progress = Progress::of_ready(ready, "");
    progress.result.take_if(|result| result.is_ok() && !specs::is_active(cluster));
    let connected = conditions::find(&status.conditions, conditions::SITES_CONNECTED);
    // That condition lags behind the phase.
    let connected = connected.filter(|it| progress.result.is_none() || it.reason != "Joining");
    progress.lines.extend(connected.map(|it| it.message.clone()).filter(|it| !it.is_empty()));
    progress
}

#[cfg(test)]
mod tests {
    use crdb_api::v1alpha1::{NodeRow, SiteState, Tls, TlsMode};

    use super::*;
    use crate::cli::Command;
    use crate::site::SiteCommand;
    use crate::site_status::tests::{eu_row, site};
    use crate::upgrade::tests::upgrading;

    fn add(line: &str, existing: Option<&CrdbCluster>) -> Result<CrdbCluster, Failure> {
        let parsed = crate::change::tests::parse(&format!("site add {line} --to-context x"));
        let Ok(Command::Site(SiteCommand::Add(args))) = parsed else { panic!("{line}") };
        let mut us = site("us");
        us.spec.tls = Tls::new(TlsMode::OperatorCA);
        new_site(&[&us], existing, &args)
    }

    #[test]
    fn a_new_site_gets_the_id_and_the_current_cas() {
        let new = add("ap --peer-domain ap --cidr 10.3.0.0/16 --pool a=ap/x:1", None).unwrap();
        let spec = declared(&new).unwrap();
        assert_eq!((spec.site.as_str(), spec.cluster_id.as_deref()), ("ap", Some("id")));
        assert_eq!(spec.sites[0].ca_bundle, "ca-us");
        assert!(exchange(&new, &[site("us"), new.clone()]).unwrap().operations.is_empty());
    }

    #[test]
    fn a_new_site_gets_no_release_that_is_untried_or_has_failed() {
        for phase in ["Preflight", "Canary", "RolledBack", "Refused"] {
            assert!(check_release(&upgrading("version: v0.2.0", phase)).is_err(), "{phase}");
            assert!(check_release(&upgrading("version: v0.1.0", phase)).is_ok(), "{phase}");
        }
        assert!(check_release(&upgrading("version: v0.2.0", "Rolling")).is_ok());
    }

    #[test]
    fn a_repeated_command_must_name_the_same_pools() {
        let mut eu = site("eu");
        eu.spec.pools = vec![entry::pool("a=eu/x:1").unwrap()];
        let passes = |pool| add(&format!("eu --pool {pool}"), Some(&eu)).is_ok();
        assert_eq!(["a=eu/x:1", "a=eu/x:2", "a=ap/x:1"].map(passes), [true, false, false]);
    }

    #[test]
    fn a_removal_can_be_taken_back_until_the_database_records_it() {
        let (mut us, mut eu) = (site("us"), site("eu"));
        us.spec.multi_cluster.as_mut().unwrap().sites[1].state = SiteState::Removed;
        eu.status.as_mut().unwrap().node_rows =
            vec![NodeRow { node_id: Some(2), ..NodeRow::default() }];
        assert!(check_name(&[&us], Some(&eu), "eu").is_ok());
        eu_row(&mut us).phase = SitePhase::Removed;
        let failure = check_name(&[&us], Some(&eu), "eu").unwrap_err();
        assert_eq!(failure.to_string(), "site eu was removed, and its CA is never trusted again");
    }

    #[test]
    fn only_the_sites_own_object_may_have_its_name() {
        assert!(add("eu", Some(&site("eu"))).is_ok());
        assert!(add("eu --peer-domain other", Some(&site("eu"))).is_err());
        assert!(add("ap", Some(&site("eu"))).is_err());
        assert!(add("eu --peer-domain ap --cidr 10.3.0.0/16 --pool a=ap/x:1", None).is_err());
    }
}
