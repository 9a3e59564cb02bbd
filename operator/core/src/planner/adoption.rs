//! Compares a new CrdbCluster with the way in which its volumes were last run.
//!
//! The status is lost with the object, and the manifest that adopts the volumes may be an old copy.
//! So the claims record the security and the release. A user overrides them on the claims and not
//! in the spec, where the override would be part of the next old copy.
//!
//! Invariants:
//! 1. Adopted volumes never start with less security than they record.
//! 2. They start with the recorded release, from which a normal upgrade leads to the declared one.
//! 3. The recorded release can run the stores: it changes before the cluster version rises.
//! 4. A claim cannot choose another repository than the spec's, whose image would get the keys.

use crdb_api::keys::{ANNOTATION_RELEASE, ANNOTATION_SECURITY, LABEL_CLUSTER};
use crdb_api::v1alpha1::{CrdbClusterStatus, Release, UpgradePhase};

use crate::observed::{Observed, SecurityLevel, VolumeMark};
use crate::plan::Plan;
use crate::validate::Desired;

/// Fails if the spec cannot adopt the volumes. The plan has the security flags of the templates.
pub(super) fn check(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &Plan,
) -> Result<(), String> {
    // Only a reconcile that has acted on the spec stores a release.
    if status.release.is_some() {
        return Ok(());
    }
    let (name, namespace) = (&desired.name, &desired.namespace);
    let annotate = format!("kubectl annotate pvc -n {namespace} -l {LABEL_CLUSTER}={name}");
    let unmarked = observed.has_leftover_certificates.then_some(SecurityLevel::Optional);
    let recorded = marks(observed).filter_map(|mark| mark.security).max().or(unmarked);
    let planned = plan.security.level();
    if recorded > Some(planned) {
        let (had, remedy) = match planned {
            SecurityLevel::Disabled => ("TLS", "spec.tls.mode as it was"),
            _ => ("authentication of all clients", "spec.tls.plaintextClients to Refuse"),
        };
        return Err(format!(
            "the volumes were run with {had}, and this spec would let anybody in as root, so \
             nothing is changed. Set {remedy}. To give up that protection instead: {annotate} \
             --overwrite {ANNOTATION_SECURITY}={}",
            planned.as_str()
        ));
    }
    let repository = &desired.spec.image.repository;
    let other = releases(observed).find(|text| parse(text, repository).is_none());
    match other.filter(|_| release(desired, observed).is_none()) {
        None => Ok(()),
        Some(text) => Err(format!(
            "the volumes were run with the image {text}, and this spec names the repository \
             {repository}, so nothing is changed. Declare the former repository, and change it \
             once the nodes run. To start the declared image without a canary instead: {annotate} \
             {ANNOTATION_RELEASE}-"
        )),
    }
}

/// Returns the release with which adopted volumes start, if they record one.
pub(super) fn release(desired: &Desired, observed: &Observed) -> Option<Release> {
    let wanted = Release::of(&desired.spec);
    let recorded = releases(observed).filter_map(|text| parse(text, &wanted.repository));
    // Claims differ only at the end of an upgrade, when both releases can run all stores.
    recorded.min_by_key(|release| *release != wanted)
}

/// Records the planned security and release in the mark of a volume that has a store.
pub(super) fn record(plan: &Plan, mark: &mut VolumeMark) {
    if mark.cluster_id.is_none() {
        return;
    }
    let upgrade = plan.upgrade.status.as_ref().filter(|it| it.phase == UpgradePhase::Finalizing);
    mark.release = Some(upgrade.map_or(&plan.upgrade.release, |it| &it.to).to_string());
    mark.site = plan.sites.node_site.as_ref().map(|site| site.name.clone());
    mark.security = Some(plan.security.level());
}

fn marks(observed: &Observed) -> impl Iterator<Item = &VolumeMark> {
    observed.volumes.values().filter(|volume| volume.may_hold_member()).map(|volume| &volume.mark)
}

/// Returns the recorded releases, unless StatefulSets are left, whose templates are more exact.
fn releases(observed: &Observed) -> impl Iterator<Item = &str> {
    let has_no_slots = observed.slots.is_empty();
    marks(observed).filter(move |_| has_no_slots).filter_map(|it| it.release.as_deref())
}

/// Parses a recorded release, if it is of `repository`.
fn parse(text: &str, repository: &str) -> Option<Release> {
    // A slash would turn the repository and the version into a registry and its port.
    let rest = text.strip_prefix(repository)?.strip_prefix(':').filter(|it| !it.contains('/'))?;
    let (version, digest) = match rest.split_once('@') {
        Some((version, digest)) => (version, Some(digest.to_owned())),
        None => (rest, None),
    };
    Some(Release { version: version.to_owned(), repository: repository.to_owned(), digest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_names_only_releases_of_the_declared_repository() {
        for (text, repository, is_accepted) in [
            ("node:v0.2.0", "node", true),
            ("example.com:5000/node:v0.2.0@sha256:00", "example.com:5000/node", true),
            ("node-debug:v0.2.0", "node", false),
            ("node:5000/other:v0.2.0", "node", false),
            ("node", "node", false),
        ] {
            let parsed = parse(text, repository).map(|release| release.to_string());
            assert_eq!(parsed.as_deref(), is_accepted.then_some(text), "{text}");
        }
    }
}
