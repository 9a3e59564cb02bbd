//! Tests of the three TLS modes, of renewal and rotation, and of the change from mode Disabled.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions::{self, CERTIFICATES_BOUND, CERTIFICATES_VALID, DEGRADED};
use crdb_api::v1alpha1::{
    CertificateRole, CrdbCluster, CrdbClusterStatus, PeerSecurity, PlaintextClients, RotationPhase,
};
use crdb_tls::{Authority, CertificateInfo, CertsDir, KeyPair, Subject, Validity};
use crdb_workload::security::{RootCa, issue_chain};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams,
};
use serde_json::{Value, json};

use crate::control_plane;
use crate::fixture::{Fixture, is_settled, spec};
use crate::mounts::entry;

const HOUR: Duration = Duration::from_secs(3600);
const SECRETS: [&str; 4] = ["prod-tls-bundle", "prod-tls-ca", "prod-tls-node", "prod-tls-root"];

/// Starts an operator, and declares a cluster of two nodes.
async fn declare(namespace: &str, tls: Value) -> Result<Fixture> {
    let mut fixture = Fixture::new(namespace).await?;
    fixture.limits.insert("certificate_refresh", Duration::from_secs(1));
    // Nothing reports a change of the user's Secrets.
    fixture.limits.insert("requeue_settled", Duration::from_secs(2));
    fixture.run(&[])?;
    create(&fixture, tls).await?;
    Ok(fixture)
}

async fn create(fixture: &Fixture, tls: Value) -> Result<()> {
    let mut spec = spec(&[("a", 2)]);
    (spec["tls"], spec["deletionProtection"]) = (tls, json!(false));
    Ok(fixture.create("prod", spec).await.map(drop)?)
}

async fn change_tls(fixture: &Fixture, tls: Value) -> Result<CrdbCluster, kube::Error> {
    fixture.change("prod", json!({"spec": {"tls": tls}})).await
}

/// Waits until the cluster is settled, and all nodes have loaded certificates of the CA `ca`.
async fn valid(fixture: &Fixture, ca: Option<&str>) -> Result<CrdbClusterStatus> {
    let holds = |status: &CrdbClusterStatus| {
        let condition = conditions::find(&status.conditions, CERTIFICATES_VALID);
        is_settled(status)
            && condition.is_some_and(|it| it.reason == "Valid")
            && status.tls.as_ref().is_some_and(|tls| tls.pending_slots.is_empty())
            && ca.is_none_or(|ca| fingerprint(status, CertificateRole::CA) == ca)
    };
    fixture.wait("prod", "valid", holds).await
}

fn fingerprint(status: &CrdbClusterStatus, role: CertificateRole) -> String {
    let mut all = status.tls.iter().flat_map(|tls| &tls.certificates);
    all.find(|it| it.role == role).map(|it| it.fingerprint.clone()).unwrap_or_default()
}

async fn wait_for_message(fixture: &Fixture, text: &str) -> Result<CrdbClusterStatus> {
    let holds = |status: &CrdbClusterStatus| {
        let condition = conditions::find(&status.conditions, CERTIFICATES_VALID);
        condition.is_some_and(|it| it.message.contains(text))
    };
    fixture.wait("prod", text, holds).await
}

async fn pod_uids(fixture: &Fixture) -> Result<Vec<Option<String>>> {
    Ok(fixture.api::<Pod>().list(&ListParams::default()).await?.iter().map(Pod::uid).collect())
}

fn hours(from: i32, to: i32) -> Validity {
    let now = SystemTime::from(Timestamp::now()) - 100 * HOUR;
    let at = |hour: i32| now + HOUR * (100 + hour).unsigned_abs();
    Validity { not_before: at(from), not_after: at(to) }
}

/// Issues the certificates of the nodes and of root.
fn issue(fixture: &Fixture, ca: &Authority, validity: Validity) -> Result<[KeyPair; 2]> {
    let peers = format!("prod-peers.{}.svc", fixture.namespace);
    let node = ca.issue(&Subject::Node { hosts: vec![format!("*.{peers}"), peers] }, validity)?;
    Ok([node, ca.issue(&Subject::Client { user: "root".to_owned() }, validity)?])
}

