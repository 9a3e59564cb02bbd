//! Tests of issuing, loading and handshakes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::*;

fn year(year: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs((year - 1970) * 31_556_952)
}

fn until(end: u64) -> Validity {
    Validity { not_before: year(2001), not_after: year(end) }
}

fn ca() -> Authority {
    Authority::generate("test CA", until(2400)).unwrap()
}

fn node(ca: &Authority, end: u64) -> KeyPair {
    let hosts = ["*.peers.example", "127.0.0.1", "::1"].map(str::to_owned).into();
    ca.issue(&Subject::Node { hosts }, until(end)).unwrap()
}

fn user(ca: &Authority, end: u64) -> KeyPair {
    ca.issue(&Subject::Client { user: "app".to_owned() }, until(end)).unwrap()
}

/// Runs a handshake, and returns the client's name or the errors of the client and the server.
async fn handshake(server: &Server, client: &Client, name: &str) -> String {
    let (near, far) = tokio::io::duplex(1 << 16);
    let client = async {
        let mut stream = client.connect(name, near).await.map_err(|error| error.to_string())?;
        stream.read_u8().await.map_err(|error| HandshakeError::explain(&error).unwrap())
    };
    let server = async {
        let mut accepted = server.accept(far, &[Protocol::Grpc, Protocol::Postgres]).await?;
        drop(accepted.stream.write_u8(1).await);
        Ok::<_, HandshakeError>(accepted.client.map(|client| client.common_name))
    };
    match tokio::join!(client, server) {
        (Ok(_), Ok(name)) => format!("accepted {name:?}"),
        (client, server) => format!("{} / {:?}", client.unwrap_err(), server.map(drop)),
    }
}

#[tokio::test]
async fn each_refusal_names_its_cause_on_both_sides() {
    let (ca, foreign) = (ca(), ca());
    let server = Server::new(ca.certificate_pem(), &node(&ca, 2300)).unwrap();
    let (ours, theirs) = (ca.certificate_pem(), foreign.certificate_pem());
    let (valid, expired, alien) = (user(&ca, 2300), user(&ca, 2002), user(&foreign, 2300));
    let (full, grpc, sql) = (Verification::Full(ours), Protocol::Grpc, Protocol::Postgres);
    let cases: [(_, _, _, _, &[&str]); 11] = [
        (full, Some(&valid), grpc, "a.peers.example", &["accepted Some(\"app\")"]),
        (full, Some(&valid), grpc, "[::1]", &["accepted"]),
        (full, None, sql, "127.0.0.1", &["accepted None"]),
        (Verification::Ca(ours), None, sql, "other", &["accepted"]),
        (Verification::None, None, sql, "other", &["accepted"]),
        (full, None, grpc, "::1", &["requires a client certificate", "sent no certificate"]),
        (full, Some(&expired), sql, "::1", &["it has expired", "expired at 2001-12-31"]),
        (full, Some(&alien), grpc, "::1", &["not signed by a CA", "not signed by a trusted CA"]),
        (full, None, sql, "other", &["name other, only for [*.peers.example, 127.0.0.1, "]),
        (Verification::Full(theirs), None, sql, "::1", &["server's certificate is not signed"]),
        (Verification::Ca(theirs), None, sql, "::1", &["server's certificate is not signed"]),
    ];
    for (verification, identity, protocol, name, expected) in cases {
        let client = Client::new(verification, identity, protocol).unwrap();
        let outcome = handshake(&server, &client, name).await;
        assert!(expected.iter().all(|part| outcome.contains(part)), "{expected:?}: {outcome}");
    }
}

#[test]
fn a_node_checks_its_own_certificate() {
    let (ca, foreign) = (ca(), ca());
    let old = Authority::generate("old", until(2010)).unwrap();
    let check = |bundle: &str, pair: &KeyPair, host| {
        let checked = Server::new(bundle, pair).and_then(|server| server.check(host, year(2020)));
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    };
    let ours = ca.certificate_pem();
    let both = format!("{}{ours}", foreign.certificate_pem().trim_end());
    assert_eq!(check(&both, &node(&ca, 2030), "n1.peers.example"), "");
    let mixed = KeyPair { key_pem: node(&ca, 2030).key_pem, ..node(&ca, 2030) };
    for (message, expected) in [
        (check(ours, &node(&ca, 2030), "n1.example"), "not valid for the name n1.example"),
        (check(ours, &node(&ca, 2010), "::1"), "expired at 20"),
        (check(ours, &node(&foreign, 2030), "::1"), "not signed by a trusted CA"),
        (check(old.certificate_pem(), &node(&old, 2030), "::1"), "a CA that expired"),
        (check(ours, &user(&ca, 2030), "::1"), "has the common name \"app\""),
        (check(ours, &mixed, "::1"), "does not belong"),
        (check("", &node(&ca, 2030), "::1"), "no certificate found"),
    ] {
        assert!(message.contains(expected), "{expected}: {message}");
    }
}

