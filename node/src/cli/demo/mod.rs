//! `crdb demo`: a temporary cluster and a SQL shell in one process.

mod cluster;
mod links;

use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_shell::{DemoRequest, ShellArgs, Target};
use tokio::sync::mpsc;

use self::cluster::{DemoCluster, Layout};
use super::failure::Failure;
use super::output::{notice, print_error};
use super::runtime::main_runtime;
use super::signals::{Signals, exit_code};

const NODES_MAX: u16 = 9;
/// The limit for attempts to remove the stores.
const REMOVE_ATTEMPTS_MAX: usize = 10;

/// Flags of `demo`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DemoArgs {
    /// Number of nodes to run. Each of --regions gets at least one. Without both flags, a demo that
    /// reads from a terminal has three, in the regions us, eu and ap [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u16>,
    /// Regions among which the nodes are divided, such as us,eu,ap; each node has its own zone
    /// [default: demo]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = region)]
    regions: Vec<String>,
    /// Run nine nodes in us-east1, us-west1 and europe-west1, with round trips of 60 to 150 ms
    /// between the regions
    #[arg(long, conflicts_with_all = ["nodes", "regions"])]
    global: bool,
    /// SQL port of the first node; the other nodes use the following ports [default: 26257, or a
    /// free port]
    #[arg(long, value_name = "PORT")]
    sql_port: Option<u16>,
    /// Accepted for compatibility; a demo cluster is always insecure
    #[arg(long)]
    insecure: bool,
    #[command(flatten)]
    shell: ShellArgs,
}

impl DemoArgs {
    /// Returns the number of nodes and their regions.
    fn shape(&self) -> (u16, Vec<String>) {
        match (self.nodes, self.regions.as_slice()) {
            _ if self.global => (NODES_MAX, links::REGIONS.map(Into::into).into()),
            (None, []) if self.shell.is_interactive() => {
                (3, ["us", "eu", "ap"].map(Into::into).into())
            }
            (nodes, []) => (nodes.unwrap_or(1), vec!["demo".to_owned()]),
            (nodes, regions) => {
                let one_each = u16::try_from(regions.len()).unwrap_or(NODES_MAX).min(NODES_MAX);
                (nodes.unwrap_or(one_each), regions.to_vec())
            }
        }
    }
}

fn region(text: &str) -> Result<String, &'static str> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    let is_valid =
        text.starts_with(|it: char| it.is_ascii_alphabetic()) && text.chars().all(is_allowed);
    let error = "a region starts with a letter, followed by letters, digits, '-', '_' and '.'";
    is_valid.then(|| text.to_owned()).ok_or(error)
}

/// Runs `crdb demo`.
pub(crate) fn run(args: &DemoArgs) -> Result<ExitCode, Failure> {
    let (nodes, regions) = args.shape();
    if regions.len() > usize::from(nodes) {
        let count = regions.len();
        return Err(Failure::bad_flag(format!("{count} regions need at least --nodes={count}")));
    }
    let runtime = main_runtime()?;
    let outcome = runtime.block_on(demo(args));
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome
}

async fn demo(args: &DemoArgs) -> Result<ExitCode, Failure> {
    let stores = tempfile::Builder::new().prefix("crdb-demo").tempdir().map_err(|error| {
        Failure::new(format!("cannot make a directory for the stores: {error}"))
    })?;
    let (nodes, regions) = args.shape();
    let layout = Layout {
        dir: stores.path().to_owned(),
        nodes,
        regions,
        sql_port: args.sql_port,
        is_global: args.global,
    };
    let mut cluster = DemoCluster::default();
    let outcome = run_demo_cluster(args, &layout, &mut cluster).await;
    cluster.stop_for_exit().await;
    if let Err(error) = remove_stores(&stores.keep()) {
        notice(&format!("WARNING: the stores of the demo could not be removed: {error}"));
    }
    outcome
}

/// Removes the stores. They stay open until the exit, so a flush may add a file meanwhile.
fn remove_stores(dir: &Path) -> io::Result<()> {
    let attempts = std::iter::repeat_with(|| std::fs::remove_dir_all(dir));
    let mut attempts = attempts.take(REMOVE_ATTEMPTS_MAX);
    let is_final = |result: &io::Result<()>| {
        !result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::DirectoryNotEmpty)
    };
    attempts.find(is_final).unwrap_or_else(|| Err(io::ErrorKind::DirectoryNotEmpty.into()))
}

async fn run_demo_cluster(
    args: &DemoArgs,
    layout: &Layout,
    cluster: &mut DemoCluster,
) -> Result<ExitCode, Failure> {
    // Catch signals, so that the stores are removed however the demo ends.
    let mut interrupts = Signals::term_or_int()?;
    let mut leave = Signals::term_or_hup()?;
    tokio::select! {
        created = cluster.create(layout) => created?,
        signal = interrupts.next() => return Ok(exit_code(signal)),
        signal = leave.next() => return Ok(exit_code(signal)),
    }
    let first = cluster.running().next().ok_or_else(|| Failure::new("a demo needs a node"))?;
    let mut text = format!(
        "#\n# Welcome to the crdb demo: {} node(s), data in {}, deleted on exit.\n",
        layout.nodes,
        layout.dir.display()
    );
    for (n, node) in (1..).zip(cluster.running()) {
        text.push_str(&format!("#   n{n}: {}   http://{}\n", node.sql_url(), node.http_address()));
    }
    let console = first.http_address();
    text.push_str(&format!("#\n# Web console: http://{console}, or that of any other node.\n"));
    text.push_str(
        "# \\demo ls lists the nodes; \\demo stop 2 and \\demo start 2 stop and start one.\n#\n",
    );
    print_error(&text);
    let address = first.sql_address();
    let target = Target {
        host: address.host.clone(),
        port: address.port,
        user: "root".to_owned(),
        database: "defaultdb".to_owned(),
        application_name: "$ crdb demo".to_owned(),
        options: None,
        connect_timeout: crdb_shell::DEFAULT_CONNECT_TIMEOUT,
        security: crdb_shell::Security::default(),
    };
    let (sender, mut requests) = mpsc::channel(1);
    let mut shell = Box::pin(crdb_shell::run_demo(&args.shell, target, sender));
    // Ctrl-C belongs to the shell from here on.
    loop {
        tokio::select! {
            exit = &mut shell => return Ok(ExitCode::from(exit.code())),
            signal = leave.next() => return Ok(exit_code(signal)),
            Some(DemoRequest { words, reply }) = requests.recv() => {
                drop(reply.send(cluster.command(&words).await));
            }
        }
    }
}
