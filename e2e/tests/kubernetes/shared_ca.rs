//! Clusters whose certificates come from one company root CA refuse each other.
//!
//! A soak runs cert-manager. The other test stands in for it: it installs the kind Certificate,
//! signs what the operator asks for, and writes the chain to `tls.crt` and the root to `ca.crt`.

use anyhow::{Context as _, Result, bail, ensure};
use crdb_api::{conditions, keys, names};
use crdb_testkit::Timeout;
use crdb_tls::{Authority, Client, HandshakeError, KeyPair, Protocol, Subject, Verification};
use crdb_workload::security::{RootCa, issue_chain};
use k8s_openapi::api::core::v1::{Secret, Service};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::cert_manager::{CertManager, declare_issuer};
use crate::fixture::{
    InNamespace as _, Namespace, apply, eventually, get, kubectl, runtime, settled, step, until,
    with_diagnostics,
};
use crate::schedule::Access;
use crate::{installation, scaling, zones};

const CRD: &str = "certificates.cert-manager.io";
const HOLDERS: [&str; 2] = ["root", "node"];

/// The ports of a node, each with its protocol and a request to which the node responds.
const PORTS: [(u16, Protocol, &[u8]); 3] = [
    (names::SQL_PORT, Protocol::Postgres, b"\0\0\0\x13\0\x03\0\0user\0root\0\0"),
    (names::RPC_PORT, Protocol::Grpc, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
    (names::HTTP_PORT, Protocol::Http, b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n"),
];

fn install_certificate_kind(namespace: &str) -> Result<()> {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let schema = json!({"openAPIV3Schema": schema});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": CRD},
        "spec": {
            "group": "cert-manager.io",
            "scope": "Namespaced",
            "names": {"kind": "Certificate", "plural": "certificates"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    apply(namespace, &crd)?.run()?;
    let established = kubectl("wait --for=condition=Established crd")?.arg(CRD);
    eventually("the kind is served", || established.run())
}

/// Declares a cluster of one node, and a Service that leads to all its ports.
fn declare(namespace: &str) -> Result<()> {
    let mut manifest = scaling::declared(&[("a", 1)])?;
    let spec = manifest.get_mut("spec").and_then(Value::as_object_mut).context("a spec")?;
    spec.insert("tls".to_owned(), json!({"mode": "CertManager", "issuerRef": {"name": "team"}}));
    // The certificates alone must keep the clusters apart.
    spec.insert("networkPolicy".to_owned(), json!({"enabled": false}));
    apply(namespace, &manifest)?.run()?;
    let ports = PORTS.map(|(port, ..)| json!({"name": format!("p{port}"), "port": port}));
    let service = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "all-ports"},
        "spec": {"type": "NodePort", "selector": keys::node_selector("prod"), "ports": ports},
    });
    apply(namespace, &service)?.run()
}

/// Signs the Certificates of a cluster exactly as the operator has declared them.
fn sign(namespace: &str, company: &RootCa, issuer: &Authority) -> Result<()> {
    for holder in HOLDERS {
        let name = names::issued_certificate("prod", holder);
        let read = kubectl(&format!("get {CRD} {name} --output=json"))?.within(namespace);
        let object = eventually("the Certificate exists", || read.output())?;
        let object: Value = serde_json::from_str(&object)?;
        let field = |pointer: &str| object.pointer(pointer).cloned().unwrap_or_default();
        let subject = match field("/spec/commonName").as_str().context("a common name")? {
            "node" => Subject::Node { hosts: serde_json::from_value(field("/spec/dnsNames"))? },
            user => Subject::Client { user: user.to_owned() },
        };
        let pair = issue_chain(issuer, field("/spec/uris/0").as_str(), &subject)?;
        let (name, labels) = (field("/spec/secretName"), field("/spec/secretTemplate/labels"));
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name, "labels": labels},
            "stringData": {
                "ca.crt": company.pem, "tls.crt": pair.certificate_pem, "tls.key": pair.key_pem,
            },
        });
        apply(namespace, &secret)?.run()?;
    }
    Ok(())
}

/// Returns the certificates that root and the nodes of a cluster use.
fn identities(namespace: &str) -> Result<Vec<KeyPair>> {
    let read = |name: String| -> Result<KeyPair> {
        let secret: Secret = get(namespace, &name)?.context("no Secret")?;
        let data = secret.data.unwrap_or_default();
        let entry = |key: &str| -> Result<String> {
            Ok(String::from_utf8(data.get(key).context("an entry is missing")?.0.clone())?)
        };
        let key_pem = entry(keys::SECRET_KEY)?;
        Ok(KeyPair { certificate_pem: entry(keys::SECRET_CERTIFICATE)?, key_pem })
    };
    [names::root_secret("prod"), names::node_secret("prod")].into_iter().map(read).collect()
}

/// Returns whether a node responds to `request`, or else refuses the client's certificate.
async fn responds(client: &Client, address: (&str, u16), request: &[u8]) -> Result<bool> {
    let mut stream = client.connect("localhost", TcpStream::connect(address).await?).await?;
    stream.write_all(request).await?;
    match stream.read_u8().await.map_err(|error| (HandshakeError::explain(&error), error)) {
        Ok(_) => Ok(true),
        Err((Some(why), _)) if why.contains("refused our certificate") => Ok(false),
        Err((_, error)) => bail!("neither a response nor a refusal: {error}"),
    }
}

