//! Tests of cluster names and of intermediate CAs, on two nodes whose reports the test controls.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{ClusterBinding, CrdbCluster};
use serde_json::json;

use super::issuer::{Issuer, authority, loaded};
use crate::Limits;
use crate::certificates::{BindingState, Policy, check_external, check_imported, next_write};
use crate::observed::{
    Binding, Certificate, Credentials, Holder, KeyPair, LoadedCertificates, Observed, SlotView,
    Source, TlsSecrets, Unnamed, Validity, VolumeView, fingerprints,
};

const NAME: &str = "crdb://cluster.local/db/prod";
const GRACE: i64 = 100;
const VALIDITY: Validity = Validity { not_before: 0, not_after: 100_000 };

struct Fixture {
    cluster: CrdbCluster,
    observed: Observed,
    issuer: Issuer,
    now: i64,
}

fn ca(name: &str) -> KeyPair {
    authority(name, VALIDITY)
}

fn slot(number: u32) -> SlotName {
    SlotName::new("prod", "a", number)
}

fn leaf(credentials: &mut Credentials) -> &mut Certificate {
    &mut credentials.pair.as_mut().unwrap().certificate
}

impl Fixture {
    fn new() -> Fixture {
        let cluster = serde_json::from_value(json!({
            "apiVersion": "crdb.dev/v1alpha1",
            "kind": "CrdbCluster",
            "metadata": {"name": "prod", "namespace": "db"},
            "spec": {
                "version": "v0.1.0",
                "profile": "Dev",
                "tls": {"mode": "OperatorCA", "caOverlapSeconds": GRACE},
                "pools": [{"name": "a", "nodes": 2}],
            },
        }));
        let slots = [1, 2].map(|number| (slot(number), SlotView::default())).into();
        let observed =
            Observed { slots, secrets: Some(TlsSecrets::default()), ..Observed::default() };
        Fixture { cluster: cluster.unwrap(), observed, issuer: Issuer::default(), now: 0 }
    }

    /// Returns a running cluster with a shared CA, as an operator without names left it.
    fn unnamed() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.secrets().source = Source::Imported(check_imported(ca("shared"), 0).unwrap());
        fixture.write();
        let secrets = fixture.secrets();
        for held in [&mut secrets.node, &mut secrets.root].into_iter().flatten() {
            held.binding = Binding::default();
            leaf(held).clusters.clear();
        }
        fixture.load();
        fixture
    }

    fn secrets(&mut self) -> &mut TlsSecrets {
        self.observed.secrets.as_mut().unwrap()
    }

    fn node(&self) -> &Credentials {
        self.observed.secrets.as_ref().unwrap().node.as_ref().unwrap()
    }

    fn names(&self) -> Vec<&str> {
        self.node().certificate().unwrap().clusters.iter().map(String::as_str).collect()
    }

    fn report(&mut self) -> &mut LoadedCertificates {
        self.observed.certificates.get_mut(&slot(2)).unwrap()
    }

    fn policy(&self) -> Policy {
        Policy::of(&self.cluster, &self.observed).unwrap()
    }

    /// Makes all writes that are due, and returns the unnamed certificates that nodes accept.
    fn write(&mut self) -> Unnamed {
        for _ in 0..32 {
            match next_write(&self.policy(), &self.observed, self.now, &Limits::default()) {
                Some(write) => self.issuer.write(write, self.observed.secrets.as_mut().unwrap()),
                None => return self.node().binding.unnamed,
            };
        }
        panic!("the writes do not end");
    }

    fn load(&mut self) {
        let report = loaded(self.node());
        self.observed.certificates = [1, 2].map(|number| (slot(number), report.clone())).into();
    }

    /// Lets the nodes load the Secret, and the clients' time pass.
    fn settle(&mut self) -> Unnamed {
        self.load();
        self.write();
        self.now += GRACE;
        self.write()
    }

    fn shortfall(&self) -> String {
        let (policy, observed) = (&self.policy(), &self.observed);
        let secrets = observed.secrets.as_ref().unwrap();
        BindingState { policy, secrets, observed, now: self.now }.shortfall().unwrap_or_default()
    }

    /// Offers certificates of the CA `company`, after `edit` has changed each.
    fn offer(&mut self, edit: impl Fn(&mut Certificate)) -> Result<(), String> {
        let (policy, company) = (self.policy(), ca("company").certificate);
        let [mut root, mut node] =
            Holder::ALL.map(|holder| self.issuer.offer(&policy, holder, &company, VALIDITY));
        edit(leaf(&mut root));
        edit(leaf(&mut node));
        check_external(&policy, Holder::Root, &root, self.now)?;
        self.secrets().source = Source::External { node, root };
        Ok(())
    }
}

