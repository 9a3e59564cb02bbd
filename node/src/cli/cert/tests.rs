//! Tests of `crdb cert` on a temporary directory, at chosen times.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, UNIX_EPOCH};

use clap::Parser;
use crdb_tls::{CertificateInfo, CertsDir};
use expect_test::expect;
use tempfile::TempDir;

use super::{CertCommand, run_at};

#[derive(Parser)]
struct Line {
    #[command(subcommand)]
    command: CertCommand,
}

struct Fixture(TempDir);

impl Fixture {
    /// Creates a CA, a node certificate and a client certificate on day 0.
    fn new() -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        for line in ["create-ca", "create-node db1 ::1", "create-client ann --lifetime=48h"] {
            fixture.run(0, line).unwrap();
        }
        fixture
    }

    /// Runs a command `day` days after 2030 began. `DIR` stands for the temporary directory.
    fn run(&self, day: u64, line: &str) -> Result<String, String> {
        let dir = self.0.path().to_str().unwrap();
        let has_key = line.starts_with("list") || line.contains("--ca-key");
        let key = if has_key { "" } else { "--ca-key=DIR/safe/ca.key" };
        let line = format!("cert {line} --certs-dir=DIR/certs {key}");
        let words = line.split_whitespace().map(|word| word.replace("DIR", dir));
        let command = Line::try_parse_from(words).map_err(|error| error.to_string())?.command;
        let now = UNIX_EPOCH + Duration::from_secs(1_893_456_000 + day * 24 * 3600);
        run_at(&command, now).map_err(|failure| failure.message.replace(dir, "DIR"))
    }

    fn certs(&self) -> CertsDir {
        CertsDir::new(self.0.path().join("certs"))
    }

    /// Returns the name, mode and contents of every file.
    fn files(&self) -> Vec<(String, u32, Vec<u8>)> {
        let entries = ["certs", "safe"].map(|dir| fs::read_dir(self.0.path().join(dir)).unwrap());
        let describe = |entry: std::io::Result<fs::DirEntry>| {
            let entry = entry.unwrap();
            let mode = entry.metadata().unwrap().permissions().mode() & 0o777;
            (entry.file_name().into_string().unwrap(), mode, fs::read(entry.path()).unwrap())
        };
        let mut files: Vec<_> = entries.into_iter().flatten().map(describe).collect();
        files.sort();
        files
    }

    /// Returns the list without the fingerprints, which are random.
    fn list(&self, day: u64) -> String {
        let text = self.run(day, "list --format=csv").unwrap();
        let text = text.replace(self.0.path().to_str().unwrap(), "DIR");
        regex::Regex::new("[0-9a-f]{64}").unwrap().replace_all(&text, "HASH").into_owned()
    }
}

