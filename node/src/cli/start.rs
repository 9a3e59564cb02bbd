//! `crdb start` and `crdb start-single-node`: their flags, startup notices and shutdown.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use crdb_server::address::{Address, DEFAULT_HTTP_PORT, DEFAULT_PORT, JoinList, PartialAddress};
use crdb_server::{
    AllLimits, AuditLog, HttpAddress, Node, NodeConfig, Serving, StartError, StartMode, StoreDir,
};

use super::failure::Failure;
use super::machine::{disk_bytes, memory_bytes};
use super::output::{format_time, notice, wall_clock};
use super::runtime::main_runtime;
use super::signals::{Signals, exit_code};
use super::start_security::{ClientOptions, SecurityArgs, print_warnings};
use super::values::{Size, parse_duration, parse_locality, parse_size, parse_store};
use super::{background, file_modes, limits, running};
use crate::audit_sink::AuditSink;
use crate::logging;

/// The time without serving after which troubleshooting hints are printed.
const SLOW_START: Duration = Duration::from_secs(10);

/// The minimum for `--max-sql-memory`; with less, hardly any statement runs.
const SQL_MEMORY_MIN: u64 = 8 << 20;

/// Flags shared by `start` and `start-single-node`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NodeArgs {
    #[command(flatten)]
    security: SecurityArgs,
    /// Data directory: PATH or path=PATH
    #[arg(short, long, value_name = "STORE", default_value = "crdb-data", value_parser = parse_store)]
    store: PathBuf,
    /// Address to listen on for RPC, and for SQL unless --sql-addr is given
    #[arg(long, value_name = "HOST:PORT", default_value = "", alias = "host")]
    listen_addr: PartialAddress,
    /// Address to advertise to other nodes and clients; an omitted host or port is taken from
    /// --listen-addr
    #[arg(long, value_name = "HOST:PORT", alias = "advertise-host")]
    advertise_addr: Option<PartialAddress>,
    /// Separate address to listen on for SQL
    #[arg(long, value_name = "HOST:PORT")]
    sql_addr: Option<PartialAddress>,
    /// Address to advertise to SQL clients
    #[arg(long, value_name = "HOST:PORT")]
    advertise_sql_addr: Option<PartialAddress>,
    /// Address to listen on for HTTP health checks and metrics
    #[arg(long, value_name = "HOST:PORT", alias = "http-host")]
    http_addr: Option<PartialAddress>,
    /// Address to advertise to HTTP clients
    #[arg(long, value_name = "HOST:PORT")]
    advertise_http_addr: Option<PartialAddress>,
    /// Location of the node, as tiers from broadest to narrowest, such as region=us-east,zone=a
    #[arg(long, value_name = "TIERS", default_value = "", value_parser = LocalityParser)]
    locality: Locality,
    /// File to read the value of --locality from
    #[arg(long, value_name = "FILE", conflicts_with = "locality")]
    locality_file: Option<PathBuf>,
    /// Do not infer the region from an advertised host name such as us-east-1 when no locality is
    /// given
    #[arg(long)]
    no_infer_locality: bool,
    /// Run the node in the background; return once it accepts SQL, or is waiting for other nodes or
    /// `crdb init`
    #[arg(long)]
    background: bool,
    /// File to write the process id to
    #[arg(long, value_name = "FILE")]
    pid_file: Option<PathBuf>,
    /// File to write the SQL URL to once the node accepts SQL connections
    #[arg(long, value_name = "FILE")]
    listening_url_file: Option<PathBuf>,
    /// Size of the storage cache, in bytes or as a share of memory, such as 256MiB or 25%
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = parse_size)]
    cache: Size,
    /// Memory limit for SQL results, sorts, joins and groups, in bytes or as a share of memory,
    /// such as 1GiB or 25%
    #[arg(long, value_name = "SIZE", default_value = "25%", value_parser = parse_size)]
    max_sql_memory: Size,
    /// Disk space for the sorts, joins and groups that exceed their memory, in bytes or as a share
    /// of the store's file system, such as 100GiB or 10%; 0 turns spilling off
    #[arg(long, value_name = "SIZE", default_value = "32GiB", value_parser = parse_size)]
    max_disk_temp_storage: Size,
    /// Directory that the file:// URIs of backups refer to; in a cluster, a file system that all
    /// nodes share. Without it, such URIs are refused
    #[arg(long, value_name = "DIR")]
    external_io_dir: Option<PathBuf>,
    /// Maximum clock offset allowed between any two nodes; give all nodes the same value
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = parse_max_offset)]
    max_offset: Duration,
    /// Never start the finalization of an upgrade; wait for `crdb node finalize-upgrade`
    #[arg(long, env = "CRDB_NO_AUTO_FINALIZE", value_parser = BoolishValueParser::new())]
    no_auto_finalize: bool,
    /// Also write log messages of this level and above to stderr: ERROR, WARN, INFO or DEBUG
    #[arg(long, value_name = "LEVEL", num_args = 0..=1, default_missing_value = "INFO",
          require_equals = true, value_parser = parse_level)]
    logtostderr: Option<tracing::Level>,
    /// Also write the audit log to stderr, as the container image does
    #[arg(long, env = "CRDB_AUDIT_LOG_STDERR", value_parser = BoolishValueParser::new())]
    audit_log_stderr: bool,
    /// Port to listen on (deprecated: use --listen-addr)
    #[arg(short, long, value_name = "PORT", hide = true)]
    port: Option<u16>,
    /// Port to advertise (deprecated: use --advertise-addr)
    #[arg(long, value_name = "PORT", hide = true)]
    advertise_port: Option<u16>,
    /// HTTP port (deprecated: use --http-addr)
    #[arg(long, value_name = "PORT", hide = true)]
    http_port: Option<u16>,
}