#[test]
fn a_new_cluster_is_bound_from_the_start() {
    let mut fixture = Fixture::new();
    fixture.offer(|_| ()).unwrap();
    assert_eq!((fixture.write(), fixture.names()), (Unnamed::Refused, vec![NAME]));
    fixture.load();
    assert_eq!(fixture.shortfall(), "");
    let foreign =
        |it: &mut Certificate| it.clusters = ["crdb://cluster.local/b/prod".to_owned()].into();
    assert!(fixture.offer(foreign).unwrap_err().contains("crdb://cluster.local/b/prod"));
}

#[test]
fn an_existing_cluster_refuses_unnamed_root_first_and_users_once_they_have_moved() {
    let mut fixture = Fixture::unnamed();
    assert_eq!((fixture.write(), fixture.names()), (Unnamed::All, vec![NAME]));
    fixture.load();
    fixture.observed.certificates.remove(&slot(2));
    fixture.write();
    fixture.now += 10 * GRACE;
    assert_eq!(fixture.write(), Unnamed::All, "a node has not reported");

    fixture.load();
    fixture.write();
    fixture.now += GRACE - 1;
    assert_eq!(fixture.write(), Unnamed::All);
    assert!(fixture.shortfall().contains("clients have until"), "{}", fixture.shortfall());
    fixture.now += 1;
    for _ in 0..2 {
        fixture.load();
        fixture.report().unnamed_idle_seconds = 5;
        fixture.report().last_unnamed_user = "app".to_owned();
        assert_eq!(fixture.write(), Unnamed::Users);
    }
    assert!(fixture.shortfall().contains("the user \"app\""), "{}", fixture.shortfall());
    fixture.load();
    assert_eq!(fixture.write(), Unnamed::Refused);
    assert_eq!(fixture.shortfall(), "a node does not check names yet");
    fixture.load();
    assert_eq!(fixture.shortfall(), "");
    assert_eq!(fixture.secrets().trust.as_ref().unwrap().named_at, None);
}

#[test]
fn an_unnamed_root_certificate_stays_valid_while_it_is_in_use() {
    let mut fixture = Fixture::unnamed();
    fixture.write();
    fixture.load();
    fixture.report().unnamed_root_idle_seconds = 0;
    fixture.write();
    fixture.now += 10 * GRACE;
    assert_eq!(fixture.write(), Unnamed::All);
    assert!(fixture.shortfall().contains("root has used"), "{}", fixture.shortfall());
    fixture.load();
    assert_eq!(fixture.write(), Unnamed::Refused);
    fixture.load();
    fixture.report().unnamed_root_idle_seconds = 0;
    assert_eq!(fixture.write(), Unnamed::Refused, "a restart of a node opens nothing");
}

