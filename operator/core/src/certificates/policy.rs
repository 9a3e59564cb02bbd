//! The part of a spec that concerns certificates. It can be read from an invalid spec too.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crdb_api::conditions::{self, State};
use crdb_api::names;
use crdb_api::v1alpha1::{ClusterBinding, CrdbCluster, MultiCluster, Tls, TlsMode};
use serde_json::{Value, json};

use crate::observed::{Certificate, Holder, Observed, Trust, Validity};
use crate::plan::Zone;
use crate::validate::is_dns_name;
use crate::{Limits, sites};

/// The trust domain of an operator that was given none.
pub const DEFAULT_TRUST_DOMAIN: &str = "cluster.local";

/// The certificates that a cluster should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The name of the cluster.
    pub cluster: String,
    /// The URI that names the cluster in certificates: `crdb://TRUST_DOMAIN/NAMESPACE/CLUSTER`.
    /// No part comes from the spec, so a namespace cannot ask for another's.
    pub cluster_name: String,
    /// The settings. The mode is never Disabled.
    pub tls: Tls,
    /// The names that nodes dial, without which a node certificate is useless.
    pub peer_hosts: BTreeSet<String>,
    /// All DNS names and IP addresses of the node certificate.
    pub node_hosts: BTreeSet<String>,
    /// Whether the last status says that the nodes accept certificates without the cluster's name.
    pub was_unbound: bool,
    /// The sites, unless they are invalid or those of another database.
    pub sites: Option<MultiCluster>,
}

impl Policy {
    /// Returns the policy, or `None` for a cluster without certificates. If the spec says Disabled
    /// while nodes have certificates, the former mode holds, so that they do not expire.
    pub fn of(cluster: &CrdbCluster, observed: &Observed) -> Option<Policy> {
        let mut tls = cluster.spec.tls.clone();
        if !tls.is_enabled() {
            observed.securities().find(|it| it.has_certificates())?;
            let before = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
            // Without a Secret name, UserProvided keeps the CA, and renews with it if it can.
            tls.mode = before.map_or(TlsMode::UserProvided, |status| status.mode);
        }
        let name = cluster.metadata.name.clone().unwrap_or_default();
        let namespace = cluster.metadata.namespace.as_deref().unwrap_or_default();
        let peers = format!("{}.{namespace}.svc", names::peers_service(&name));
        let mut peer_hosts = BTreeSet::from([format!("*.{peers}"), peers]);
        let id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
        let sites = cluster.spec.multi_cluster.clone().filter(|it| {
            it.cluster_id.as_ref().zip(id).is_none_or(|(declared, found)| declared == found)
                && sites::violations(&cluster.spec).is_empty()
        });
        peer_hosts.extend(sites.iter().flat_map(sites::own_hosts));
        peer_hosts.extend(observed.node_sites().flatten().map(|it| format!("*.{}", it.domain)));

        let mut services = vec![names::sql_service(&name), names::http_service(&name)];
        if cluster.spec.load_balancer.service.per_zone {
            let zones = cluster.spec.pools.iter().filter_map(|pool| pool.zone.clone());
            services.extend(zones.map(|zone| Zone::service_name(&name, &zone)));
        }
        let mut node_hosts = peer_hosts.clone();
        for service in services {
            let domains = ["", ".svc", ".svc.cluster.local"];
            let names = domains.map(|domain| format!("{service}.{namespace}{domain}"));
            // A name cannot end with a namespace that consists of digits.
            node_hosts.extend(names.into_iter().filter(|name| is_dns_name(name)));
            node_hosts.insert(service);
        }
        // For forwarded ports.
        node_hosts.extend(["localhost", "127.0.0.1"].map(str::to_owned));
        node_hosts.extend(tls.extra_dns_names.iter().filter(|it| is_dns_name(it)).cloned());
        let addresses = tls.extra_ip_addresses.iter().filter_map(|it| it.parse::<IpAddr>().ok());
        node_hosts.extend(addresses.map(|address| address.to_string()));
        let cluster_name = cluster_name(namespace, &name, observed);
        let before = cluster.status.as_ref().map_or(&[][..], |it| &it.conditions);
        let was_unbound = conditions::find(before, conditions::CERTIFICATES_BOUND)
            .is_some_and(|it| it.status == State::False.as_str());
        Some(Policy {
            cluster: name,
            cluster_name,
            tls,
            peer_hosts,
            node_hosts,
            was_unbound,
            sites,
        })
    }