/// Flags of `start`.
#[derive(Debug, Clone, Args)]
pub(crate) struct StartArgs {
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    /// Addresses of three to five nodes of the cluster; separate them with commas or repeat the
    /// flag
    #[arg(short, long, value_name = "HOST:PORT,...")]
    join: Vec<String>,
    /// Wait for `crdb init` instead of letting the first --join node initialize the cluster
    #[arg(long)]
    no_auto_init: bool,
    #[command(flatten)]
    site: SiteArgs,
}

/// The flags of a node in a cluster of several sites.
#[derive(Debug, Clone, Default, Args)]
struct SiteArgs {
    /// Site whose operator manages this node, in a cluster that spans Kubernetes clusters
    #[arg(long, value_name = "NAME", value_parser = parse_site)]
    site: Option<String>,
    /// Join only the cluster with this id, and never initialize a new one
    #[arg(long, value_name = "UUID")]
    expect_cluster_id: Option<uuid::Uuid>,
}

fn parse_site(text: &str) -> Result<String, &'static str> {
    crdb_server::check_site_name(text).map(|()| text.to_owned())
}

#[derive(Debug, Clone)]
struct Locality(Vec<(String, String)>);

#[derive(Clone)]
struct LocalityParser;

impl clap::builder::TypedValueParser for LocalityParser {
    type Value = Locality;

    fn parse_ref(
        &self,
        cmd: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<Locality, clap::Error> {
        clap::builder::TypedValueParser::parse_ref(&parse_locality, cmd, arg, value).map(Locality)
    }
}

fn parse_max_offset(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("the maximum clock offset must be above zero".to_owned()),
        offset => Ok(offset),
    }
}

fn parse_level(text: &str) -> Result<tracing::Level, String> {
    match text.to_ascii_uppercase().as_str() {
        "ERROR" | "FATAL" => Ok(tracing::Level::ERROR),
        "WARN" | "WARNING" => Ok(tracing::Level::WARN),
        "INFO" | "TRUE" => Ok(tracing::Level::INFO),
        "DEBUG" => Ok(tracing::Level::DEBUG),
        _ => Err("write ERROR, WARN, INFO or DEBUG".to_owned()),
    }
}

/// Runs `crdb start`.
pub(crate) fn run_start(args: StartArgs) -> Result<ExitCode, Failure> {
    if args.join.iter().all(|entry| entry.trim().is_empty()) {
        let hint = "Consider using 'crdb init' or 'crdb start-single-node' instead";
        return Err(Failure::new("no --join flags provided to 'crdb start'").hint(hint));
    }
    let list = JoinList::parse(&args.join)
        .map_err(|error| Failure::bad_flag(format!("invalid value for --join: {error}")))?;
    run(args.node, StartMode::Join { list, auto_init: !args.no_auto_init }, args.site)
}

/// Runs `crdb start-single-node`.
pub(crate) fn run_single(args: NodeArgs) -> Result<ExitCode, Failure> {
    run(args, StartMode::SingleNode, SiteArgs::default())
}