#[test]
fn the_spec_can_require_names_or_do_without_them() {
    let mut fixture = Fixture::unnamed();
    fixture.cluster.spec.tls.cluster_binding = Some(ClusterBinding::Required);
    fixture.write();
    fixture.load();
    fixture.report().unnamed_idle_seconds = 0;
    fixture.report().unnamed_root_idle_seconds = 0;
    assert_eq!(fixture.write(), Unnamed::All);
    fixture.now += GRACE;
    assert_eq!(fixture.write(), Unnamed::Refused);
    assert!(fixture.offer(|it| it.clusters.clear()).unwrap_err().contains("without the URI name"));

    fixture.load();
    fixture.cluster.spec.tls.cluster_binding = Some(ClusterBinding::Disabled);
    assert_eq!((fixture.write(), fixture.names()), (Unnamed::All, vec![NAME]));
    assert_eq!((fixture.settle(), fixture.names()), (Unnamed::All, vec![]));
    assert!(fixture.policy().certificate_spec(Holder::Root).get("uris").is_none());
    assert_eq!(fixture.shortfall(), "tls.clusterBinding is Disabled");
}

#[test]
fn an_old_node_or_an_issuer_without_names_keeps_the_cluster_unbound() {
    let mut fixture = Fixture::new();
    fixture.offer(|_| ()).unwrap();
    fixture.write();
    fixture.load();
    fixture.report().binding = None;
    assert_eq!(fixture.write(), Unnamed::All);
    assert!(fixture.shortfall().contains("upgrade the cluster"), "{}", fixture.shortfall());
    assert_eq!(fixture.settle(), Unnamed::Refused);

    fixture.load();
    fixture.offer(|it| it.clusters.clear()).unwrap();
    assert_eq!((fixture.write(), fixture.names()), (Unnamed::All, vec![NAME]));
    assert_eq!((fixture.settle(), fixture.names()), (Unnamed::All, vec![]));
    assert!(fixture.shortfall().contains("lacks the URI name"), "{}", fixture.shortfall());
}

#[test]
fn a_generated_ca_keeps_unnamed_clients_and_a_constrained_one_issues_no_name() {
    let mut generated = Fixture::new();
    generated.write();
    assert_eq!((generated.settle(), generated.names()), (Unnamed::All, vec![NAME]));

    let (mut fixture, mut constrained) = (Fixture::new(), ca("constrained"));
    constrained.certificate.constrains_uris = true;
    fixture.secrets().source = Source::Imported(check_imported(constrained, 0).unwrap());
    fixture.write();
    assert_eq!((fixture.settle(), fixture.names()), (Unnamed::All, vec![]));
}

#[test]
fn a_new_trust_domain_is_accepted_before_it_is_used() {
    let mut fixture = Fixture::unnamed();
    fixture.write();
    assert_eq!(fixture.settle(), Unnamed::Refused);
    fixture.load();
    fixture.observed.trust_domain = Some("eu.example".to_owned());
    let (new, accepted) = ("crdb://eu.example/db/prod", |it: &Fixture| it.node().binding.clone());
    fixture.write();
    assert_eq!((fixture.names(), accepted(&fixture).clusters.len()), (vec![NAME], 2));
    assert!(fixture.shortfall().contains(NAME), "{}", fixture.shortfall());
    fixture.load();
    fixture.write();
    assert_eq!((fixture.names(), accepted(&fixture).clusters.len()), (vec![new], 2));
    assert_eq!(fixture.settle(), Unnamed::Refused);
    assert_eq!(Vec::from_iter(accepted(&fixture).clusters), [new]);
}

#[test]
fn secrets_that_were_copied_to_another_namespace_lose_their_name_at_once() {
    let mut fixture = Fixture::unnamed();
    fixture.write();
    fixture.observed.certificates.clear();
    fixture.cluster.metadata.namespace = Some("copy".to_owned());
    fixture.write();
    assert_eq!(fixture.names(), ["crdb://cluster.local/copy/prod"]);
    assert_eq!(Vec::from_iter(&fixture.node().binding.clusters), fixture.names());
}