#[test]
fn an_authority_is_found_in_its_bundle_and_refuses_bad_subjects() {
    let (ca, other) = (ca(), ca());
    let bundle = format!("{}{}", other.certificate_pem(), ca.certificate_pem());
    let loaded = Authority::from_pem(&bundle, ca.key_pem()).unwrap();
    let issued = CertificateInfo::parse_first(&node(&loaded, 2030).certificate_pem).unwrap();
    assert!(issued.is_signed_by(ca.certificate()) && !issued.is_signed_by(other.certificate()));
    assert_eq!(issued.hosts, ["*.peers.example", "127.0.0.1", "::1"]);
    assert_eq!((issued.not_after, issued.is_ca), (year(2030), false));
    assert!(Authority::from_pem(other.certificate_pem(), ca.key_pem()).is_err());
    let hosts = |host: &str| Subject::Node { hosts: vec![host.to_owned()] };
    let as_node = Subject::Client { user: NODE_NAME.to_owned() };
    for subject in [hosts("a:26257"), hosts(""), hosts("a b"), as_node] {
        assert!(ca.issue(&subject, until(2030)).is_err(), "{subject:?}");
    }
    assert!(ca.issue(&hosts("a"), until(12_000)).is_err());
}

#[test]
fn files_are_read_as_people_save_them_but_open_keys_are_refused() {
    let (temporary, ca) = (tempfile::tempdir().unwrap(), ca());
    let (dir, pair) = (CertsDir::new(temporary.path()), node(&ca, 2300));
    let (certificate, key) = dir.node_paths();
    assert!(dir.read_node().unwrap_err().is_not_found());
    let saves: [fn(&str) -> Vec<u8>; 3] = [
        |text| format!("\u{feff}{}", text.replace('\n', " \r\n")).into(),
        |text| text.replace('\n', "\r").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    for save in saves {
        fs::write(dir.ca_path(), save(ca.certificate_pem())).unwrap();
        fs::write(&certificate, save(&pair.certificate_pem)).unwrap();
        fs::write(&key, save(&pair.key_pem)).unwrap();
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
        let server = Server::new(&dir.read_ca().unwrap(), &dir.read_node().unwrap()).unwrap();
        assert_eq!(server.certificate().to_pem(), pair.certificate_pem);
    }
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let listed = dir.list().unwrap();
    assert_eq!((&listed[0].role, &listed[1].role), (&FileRole::Ca, &FileRole::Node));
    let message = listed[1].contents.as_ref().unwrap_err().to_string();
    assert!(message.contains("permissions 0644") && message.contains("chmod 600"), "{message}");
    assert!(dir.client_paths("../node").is_err());
}

/// A root CA that issues intermediate CAs.
struct Company {
    pem: String,
    issuer: rcgen::Issuer<'static, rcgen::KeyPair>,
}

fn ca_params(name: &str) -> rcgen::CertificateParams {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params
}

impl Company {
    fn new() -> Self {
        let (params, key) = (ca_params("company"), rcgen::KeyPair::generate().unwrap());
        let pem = params.self_signed(&key).unwrap().pem();
        Self { pem, issuer: rcgen::Issuer::new(params, key) }
    }

    /// Issues an intermediate CA. All have the same name, so only their keys tell them apart.
    fn intermediate(&self) -> Authority {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = ca_params("team").signed_by(&key, &self.issuer).unwrap();
        Authority::from_pem(&certificate.pem(), &key.serialize_pem()).unwrap()
    }
}

/// Issues a certificate for `node` or a user, followed by its CA.
fn chain(ca: &Authority, cluster: Option<&str>, name: &str) -> KeyPair {
    let subject = match name {
        NODE_NAME => Subject::Node { hosts: vec!["::1".to_owned()] },
        user => Subject::Client { user: user.to_owned() },
    };
    let mut pair = ca.issue_for(cluster, &subject, until(2300)).unwrap();
    pair.certificate_pem.push_str(ca.certificate_pem());
    pair
}

/// Returns whether `server` accepts a client, after checking that all protocols and the check of
/// an open connection agree.
async fn admits(server: &Server, identity: &KeyPair) -> bool {
    let links = CertificateInfo::parse_all(&identity.certificate_pem).unwrap();
    let links: Vec<_> = links.into_iter().map(|link| link.der).collect();
    let expected = server.trusts(&links, year(2030));
    for protocol in [Protocol::Grpc, Protocol::Peer, Protocol::Postgres, Protocol::Http] {
        let client = Client::new(Verification::None, Some(identity), protocol).unwrap();
        let ((near, far), allowed) = (tokio::io::duplex(1 << 16), [protocol]);
        let both = tokio::join!(client.connect("::1", near), server.accept(far, &allowed));
        assert_eq!(both.1.is_ok(), expected, "{protocol:?}");
    }
    expected
}

#[tokio::test]
async fn clusters_under_one_root_refuse_each_other() {
    let company = Company::new();
    let (a, b) = (company.intermediate(), company.intermediate());
    let start = |bundle: &str, ca| Server::new(bundle, &chain(ca, None, "node")).unwrap();
    let (ours, theirs) = (start(&company.pem, &a), start(&company.pem, &b));
    ours.check("::1", year(2030)).unwrap();
    for name in ["root", "node", "app"] {
        assert!(admits(&ours, &chain(&a, None, name)).await, "{name}");
        let mut foreign = chain(&b, None, name);
        assert!(!admits(&ours, &foreign).await, "{name}");
        foreign.certificate_pem.push_str(a.certificate_pem());
        assert!(!admits(&ours, &foreign).await, "{name}, with our issuer appended");
    }
    let outcome = handshake(&theirs, ours.grpc_client(), "::1").await;
    assert!(outcome.contains("server's certificate is from an intermediate CA"), "{outcome}");
    let client = Client::new(Verification::Full(&company.pem), None, Protocol::Postgres).unwrap();
    assert_eq!(handshake(&ours, &client, "::1").await, "accepted None");

    // A further CA in the node's chain is no issuer, although it has the issuer's name.
    let mut with_both = chain(&a, None, "node");
    with_both.certificate_pem.push_str(b.certificate_pem());
    let server = Server::new(&company.pem, &with_both).unwrap();
    assert!(admits(&server, &chain(&a, None, "root")).await);
    assert!(!admits(&server, &chain(&b, None, "root")).await);

    // The issuer changes one node at a time only if the bundle lists both.
    let error = theirs.check_change_from(&ours, year(2030)).unwrap_err().to_string();
    assert!(error.contains("add both issuers"), "{error}");
    start(&company.pem, &a).check_change_from(&ours, year(2030)).unwrap();
    theirs.check_change_from(&ours, year(2301)).expect("the loaded certificate has expired");
    let both = format!("{}{}{}", company.pem, a.certificate_pem(), b.certificate_pem());
    let (old, new) = (start(&both, &a), start(&both, &b));
    new.check_change_from(&old, year(2030)).unwrap();
    for (server, client) in [(&old, &new), (&new, &old)] {
        let outcome = handshake(server, client.grpc_client(), "::1").await;
        assert_eq!(outcome, "accepted Some(\"node\")");
    }
}

#[tokio::test]
async fn clusters_with_one_issuer_refuse_each_other_by_name() {
    const OURS: Option<&str> = Some("crdb://example.com/a");
    const THEIRS: Option<&str> = Some("crdb://example.com/ab");
    let company = Company::new();
    let (ca, sibling) = (company.intermediate(), company.intermediate());
    let start = |lines: &str, cluster| {
        Server::new(&format!("{lines}{}", company.pem), &chain(&ca, cluster, "node")).unwrap()
    };
    let named = "crdb-cluster: crdb://example.com/a\n";
    for (unnamed, accepted) in [
        ("crdb-unnamed: all\n", &["root", "node", "app"][..]),
        ("crdb-unnamed: users\n", &["app"][..]),
        ("", &[][..]),
    ] {
        let lines = format!("{named}{unnamed}");
        let server = start(&lines, OURS);
        assert_eq!(server.binding().to_string(), lines);
        for name in ["root", "node", "app"] {
            assert!(admits(&server, &chain(&ca, OURS, name)).await, "{lines}{name}");
            assert!(!admits(&server, &chain(&ca, THEIRS, name)).await, "{lines}{name}");
            assert!(!admits(&server, &chain(&sibling, OURS, name)).await, "{lines}{name}");
            let is_admitted = admits(&server, &chain(&ca, None, name)).await;
            assert_eq!(is_admitted, accepted.contains(&name), "{lines}{name}");
        }
    }
    let (bound, open) = (start(named, OURS), start("", THEIRS));
    assert!(admits(&open, &chain(&ca, OURS, "root")).await);
    let outcome = handshake(&open, bound.grpc_client(), "::1").await;
    assert!(outcome.contains("belongs to the cluster \"crdb://example.com/ab\""), "{outcome}");
    let outcome = handshake(&bound, open.grpc_client(), "::1").await;
    assert!(outcome.contains("it may belong to another cluster"), "{outcome}");
    let error = start(named, None).check("::1", year(2030)).unwrap_err().to_string();
    assert!(error.contains("names no cluster"), "{error}");
}

#[tokio::test]
async fn a_refusal_names_the_user_of_this_cluster_whose_issuer_is_not_listed() {
    let (company, ours) = (Company::new(), "crdb://example.com/a");
    let bundle = format!("crdb-cluster: {ours}\n{}", company.pem);
    let server = Server::new(&bundle, &chain(&company.intermediate(), Some(ours), "node")).unwrap();
    for (root, name, expected) in [
        (&company, ours, Some("app")),
        (&company, "crdb://example.com/b", None),
        (&Company::new(), ours, None),
    ] {
        let identity = chain(&root.intermediate(), Some(name), "app");
        let client = Client::new(Verification::None, Some(&identity), Protocol::Grpc).unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let both = tokio::join!(client.connect("::1", near), server.accept(far, &[Protocol::Grpc]));
        assert_eq!(both.1.unwrap_err().unlisted_issuer_user(), expected);
    }
}

#[test]
fn a_certificate_expires_with_its_intermediate_ca() {
    let (company, key) = (Company::new(), rcgen::KeyPair::generate().unwrap());
    let [short, long] = [2100, 2350].map(|year| {
        let mut params = ca_params("team");
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        params.signed_by(&key, &company.issuer).unwrap().pem()
    });
    let mut pair = node(&Authority::from_pem(&long, &key.serialize_pem()).unwrap(), 2300);
    pair.certificate_pem.push_str(&short);
    let end = |bundle: &str| Server::new(bundle, &pair).unwrap().not_after();
    assert_eq!(format_time(end(&company.pem)), "2100-01-01 00:00:00 UTC");
    let renewed = Server::new(&format!("{}{long}", company.pem), &pair).unwrap();
    assert_eq!(renewed.not_after(), year(2300));
    assert_eq!(renewed.ca_not_after(), end(&company.pem));
}

#[test]
fn a_malformed_binding_is_an_error() {
    for text in [
        "crdb-cluster:",
        "crdb-cluster: shop",
        "CRDB-Cluster: crdb://example.com/shop",
        "crdb-cluster: crdb://a b",
        "crdb-cluster crdb://a",
        "'crdb-cluster: crdb://a'",
        "-----END CERTIFICATE-----crdb-cluster: crdb://a",
        "crdb-unnamed: all",
        "crdb-cluster: crdb://a\ncrdb-unnamed: yes",
        "crdb-cluster: crdb://a\ncrdb-unnamed: users\ncrdb-unnamed: all",
    ] {
        assert!(Binding::parse(text).is_err(), "{text}");
    }
    assert_eq!(Binding::parse("crdb CA\n# crdb-cluster: crdb://a").unwrap(), Binding::default());
    let saved = Binding::parse("\u{feff}  crdb-cluster:crdb://a \r\n").unwrap();
    assert_eq!(saved.to_string(), "crdb-cluster: crdb://a\n");
}

#[tokio::test]
async fn a_ca_counts_only_while_it_is_valid() {
    let future = Validity { not_before: year(2200), not_after: year(2400) };
    for (validity, expected) in [(until(2002), "a CA that expired"), (future, "not valid before")] {
        let (ca, invalid) = (ca(), Authority::generate("test CA", validity).unwrap());
        let bundle = format!("{}{}", invalid.certificate_pem(), ca.certificate_pem());
        let server = Server::new(&bundle, &node(&ca, 2300)).unwrap();
        assert!(admits(&server, &user(&ca, 2300)).await);
        assert!(!admits(&server, &user(&invalid, 2300)).await);
        let outdated = Server::new(&bundle, &node(&invalid, 2300)).unwrap();
        assert_eq!(outdated.not_after(), validity.not_after.min(year(2300)));
        let client = Client::new(Verification::Ca(&bundle), None, Protocol::Postgres).unwrap();
        for client in [&client, server.grpc_client()] {
            let outcome = handshake(&outdated, client, "::1").await;
            assert!(outcome.contains(expected), "{outcome}");
        }
    }
}