/// The time that `--background` waits, once the node serves, for the replication of a new cluster
/// or for the check of a restarted store.
const BACKGROUND_SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

fn run(args: NodeArgs, mode: StartMode, site: SiteArgs) -> Result<ExitCode, Failure> {
    let security = args.security.config()?;
    let config = NodeConfig {
        security,
        site: site.site,
        expected_cluster_id: site.expect_cluster_id.map(|id| id.to_string()),
        ..config(&args, mode, locality(&args)?, limits::from_env()?)
    };
    if config.sql_memory_bytes < SQL_MEMORY_MIN {
        let (given, least) = (config.sql_memory_bytes, SQL_MEMORY_MIN >> 20);
        let text = format!(
            "invalid --max-sql-memory: {given} bytes is less than the minimum of {least} MiB"
        );
        return Err(Failure::bad_flag(text));
    }
    if args.background && !background::is_child() {
        if running::is_already_running(&config)? {
            warn_of_unwritten_files(&args);
            return Ok(ExitCode::SUCCESS);
        }
        return background::start(&config.store.join("logs"));
    }
    // Not earlier, because the child of `--background` must inherit the user's umask.
    file_modes::deny_others();
    let explain = |failure| super::disk_full::explain(failure, &args.store);
    match running::lock_store(&config).map_err(explain)? {
        Some(store) => serve(&args, config, store).map_err(explain),
        None => {
            warn_of_unwritten_files(&args);
            detach().map(|()| ExitCode::SUCCESS)
        }
    }
}

/// Warns if the node that already runs has not written the files that `args` ask for.
fn warn_of_unwritten_files(args: &NodeArgs) {
    let pid = StoreDir::owner(&args.store).map(|owner| format!("{}\n", owner.pid));
    let pid_file = args.pid_file.as_ref().filter(|path| std::fs::read_to_string(path).ok() != pid);
    let url_file = args.listening_url_file.as_ref().filter(|path| !path.exists());
    for path in pid_file.into_iter().chain(url_file) {
        notice(&format!("WARNING: the running node has not written {}.", path.display()));
    }
}

fn locality(args: &NodeArgs) -> Result<Vec<(String, String)>, Failure> {
    let Some(path) = &args.locality_file else { return Ok(args.locality.0.clone()) };
    let bad = |reason: String| {
        Failure::bad_flag(format!("invalid --locality-file {}: {reason}", path.display()))
    };
    let text = std::fs::File::open(path).and_then(crdb_text::read_to_string);
    super::values::parse_locality_file(&text.map_err(|error| bad(error.to_string()))?).map_err(bad)
}

/// The first label of a host name, if it looks like a region: `us-east-1`.
fn region_of(host: &str) -> Option<&str> {
    let label = host.split('.').next()?;
    let [area, direction, number] = *label.split('-').collect::<Vec<_>>() else { return None };
    let all = |part: &str, is: fn(&u8) -> bool| !part.is_empty() && part.as_bytes().iter().all(is);
    let words = all(area, u8::is_ascii_lowercase) && all(direction, u8::is_ascii_lowercase);
    (words && all(number, u8::is_ascii_digit)).then_some(label)
}

fn config(
    args: &NodeArgs,
    mode: StartMode,
    locality: Vec<(String, String)>,
    limits: AllLimits,
) -> NodeConfig {
    let with_port = |mut address: PartialAddress, port: Option<u16>| {
        address.port = port.or(address.port);
        address
    };
    let listen = with_port(args.listen_addr.clone(), args.port).or("", DEFAULT_PORT);
    let host = listen.host.clone();
    let explicit_http = args.http_addr.is_some() || args.http_port.is_some();
    let http = with_port(args.http_addr.clone().unwrap_or_default(), args.http_port);
    let http = http.or(&host, DEFAULT_HTTP_PORT);
    let advertise = match (args.advertise_addr.clone(), args.advertise_port) {
        (None, None) => None,
        (address, port) => Some(with_port(address.unwrap_or_default(), port)),
    };
    let advertised = advertise.clone().unwrap_or_default().or(&host, DEFAULT_PORT).host;
    let infers = locality.is_empty() && args.locality_file.is_none() && !args.no_infer_locality;
    let inferred = region_of(&advertised).filter(|_| infers);
    let memory = memory_bytes();
    NodeConfig {
        store: args.store.clone(),
        sql: args.sql_addr.clone().map(|address| address.or(&host, DEFAULT_PORT)),
        listen,
        advertise,
        advertise_sql: args.advertise_sql_addr.clone(),
        http: if explicit_http { HttpAddress::Exact(http) } else { HttpAddress::Default(http) },
        advertise_http: args.advertise_http_addr.clone(),
        mode,
        locality: inferred
            .map_or(locality, |region| vec![("region".to_owned(), region.to_owned())]),
        locality_inferred: inferred.is_some(),
        site: None,
        expected_cluster_id: None,
        security: None,
        cache_bytes: args.cache.of(memory),
        sql_memory_bytes: args.max_sql_memory.of(memory),
        sql_temp_bytes: args.max_disk_temp_storage.of(disk_bytes(&args.store)),
        external_io_dir: args.external_io_dir.clone(),
        open_files: crdb_server::raise_open_files_limit(),
        max_offset: args.max_offset,
        redirects: crdb_server::Redirects::default(),
        audit_log: AuditLog::default(),
        auto_finalize: !args.no_auto_finalize,
        build_tag: super::version::build_tag(),
        limits,
    }
}

