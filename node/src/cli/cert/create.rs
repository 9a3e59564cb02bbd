//! Creation of certificate and key files.
//!
//! Invariants:
//! 1. A CA key is never replaced, because the certificates that depend on it could not be renewed.
//! 2. A file appears whole, and no other user can ever read a key.
//! 3. All files of a command are written before the first of them takes its place.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crdb_tls::{Authority, Binding, CertificateInfo, CertsDir, Subject, Validity};
use tempfile::NamedTempFile;

use crate::cli::failure::Failure;

const DAY: Duration = Duration::from_secs(24 * 3600);
const CA_LIFETIME: Duration = DAY.saturating_mul(10 * 366);
const LIFETIME: Duration = DAY.saturating_mul(5 * 366);
/// The time for which a new certificate has already been valid, for clocks that are behind.
const BACKDATING: Duration = DAY;

const CA_NAME: &str = "crdb CA";
const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;

/// The resolved flags of a command that creates a certificate.
pub(super) struct Request {
    pub(super) dir: CertsDir,
    pub(super) ca_key: PathBuf,
    pub(super) lifetime: Option<Duration>,
    pub(super) overwrite: bool,
    pub(super) now: SystemTime,
}

/// A file to write.
struct NewFile<'a> {
    path: &'a Path,
    contents: &'a [u8],
    mode: u32,
    may_replace: bool,
}

impl Request {
    /// Creates a CA, and puts it before those in `ca.crt`.
    pub(super) fn create_ca(&self, may_reuse_key: bool) -> Result<(), Failure> {
        let path = self.dir.ca_path();
        self.check_absent(&path)?;
        let has_key = self.ca_key.exists();
        if has_key && !may_reuse_key {
            return Err(Failure::new(format!("the CA key {} exists", self.ca_key.display()))
                .hint("name a new file for a new key, or add --allow-ca-key-reuse."));
        }
        if self.ca_key == path {
            return Err(Failure::bad_flag("--ca-key cannot be the file of the CA certificate"));
        }
        let (binding, older) = match self.dir.read_ca() {
            Err(error) if error.is_not_found() => (Binding::default(), Vec::new()),
            Err(error) => return Err(error.into()),
            Ok(bundle) => (Binding::parse(&bundle)?, CertificateInfo::parse_all(&bundle)?),
        };
        let validity = self.validity(self.lifetime.unwrap_or(CA_LIFETIME))?;
        let authority = if has_key {
            let key = crdb_tls::read_key_file(&self.ca_key)?;
            Authority::with_key(CA_NAME, validity, &key).map_err(|it| it.in_file(&self.ca_key))?
        } else {
            Authority::generate(CA_NAME, validity)?
        };
        let all = [authority.certificate()].into_iter().chain(&older);
        let mut bundle = binding.to_string();
        bundle.extend(all.map(CertificateInfo::to_pem));
        let key = self.file(&self.ca_key, authority.key_pem().as_bytes(), KEY_MODE);
        let mut files = Vec::from_iter((!has_key).then_some(NewFile { may_replace: false, ..key }));
        files.push(self.file(&path, bundle.as_bytes(), CERTIFICATE_MODE));
        write_all(&files)
    }

    /// Creates the certificate and key of a node or user.
    pub(super) fn issue(&self, subject: &Subject, with_pkcs8: bool) -> Result<(), Failure> {
        let (certificate, key) = match subject {
            Subject::Node { .. } => self.dir.node_paths(),
            Subject::Client { user } => self.dir.client_paths(user)?,
        };
        let pkcs8 = key.with_extension("key.pk8");
        let (authority, cluster) = self.authority()?;
        let validity = self.validity_under(authority.certificate())?;
        let pair = authority.issue_for(cluster.as_deref(), subject, validity)?;
        let der = pair.key_pkcs8_der()?;
        let mut files = vec![
            self.file(&certificate, pair.certificate_pem.as_bytes(), CERTIFICATE_MODE),
            self.file(&key, pair.key_pem.as_bytes(), KEY_MODE),
        ];
        // An earlier copy of the key would not fit the new certificate.
        if with_pkcs8 || pkcs8.exists() {
            files.push(self.file(&pkcs8, &der, KEY_MODE));
        }
        for file in &files {
            self.check_absent(file.path)?;
            if file.path.canonicalize().is_ok_and(|path| self.is_ca_key(&path)) {
                return Err(Failure::new(format!("{} is the CA key", file.path.display())));
            }
        }
        write_all(&files)
    }

