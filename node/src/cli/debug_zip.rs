//! `crdb debug zip`: an archive of the cluster's state for a bug report.
//!
//! The connected node reports on the cluster, and each node on itself. Whatever cannot be collected
//! becomes a file `NAME.err.txt`, because the command is needed most when the cluster is broken.

use std::fmt::Debug;
use std::fs::OpenOptions;
use std::io::{self, Cursor, IsTerminal as _, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use crdb_proto::admin::{
    CertificatesRequest, ClusterStatusRequest, ClusterStatusResponse, ConformanceRequest,
    DecommissionProgressRequest, JobsRequest, Membership, RangesRequest, SettingsRequest,
    ZoneConfigsRequest,
};
use crdb_proto::kv::NodeDescriptor;
use crdb_server::address::Address;
use crdb_shell::{ConnectionArgs, Target};
use crdb_tls::Protocol;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::{Code, Response, Status};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::client::{self, Admin};
use super::failure::Failure;
use super::node_name::id;
use super::output::{format_time, print_error, wall_clock};
use super::{admin_channel, debug_redact, version};

/// The maximum size of a node's response with its metrics.
const METRICS_BYTES_MAX: u64 = 16 << 20;

/// Flags of `debug zip`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ZipArgs {
    /// Archive to create, or - for stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// The name of a file in the archive, with its text or the reason why there is none.
type Entry = (String, Result<String, String>);

/// Runs `crdb debug zip`.
pub(super) async fn run(args: &ZipArgs) -> Result<ExitCode, Failure> {
    let (path, to_stdout) = (&args.file, args.file == Path::new("-"));
    if to_stdout && io::stdout().is_terminal() {
        return Err(Failure::new("cannot write an archive to a terminal").hint("name a file."));
    }
    if !to_stdout && path.symlink_metadata().is_ok() {
        let text = format!("{} already exists", path.display());
        return Err(Failure::new(text).hint("remove it, or name another file."));
    }
    let entries = collect(&client::target(&args.connection)?).await?;
    let written = archive(&entries).and_then(|bytes| match to_stdout {
        true => io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush()),
        false => create(path, &bytes),
    });
    written.map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))?;
    let mut collected = 0;
    for (name, content) in &entries {
        match content {
            Ok(_) => collected += 1,
            Err(reason) => print_error(&format!("warning: {name} is missing: {reason}\n")),
        }
    }
    print_error(&format!("collected {collected} files in {}\n", path.display()));
    Ok(ExitCode::SUCCESS)
}

/// Writes a new file that only its owner can read, or leaves none.
fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(bytes).inspect_err(|_| drop(std::fs::remove_file(path)))
}

fn archive(entries: &[Entry]) -> io::Result<Vec<u8>> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in entries {
        let (suffix, text) = match content {
            Ok(text) => ("txt", text),
            Err(reason) => ("err.txt", reason),
        };
        zip.start_file(format!("debug/{name}.{suffix}"), SimpleFileOptions::default())?;
        writeln!(zip, "{}", text.trim_end())?;
    }
    Ok(zip.finish()?.into_inner())
}

async fn collect(target: &Target) -> Result<Vec<Entry>, Failure> {
    let admin = Admin::connect_to(target).await?;
    let status = admin.client.clone().cluster_status(ClusterStatusRequest {}).await;
    let status = status.map_err(|status| admin.failure(&status))?.into_inner();
    let about = format!(
        "collected at {} through {}, by:\n{}",
        format_time(wall_clock()),
        admin.address,
        version::text()
    );
    let mut entries = vec![("about".to_owned(), Ok(about))];
    entries.push(("status".to_owned(), Ok(format!("{status:#?}"))));
    let members = status.nodes.iter().filter(|it| it.membership() != Membership::Decommissioned);
    let mut nodes = JoinSet::new();
    for node in members.filter_map(|node| node.descriptor.clone()) {
        // The connected node may be reached through a tunnel, where its own address does not work.
        let own = (node.node_id == status.answered_by).then(|| target.address());
        nodes.spawn(collect_node(target.clone(), own.unwrap_or(node.address.clone()), node));
    }
    entries.extend(Box::pin(collect_cluster(&admin, &status)).await);
    entries.extend(nodes.join_all().await.into_iter().flatten());
    entries.sort();
    Ok(entries)
}