fn detach() -> Result<(), Failure> {
    background::detach().map_err(|error| Failure::new(format!("cannot detach: {error}")))
}

fn serve(args: &NodeArgs, config: NodeConfig, store: StoreDir) -> Result<ExitCode, Failure> {
    let runtime = main_runtime()?;
    let code = runtime.block_on(run_node(args, config, store));
    // Do not let threads that are blocked on DNS or disk delay the exit.
    runtime.shutdown_timeout(Duration::from_secs(1));
    code
}

async fn run_node(
    args: &NodeArgs,
    config: NodeConfig,
    store: StoreDir,
) -> Result<ExitCode, Failure> {
    let began = wall_clock();
    let listen = config.listen.clone();
    let mode = config.mode.clone();
    let locality = config.locality.clone();
    let security = config.security.clone();
    let unwritable = |error| Failure::new(format!("cannot write logs: {error}")).exit_code(6);
    let _log = logging::start(&store.logs(), args.logtostderr).map_err(unwritable)?;
    let audit_log = AuditLog::new(config.limits.server.audit_queue_bytes);
    let _audit = AuditSink::start(&store.logs(), audit_log.clone(), args.audit_log_stderr)
        .map_err(unwritable)?;
    tracing::info!(version = super::version::build_tag(), pid = std::process::id(), "starting");
    file_modes::warn_if_exposed(&store);
    let mut signals = Signals::term_or_int()?;
    let inferred = locality.first().filter(|_| config.locality_inferred);
    let node = Node::start(NodeConfig { audit_log, ..config }, store).map_err(failure)?;
    node.keep_open_until_exit();
    print_warnings(security.as_ref(), &listen);
    if let Some((key, value)) = inferred {
        notice(&format!(
            "INFO: inferred --locality={key}={value} from the advertised host name.\n\
             Pass --locality to choose another, or --no-infer-locality for none."
        ));
    }
    if let Some(moved) = node.http_port_notice() {
        notice(&format!("WARNING: {moved}"));
    }
    // Scripts wait for this file, so that of an earlier process must go. A pipe must stay.
    if let Some(path) = args.listening_url_file.as_ref().filter(|path| is_regular_file(path)) {
        drop(std::fs::remove_file(path));
    }
    if let Some(path) = &args.pid_file {
        write_file(path, &format!("{}\n", std::process::id()))?;
    }
    if matches!(mode, StartMode::Join { .. }) && !node.is_member() {
        notice(
            "INFO: initial startup completed.\nNode will now attempt to join a running cluster, \
             or wait for `crdb init`.\nClient connections will be accepted after this completes \
             successfully.\nCheck the log file(s) for progress.",
        );
    }
    let options = ClientOptions::new(security.as_ref());
    let url = format!("postgresql://root@{}/defaultdb?{}", node.sql_address(), options.url);
    let write_url = || {
        args.listening_url_file.iter().try_for_each(|path| write_file(path, &format!("{url}\n")))
    };
    let mut has_written_url = false;
    if background::is_child() {
        tokio::select! {
            serves = wait_before_detaching(&node) => has_written_url = serves?,
            signal = signals.next() => return Ok(stop(args, &node, signal, &mut signals).await),
        }
        if has_written_url {
            write_url()?;
        }
        detach()?;
    }
    let serving = match wait_until_serving(&node, &mode, &mut signals).await? {
        StartupEvent::Serving(serving) => serving,
        StartupEvent::Signal(signal) => return Ok(stop(args, &node, signal, &mut signals).await),
    };
    if !has_written_url {
        write_url()?;
    }
    print_started(&node, &serving, &locality, (&url, &options), began);
    let signal = tokio::select! {
        error = node.failed() => return Err(fatal(error)),
        () = node.stop_requested() => SIGTERM,
        signal = signals.next() => signal,
    };
    Ok(stop(args, &node, signal, &mut signals).await)
}

