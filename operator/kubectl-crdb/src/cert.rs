//! `kubectl crdb cert`: lists and renews a cluster's certificates, rotates its CA, and issues
//! client certificates.

use std::fs::{DirBuilder, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use crdb_api::v1alpha1::{CertificateStatus, Tls, TlsMode, TlsStatus};
use crdb_api::{CrdbCluster, conditions};
use crdb_tls::{CertificateInfo, CertsDir};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;

use crate::cluster::{self, ClusterHandle};
use crate::edit::{confirm, patch};
use crate::failure::Failure;
use crate::flags::{ChangeFlags, GlobalFlags, duration};
use crate::output::{ListFlags, Output, note, print, warn};
use crate::progress::{self, Progress};
use crate::{credentials, staleness, style};

/// The number of digits of a fingerprint that a table shows.
const FINGERPRINT_DIGITS: usize = 16;
/// The time in seconds that a kubelet may need to update a mounted Secret.
const KUBELET_SYNC_SECONDS: u32 = 120;

/// The subcommands of `cert`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum CertCommand {
    /// List the certificates and CAs with their expiry
    List(ListFlags),
    /// Replace the certificates of the nodes and of root; no node restarts
    Renew(ChangeFlags),
    /// Replace the CA; client certificates of the old one stop working at the end
    RotateCa(RotateArgs),
    /// Write the CA bundle and a new client certificate of a user to a directory
    Client(ClientArgs),
}

/// Flags of `cert rotate-ca`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RotateArgs {
    /// Time for clients in each of two phases of this rotation, such as 10m; overrides
    /// spec.tls.caOverlapSeconds
    #[arg(long, value_parser = duration)]
    overlap: Option<Duration>,
    #[command(flatten)]
    change_flags: ChangeFlags,
}

/// Flags of `cert client`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ClientArgs {
    /// SQL user
    user: String,
    /// Directory for ca.crt, client.USER.crt and client.USER.key
    #[arg(long, value_name = "DIR", default_value = "certs")]
    certs_dir: PathBuf,
    /// Lifetime, such as 24h [default: that of the cluster's certificates]
    #[arg(long, value_parser = duration)]
    lifetime: Option<Duration>,
    /// Replace files that exist
    #[arg(long)]
    overwrite: bool,
}

/// Runs `cert`.
pub(crate) async fn run(global: &GlobalFlags, command: &CertCommand) -> Result<ExitCode, Failure> {
    let mut handle = cluster::find(global, None).await?;
    if !handle.cluster.spec.tls.is_enabled() {
        let text = format!("{} has no certificates", handle.cluster.name_any());
        return Err(Failure::refused(text).hint("set spec.tls.mode to OperatorCA"));
    }
    match command {
        CertCommand::List(flags) => {
            let tls = tls_status(&handle.cluster)
                .ok_or_else(|| Failure::new("the operator has not reported on the certificates"))?;
            let printed = print(&list(tls, flags, staleness::now())?);
            remarks(&handle.cluster, tls).iter().for_each(|line| note(line));
            printed
        }
        CertCommand::Renew(flags) => renew(&mut handle, flags).await,
        CertCommand::RotateCa(args) => rotate(&mut handle, args).await,
        CertCommand::Client(args) => client(&handle, args).await,
    }
}

fn tls_status(cluster: &CrdbCluster) -> Option<&TlsStatus> {
    cluster.status.as_ref()?.tls.as_ref()
}

fn list(tls: &TlsStatus, flags: &ListFlags, now: Timestamp) -> Result<String, Failure> {
    let digits = if flags.output == Output::Wide { usize::MAX } else { FINGERPRINT_DIGITS };
    let cells = |it: &CertificateStatus| {
        let left = it.not_after.0.as_second() - now.as_second();
        vec![
            it.role.as_str().to_owned(),
            it.not_after.0.to_string(),
            if left > 0 { style::age(left) } else { "expired".to_owned() },
            it.renewal_time.0.to_string(),
            it.fingerprint.chars().take(digits).collect(),
        ]
    };
    flags.render(&tls.certificates, &["ROLE", "EXPIRES", "LEFT", "RENEWAL", "FINGERPRINT"], cells)
}

/// Returns the lines about whatever is not settled.
fn remarks(cluster: &CrdbCluster, tls: &TlsStatus) -> Vec<String> {
    let status = cluster.status.as_ref();
    let find = |type_: &str| status.and_then(|it| conditions::find(&it.conditions, type_));
    let invalid = find(conditions::CERTIFICATES_VALID).filter(|it| it.status != "True");
    let unbound = find(conditions::CERTIFICATES_BOUND).filter(|it| it.status == "False");
    let problems = invalid.into_iter().chain(unbound);
    let mut lines = Vec::from_iter(problems.map(|it| format!("{}: {}", it.reason, it.message)));
    match &tls.rotation {
        Some(it) => lines.push(format!("CA rotation, {}: {}", it.phase.as_str(), it.message)),
        None if tls.pending_slots.is_empty() => {}
        None => lines.push(format!("not loaded yet by {}", tls.pending_slots.join(", "))),
    }
    let sessions = tls.plaintext_sessions.filter(|sessions| *sessions > 0);
    lines.extend(sessions.map(|sessions| format!("unauthenticated sessions: {sessions}")));
    lines
}