/// Makes the calls that describe the whole cluster. Without a quorum, most of them time out.
async fn collect_cluster(admin: &Admin, status: &ClusterStatusResponse) -> Vec<Entry> {
    let client = || admin.client.clone();
    let leaving = status.nodes.iter().filter(|it| it.membership() == Membership::Decommissioning);
    let nodes: Vec<u32> = leaving.map(id).collect();
    let (ranges, jobs, zones, conformance, departures) = tokio::join!(
        async { client().ranges(RangesRequest::default()).await },
        async { client().jobs(JobsRequest::default()).await },
        async { client().zone_configs(ZoneConfigsRequest::default()).await },
        async { client().conformance(ConformanceRequest::default()).await },
        async {
            match nodes.is_empty() {
                true => None,
                false => Some(
                    client().decommission_progress(DecommissionProgressRequest { nodes }).await,
                ),
            }
        },
    );
    let mut entries = vec![
        entry("ranges", ranges, |it| redact_all(it.ranges, debug_redact::range)),
        entry("jobs", jobs, |it| redact_all(it.jobs, debug_redact::job)),
        entry("zones", zones, |it| it.zones),
        entry("conformance", conformance, |it| it.zones),
    ];
    entries.extend(departures.map(|response| entry("decommissions", response, |it| it.nodes)));
    entries
}

/// Collects one node's own view of the cluster, its settings, certificates and metrics.
async fn collect_node(base: Target, address: String, node: NodeDescriptor) -> Vec<Entry> {
    let name = |file: &str| format!("nodes/{}/{file}", node.node_id);
    let connected = async {
        let admin = Admin::connect_to(&at(&base, &address)?).await.map_err(|it| it.message)?;
        let mut client = admin.client.clone();
        let status = client.cluster_status(ClusterStatusRequest {}).await;
        let status = status.map_err(|it| admin.failure(&it).message)?.into_inner();
        match status.answered_by_store_uuid == node.store_uuid {
            true => Ok((client, status)),
            false => Err(format!("another node now runs at {address}")),
        }
    };
    let (mut client, status) = match connected.await {
        Ok(connected) => connected,
        Err(reason) => return vec![(name("status"), Err(reason))],
    };
    let settings = client.settings(SettingsRequest::default()).await;
    let certificates = client.certificates(CertificatesRequest {}).await;
    let metrics = tokio::time::timeout(base.connect_timeout, metrics(&base, &address, &node));
    let metrics = metrics.await.unwrap_or_else(|_| Err("no response in time".to_owned()));
    vec![
        (name("status"), Ok(format!("{status:#?}"))),
        entry(&name("settings"), settings, |it| redact_all(it.settings, debug_redact::setting)),
        entry(&name("certificates"), certificates, |it| it),
        (name("metrics"), metrics.map_err(|why| format!("{}: {why}", node.http_address))),
    ]
}

/// Returns the user's connection settings with another address.
fn at(base: &Target, address: &str) -> Result<Target, String> {
    let Address { host, port } = address.parse().map_err(|error| format!("{error}"))?;
    Ok(Target { host, port, ..base.clone() })
}

/// Fetches a node's metrics from its HTTP port, with TLS if its RPC `address` needed that.
async fn metrics(base: &Target, address: &str, node: &NodeDescriptor) -> Result<String, String> {
    let tls = admin_channel::tls_client(&at(base, address)?).await.map_err(|it| it.message)?;
    let target = at(base, &node.http_address)?;
    let socket = TcpStream::connect((target.host.as_str(), target.port)).await;
    let socket = socket.map_err(|error| error.to_string())?;
    let response = if tls.is_some() {
        let tls = target.security.tls_client(&target.user, Protocol::Http);
        let tls = tls.map_err(|error| error.to_string())?;
        let stream = tls.connect(target.server_name(), socket).await;
        get_metrics(Box::new(stream.map_err(|error| error.to_string())?)).await
    } else {
        get_metrics(socket).await
    };
    let response = response.map_err(|error| error.to_string())?;
    let status = response.lines().next().unwrap_or_default();
    match response.split_once("\r\n\r\n") {
        Some((_, body)) if status.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(format!("the response is {status:.100?}")),
    }
}

/// Returns the whole response. With HTTP/1.0 it has no chunks and ends with the connection.
async fn get_metrics(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<String> {
    stream.write_all(b"GET /_status/vars HTTP/1.0\r\n\r\n").await?;
    stream.flush().await?;
    let mut response = String::new();
    let mut limited = stream.take(METRICS_BYTES_MAX);
    limited.read_to_string(&mut response).await?;
    if limited.limit() == 0 {
        return Err(io::Error::other(format!("the metrics exceed {METRICS_BYTES_MAX} bytes")));
    }
    Ok(response)
}

/// Formats the part of a response that `select` returns, or the error of its call.
fn entry<T, U: Debug>(
    name: &str,
    response: Result<Response<T>, Status>,
    select: impl FnOnce(T) -> U,
) -> Entry {
    let reason = |status: Status| match status.code() {
        Code::PermissionDenied => status.message().to_owned(),
        // The error of a read may quote a key.
        code => format!("{code:?}: {}", debug_redact::leading_words(status.message())),
    };
    let text = response.map(|response| format!("{:#?}", select(response.into_inner())));
    (name.to_owned(), text.map_err(reason))
}

fn redact_all<T>(items: Vec<T>, redact: fn(T) -> T) -> Vec<T> {
    items.into_iter().map(redact).collect()
}