/// Waits until the node serves or is blocked on other nodes, and returns whether it serves.
async fn wait_before_detaching(node: &Node) -> Result<bool, Failure> {
    let is_new = !node.is_member();
    tokio::select! {
        biased;
        serving = node.serving() => drop(serving.map_err(fatal)?),
        () = node.blocked() => {
            notice(
                "INFO: the node does not accept SQL yet.\n\
                 It waits in the background for other nodes, or for `crdb init`.\n\
                 Its log says what it waits for.",
            );
            return Ok(false);
        }
    }
    let settled = async {
        if is_new {
            // If this node completes the cluster, the user's next command should find every node.
            node.settled().await;
        } else {
            node.logs_checked().await;
        }
    };
    let is_late = tokio::select! {
        biased;
        error = node.failed() => return Err(fatal(error)),
        result = tokio::time::timeout(BACKGROUND_SETTLE_TIMEOUT, settled) => result.is_err(),
    };
    if is_late && is_new {
        notice(
            "INFO: the node accepts SQL, but not all ranges are fully replicated yet.\n\
             Check `crdb node status --ranges` before you stop a node.",
        );
    } else if is_late {
        notice(
            "WARNING: the node accepts SQL, but the other nodes have not accepted its raft logs \
             yet.\nCheck that they can reach its --advertise-addr. If its store was put back from \
             an older copy, it may stop, and log why.",
        );
    }
    Ok(true)
}

/// The signal number that a drain with `--shutdown` is treated as.
const SIGTERM: u8 = 15;

/// The event that ends the wait for startup.
enum StartupEvent {
    Serving(Serving),
    Signal(u8),
}

/// Waits until the node serves, and prints troubleshooting hints if that takes long.
async fn wait_until_serving(
    node: &Node,
    mode: &StartMode,
    signals: &mut Signals,
) -> Result<StartupEvent, Failure> {
    let mut serving = std::pin::pin!(node.serving());
    let mut slow = std::pin::pin!(tokio::time::sleep(SLOW_START));
    let mut warned = false;
    loop {
        tokio::select! {
            serving = &mut serving => return serving.map(StartupEvent::Serving).map_err(fatal),
            signal = signals.next() => return Ok(StartupEvent::Signal(signal)),
            () = &mut slow, if !warned => {
                warned = true;
                notice(&slow_start_hints(node.is_member(), node.rpc_address(), mode));
            }
        }
    }
}

/// Returns the troubleshooting hints for a node that is slow to start serving.
fn slow_start_hints(member: bool, own: &Address, mode: &StartMode) -> String {
    let list = match mode {
        StartMode::Join { list, .. } if !member => list,
        _ => {
            return "WARNING: the node cannot reach enough nodes of its cluster to serve yet.\n\
                    Please try:\n- starting the other nodes, if they do not run;\n\
                    - checking that they can be reached from here."
                .to_owned();
        }
    };
    let mut text = "WARNING: the node has found no cluster to join yet.\nPlease try:\n\
                    - starting the other nodes of --join, if they do not run;\n\
                    - checking that --join, --listen-addr and --advertise-addr are right"
        .to_owned();
    if list.position(own).is_none() {
        text.push_str(&format!(
            " (this node is\n  known as {own}, which is not in its --join list)"
        ));
    }
    text.push_str(";\n- running `crdb init`, if this is a new cluster.");
    text
}

/// Drains and stops the node. A second signal stops it immediately.
async fn stop(args: &NodeArgs, node: &Node, signal: u8, signals: &mut Signals) -> ExitCode {
    tracing::info!(signal, "initiating graceful shutdown of server");
    notice_line("initiating graceful shutdown of server");
    tokio::select! {
        () = node.drain() => {}
        signal = signals.next() => {
            tracing::warn!(signal, "second signal: stopping at once");
            return exit_code(signal);
        }
    }
    if let Some(path) = &args.pid_file {
        drop(std::fs::remove_file(path));
    }
    tracing::info!("server drained and shutdown completed");
    notice_line("server drained and shutdown completed");
    ExitCode::SUCCESS
}