    /// Returns the common name of the CAs that the operator generates for a cluster.
    pub fn ca_name(cluster: &str) -> String {
        format!("{cluster} CA")
    }

    /// Returns the cluster name with which certificates are issued.
    pub(super) fn issued_name(&self) -> Option<&str> {
        let is_disabled = self.tls.cluster_binding == Some(ClusterBinding::Disabled);
        (!is_disabled).then_some(self.cluster_name.as_str())
    }

    /// Whether `name` is that of this cluster, in any trust domain.
    pub(super) fn is_own_name(&self, name: &str) -> bool {
        name.split('/').skip(3).eq(self.cluster_name.split('/').skip(3))
    }

    /// Returns the name of this cluster that a certificate has, preferring the current one.
    pub(super) fn name_in<'a>(&self, certificate: &'a Certificate) -> Option<&'a String> {
        let names = &certificate.clusters;
        names.get(&self.cluster_name).or_else(|| names.iter().find(|it| self.is_own_name(it)))
    }

    /// Returns the seconds that clients get to load certificates with the cluster's name. It is at
    /// most the time that they get at a renewal.
    pub(super) fn binding_grace(&self) -> u32 {
        self.tls.ca_overlap().min(self.tls.certificate_lifetime() / 3)
    }

    /// Returns the end of that time, once it has started.
    pub(super) fn binding_grace_end(&self, trust: &Trust) -> Option<i64> {
        Some(trust.named_at? + i64::from(self.binding_grace()))
    }

    /// Returns the DNS names and IP addresses of a holder's certificate.
    pub fn hosts(&self, holder: Holder) -> BTreeSet<String> {
        match holder {
            Holder::Node => self.node_hosts.clone(),
            Holder::Root => BTreeSet::new(),
        }
    }

    /// Returns the spec of cert-manager's Certificate for a holder. cert-manager renews after two
    /// thirds of the duration.
    pub fn certificate_spec(&self, holder: Holder) -> Value {
        let lifetime = self.tls.certificate_lifetime();
        let mut spec = json!({
            "secretName": names::issued_certificate(&self.cluster, holder.common_name()),
            "secretTemplate": {"labels": crdb_api::keys::cluster_selector(&self.cluster)},
            "issuerRef": self.tls.issuer_ref,
            "commonName": holder.common_name(),
            "duration": format!("{}h{}m{}s", lifetime / 3600, lifetime / 60 % 60, lifetime % 60),
            "privateKey": {
                "algorithm": "ECDSA", "size": 256, "encoding": "PKCS8", "rotationPolicy": "Always",
            },
            "usages": ["digital signature", "client auth"],
        });
        if let (Some(name), Some(spec)) = (self.issued_name(), spec.as_object_mut()) {
            spec.insert("uris".to_owned(), json!([name]));
        }
        if let (Holder::Node, Some(spec)) = (holder, spec.as_object_mut()) {
            let hosts = self.node_hosts.iter();
            let (addresses, names): (Vec<_>, Vec<_>) =
                hosts.partition(|host| host.parse::<IpAddr>().is_ok());
            let usages = json!(["digital signature", "client auth", "server auth"]);
            spec.insert("usages".to_owned(), usages);
            spec.insert("dnsNames".to_owned(), json!(names));
            spec.insert("ipAddresses".to_owned(), json!(addresses));
        }
        spec
    }
}

/// Returns the URI that names a cluster in its certificates.
pub(super) fn cluster_name(namespace: &str, name: &str, observed: &Observed) -> String {
    let domain = observed.trust_domain.as_deref().unwrap_or(DEFAULT_TRUST_DOMAIN);
    format!("crdb://{domain}/{namespace}/{name}")
}

/// Returns the validity of a new certificate, which ends no later than that of its CA, if it has
/// one. It starts in the past, for machines whose clocks are behind.
pub fn validity(lifetime: u32, ca: Option<Validity>, now: i64, limits: &Limits) -> Validity {
    let not_after = (now + i64::from(lifetime)).min(ca.map_or(i64::MAX, |ca| ca.not_after));
    let skew = i64::try_from(limits.certificate_backdate.as_secs()).unwrap_or(i64::MAX);
    Validity { not_before: now - skew.min((not_after - now) / 10), not_after }
}
