//! The nodes of a demo, and the commands that stop and start them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crdb_server::address::{Address, JoinList};
use crdb_server::{HttpAddress, Node, NodeConfig, StartError, StartMode, StoreDir};
use crdb_shell::DemoReply;
use crdb_shell::render::{Column, Format, render};
use tokio::time::Instant;

use super::links::Links;
use crate::cli::failure::Failure;
use crate::cli::output::notice;
use crate::cli::{limits, version};

/// The preferred SQL port of the first node. If it is in use, any free port is taken.
const SQL_PORT: u16 = 26257;
/// The timeout for a restarted node to serve. Without a quorum it goes on waiting.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);
const UNLOCK_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout for ranges to get their replicas before a stop. Some layouts never allow it.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for a new cluster to spread its replicas over the regions.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(60);
const SPREAD_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The shape of a demo cluster.
pub(super) struct Layout {
    pub(super) dir: PathBuf,
    pub(super) nodes: u16,
    /// At least one.
    pub(super) regions: Vec<String>,
    pub(super) sql_port: Option<u16>,
    /// Whether the regions are far apart.
    pub(super) is_global: bool,
}

/// The nodes of a demo, in the order of their ids.
#[derive(Default)]
pub(super) struct DemoCluster {
    nodes: Vec<DemoNode>,
    links: Option<Links>,
}

struct DemoNode {
    id: u16,
    /// The configuration for a restart, with the ports that the node first got.
    config: NodeConfig,
    running: Option<Node>,
}

fn local(port: u16) -> Address {
    Address { host: "127.0.0.1".to_owned(), port }
}

fn start(config: &NodeConfig) -> Result<Node, StartError> {
    Node::start(config.clone(), StoreDir::open(&config.store)?)
}

impl DemoCluster {
    /// Starts the nodes one after another, so that their ids follow their order.
    pub(super) async fn create(&mut self, layout: &Layout) -> Result<(), Failure> {
        self.links = layout.is_global.then(Links::default);
        for id in 1..=layout.nodes {
            let mut config = configure(layout, id, self.join_mode(&[]).map_err(Failure::new)?)?;
            let region = config.locality.first().map(|it| it.1.clone()).unwrap_or_default();
            config.redirects =
                self.links.as_ref().map(|it| it.redirects(&region)).unwrap_or_default();
            let started = match start(&config) {
                // The user did not choose the port, so any free one will do.
                Err(StartError::Bind(error)) if error.in_use() && layout.sql_port.is_none() => {
                    start(&NodeConfig { listen: local(0), ..config.clone() })
                }
                started => started,
            };
            let node = started.map_err(|error| Failure::new(error.to_string()))?;
            config.listen = node.rpc_address().clone();
            config.http = HttpAddress::Exact(node.http_address().clone());
            if let Some(links) = &mut self.links {
                let added = links.add(&region, &config.listen.to_string()).await;
                added.map_err(|error| Failure::new(format!("cannot start a proxy: {error}")))?;
            }
            self.nodes.push(DemoNode { id, config, running: Some(node) });
            if let Some(node) = self.running().last() {
                node.serving().await.map_err(|error| Failure::new(error.to_string()))?;
            }
        }
        if tokio::time::timeout(SPREAD_TIMEOUT, self.spread_over_regions()).await.is_err() {
            notice("WARNING: some ranges do not survive the loss of a region yet.");
        }
        self.links.iter().for_each(Links::start_delays);
        Ok(())
    }

