//! The checks and spec edits that the subcommands of `site` share.

use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{MultiCluster, Site, SitePhase};
use kube::ResourceExt as _;

use crate::change::{Change, set};
use crate::cluster::{self, ClusterHandle};
use crate::contexts::{self, at_site};
use crate::failure::Failure;
use crate::flags::ChangeFlags;
use crate::output::{self, Output};
use crate::site_status::{self, site_of};

/// Checks that the objects are current, and include every site that is neither Removed nor exempt.
pub(super) fn check_complete(
    handles: &[ClusterHandle],
    is_exempt: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    for handle in handles {
        site_status::declared(&handle.cluster)?;
        check_current(handle)?;
    }
    let clusters = contexts::clusters(handles);
    let mut missing = site_status::missing(&clusters);
    missing.retain(|site| !is_exempt(site) && !is_removed(&clusters, site));
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "no context is given for site {}",
        Vec::from_iter(missing).join(", ")
    ))
    .hint("list the contexts of all sites in --contexts"))
}

/// Refuses the object of a site that another lists as Removed. A lost site that has returned
/// still calls itself Active, and an edit would spread that.
pub(super) fn check_none_removed(clusters: &[&CrdbCluster]) -> Result<(), Failure> {
    let mut sites = clusters.iter().map(|it| site_of(it));
    let removal = sites.find_map(|site| {
        clusters.iter().find(|it| is_removed(&[it], site)).map(|it| (site_of(it), site))
    });
    removal.map_or(Ok(()), |(witness, site)| {
        Err(Failure::refused(format!("site {witness} lists site {site} as Removed"))
            .hint("leave a removed site out of --contexts"))
    })
}

pub(super) fn check_current(handle: &ClusterHandle) -> Result<(), Failure> {
    handle.stale.as_ref().map_or(Ok(()), |it| Err(at_site(&handle.cluster, Failure::refused(it))))
}

/// Whether all objects declare a site as Removed.
pub(crate) fn is_removed(clusters: &[&CrdbCluster], site: &str) -> bool {
    clusters.iter().all(|it| it.spec.multi_cluster.as_ref().is_some_and(|it| it.removes(site)))
}

/// Whether all objects report that a site has no live node.
pub(crate) fn is_down(clusters: &[&CrdbCluster], site: &str) -> bool {
    clusters.iter().all(|it| site_status::row(it, site).is_some_and(|row| row.live_nodes == 0))
}

/// Whether an object's own site belongs to the database.
pub(super) fn is_active(cluster: &CrdbCluster) -> bool {
    site_status::row(cluster, site_of(cluster)).is_some_and(|row| row.phase == SitePhase::Active)
}

/// Adds an entry, or replaces the one of the same name.
pub(super) fn upsert(spec: &mut MultiCluster, entry: Site) {
    match spec.sites.iter_mut().find(|it| it.name == entry.name) {
        Some(old) => *old = entry,
        None => spec.sites.push(entry),
    }
}

/// Plans the patch for an edit of `spec.multiCluster`.
pub(super) fn plan(
    cluster: &CrdbCluster,
    edit: impl FnOnce(&mut MultiCluster),
) -> Result<Change, Failure> {
    let old = site_status::declared(cluster)?;
    let mut new = old.clone();
    edit(&mut new);
    let operations = [
        (old.cluster_id != new.cluster_id).then(|| set("multiCluster.clusterID", &new.cluster_id)),
        (old.coordinator != new.coordinator)
            .then(|| set("multiCluster.coordinator", &new.coordinator)),
        (old.sites != new.sites).then(|| set("multiCluster.sites", &new.sites)),
    ];
    Ok(Change { operations: operations.into_iter().flatten().collect(), ..Change::default() })
}

/// Works like [`contexts::preview`]. A dry run is meant for the objects of a GitOps tool, so it
/// ignores who manages a field.
pub(super) async fn preview(
    handles: &[ClusterHandle],
    flags: &ChangeFlags,
    plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
) -> Result<Vec<CrdbCluster>, Failure> {
    let flags = ChangeFlags { force: flags.force || flags.dry_run, ..flags.clone() };
    contexts::preview(handles, &flags, plan).await
}

/// Prints the result of a dry run as manifests.
pub(super) fn print_manifests(
    clusters: &[CrdbCluster],
    format: Output,
) -> Result<ExitCode, Failure> {
    let manifest = |cluster: &CrdbCluster| {
        let mut manifest = CrdbCluster::new(&cluster.name_any(), cluster.spec.clone());
        manifest.metadata.namespace = cluster.namespace();
        manifest
    };
    let manifests: Vec<CrdbCluster> = clusters.iter().map(manifest).collect();
    let document =
        |it: &CrdbCluster| Ok(format!("---\n# site {}\n{}", site_of(it), output::yaml(it)?));
    output::note("dry run: nothing was changed");
    output::print(&match format {
        Output::Json => output::json(&manifests)?,
        Output::Name => manifests.iter().map(|it| cluster::object_name(it) + "\n").collect(),
        _ => manifests.iter().map(document).collect::<Result<String, Failure>>()?,
    })
}

#[cfg(test)]
mod tests {
    use crdb_api::v1alpha1::SiteState;

    use super::*;
    use crate::site_status::tests::site;

    #[test]
    fn a_removed_site_that_has_returned_takes_no_part_in_an_edit() {
        let (mut us, eu) = (site("us"), site("eu"));
        assert!(check_none_removed(&[&us, &eu]).is_ok());
        us.spec.multi_cluster.as_mut().unwrap().sites[1].state = SiteState::Removed;
        let failure = check_none_removed(&[&us, &eu]).unwrap_err();
        assert_eq!(failure.to_string(), "site us lists site eu as Removed");
        assert!(check_none_removed(&[&us]).is_ok());
    }
}