fn key_pair(ca: &Authority) -> KeyPair {
    KeyPair { certificate_pem: ca.certificate_pem().to_owned(), key_pem: ca.key_pem().to_owned() }
}

/// Writes a Secret that has the label of `cluster`.
async fn put(
    fixture: &Fixture,
    name: &str,
    cluster: &str,
    ca: &Authority,
    pair: &KeyPair,
) -> Result<()> {
    put_with_bundle(fixture, name, cluster, ca.certificate_pem(), pair).await
}

async fn put_with_bundle(
    fixture: &Fixture,
    name: &str,
    cluster: &str,
    bundle: &str,
    pair: &KeyPair,
) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name, "labels": {"crdb.dev/cluster": cluster}},
        "stringData": {
            "ca.crt": bundle, "tls.crt": pair.certificate_pem, "tls.key": pair.key_pem,
        },
    });
    let params = PatchParams::apply("e2e").force();
    fixture.api::<Secret>().patch(name, &params, &Patch::Apply(secret)).await?;
    Ok(())
}

#[tokio::test]
async fn the_secrets_of_a_secure_cluster_live_as_long_as_its_volumes() -> Result<()> {
    let fixture = declare("tls-new", json!({"mode": "OperatorCA"})).await?;
    let status = valid(&fixture, None).await?;
    let tls = status.tls.as_ref().context("no status")?;
    assert_eq!((tls.peers, tls.plaintext_clients), (PeerSecurity::Tls, PlaintextClients::Refuse));
    assert_eq!(fixture.names::<Secret>().await?, SECRETS);
    let expiry = tls.certificates[0].not_after.0.as_second();
    let series = format!("{{namespace=\"tls-new\",name=\"prod\",role=\"Node\"}} {expiry}\n");
    assert!(fixture.metrics().await?.contains(&format!("expiry_timestamp_seconds{series}")));
    let operator = control_plane::running().await?.operator().await?;
    let listed = Api::<Secret>::namespaced(operator, "tls-new").list(&ListParams::default()).await;
    assert!(matches!(listed, Err(kube::Error::Api(status)) if status.is_forbidden()));

    let versions = fixture.versions_of::<Secret>().await?;
    fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
    fixture.wait_for_exactly::<Pod>(&[]).await?;
    create(&fixture, json!({"mode": "OperatorCA"})).await?;
    valid(&fixture, None).await?;
    assert_eq!(fixture.versions_of::<Secret>().await?, versions);

    fixture.change("prod", json!({"spec": {"deletionPolicy": {"whenDeleted": "Delete"}}})).await?;
    valid(&fixture, None).await?;
    fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
    fixture.wait_for_exactly::<Secret>(&[]).await
}

#[tokio::test]
async fn nothing_without_an_owner_can_be_pruned_by_its_instance_label() -> Result<()> {
    let fixture = declare("tls-prune", json!({"mode": "OperatorCA"})).await?;
    let before = fingerprint(&valid(&fixture, None).await?, CertificateRole::CA);
    let (secrets, claims) = (fixture.api::<Secret>(), fixture.api::<PersistentVolumeClaim>());
    let tracked = ListParams::default().labels("app.kubernetes.io/instance=prod");
    assert!(secrets.list(&tracked).await?.items.is_empty());
    // As an older operator left it.
    let label = json!({"metadata": {"labels": {"app.kubernetes.io/instance": "prod"}}});
    secrets.patch("prod-tls-ca", &PatchParams::default(), &Patch::Merge(label)).await?;
    let is_untracked = async || {
        ensure!(secrets.list(&tracked).await?.items.is_empty(), "a Secret has the label");
        ensure!(claims.list(&tracked).await?.items.is_empty(), "a claim has the label");
        Ok(())
    };
    fixture.until("nothing has the label", is_untracked).await?;
    assert_eq!(fixture.names::<PersistentVolumeClaim>().await?.len(), 2);

    let dry_run = DeleteParams::default().dry_run();
    let refused = secrets.delete("prod-tls-ca", &dry_run).await.expect_err("it is protected");
    assert!(refused.to_string().contains("holds the CA of a cluster"), "{refused}");
    secrets.delete("prod-tls-node", &dry_run).await?;
    valid(&fixture, Some(&before)).await?;
    let release = json!({"metadata": {"labels": {"crdb.dev/release": "true"}}});
    secrets.patch("prod-tls-ca", &PatchParams::default(), &Patch::Merge(release)).await?;
    secrets.delete("prod-tls-ca", &dry_run).await?;
    Ok(())
}