async fn renew(handle: &mut ClusterHandle, flags: &ChangeFlags) -> Result<ExitCode, Failure> {
    check_issuer(&handle.cluster)?;
    let name = handle.cluster.name_any();
    confirm(&format!("Renew the certificates of {name}?"), flags)?;
    let is_done = |tls: &TlsStatus, request: &str| tls.renewal_request == request;
    request(handle, flags, "renewalRequest", "", "every node has the new certificate", is_done)
        .await
}

async fn rotate(handle: &mut ClusterHandle, args: &RotateArgs) -> Result<ExitCode, Failure> {
    check_issuer(&handle.cluster)?;
    let (tls, flags) = (&handle.cluster.spec.tls, &args.change_flags);
    if let Some(secret) = &tls.ca_secret_name {
        return Err(Failure::refused("the operator does not replace a CA that you provide").hint(
            format!("put the new CA into Secret {secret}; the operator then rotates to it"),
        ));
    }
    let requested = args.overlap.map(|it| u32::try_from(it.as_secs()).unwrap_or(u32::MAX));
    let overlap = requested.unwrap_or(tls.ca_overlap());
    if overlap < KUBELET_SYNC_SECONDS {
        warn("a kubelet may need two minutes to update a mounted Secret, so clients may fail");
    }
    let question = format!(
        "Rotate the CA of {}? Clients get {} to load the new CA, and as long for new certificates.",
        handle.cluster.name_any(),
        style::age(overlap.into()),
    );
    confirm(&question, flags)?;
    let suffix = requested.map(|it| format!("{}{it}", Tls::OVERLAP_SEPARATOR)).unwrap_or_default();
    let is_done = |tls: &TlsStatus, request: &str| {
        tls.ca_rotation_request == request && tls.rotation.is_none()
    };
    request(handle, flags, "caRotationRequest", &suffix, "the nodes trust only the new CA", is_done)
        .await
}

/// Fails unless the operator issues the certificates.
fn check_issuer(cluster: &CrdbCluster) -> Result<(), Failure> {
    let mode = cluster.spec.tls.mode;
    let hint = match mode {
        TlsMode::OperatorCA => return Ok(()),
        TlsMode::CertManager => "run 'cmctl renew' on the cluster's two Certificates",
        TlsMode::UserProvided | TlsMode::Disabled => "update the Secrets that spec.tls names",
    };
    Err(Failure::refused(format!("the operator issues nothing in tls.mode {mode:?}"))
        .hint(format!("{hint}; the operator then passes certificates and CA on to the nodes")))
}

/// Gives a request field of `spec.tls` a new value, and waits until it has taken effect.
async fn request(
    handle: &mut ClusterHandle,
    flags: &ChangeFlags,
    field: &str,
    suffix: &str,
    success: &str,
    is_done: impl Fn(&TlsStatus, &str) -> bool,
) -> Result<ExitCode, Failure> {
    let request = staleness::now().to_string() + suffix;
    let set = json!({"op": "add", "path": format!("/spec/tls/{field}"), "value": request});
    patch(handle, flags, &format!("tls.{field}"), |_| Ok(vec![set.clone()])).await?;
    if flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    if flags.wait {
        progress::watch(handle, flags, |cluster| {
            // A later request includes this one.
            let spec = json!(cluster.spec.tls);
            let latest = spec.get(field).and_then(|it| it.as_str()).unwrap_or(&request);
            match tls_status(cluster) {
                Some(tls) if is_done(tls, latest) && tls.pending_slots.is_empty() => {
                    Progress { lines: vec![success.to_owned()], result: Some(Ok(())) }
                }
                tls => {
                    let mut lines = tls.map(|tls| remarks(cluster, tls)).unwrap_or_default();
                    lines.extend(lines.is_empty().then(|| "waiting for the operator".to_owned()));
                    Progress { lines, result: None }
                }
            }
        })
        .await?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn client(handle: &ClusterHandle, args: &ClientArgs) -> Result<ExitCode, Failure> {
    let dir = CertsDir::new(&args.certs_dir);
    let (certificate, key) =
        dir.client_paths(&args.user).map_err(|error| Failure::usage(error.to_string()))?;
    let pair = credentials::issue(handle, &args.user, args.lifetime).await?;
    let ca = credentials::ca_bundle(handle).await?;
    let files = [
        (dir.ca_path(), ca.as_str(), 0o644),
        (key, pair.key_pem.as_str(), 0o600),
        (certificate, pair.certificate_pem.as_str(), 0o644),
    ];
    let differs =
        |path: &Path, text: &str| std::fs::read(path).is_ok_and(|it| it != text.as_bytes());
    if let Some((path, ..)) = files.iter().find(|(path, text, _)| differs(path, text))
        && !args.overwrite
    {
        return Err(Failure::refused(format!("{} exists", path.display()))
            .hint("pass --overwrite to replace the files"));
    }
    for (path, text, mode) in &files {
        write_file(dir.path(), path, text, *mode)
            .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))?;
    }
    let info = CertificateInfo::parse_first(&pair.certificate_pem);
    let end = info.map_err(|error| Failure::new(error.to_string()))?.not_after;
    print(&format!(
        "wrote the certificate of {} to {}; it expires at {} and is not renewed\n",
        args.user,
        dir.path().display(),
        crdb_tls::format_time(end),
    ))
}

/// Writes a new file, so that it has `mode` even if it replaces one that others could read.
fn write_file(dir: &Path, path: &Path, text: &str, mode: u32) -> std::io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    if path.symlink_metadata().is_ok() {
        std::fs::remove_file(path)?;
    }
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)?
        .write_all(text.as_bytes())
}
