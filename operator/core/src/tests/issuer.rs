//! A model of the operator's writes of TLS Secrets. Certificates have names for fingerprints.

use std::collections::BTreeSet;

use crate::certificates::{NewCertificate, Policy, Write};
use crate::observed::{
    Authorities, Binding, Certificate, Credentials, Holder, KeyPair, LoadedCertificates,
    PrivateKey, TlsSecrets, Trust, Validity, fingerprints,
};

/// The source of new certificates, which numbers them.
#[derive(Clone, Debug, Default)]
pub(super) struct Issuer {
    authorities: u32,
    certificates: u32,
}

/// Returns a CA with its key.
pub(super) fn authority(name: &str, validity: Validity) -> KeyPair {
    let (fingerprint, is_ca) = (name.to_owned(), true);
    let certificate = Certificate { fingerprint, is_ca, validity, ..Certificate::default() };
    KeyPair { certificate, key: PrivateKey::default() }
}

/// Returns the report of a node that has loaded `secret`.
pub(super) fn loaded(secret: &Credentials) -> LoadedCertificates {
    LoadedCertificates {
        node: secret.certificate().map(|it| (it.fingerprint.clone(), it.validity)),
        authorities: fingerprints(&secret.bundle),
        binding: Some(secret.binding.clone()),
        unnamed_idle_seconds: u64::MAX,
        unnamed_root_idle_seconds: u64::MAX,
        ..LoadedCertificates::default()
    }
}

fn names(certificates: &[Certificate]) -> String {
    format!("[{}]", Vec::from_iter(fingerprints(certificates)).join(" "))
}

impl Issuer {
    fn issue(
        &mut self,
        holder: Holder,
        hosts: BTreeSet<String>,
        name: Option<String>,
        ca: &Certificate,
        validity: Validity,
    ) -> KeyPair {
        self.certificates += 1;
        let certificate = Certificate {
            fingerprint: format!("{}{}", holder.common_name(), self.certificates),
            issuers: [ca.fingerprint.clone()].into(),
            common_name: holder.common_name().to_owned(),
            hosts,
            clusters: name.into_iter().collect(),
            validity,
            ..Certificate::default()
        };
        KeyPair { certificate, key: PrivateKey::default() }
    }

    /// Returns a Secret as cert-manager or the user would fill it.
    pub(super) fn offer(
        &mut self,
        policy: &Policy,
        holder: Holder,
        ca: &Certificate,
        validity: Validity,
    ) -> Box<Credentials> {
        let name = Some(policy.cluster_name.clone());
        let pair = Some(self.issue(holder, policy.hosts(holder), name, ca, validity));
        Box::new(Credentials {
            bundle: vec![ca.clone()],
            binding: Binding::default(),
            pair,
            request: String::new(),
        })
    }

    /// Carries out a write, and describes the Secret.
    pub(super) fn write(&mut self, write: Write, secrets: &mut TlsSecrets) -> String {
        match write {
            Write::Trust(trust) => {
                let text = format!(
                    "ca: current={} next={} previous={}{}{}{}",
                    names(&trust.current.certificates),
                    names(&trust.next.certificates),
                    names(&trust.previous),
                    trust.phase().map(|it| format!(" {}", it.as_str())).unwrap_or_default(),
                    trust.loaded_at.map(|at| format!(" loaded@{at}")).unwrap_or_default(),
                    trust.named_at.map(|at| format!(" named@{at}")).unwrap_or_default(),
                );
                // Like the Secret, keep the flag only while it is the phase.
                let dropping = trust.next.certificates.is_empty() && trust.previous.is_empty();
                secrets.trust = Some(Trust { dropping: dropping && trust.dropping, ..trust });
                text
            }
            Write::GenerateCa(trust, validity) => {
                self.authorities += 1;
                let mut ca = authority(&format!("ca{}", self.authorities), validity);
                ca.certificate.common_name = Policy::ca_name("prod");
                let next = Authorities { certificates: vec![ca.certificate], key: Some(ca.key) };
                self.write(Write::Trust(Trust { next, ..trust }), secrets)
            }
            Write::Credentials { holder, bundle, binding, certificate, request } => {
                let pair = match certificate {
                    NewCertificate::Existing(pair) => pair,
                    NewCertificate::Issue(hosts, name, validity) => {
                        let current = &secrets.trust.as_ref().expect("a CA is stored").current;
                        assert!(current.key.is_some(), "the CA has no key");
                        self.issue(holder, hosts, name, &current.certificates[0], validity)
                    }
                };
                let Certificate { fingerprint, issuers, validity, .. } = &pair.certificate;
                let text = format!(
                    "{}: trusts {}, {fingerprint} of {} until {}",
                    holder.common_name(),
                    names(&bundle),
                    issuers.first().expect("an issuer"),
                    validity.not_after,
                );
                let stored = Some(Credentials { bundle, binding, pair: Some(pair), request });
                match holder {
                    Holder::Node => secrets.node = stored,
                    Holder::Root => secrets.root = stored,
                }
                text
            }
            Write::Bundle(bundle) => format!("bundle: {}", names(secrets.bundle.insert(bundle))),
        }
    }
}