#[tokio::test]
async fn a_foreign_secret_is_neither_overwritten_nor_mounted() -> Result<()> {
    let mut fixture = Fixture::new("tls-conflict").await?;
    let ca = Authority::generate("theirs", hours(-1, 90))?;
    put(&fixture, "prod-tls-node", "other", &ca, &key_pair(&ca)).await?;
    let versions = fixture.versions_of::<Secret>().await?;
    fixture.run(&[])?;
    create(&fixture, json!({"mode": "OperatorCA"})).await?;
    fixture.wait_for_reason("prod", DEGRADED, "NameConflict").await?;
    assert_eq!(fixture.versions_of::<Secret>().await?, versions);
    assert!(fixture.names::<StatefulSet>().await?.is_empty());
    fixture.api::<Secret>().delete("prod-tls-node", &DeleteParams::default()).await?;
    valid(&fixture, None).await.map(drop)
}

#[tokio::test]
async fn the_plugin_renews_rotates_and_issues_without_a_restart() -> Result<()> {
    let fixture = declare("tls-plugin", json!({"mode": "OperatorCA"})).await?;
    let (first, pods) = (valid(&fixture, None).await?, pod_uids(&fixture).await?);
    let run = async |line: &str, code: i32| {
        let (found, output) = fixture.plugin(&line.split(' ').collect::<Vec<_>>()).await?;
        ensure!(found == Some(code), "{line}: {found:?}: {output}");
        Ok(output)
    };
    run("cert renew -y", 0).await?;
    let renewed = fixture.database.mounts.report("prod-a-2-0").node.context("no report")?;
    assert_ne!(renewed.fingerprint, fingerprint(&first, CertificateRole::Node));
    assert!(run("cert list -o wide", 0).await?.contains(&renewed.fingerprint));

    assert!(run("cert rotate-ca --overlap 0 -y", 0).await?.contains("may need two minutes"));
    let declared = fixture.api::<crdb_api::CrdbCluster>().get("prod").await?.spec.tls;
    assert_eq!(declared.ca_overlap_seconds, None);
    let trusted = fixture.database.mounts.report("prod-a-2-0").authorities;
    assert!(
        trusted.len() == 1 && trusted[0].fingerprint != fingerprint(&first, CertificateRole::CA)
    );

    let dir = tempfile::tempdir()?;
    let client = format!("cert client ann --certs-dir {}", dir.path().display());
    run(&client, 0).await?;
    assert!(run(&client, 3).await?.contains("--overwrite"));
    run(&format!("{client} --overwrite"), 0).await?;
    let certs = CertsDir::new(dir.path());
    let ann = CertificateInfo::parse_first(&certs.read_client("ann")?.certificate_pem)?;
    let ca = CertificateInfo::parse_first(&certs.read_ca()?)?;
    assert!(ann.common_name == "ann" && ann.is_signed_by(&ca));
    assert_eq!(ca.fingerprint, trusted[0].fingerprint);
    assert_eq!(dir.path().join("client.ann.key").metadata()?.permissions().mode() & 0o777, 0o600);
    run(&client.replace("ann", "node"), 1).await?;
    assert_eq!(pod_uids(&fixture).await?, pods);
    assert_eq!(fixture.database.mounts.state().distrust, BTreeSet::new());
    Ok(())
}