    /// Waits until any one region may fail, if there are enough regions. The first nodes get the
    /// first replicas, and may all be in one region.
    async fn spread_over_regions(&self) {
        let mut regions = BTreeMap::<_, Vec<u32>>::new();
        for node in &self.nodes {
            regions.entry(node.config.locality.first()).or_default().push(node.id.into());
        }
        let can_spread = regions.len() >= 3 && regions.len() < self.nodes.len();
        let Some(node) = self.running().last().filter(|_| can_spread) else { return };
        node.settled().await;
        let mut ticks = tokio::time::interval(SPREAD_POLL_INTERVAL);
        'poll: loop {
            ticks.tick().await;
            for region in regions.values() {
                if !node.survives_loss_of(region).await {
                    continue 'poll;
                }
            }
            return;
        }
    }

    /// Returns the mode that joins the running nodes and those in `starting`. The port of any other
    /// node may belong to another cluster by now.
    fn join_mode(&self, starting: &[u16]) -> Result<StartMode, String> {
        let peers =
            self.nodes.iter().filter(|it| it.running.is_some() || starting.contains(&it.id));
        let addresses: Vec<_> = peers.map(|node| node.config.listen.to_string()).collect();
        if addresses.is_empty() {
            return Ok(StartMode::SingleNode);
        }
        let list = JoinList::parse(&addresses).map_err(|error| error.to_string())?;
        Ok(StartMode::Join { list, auto_init: false })
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter_map(|node| node.running.as_ref())
    }

    /// Stops the nodes concurrently, so that none tries to transfer its leases.
    pub(super) async fn stop_for_exit(self) {
        self.running().for_each(Node::keep_open_until_exit);
        join_all(self.running().map(Node::stop_now)).await;
    }

    /// Runs a `\demo` command.
    pub(super) async fn command(&mut self, words: &[String]) -> Result<DemoReply, String> {
        let mut stopped_ports = self.sql_ports();
        let text = match words.split_first().map(|(verb, names)| (verb.as_str(), names)) {
            Some(("ls", [])) => self.list(),
            Some(("stop" | "shutdown", names @ [_, ..])) => self.stop(&self.select(names)?).await?,
            Some(("start" | "restart", names @ [_, ..])) => {
                self.restart(&self.select(names)?).await?
            }
            Some((verb @ ("isolate" | "reconnect"), [region])) => {
                let links = self.links.as_ref().ok_or("this needs crdb demo --global")?;
                links.set_isolated(region, verb == "isolate")?;
                format!(
                    "{region} is {}\n",
                    if verb == "isolate" { "isolated" } else { "reconnected" }
                )
            }
            _ => return Err("write \\demo ls, \\demo stop WHAT or \\demo start WHAT".to_owned()),
        };
        let running_ports = self.sql_ports();
        stopped_ports.retain(|port| !running_ports.contains(port));
        Ok(DemoReply { text, stopped_ports, running_port: running_ports.first().copied() })
    }

    fn sql_ports(&self) -> Vec<u16> {
        self.running().map(|node| node.sql_address().port).collect()
    }

    /// Returns the ids of the nodes that are named by their ids, zones or regions.
    fn select(&self, names: &[String]) -> Result<Vec<u16>, String> {
        let is_named = |node: &DemoNode, name: &String| {
            name.trim_start_matches('n').parse() == Ok(node.id)
                || node.config.locality.iter().any(|(_, value)| value == name)
        };
        if let Some(name) =
            names.iter().find(|name| !self.nodes.iter().any(|it| is_named(it, name)))
        {
            return Err(format!("{name:?} is no node, zone or region; \\demo ls lists them"));
        }
        let named = self.nodes.iter().filter(|node| names.iter().any(|name| is_named(node, name)));
        Ok(named.map(|node| node.id).collect())
    }

    fn list(&self) -> String {
        let row = |node: &DemoNode| {
            let mut cells = vec![format!("n{}", node.id)];
            cells.extend(node.config.locality.iter().map(|(_, value)| value.clone()));
            cells.push(if node.running.is_some() { "running" } else { "stopped" }.to_owned());
            cells.push(node.config.listen.to_string());
            let console = node.running.as_ref().map(|it| format!("http://{}", it.http_address()));
            cells.into_iter().chain([console.unwrap_or_default()]).map(Some).collect()
        };
        let columns = ["node", "region", "zone", "state", "sql", "console"].map(Column::text);
        render(Format::Table, columns.into(), self.nodes.iter().map(row).collect())
    }

    async fn stop(&mut self, ids: &[u16]) -> Result<String, String> {
        if self.nodes.iter().all(|node| node.running.is_none() || ids.contains(&node.id)) {
            return Err("the shell needs one running node; \\q ends the demo".to_owned());
        }
        // A cluster that has just started has only one copy of its ranges.
        if let Some(node) =
            self.running().last().filter(|_| self.running().count() == self.nodes.len())
        {
            drop(tokio::time::timeout(REPLICATION_TIMEOUT, node.settled()).await);
        }
        self.stop_now(ids).await?;
        Ok(ids.iter().map(|id| format!("n{id} is stopped\n")).collect())
    }

    async fn stop_now(&mut self, ids: &[u16]) -> Result<(), String> {
        let chosen = self.nodes.iter_mut().filter(|node| ids.contains(&node.id));
        let nodes: Vec<Node> = chosen.filter_map(|node| node.running.take()).collect();
        join_all(nodes.iter().map(Node::stop_now)).await;
        // Dropping a node closes its store, which blocks.
        tokio::task::spawn_blocking(|| drop(nodes)).await.map_err(|error| error.to_string())
    }

    async fn restart(&mut self, ids: &[u16]) -> Result<String, String> {
        let (mode, deadline) = (self.join_mode(ids)?, Instant::now() + RESTART_TIMEOUT);
        for node in self.nodes.iter_mut().filter(|it| ids.contains(&it.id) && it.running.is_none())
        {
            // The last tasks of a stopped node release its store a moment after the stop.
            while StoreDir::owner(&node.config.store).is_some() && Instant::now() < deadline {
                tokio::time::sleep(UNLOCK_POLL_INTERVAL).await;
            }
            let started = start(&NodeConfig { mode: mode.clone(), ..node.config.clone() });
            node.running = Some(started.map_err(|error| format!("n{}: {error}", node.id))?);
        }
        let (mut text, mut failed) = (String::new(), Vec::new());
        for node in self.nodes.iter().filter(|node| ids.contains(&node.id)) {
            let Some(running) = &node.running else { continue };
            let state = match tokio::time::timeout_at(deadline, running.serving()).await {
                Ok(Ok(_)) => "is running".to_owned(),
                Ok(Err(error)) => {
                    failed.push(node.id);
                    format!("did not start: {error}")
                }
                Err(_) => "has started, and waits for a quorum".to_owned(),
            };
            text.push_str(&format!("n{} {state}\n", node.id));
        }
        // A node that has failed must not be listed as running, and can be started again.
        self.stop_now(&failed).await?;
        if failed.is_empty() { Ok(text) } else { Err(text.trim_end().to_owned()) }
    }
}

