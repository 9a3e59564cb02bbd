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
