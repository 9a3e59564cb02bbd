//! The checks that keep a recovery from leaving out the stores of a surviving site.

use std::collections::BTreeSet;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{LinkStage, SitePhase};

use crate::failure::Failure;
use crate::nodes::{find_node, id_of};
use crate::site::specs::is_removed;
use crate::site_status::{self, site_of};

/// Checks that every site is either among `clusters` or `dead`, and none is both.
pub(super) fn check_coverage(
    clusters: &[&CrdbCluster],
    dead: &BTreeSet<&str>,
) -> Result<(), Failure> {
    let missing = site_status::missing(clusters);
    let rows = || clusters.iter().flat_map(|it| site_status::rows(it));
    if let Some(site) =
        dead.iter().find(|it| !missing.contains(*it) && rows().all(|row| row.name != **it))
    {
        return Err(Failure::usage(format!("there is no site {site:?}")));
    }
    for site in clusters.iter().map(|it| site_of(it)) {
        let is_revoked = rows().any(|it| {
            it.name == site && matches!(it.phase, SitePhase::Removing | SitePhase::Removed)
        });
        if dead.contains(site) || is_revoked {
            return Err(Failure::usage(format!(
                "site {site} is removed or named as dead, so it cannot take part"
            ))
            .hint("list only the surviving sites in --contexts"));
        }
    }
    let forgotten: Vec<&str> = missing.difference(dead).copied().collect();
    if forgotten.is_empty() {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "a recovery without site {} would discard its data",
        forgotten.join(", ")
    ))
    .hint("list all surviving sites in --contexts, and those lost for good in --dead-sites"))
}

/// Checks that no dead site answers, and that each other site lists all its members. The count of
/// live nodes is no evidence, because it is not refreshed without a quorum.
pub(super) fn check_status(
    clusters: &[&CrdbCluster],
    dead: &BTreeSet<&str>,
) -> Result<(), Failure> {
    let rows = || clusters.iter().flat_map(|it| site_status::rows(it));
    for row in rows() {
        let site = row.name.as_str();
        let is_probed = rows().any(|it| it.name == site && it.link.is_some());
        if dead.contains(site) && !is_probed && !is_removed(clusters, site) {
            return Err(Failure::refused(format!(
                "site {site} could not be probed, so it may be alive"
            ))
            .hint(
                "retry in a minute; if no surviving node can run, set the site's state to Removed",
            ));
        }
        let answers = row
            .link
            .as_ref()
            .is_some_and(|it| !matches!(it.failed_stage, Some(LinkStage::Dns | LinkStage::Route)));
        if dead.contains(site) && answers {
            return Err(Failure::refused(format!("site {site} still answers"))
                .hint("add it to --contexts; if it was rebuilt with empty disks, stop its pods"));
        }
        let Some(own) = clusters.iter().find(|it| site_of(it) == site) else { continue };
        if let Some(id) = row.node_ids.iter().find(|id| find_node(own, &id.to_string()).is_err()) {
            return Err(Failure::refused(format!(
                "site {site} does not list its node n{id}, so its store cannot be read"
            ))
            .hint("check its operator; if all its disks are lost, name it in --dead-sites"));
        }
    }
    Ok(())
}

/// Returns the commands that revoke the dead sites. A dead coordinator goes first, because only a
/// coordinator removes sites.
pub(super) fn removals(clusters: &[&CrdbCluster], dead: &BTreeSet<&str>) -> Vec<String> {
    let Some(first) = clusters.first() else { return Vec::new() };
    let coordinator = site_status::reported(first).and_then(|it| it.coordinator.as_deref());
    let command = |site: &str| format!("kubectl crdb site remove {site} --site-is-dead");
    let handover = coordinator.filter(|it| dead.contains(it));
    let handover = handover.map(|it| format!("{} --coordinator {}", command(it), site_of(first)));
    let others = dead.iter().copied().filter(|it| Some(*it) != coordinator);
    handover.into_iter().chain(others.map(command)).collect()
}

/// Returns the id of a node of any of the sites. Their pods may have the same names.
pub(super) fn node_id(clusters: &[&CrdbCluster], name: &str) -> Result<u32, Failure> {
    let (found, failed): (Vec<_>, Vec<_>) =
        clusters.iter().map(|it| find_node(it, name)).partition(Result::is_ok);
    if found.len() > 1 {
        return Err(
            Failure::usage(format!("several sites have a node {name:?}")).hint("name it by its id")
        );
    }
    match found.into_iter().chain(failed).next() {
        Some(Ok(row)) => id_of(row),
        Some(Err(failure)) if site_status::missing(clusters).is_empty() => Err(failure),
        _ => Err(Failure::usage(format!("no surviving site has a node {name:?}"))
            .hint("--dead-sites covers the nodes of those sites; do not name them")),
    }
}

/// Formats the arguments that identify a recovery. They do not depend on the status, which forgets
/// the nodes of a dead site.
pub(super) fn arguments(lost: &BTreeSet<u32>, dead: &BTreeSet<&str>) -> String {
    let sites = dead.iter().map(|site| format!("--dead-sites={site}"));
    lost.iter().map(|id| format!("n{id}")).chain(sites).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site_status::tests::{eu_row, site};

    #[test]
    fn every_site_is_given_or_dead() {
        let (us, eu) = (site("us"), site("eu"));
        assert!(check_coverage(&[&us, &eu], &[].into()).is_ok());
        assert!(check_coverage(&[&us], &["eu"].into()).is_ok());
        assert!(check_coverage(&[&us], &[].into()).is_err());
        assert!(check_coverage(&[&us], &["eu", "typo"].into()).is_err());
        assert!(check_coverage(&[&us, &eu], &["eu"].into()).is_err());
    }

    #[test]
    fn an_unlisted_member_or_an_answering_site_is_refused() {
        let (mut us, dead) = (site("us"), ["eu"].into());
        assert!(check_status(&[&us], &dead).unwrap_err().to_string().contains("n1"));
        us.status.as_mut().unwrap().multi_cluster.as_mut().unwrap().sites[0].node_ids.clear();
        assert_eq!(check_status(&[&us], &dead).unwrap_err().to_string(), "site eu still answers");
        eu_row(&mut us).link.as_mut().unwrap().failed_stage = Some(LinkStage::Route);
        assert!(check_status(&[&us], &dead).is_ok());
        eu_row(&mut us).link = None;
        assert!(check_status(&[&us], &dead).unwrap_err().to_string().contains("may be alive"));
    }

    #[test]
    fn the_record_of_a_single_cluster_keeps_its_format() {
        assert_eq!(arguments(&[3, 2].into(), &[].into()), "n2 n3");
    }

    #[test]
    fn a_dead_coordinator_is_removed_first() {
        assert_eq!(
            removals(&[&site("eu")], &["ap", "us"].into()),
            [
                "kubectl crdb site remove us --site-is-dead --coordinator eu",
                "kubectl crdb site remove ap --site-is-dead"
            ]
        );
    }
}