#[tokio::test]
async fn a_rotation_waits_for_every_node_and_survives_a_crash_after_every_write() -> Result<()> {
    let tls = json!({"mode": "OperatorCA", "caOverlapSeconds": 0});
    let mut fixture = declare("tls-rotation", tls).await?;
    let old = fingerprint(&valid(&fixture, None).await?, CertificateRole::CA);
    fixture.database.mounts.state().frozen.insert("prod-a-2-0".to_owned());
    change_tls(&fixture, json!({"caRotationRequest": "1"})).await?;
    let held = wait_for_message(&fixture, "waiting for prod-a-2 to load the new CA").await?;
    let new = fingerprint(&held, CertificateRole::NextCA);
    let versions = fixture.versions_of::<Secret>().await?;
    fixture.wait_for_reconciles(fixture.reconciles().await? + 5).await?;
    assert_eq!(fixture.versions_of::<Secret>().await?, versions);

    fixture.kill_operator();
    fixture.database.mounts.state().frozen.clear();
    let mut phases = vec![];
    loop {
        fixture.run(&["--exit-at=secret-written"])?;
        assert_eq!(fixture.operator_exit().await?, Some(86));
        let secret = fixture.api::<Secret>().get("prod-tls-ca").await?;
        let Some(phase) = secret.annotations().get("crdb.dev/rotation-phase") else { break };
        phases.push(phase.clone());
    }
    phases.dedup();
    assert_eq!(phases, RotationPhase::ALL.map(RotationPhase::as_str));
    fixture.run(&[])?;
    assert_ne!(old, new);
    valid(&fixture, Some(&new)).await?;
    assert_eq!(fixture.database.mounts.state().distrust, BTreeSet::new());
    Ok(())
}

#[tokio::test]
async fn a_paused_cluster_recovers_after_everything_expired() -> Result<()> {
    let mut fixture = declare("tls-expired", json!({"mode": "OperatorCA"})).await?;
    valid(&fixture, None).await?;
    fixture.kill_operator();
    fixture.change("prod", json!({"spec": {"reconcile": "Paused"}})).await?;
    let ca = Authority::generate("expired", hours(-9, -1))?;
    let [node, root] = issue(&fixture, &ca, hours(-9, -2))?;
    for (name, pair) in [("ca", key_pair(&ca)), ("node", node), ("root", root)] {
        put(&fixture, &format!("prod-tls-{name}"), "prod", &ca, &pair).await?;
    }
    for pod in ["prod-a-1-0", "prod-a-2-0"] {
        let patch = json!({"metadata": {"annotations": {"crdb.dev/certificates": "expired"}}});
        fixture.api::<Pod>().patch(pod, &PatchParams::default(), &Patch::Merge(patch)).await?;
        let has_loaded = async || {
            let trusted = fixture.database.mounts.report(pod).authorities;
            ensure!(trusted[0].fingerprint == ca.certificate().fingerprint, "{trusted:?}");
            Ok(())
        };
        fixture.until("the node has the expired certificates", has_loaded).await?;
    }
    let pods = pod_uids(&fixture).await?;
    fixture.run(&[])?;
    let status = valid(&fixture, None).await?;
    assert_ne!(fingerprint(&status, CertificateRole::CA), ca.certificate().fingerprint);
    assert_eq!(pod_uids(&fixture).await?, pods);
    Ok(())
}

#[tokio::test]
async fn a_running_cluster_turns_tls_on_and_cannot_turn_it_off() -> Result<()> {
    let fixture = declare("tls-migration", json!({"mode": "Disabled"})).await?;
    let before = fixture.settled("prod").await?;
    assert_eq!((before.tls, fixture.names::<Secret>().await?), (None, vec![]));
    change_tls(&fixture, json!({"mode": "OperatorCA"})).await?;
    wait_for_message(&fixture, "restart 1 of 2").await?;
    let refused = change_tls(&fixture, json!({"mode": "Disabled"})).await.expect_err("no way back");
    assert!(refused.to_string().contains("cannot return to Disabled"), "{refused}");
    wait_for_message(&fixture, "restart 2 of 2").await?;
    fixture.wait_for_reason("prod", CERTIFICATES_VALID, "PlaintextClients").await?;
    let counts = |status: &CrdbClusterStatus| {
        is_settled(status) && status.tls.as_ref().is_some_and(|it| it.plaintext_sessions == Some(2))
    };
    fixture.wait("prod", "counting the sessions", counts).await?;
    change_tls(&fixture, json!({"plaintextClients": "Refuse"})).await?;
    assert_eq!(valid(&fixture, None).await?.cluster_id, before.cluster_id);
    Ok(())
}