#[test]
fn only_the_owner_can_read_a_key() {
    let fixture = Fixture::new();
    fixture.run(0, "create-client ann --overwrite --also-generate-pkcs8-key").unwrap();
    // The copy in PKCS #8 follows a renewal.
    fixture.run(1, "create-client ann --overwrite").unwrap();
    let der = fs::read(fixture.certs().path().join("client.ann.key.pk8")).unwrap();
    assert_eq!(der, fixture.certs().read_client("ann").unwrap().key_pkcs8_der().unwrap());
    let modes = fixture.files().into_iter().map(|(name, mode, _)| format!("{mode:o} {name}\n"));
    expect![[r"
        644 ca.crt
        600 ca.key
        644 client.ann.crt
        600 client.ann.key
        600 client.ann.key.pk8
        644 node.crt
        600 node.key
    "]]
    .assert_eq(&modes.collect::<String>());
}

#[test]
fn a_refused_command_changes_nothing() {
    let fixture = Fixture::new();
    let before = fixture.files();
    for (day, line, expected) in [
        (0, "create-ca --ca-key=DIR/safe/new.key", "DIR/certs/ca.crt exists"),
        (0, "create-ca --overwrite", "the CA key DIR/safe/ca.key exists"),
        (0, "create-ca --overwrite --allow-ca-key-reuse --lifetime=99999999h", "year 9999"),
        (0, "create-node db2", "DIR/certs/node.crt exists"),
        (0, "create-node db2:26257 --overwrite", "without a port"),
        (0, "create-client ann", "DIR/certs/client.ann.crt exists"),
        (0, "create-client node", "cannot be the name of a user"),
        (0, "create-client ../eve", "cannot be part of a file name"),
        (0, "create-client bob --lifetime=0", "at least a second"),
        (0, "create-client bob --lifetime=90000h", "ends after the CA expires at 2040-01-09"),
        (0, "create-client bob --ca-key=DIR/certs/node.key", "belongs to no CA certificate"),
        (0, "create-client bob --ca-key=DIR/missing", "cannot read DIR/missing"),
        (4000, "create-client bob", "the CA expired at 2040-01-09"),
    ] {
        let error = fixture.run(day, line).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
        assert!(fixture.files() == before, "{line} changed the files");
    }
}

#[test]
fn a_new_ca_joins_the_old_ones_and_the_key_selects_the_signer() {
    let fixture = Fixture::new();
    fixture.run(1, "create-ca --overwrite --ca-key=DIR/safe/new.key --lifetime=240h").unwrap();
    fixture.run(2, "create-ca --overwrite --allow-ca-key-reuse").unwrap();
    fixture.run(2, "create-client bob --ca-key=DIR/safe/new.key").unwrap();
    let cas = CertificateInfo::parse_all(&fixture.certs().read_ca().unwrap()).unwrap();
    let signers = |user| {
        let pem = fixture.certs().read_client(user).unwrap().certificate_pem;
        let certificate = CertificateInfo::parse_first(&pem).unwrap();
        cas.iter().map(|ca| certificate.is_signed_by(ca)).collect::<Vec<_>>()
    };
    assert_eq!(signers("ann"), [true, false, true]);
    assert_eq!(signers("bob"), [false, true, false]);
    expect![[r#"
        Usage,Certificate File,Key File,Expires,Notes,Error
        CA,ca.crt,,2040-01-11 00:00:00 UTC,sha256: HASH,
        CA,ca.crt,,2030-01-12 00:00:00 UTC,sha256: HASH,
        CA,ca.crt,,2040-01-09 00:00:00 UTC,sha256: HASH,
        Node,node.crt,node.key,2035-01-05 00:00:00 UTC,"addresses: db1,::1",
        Client,client.ann.crt,client.ann.key,2030-01-03 00:00:00 UTC,user: ann,it has expired
        Client,client.bob.crt,client.bob.key,2030-01-12 00:00:00 UTC,user: bob,
    "#]]
    .assert_eq(&fixture.list(3));
}

#[test]
fn the_list_says_what_is_wrong() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    let file = |fixture: &Fixture, name: &str| fixture.certs().path().join(name);
    for end in ["crt", "key"] {
        let ann = file(&fixture, &format!("client.ann.{end}"));
        fs::copy(&ann, file(&fixture, &format!("client.eve.{end}"))).unwrap();
        fs::copy(file(&other, &format!("client.ann.{end}")), ann).unwrap();
    }
    fs::set_permissions(file(&fixture, "node.key"), Permissions::from_mode(0o644)).unwrap();
    fs::write(file(&fixture, "client.bob.crt"), "not PEM").unwrap();
    expect![[r#"
        Usage,Certificate File,Key File,Expires,Notes,Error
        CA,ca.crt,,2040-01-09 00:00:00 UTC,sha256: HASH,
        Node,node.crt,node.key,,,"the key file DIR/certs/node.key has permissions 0644, so other users can access it; run chmod 600 DIR/certs/node.key"
        Client,client.ann.crt,client.ann.key,2030-01-03 00:00:00 UTC,user: ann,no CA in ca.crt has signed it
        Client,client.bob.crt,client.bob.key,,,DIR/certs/client.bob.crt: no certificate found; expected PEM with BEGIN CERTIFICATE
        Client,client.eve.crt,client.eve.key,2030-01-03 00:00:00 UTC,user: ann,"its common name is ""ann"" instead of ""eve"""
    "#]]
    .assert_eq(&fixture.list(1));
}

#[test]
fn certificates_get_the_cluster_name_of_the_bundle() {
    let fixture = Fixture::new();
    let bundle = fixture.certs().read_ca().unwrap();
    let line = "crdb-cluster: crdb://example.com/shop\n";
    fs::write(fixture.certs().ca_path(), format!("{bundle}{line}")).unwrap();
    fixture.run(0, "create-node db1 --overwrite").unwrap();
    let list = fixture.list(0);
    assert!(list.contains("addresses: db1; cluster: crdb://example.com/shop,\n"), "{list}");
    assert!(list.contains("user: ann,it names no cluster"), "{list}");

    fixture.run(0, "create-ca --overwrite --ca-key=DIR/safe/new.key").unwrap();
    assert!(fixture.certs().read_ca().unwrap().starts_with(line));
    fs::write(fixture.certs().ca_path(), format!("{line}crdb-cluster: crdb://b\n{bundle}"))
        .unwrap();
    assert!(fixture.run(0, "create-client bob").unwrap_err().contains("several cluster names"));
}
