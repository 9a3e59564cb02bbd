//! The table of `crdb cert list`.

use std::path::Path;
use std::time::SystemTime;

use crdb_shell::render::{Cell, Column, Format, render};
use crdb_tls::{Binding, CertificateInfo, CertsDir, FileRole, ListedFile, NODE_NAME, format_time};

use crate::cli::failure::Failure;

const COLUMNS: [&str; 6] = ["Usage", "Certificate File", "Key File", "Expires", "Notes", "Error"];

/// Returns a table with a row for each CA, and for each other certificate file.
pub(super) fn table(dir: &CertsDir, format: Format, now: SystemTime) -> Result<String, Failure> {
    let files = dir.list()?;
    let bundle = files.iter().find(|file| file.role == FileRole::Ca);
    let cas = bundle.and_then(|file| file.contents.as_deref().ok()).unwrap_or_default();
    // The row of ca.crt has the error of an unusable one.
    let binding = dir.read_ca().and_then(|bundle| Binding::parse(&bundle)).unwrap_or_default();
    let mut rows = Vec::new();
    for file in &files {
        match (&file.role, file.contents.as_deref()) {
            (_, Err(error)) => rows.push(row(file, None, Some(error.to_string()))),
            (FileRole::Ca, Ok(_)) => {
                rows.extend(cas.iter().map(|ca| row(file, Some(ca), validity_problem(ca, now))));
            }
            (role, Ok(chain)) => {
                let refusal = || binding.check(chain.first()?).err().map(|why| format!("it {why}"));
                let error = problem(role, chain, cas, now).or_else(refusal);
                rows.push(row(file, chain.first(), error));
            }
        }
    }
    Ok(render(format, COLUMNS.map(Column::text).to_vec(), rows))
}

fn row(
    file: &ListedFile,
    certificate: Option<&CertificateInfo>,
    error: Option<String>,
) -> Vec<Cell> {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (usage, notes) = match &file.role {
        FileRole::Ca => ("CA", certificate.map(|ca| format!("sha256: {}", ca.fingerprint))),
        FileRole::Node => {
            ("Node", certificate.map(|it| format!("addresses: {}", it.hosts.join(","))))
        }
        FileRole::Client(_) => {
            ("Client", certificate.map(|it| format!("user: {}", it.common_name)))
        }
    };
    let clusters = certificate.into_iter().flat_map(|it| &it.clusters);
    let notes = notes.map(|notes| clusters.fold(notes, |text, name| text + "; cluster: " + name));
    let expires = certificate.map(|certificate| format_time(certificate.not_after));
    let (usage, own) = (Some(usage.to_owned()), Some(name(&file.certificate)));
    let cells = [usage, own, file.key.as_deref().map(name), expires, notes, error];
    cells.map(|cell| Some(cell.unwrap_or_default())).into()
}

fn validity_problem(certificate: &CertificateInfo, now: SystemTime) -> Option<String> {
    if certificate.not_after < now {
        return Some("it has expired".to_owned());
    }
    let start = certificate.not_before;
    (now < start).then(|| format!("it is not valid before {}", format_time(start)))
}

/// Returns the reason why a node would refuse a chain, whose first certificate is the holder's.
fn problem(
    role: &FileRole,
    chain: &[CertificateInfo],
    cas: &[CertificateInfo],
    now: SystemTime,
) -> Option<String> {
    let expected = if let FileRole::Client(user) = role { user } else { NODE_NAME };
    let name = &chain.first()?.common_name;
    if name != expected {
        return Some(format!("its common name is {name:?} instead of {expected:?}"));
    }
    let is_signer = |ca: &&CertificateInfo| chain.iter().any(|link| link.is_signed_by(ca));
    match cas.iter().filter(is_signer).map(|ca| ca.not_after).max() {
        None => Some("no CA in ca.crt has signed it".to_owned()),
        Some(end) if end < now => Some("its CA has expired".to_owned()),
        Some(_) => chain.iter().find_map(|link| validity_problem(link, now)),
    }
}