#[tokio::test]
async fn the_users_certificates_are_checked_and_can_give_way_to_an_imported_ca() -> Result<()> {
    let tls = json!({
        "mode": "UserProvided", "nodeSecretName": "node", "rootSecretName": "root",
        "caOverlapSeconds": 0,
    });
    let fixture = declare("tls-user", tls).await?;
    wait_for_message(&fixture, "Secret node does not exist").await?;
    fixture.wait_for_reason("prod", DEGRADED, "CertificateUnusable").await?;
    let ca = Authority::generate("theirs", hours(-1, 90))?;
    let [node, root] = issue(&fixture, &ca, hours(-1, 48))?;
    put(&fixture, "root", "prod", &ca, &root).await?;
    put(&fixture, "node", "other", &ca, &node).await?;
    wait_for_message(&fixture, "lacks this cluster's label").await?;
    put(&fixture, "node", "prod", &ca, &key_pair(&ca)).await?;
    wait_for_message(&fixture, "has a CA as its tls.crt").await?;
    put(&fixture, "node", "prod", &ca, &KeyPair { key_pem: root.key_pem, ..node.clone() }).await?;
    wait_for_message(&fixture, "the key does not belong to the certificate").await?;
    assert_eq!(fixture.names::<Secret>().await?, ["node", "root"]);
    put(&fixture, "node", "prod", &ca, &node).await?;
    valid(&fixture, Some(&ca.certificate().fingerprint)).await?;
    let (code, output) = fixture.plugin(&["cert", "renew", "-y"]).await?;
    assert!(code == Some(3) && output.contains("update the Secrets"), "{output}");

    let (pods, mine) = (pod_uids(&fixture).await?, Authority::generate("mine", hours(-1, 90))?);
    put(&fixture, "mine", "prod", &mine, &key_pair(&mine)).await?;
    let imported = json!({
        "mode": "OperatorCA", "caSecretName": "mine", "nodeSecretName": null, "rootSecretName": null,
    });
    change_tls(&fixture, imported).await?;
    valid(&fixture, Some(&mine.certificate().fingerprint)).await?;
    assert_eq!(
        entry(&fixture.api().get("prod-tls-bundle").await?, "ca.crt"),
        mine.certificate_pem()
    );
    assert_eq!(pod_uids(&fixture).await?, pods);
    assert_eq!(fixture.database.mounts.state().distrust, BTreeSet::new());
    Ok(())
}

