//! Decides which CAs of other sites the nodes trust. No private key leaves its site.
//!
//! A spec's `caBundle` introduces a site. After that the site publishes its CAs in its record, and
//! the others confirm there what their nodes have loaded.
//!
//! Invariants:
//! 1. The Secret of the CA keeps what was last read, so a site that is cut off forgets nobody.
//! 2. A phase of a rotation ends only after every site with members has loaded its bundle.
//! 3. Only a tombstone revokes a site that has joined; no edit of one spec does.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::v1alpha1::MultiCluster;

use super::policy::{Policy, cluster_name};
use super::progress::pending_slots;
use crate::observed::{
    Certificate, Credentials, Holder, Observed, SiteBundle, Trust, TrustedSite, fingerprints,
};
use crate::validate::Desired;

/// Returns the CAs and the certificate names that this site publishes.
pub(crate) fn own_bundle(desired: &Desired, observed: &Observed) -> SiteBundle {
    bundle_named(cluster_name(&desired.namespace, &desired.name, observed), observed)
}

fn bundle_named(name: String, observed: &Observed) -> SiteBundle {
    let held = observed.secrets.as_ref().and_then(|it| it.of(Holder::Node)?.certificate());
    let names = held.into_iter().flat_map(|it| it.clusters.clone()).chain([name]).collect();
    SiteBundle { certificates: observed.trust().map(Trust::bundle).unwrap_or_default(), names }
}

/// Returns the digest of each other site's bundle, if all nodes here have loaded them.
pub(crate) fn loaded_bundles(observed: &Observed) -> Option<BTreeMap<String, String>> {
    let (secrets, trust) = (observed.secrets.as_ref()?, observed.trust()?);
    let node = secrets.node.as_ref()?;
    let is_loaded = fingerprints(&node.bundle) == fingerprints(&trust.shared_bundle())
        && trust.site_names().all(|name| node.binding.clusters.contains(name))
        && pending_slots(secrets, observed).is_empty();
    let digests = trust.sites.iter().map(|(name, it)| (name.clone(), it.published.digest()));
    is_loaded.then(|| digests.collect())
}

/// Returns the sites that have not confirmed this site's bundle as it is now. None counts once the
/// renewal of the nodes' certificate is overdue.
pub(crate) fn pending_sites<'a>(policy: &Policy, observed: &'a Observed) -> BTreeSet<&'a String> {
    let held = observed.secrets.as_ref().and_then(|it| it.of(Holder::Node)?.certificate());
    if held.is_some_and(|it| observed.now >= it.validity.overdue_time()) {
        return BTreeSet::new();
    }
    let (Some(records), Some(view)) = (&observed.sites.records, observed.view()) else {
        let sites = observed.trust().into_iter().flat_map(|trust| &trust.sites);
        let joined = sites.filter(|(_, it)| !it.removed && !it.published.certificates.is_empty());
        return joined.map(|(name, _)| name).collect();
    };
    let digest = bundle_named(policy.cluster_name.clone(), observed).digest();
    let is_pending = |site: &&String| {
        records.sites.get(*site).is_none_or(|it| {
            !it.removed && it.body.loaded.get(&observed.sites.scope.site) != Some(&digest)
        })
    };
    view.remote.iter().map(|node| &node.site).filter(is_pending).collect()
}

/// Rebuilds a lost Secret of the CA from that of a holder. At a site, only the issuers of its
/// certificate are its own. The other CAs stay trusted, under no site's name, until the records are
/// read.
pub(super) fn recover_trust(held: Option<&Credentials>, observed: &Observed) -> Trust {
    let mut trust = Trust::default();
    let Some(held) = held else { return trust };
    let leaf = held.certificate().filter(|_| !observed.sites.scope.site.is_empty());
    let is_own = |ca: &Certificate| leaf.is_none_or(|it| it.issuers.contains(&ca.fingerprint));
    let (own, certificates): (_, Vec<_>) = held.bundle.iter().cloned().partition(is_own);
    trust.current.certificates = own;
    if !certificates.is_empty() {
        let published = SiteBundle { certificates, names: held.binding.clusters.clone() };
        trust.sites.insert(String::new(), TrustedSite { published, ..TrustedSite::default() });
    }
    trust
}

/// Returns the changed Secret of the CA, if the spec or the records have news of other sites.
pub(super) fn follow_sites(spec: &MultiCluster, observed: &Observed) -> Option<Trust> {
    let trust = observed.trust()?;
    let mut sites = trust.sites.clone();
    if let Some(records) = &observed.sites.records {
        // An issuer that several sites share stays trusted when one of them is removed.
        let trusted = fingerprints(&trust.shared_bundle());
        for (name, record) in &records.sites {
            let site = sites.entry(name.clone()).or_default();
            // A quorum recovery can bring back an old record, which must not undo a revocation.
            let mut cas = records.bundles.get(name).into_iter().flat_map(|it| &it.certificates);
            let revoked = &site.retired - &trusted;
            let is_outdated = site.removed && spec.removes(name)
                || cas.next().is_some_and(|first| {
                    cas.chain([first]).all(|ca| revoked.contains(&ca.fingerprint))
                });
            if is_outdated && !record.removed {
                continue;
            }
            // The names of a removed site are kept, so that they can be refused.
            if let Some(bundle) = records.bundles.get(name).filter(|_| !record.removed) {
                site.published = bundle.clone();
            }
            (site.retired, site.removed) = (record.body.retired.clone(), record.removed);
        }
        let is_known = |name: &String| {
            records.sites.contains_key(name) || observed.members_of(name).next().is_some()
        };
        sites.retain(|name, _| is_known(name) || spec.entry(name).is_some());
    }
    for (name, bundle) in &observed.sites.introductions {
        if let Ok(bundle) = bundle {
            sites.entry(name.clone()).or_insert_with(TrustedSite::default).introduced =
                bundle.clone();
        }
    }
    sites.remove(&spec.site);
    (sites != trust.sites).then(|| Trust { sites, ..trust.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_record_brings_back_neither_a_site_nor_a_ca() {
        let follows = |state: &str, known: TrustedSite, own_ca: &str| {
            let spec =
                format!("{{site: us, coordinator: us, sites: [{{name: eu, state: {state}}}]}}");
            let mut observed = Observed::default();
            let trust = observed.secrets.get_or_insert_default().trust.get_or_insert_default();
            trust.sites.insert("eu".to_owned(), known);
            let own = Certificate { fingerprint: own_ca.to_owned(), ..Certificate::default() };
            trust.current.certificates.push(own);
            let records = observed.sites.records.get_or_insert_default();
            records.sites.entry("eu".to_owned()).or_default();
            let ca = Certificate { fingerprint: "old".to_owned(), ..Certificate::default() };
            records.bundles.entry("eu".to_owned()).or_default().certificates.push(ca);
            follow_sites(&serde_yaml::from_str(&spec).unwrap(), &observed).is_some()
        };
        let removed = TrustedSite { removed: true, ..TrustedSite::default() };
        let rotated = TrustedSite { retired: ["old".to_owned()].into(), ..TrustedSite::default() };
        assert!(!follows("Removed", removed.clone(), "own"));
        assert!(!follows("Active", rotated.clone(), "own"));
        assert!(follows("Active", removed, "own"), "the site was added again");
        assert!(follows("Active", rotated, "old"), "it was added again, with a shared issuer");
    }
}