#[test]
fn a_change_of_the_intermediate_ca_is_a_rotation() {
    let through = |name: &'static str| {
        move |it: &mut Certificate| {
            let intermediate = Certificate { issuers: it.issuers.clone(), ..ca(name).certificate };
            it.intermediate = Some(Box::new(intermediate));
            it.issuers.insert(name.to_owned());
        }
    };
    let state = |it: &Fixture| {
        let issuer = it.node().certificate().unwrap().intermediate.as_ref().unwrap();
        let bundle: Vec<String> = fingerprints(&it.node().bundle).into_iter().collect();
        format!("{} of [{}]", issuer.fingerprint, bundle.join(" "))
    };
    let mut fixture = Fixture::new();
    fixture.offer(through("a")).unwrap();
    fixture.write();
    assert_eq!(state(&fixture), "a of [a company]");

    // An older operator listed only the root, and the issuer changed meanwhile.
    let root = vec![ca("company").certificate];
    fixture.secrets().trust.as_mut().unwrap().current.certificates.clone_from(&root);
    fixture.secrets().node.as_mut().unwrap().bundle = root;
    fixture.load();
    fixture.offer(through("b")).unwrap();
    fixture.write();
    assert_eq!(state(&fixture), "a of [a b company]");
    fixture.settle();
    assert_eq!(state(&fixture), "b of [a b company]");
    fixture.settle();
    assert_eq!(state(&fixture), "b of [b company]");
}

#[test]
fn a_certificate_depends_on_its_intermediate_ca() {
    let (mut fixture, short) = (Fixture::new(), Validity { not_before: 0, not_after: 60 });
    let through = |it: &mut Certificate| {
        let issuers = it.issuers.clone();
        it.intermediate =
            Some(Box::new(Certificate { issuers, ..authority("a", short).certificate }));
        it.issuers.insert("a".to_owned());
    };
    fixture.offer(through).unwrap();
    fixture.write();
    assert_eq!(fixture.node().ca_validity(), Some(short));
}

#[test]
fn lost_secrets_skip_no_step_and_undo_no_binding() {
    for (bound, expected) in [("False", Unnamed::All), ("True", Unnamed::Refused)] {
        let mut fixture = Fixture::unnamed();
        let condition = json!({
            "type": "CertificatesBound", "status": bound, "reason": "", "message": "",
            "lastTransitionTime": "2030-01-01T00:00:00Z",
        });
        let status = fixture.cluster.status.get_or_insert_default();
        status.conditions.push(serde_json::from_value(condition).unwrap());
        (fixture.secrets().node, fixture.secrets().root) = (None, None);
        assert_eq!(fixture.write(), expected);
    }
}

#[test]
fn no_rotation_starts_before_volumes_are_adopted() {
    let mut fixture = Fixture::new();
    fixture.write();
    let (slots, before) = (std::mem::take(&mut fixture.observed.slots), fixture.node().clone());
    fixture.observed.volumes.insert(slot(1), VolumeView::default());
    fixture.offer(|_| ()).unwrap();
    fixture.settle();
    assert_eq!(*fixture.node(), before);
    fixture.observed.slots = slots;
    fixture.write();
    assert_eq!(fixture.node().bundle.len(), 2);
}

#[test]
fn a_generated_ca_does_not_satisfy_a_required_binding() {
    let is_bound = |it: &Fixture| {
        let (policy, observed) = (&it.policy(), &it.observed);
        let secrets = observed.secrets.as_ref().unwrap();
        let state = BindingState { policy, secrets, observed, now: it.now };
        state.is_bound_by_ca() || state.shortfall().is_none()
    };
    let mut fixture = Fixture::new();
    fixture.write();
    assert_eq!((fixture.settle(), is_bound(&fixture)), (Unnamed::All, true));
    fixture.cluster.spec.tls.cluster_binding = Some(ClusterBinding::Required);
    assert!(!is_bound(&fixture));
    assert_eq!(fixture.settle(), Unnamed::Refused);
    fixture.load();
    assert!(is_bound(&fixture));
}