#[tokio::test]
async fn a_running_cluster_becomes_bound_and_changes_its_intermediate_ca() -> Result<()> {
    const NAME: &str = "crdb://cluster.local/tls-binding/prod";
    let tls = json!({
        "mode": "UserProvided", "nodeSecretName": "node", "rootSecretName": "root",
        "caOverlapSeconds": 0,
    });
    let (fixture, company) = (declare("tls-binding", tls).await?, RootCa::generate()?);
    let (first, second) = (company.intermediate("first")?, company.intermediate("second")?);
    let hosts = ["*.prod-peers.tls-binding.svc", "prod-peers.tls-binding.svc"].map(str::to_owned);
    let node = Subject::Node { hosts: hosts.into() };
    let root = Subject::Client { user: "root".to_owned() };
    let provide = async |ca: &Authority, cluster: Option<&str>| -> Result<()> {
        for (name, subject) in [("node", &node), ("root", &root)] {
            let pair = issue_chain(ca, cluster, subject)?;
            put_with_bundle(&fixture, name, "prod", &company.pem, &pair).await?;
        }
        Ok(())
    };
    provide(&first, None).await?;
    let status = valid(&fixture, None).await?;
    let bound = conditions::find(&status.conditions, CERTIFICATES_BOUND).context("no condition")?;
    assert!(bound.status == "False" && bound.message.contains(NAME), "{bound:?}");
    let pods = pod_uids(&fixture).await?;

    provide(&first, Some("crdb://cluster.local/other/prod")).await?;
    wait_for_message(&fixture, "has a certificate of the cluster").await?;
    provide(&first, Some(NAME)).await?;
    fixture.wait_for_reason("prod", CERTIFICATES_BOUND, "Bound").await?;
    let binding = fixture.database.mounts.report("prod-a-1-0").binding.context("no binding")?;
    assert!(binding.clusters == [NAME] && !binding.accepts_unnamed_users, "{binding:?}");

    provide(&second, Some(NAME)).await?;
    let has_rotated = async || {
        let trusted = fixture.database.mounts.report("prod-a-1-0").authorities;
        let has = |ca: &Authority| {
            trusted.iter().any(|it| it.fingerprint == ca.certificate().fingerprint)
        };
        ensure!(has(&second) && !has(&first), "{trusted:?}");
        Ok(())
    };
    fixture.until("the node trusts only the second issuer", has_rotated).await?;
    valid(&fixture, None).await?;
    assert_eq!(pod_uids(&fixture).await?, pods);
    assert_eq!(fixture.database.mounts.state().distrust, BTreeSet::new());
    Ok(())
}

/// The test plays the part of cert-manager, and is the only one that installs its CRD.
#[tokio::test]
async fn cert_manager_is_missed_and_then_asked() -> Result<()> {
    let tls = json!({"mode": "CertManager", "issuerRef": {"name": "ca"}, "caOverlapSeconds": 0});
    let fixture = declare("tls-cert-manager", tls).await?;
    fixture.wait_for_reason("prod", CERTIFICATES_VALID, "CertManagerMissing").await?;
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "certificates.cert-manager.io"},
        "spec": {
            "group": "cert-manager.io",
            "scope": "Namespaced",
            "names": {"kind": "Certificate", "plural": "certificates"},
            "versions": [
                {"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}},
            ],
        },
    });
    control_plane::apply(&fixture.client, &serde_json::from_value(crd)?).await?;
    fixture.wait_for_reason("prod", CERTIFICATES_VALID, "Pending").await?;
    let kind =
        ApiResource::from_gvk(&GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate"));
    let certificates =
        Api::<DynamicObject>::namespaced_with(fixture.client.clone(), &fixture.namespace, &kind);
    let ca = Authority::generate("issuer", hours(-1, 90))?;
    for (name, pair) in ["node", "root"].into_iter().zip(issue(&fixture, &ca, hours(-1, 48))?) {
        let spec = certificates.get(&format!("prod-tls-{name}-issued")).await?.data["spec"].take();
        assert_eq!((&spec["commonName"], &spec["issuerRef"]["name"]), (&json!(name), &json!("ca")));
        assert_eq!(spec["uris"], json!(["crdb://cluster.local/tls-cert-manager/prod"]));
        let cluster = spec["secretTemplate"]["labels"]["crdb.dev/cluster"].as_str();
        let secret = spec["secretName"].as_str().context("no Secret")?;
        put(&fixture, secret, cluster.context("no label")?, &ca, &pair).await?;
    }
    valid(&fixture, Some(&ca.certificate().fingerprint)).await?;
    // The Secrets stay valid, but are not those of the declared issuer.
    let ready = json!({"type": "Ready", "status": "False", "message": "no such issuer"});
    let failure = kube::api::Patch::Merge(json!({"status": {"conditions": [ready]}}));
    certificates.patch("prod-tls-root-issued", &Default::default(), &failure).await?;
    change_tls(&fixture, json!({"issuerRef": {"name": "misspelt"}})).await?;
    fixture.wait_for_reason("prod", CERTIFICATES_VALID, "Pending").await?;
    change_tls(&fixture, json!({"mode": "OperatorCA", "issuerRef": null})).await?;
    valid(&fixture, None).await?;
    assert!(certificates.list(&ListParams::default()).await?.items.is_empty());
    Ok(())
}