fn failure(error: StartError) -> Failure {
    match error {
        // The same exit code as for the engine of a member.
        StartError::Engine(_) => fatal(error),
        _ => Failure::new(error.to_string()),
    }
}

fn fatal(error: impl std::fmt::Display) -> Failure {
    tracing::error!(%error, "fatal error; the node is stopping");
    Failure::new(error.to_string()).exit_code(7)
}

fn is_regular_file(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_file())
}

fn write_file(path: &Path, text: &str) -> Result<(), Failure> {
    file_modes::write_public(path, text)
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))
}

/// Prints the startup summary with the node's addresses and ids, to stdout and the log.
fn print_started(
    node: &Node,
    serving: &Serving,
    locality: &[(String, String)],
    (url, options): (&str, &ClientOptions),
    began: std::time::SystemTime,
) {
    let took = wall_clock().duration_since(began).unwrap_or_default();
    let sql = node.sql_address();
    let store = node.store_path().display();
    let mut lines = vec![
        ("build:", super::version::build_line()),
        ("webui:", format!("{}://{}", options.http_scheme, node.http_address())),
        ("sql:", url.to_owned()),
        ("sql (JDBC):", format!("jdbc:postgresql://{sql}/defaultdb?{}&user=root", options.jdbc)),
        (
            "RPC client flags:",
            format!("crdb <client cmd> --host={} {}", node.rpc_address(), options.flag),
        ),
        ("logs:", format!("{store}/logs")),
        ("store[0]:", format!("path={store}")),
        ("clusterID:", serving.cluster_id.clone()),
        ("status:", serving.status.to_string()),
        ("nodeID:", serving.node_id.get().to_string()),
    ];
    if !locality.is_empty() {
        let tiers: Vec<String> = locality.iter().map(|(k, v)| format!("{k}={v}")).collect();
        lines.insert(7, ("locality:", tiers.join(",")));
    }
    let since = format_time(began);
    let mut text = format!("crdb node starting at {since} (took {:.1}s)\n", took.as_secs_f64());
    for (key, value) in lines {
        text.push_str(&format!("{key:<21}{value}\n"));
    }
    // Stdout may be closed; the log has the same text.
    drop(std::io::stdout().write_all(text.as_bytes()));
    text.lines().for_each(|line| tracing::info!("{line}"));
}

fn notice_line(text: &str) {
    drop(writeln!(std::io::stdout(), "{text}"));
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_region_is_inferred_only_from_a_name_that_looks_like_one() {
        assert_eq!(region_of("us-east-1"), Some("us-east-1"));
        assert_eq!(region_of("eu-central-12.example.com"), Some("eu-central-12"));
        for host in ["", "localhost", "node-1", "us-east-", "us-east-1a", "a-b-c-1", "10.0.0.1"] {
            assert_eq!(region_of(host), None, "{host}");
        }
    }

    #[test]
    fn a_slow_start_prints_troubleshooting_hints() {
        let list = JoinList::parse(&["a:1,b:2"]).unwrap();
        let mode = StartMode::Join { list, auto_init: true };
        let mut text = slow_start_hints(false, &"b:2".parse().unwrap(), &mode);
        text += "\n\n";
        text += &slow_start_hints(false, &"c:3".parse().unwrap(), &mode);
        text += "\n\n";
        text += &slow_start_hints(true, &"b:2".parse().unwrap(), &mode);
        text += "\n";
        expect![[r#"
            WARNING: the node has found no cluster to join yet.
            Please try:
            - starting the other nodes of --join, if they do not run;
            - checking that --join, --listen-addr and --advertise-addr are right;
            - running `crdb init`, if this is a new cluster.

            WARNING: the node has found no cluster to join yet.
            Please try:
            - starting the other nodes of --join, if they do not run;
            - checking that --join, --listen-addr and --advertise-addr are right (this node is
              known as c:3, which is not in its --join list);
            - running `crdb init`, if this is a new cluster.

            WARNING: the node cannot reach enough nodes of its cluster to serve yet.
            Please try:
            - starting the other nodes, if they do not run;
            - checking that they can be reached from here.
        "#]]
        .assert_eq(&text);
    }

    #[test]
    fn offsets_of_zero_are_refused() {
        assert_eq!(parse_max_offset("250ms"), Ok(Duration::from_millis(250)));
        assert!(parse_max_offset("0").unwrap_err().contains("above zero"));
    }
}