    fn is_ca_key(&self, canonical: &Path) -> bool {
        self.ca_key.canonicalize().is_ok_and(|key| key == canonical)
    }

    /// Returns the CA, and the cluster name that `ca.crt` asks for.
    fn authority(&self) -> Result<(Authority, Option<String>), Failure> {
        let bundle = self.dir.read_ca().map_err(|error| match error.is_not_found() {
            true => Failure::from(error).hint("run 'crdb cert create-ca' first."),
            false => error.into(),
        })?;
        let key = crdb_tls::read_key_file(&self.ca_key)?;
        let ca = Authority::from_pem(&bundle, &key).map_err(|error| error.in_file(&self.ca_key))?;
        let mut clusters = Binding::parse(&bundle)?.clusters;
        if clusters.len() > 1 {
            return Err(Failure::new("ca.crt lists several cluster names")
                .hint("use a copy of ca.crt that lists only the name for this certificate."));
        }
        Ok((ca, clusters.pop_first()))
    }

    fn validity(&self, lifetime: Duration) -> Result<Validity, Failure> {
        let not_after = self.now.checked_add(lifetime);
        let not_after = not_after.ok_or_else(|| Failure::bad_flag("--lifetime is too long"))?;
        Ok(Validity { not_before: self.now - BACKDATING, not_after })
    }

    /// Returns the validity of a certificate that `ca` signs, which it cannot outlive.
    fn validity_under(&self, ca: &CertificateInfo) -> Result<Validity, Failure> {
        let validity = self.validity(self.lifetime.unwrap_or(LIFETIME))?;
        let end = crdb_tls::format_time(ca.not_after);
        let renew = "'crdb cert create-ca --overwrite --allow-ca-key-reuse'";
        if ca.not_after <= self.now {
            let failure = Failure::new(format!("the CA expired at {end}"));
            return Err(failure.hint(format!("renew it with {renew}.")));
        }
        if self.lifetime.is_some() && validity.not_after > ca.not_after {
            let failure = Failure::new(format!("--lifetime ends after the CA expires at {end}"));
            return Err(failure.hint(format!("shorten it, or renew the CA with {renew}.")));
        }
        Ok(Validity { not_after: validity.not_after.min(ca.not_after), ..validity })
    }

    fn check_absent(&self, path: &Path) -> Result<(), Failure> {
        if path.exists() && !self.overwrite {
            let failure = Failure::new(format!("{} exists", path.display()));
            return Err(failure.hint("add --overwrite to replace it."));
        }
        Ok(())
    }

    fn file<'a>(&self, path: &'a Path, contents: &'a [u8], mode: u32) -> NewFile<'a> {
        NewFile { path, contents, mode, may_replace: self.overwrite }
    }
}

/// Writes all files under temporary names, and then renames them.
fn write_all(files: &[NewFile<'_>]) -> Result<(), Failure> {
    let staged = files.iter().map(|file| file.stage().map_err(|error| file.failure(&error)));
    for (temporary, file) in staged.collect::<Result<Vec<_>, _>>()?.into_iter().zip(files) {
        file.install(temporary).map_err(|error| file.failure(&error))?;
    }
    Ok(())
}

impl NewFile<'_> {
    fn dir(&self) -> &Path {
        self.path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
    }

    fn stage(&self) -> io::Result<NamedTempFile> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.dir())?;
        // It starts with mode 0600.
        let mut temporary = NamedTempFile::new_in(self.dir())?;
        temporary.write_all(self.contents)?;
        temporary.as_file().set_permissions(Permissions::from_mode(self.mode))?;
        temporary.as_file().sync_all()?;
        Ok(temporary)
    }

    fn install(&self, temporary: NamedTempFile) -> io::Result<()> {
        if self.may_replace {
            temporary.persist(self.path)?;
        } else {
            temporary.persist_noclobber(self.path)?;
        }
        File::open(self.dir())?.sync_all()
    }

    fn failure(&self, error: &io::Error) -> Failure {
        Failure::new(format!("cannot write {}: {error}", self.path.display()))
    }
}