/// Checks on every port that a cluster accepts each of `clients`, or that it refuses each.
fn check(namespace: &str, company: &RootCa, clients: &[KeyPair], accepts: bool) -> Result<()> {
    let host = zones::sql_of(namespace, "prod")?.host;
    let service: Service = get(namespace, "all-ports")?.context("no Service")?;
    let ports = service.spec.and_then(|spec| spec.ports).unwrap_or_default();
    for (port, protocol, request) in PORTS {
        let outside = ports.iter().find(|it| it.port == i32::from(port));
        let outside = u16::try_from(outside.and_then(|it| it.node_port).context("no node port")?)?;
        for (index, identity) in clients.iter().enumerate() {
            let client = Client::new(Verification::Full(&company.pem), Some(identity), protocol)?;
            let attempt = || {
                runtime()?.block_on(async {
                    let outcome = Box::pin(responds(&client, (host.as_str(), outside), request));
                    tokio::time::timeout(Timeout::Short.duration(), outcome).await?
                })
            };
            let found = eventually("the node responds or refuses", attempt)?;
            ensure!(found == accepts, "{namespace}, {protocol:?}, client {index}: {found}");
        }
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes: cargo xtask soak tls"]
fn clusters_under_one_root_or_one_issuer_refuse_each_other() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabase)?;
    install_certificate_kind("default")?;
    let namespaces = ["e2e-shared-ca-a", "e2e-shared-ca-b", "e2e-shared-ca-c"];
    let result = refuse_each_other(namespaces, sign, |_, _, _| Ok(()));
    result.and(kubectl("delete crd --wait=false --ignore-not-found")?.arg(CRD).run())
}

#[test]
#[ignore = "builds cert-manager: cargo xtask soak cert-manager"]
fn cert_manager_binds_clusters_and_changes_their_issuer() -> Result<()> {
    let _turn = installation::acquire(Access::Exclusive)?;
    let _running = step("start cert-manager", CertManager::start)?;
    refuse_each_other(
        ["e2e-cert-manager-a", "e2e-cert-manager-b", "e2e-cert-manager-c"],
        |namespace, root, ca| declare_issuer(namespace, "team", root, ca),
        change_issuer,
    )
}

/// Names an Issuer that does not exist, and then creates it with the CA `new`, whose client the
/// cluster has just refused.
fn change_issuer(namespace: &str, company: &RootCa, new: &Authority) -> Result<()> {
    wait_for_validity(namespace, "CertificateUnusable")?;
    let old = identities(namespace)?;
    let patch = json!({"spec": {"tls": {"issuerRef": {"name": "new"}, "caOverlapSeconds": 0}}});
    kubectl("patch crdbcluster prod --type=merge --patch")?.arg(patch).within(namespace).run()?;
    wait_for_validity(namespace, "Pending")?;
    check(namespace, company, &old, true)?;
    declare_issuer(namespace, "new", company, new)?;
    wait_for_validity(namespace, "Valid")?;
    check(namespace, company, &identities(namespace)?, true)?;
    check(namespace, company, &old, false)
}

/// Waits until the condition CertificatesValid has a reason.
fn wait_for_validity(namespace: &str, reason: &str) -> Result<()> {
    let found = until(namespace, "prod", reason, |status| {
        let valid = conditions::find(&status.conditions, conditions::CERTIFICATES_VALID);
        valid.is_some_and(|it| it.reason == reason)
    });
    found.map(drop)
}

/// An action on the cluster of a namespace, with an intermediate CA of the company.
type IssuerAction = fn(&str, &RootCa, &Authority) -> Result<()>;

/// Checks three clusters that get their certificates through `issue`. At the end, `afterwards` gets
/// one of them, and the issuer of another.
fn refuse_each_other(
    [a, b, c]: [&'static str; 3],
    issue: IssuerAction,
    afterwards: IssuerAction,
) -> Result<()> {
    let company = RootCa::generate()?;
    let (shared, sibling) = (company.intermediate("team")?, company.intermediate("other team")?);
    let clusters = [
        (Namespace::new(a)?, &shared),
        (Namespace::new(b)?, &shared),
        (Namespace::new(c)?, &sibling),
    ];
    let all = clusters.each_ref().map(|(namespace, _)| namespace.name());
    let [first, ..] = all;
    with_diagnostics(first, || {
        step("three clusters are bound", || {
            all.into_iter().try_for_each(declare)?;
            for (namespace, issuer) in &clusters {
                issue(namespace.name(), &company, issuer)?;
            }
            for namespace in all {
                settled(namespace, "prod")?;
                until(namespace, "prod", "bound", |status| {
                    conditions::is_true(&status.conditions, conditions::CERTIFICATES_BOUND)
                })?;
            }
            Ok(())
        })?;
        for server in all {
            for client in all {
                check(server, &company, &identities(client)?, server == client)
                    .with_context(|| format!("the certificates of {client}"))?;
            }
        }
        // The right issuer does not make up for a missing name, nor the name for the issuer.
        let name = format!("crdb://cluster.local/{first}/prod");
        let root = Subject::Client { user: "root".to_owned() };
        check(first, &company, &[issue_chain(&shared, Some(&name), &root)?], true)?;
        let wrong =
            [issue_chain(&shared, None, &root)?, issue_chain(&sibling, Some(&name), &root)?];
        check(first, &company, &wrong, false)?;
        afterwards(first, &company, &sibling)
    })
}
