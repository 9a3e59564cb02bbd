//! Parses the CA bundles of other sites, and stores them in the Secret of the CA.

use std::collections::{BTreeMap, BTreeSet};

use crdb_operator_core::observed::{Certificate, SiteBundle, TrustedSite};
use crdb_tls::{Binding, CertificateInfo, Client, Protocol, Verification};
use serde::{Deserialize, Serialize};

/// Parses a bundle as strictly as a node does, which would not start with a bad one. The error
/// continues a sentence about the bundle.
pub(super) fn parse(text: &str) -> Result<SiteBundle, String> {
    if text.trim().is_empty() {
        return Ok(SiteBundle::default());
    }
    if text.contains("PRIVATE KEY") {
        return Err("has a private key: remove it, and replace that CA".to_owned());
    }
    let invalid = |error| format!("is invalid: {error}. Copy its status.multiCluster.caBundle");
    Client::new(Verification::Full(text), None, Protocol::Grpc).map_err(invalid)?;
    let all = CertificateInfo::parse_all(text).map_err(invalid)?;
    if let Some(leaf) = all.iter().find(|it| !it.is_ca) {
        return Err(format!("has the certificate {:?}, which is no CA", leaf.common_name));
    }
    let certificates = all.into_iter().map(|info| Certificate {
        pem: info.to_pem(),
        fingerprint: info.fingerprint,
        common_name: info.common_name,
        is_ca: true,
        ..Certificate::default()
    });
    let names = Binding::parse(text).map_err(invalid)?.clusters;
    Ok(SiteBundle { certificates: certificates.collect(), names })
}

/// The stored form of a [`TrustedSite`].
#[derive(Serialize, Deserialize)]
struct Entry {
    introduced: String,
    published: String,
    retired: BTreeSet<String>,
    removed: bool,
}

/// Returns the entry of the Secret, which is empty without other sites.
pub(super) fn encode(sites: &BTreeMap<String, TrustedSite>) -> String {
    let entries = BTreeMap::from_iter(sites.iter().map(|(name, site)| {
        let (introduced, published) = (site.introduced.to_string(), site.published.to_string());
        (
            name,
            Entry { introduced, published, retired: site.retired.clone(), removed: site.removed },
        )
    }));
    serde_json::to_string(&entries).ok().filter(|_| !sites.is_empty()).unwrap_or_default()
}

/// Decodes that entry. A damaged part reads as absent, and is learned again.
pub(super) fn decode(text: &str) -> BTreeMap<String, TrustedSite> {
    let entries: BTreeMap<String, Entry> = serde_json::from_str(text).unwrap_or_default();
    let sites =
        entries.into_iter().map(|(name, Entry { introduced, published, retired, removed })| {
            let [introduced, published] =
                [introduced, published].map(|it| parse(&it).unwrap_or_default());
            (name, TrustedSite { introduced, published, retired, removed })
        });
    sites.collect()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use crdb_tls::{Authority, Validity};

    use super::*;

    #[test]
    fn a_bundle_reads_the_same_however_it_was_saved_and_never_with_a_key() {
        let not_after = UNIX_EPOCH + Duration::from_secs(1 << 32);
        let ca = Authority::generate("CA", Validity { not_before: UNIX_EPOCH, not_after }).unwrap();
        let text = format!("crdb-cluster: crdb://eu/db/prod\n{}", ca.certificate_pem());
        let published = parse(&text).unwrap();
        assert_eq!((published.certificates.len(), published.names.len()), (1, 1));
        for saved in
            [format!("\u{feff}{text}"), text.replace('\n', "\r\n"), text.replace('\n', "\r")]
        {
            assert_eq!(parse(&saved).unwrap(), published);
        }
        for bad in [format!("{text}{}", ca.key_pem()), text.replace("MII", "M"), "x".to_owned()] {
            parse(&bad).unwrap_err();
        }
        let sites = [("eu".to_owned(), TrustedSite { published, ..<_>::default() })].into();
        assert_eq!(decode(&encode(&sites)), sites);
    }
}