fn configure(layout: &Layout, id: u16, mode: StartMode) -> Result<NodeConfig, Failure> {
    let region = usize::from(id - 1) * layout.regions.len() / usize::from(layout.nodes);
    let region = layout.regions.get(region).cloned().unwrap_or_default();
    // The nodes share one process. Their data is disposable, so a low limit does not stop a demo.
    let share_of_files = crdb_server::raise_open_files_limit() / u64::from(layout.nodes);
    let port = match layout.sql_port.unwrap_or(SQL_PORT) {
        0 => 0,
        first => first.checked_add(id - 1).ok_or_else(|| {
            Failure::new(format!("--sql-port={first} leaves no port for n{id}; choose a lower one"))
        })?,
    };
    Ok(NodeConfig {
        store: layout.dir.join(format!("node{id}")),
        listen: local(port),
        advertise: None,
        sql: None,
        advertise_sql: None,
        http: HttpAddress::Exact(local(0)),
        advertise_http: None,
        mode,
        locality: vec![("region".to_owned(), region), ("zone".to_owned(), format!("z{id}"))],
        locality_inferred: false,
        security: None,
        cache_bytes: 64 << 20,
        sql_memory_bytes: 128 << 20,
        sql_temp_bytes: 4 << 30,
        external_io_dir: None,
        open_files: share_of_files.max(crdb_server::OPEN_FILES_MIN),
        max_offset: Duration::from_millis(500),
        redirects: crdb_server::Redirects::default(),
        audit_log: crdb_server::AuditLog::default(),
        auto_finalize: true,
        site: None,
        expected_cluster_id: None,
        build_tag: version::build_tag(),
        limits: limits::from_env()?,
    })
}

/// Runs futures concurrently until all have completed.
async fn join_all(futures: impl Iterator<Item = impl Future<Output = ()>>) {
    let mut left: Vec<_> = futures.map(Box::pin).collect();
    std::future::poll_fn(|cx| {
        left.retain_mut(|future| future.as_mut().poll(cx).is_pending());
        if left.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    })
    .await;
}
