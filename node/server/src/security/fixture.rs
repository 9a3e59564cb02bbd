//! Certificates for unit tests.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use crdb_tls::{Authority, Subject, Validity};
use tempfile::TempDir;

use super::{Credentials, SecurityConfig};
use crate::clock::system_time;
use crate::limits::Limits;

/// Credentials for 127.0.0.1, with their files.
pub(crate) struct TestCredentials {
    pub(crate) credentials: Arc<Credentials>,
    dir: TempDir,
}

impl TestCredentials {
    pub(crate) fn new(limits: Limits) -> Self {
        let dir = tempfile::tempdir().unwrap();
        write_files(&dir, false);
        let config = SecurityConfig::new(dir.path().to_owned());
        Self { credentials: Arc::new(Credentials::load(config, "127.0.0.1", limits).unwrap()), dir }
    }

    /// Loads a certificate of a new CA.
    pub(crate) fn rotate(&self, keep_old_ca: bool) {
        write_files(&self.dir, keep_old_ca);
        self.credentials.reload();
        assert_eq!(self.credentials.load_error(), None);
    }
}

fn write_files(dir: &TempDir, keep_old_ca: bool) {
    let (now, day) = (system_time(), Duration::from_secs(86_400));
    let validity = Validity { not_before: now - day, not_after: now + day };
    let ca = Authority::generate("test CA", validity).unwrap();
    let node = ca.issue(&Subject::Node { hosts: vec!["127.0.0.1".to_owned()] }, validity).unwrap();
    let path = |name| dir.path().join(name);
    let old = if keep_old_ca { fs::read_to_string(path("ca.crt")).unwrap() } else { String::new() };
    fs::write(path("ca.crt"), old + ca.certificate_pem()).unwrap();
    fs::write(path("node.crt"), node.certificate_pem).unwrap();
    fs::write(path("node.key"), node.key_pem).unwrap();
    fs::set_permissions(path("node.key"), fs::Permissions::from_mode(0o600)).unwrap();
}
