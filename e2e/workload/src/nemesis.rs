//! The nemesis: injects faults and disruptive reconfigurations into a cluster while clients run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::ValueEnum as _;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep, timeout};
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::cluster::{Cluster, LOGIN};
use crate::gray::GrayFault;
use crate::history::{EventClock, Fault};
use crate::progress::RunProgress;
use crate::workload::Table;

mod members;
mod snapshots;
mod upgrade;

/// The name of the nemesis that upgrades the cluster. It is no kind of fault, as it runs only once.
pub const UPGRADE: &str = "upgrade";
/// The largest clock offset. It keeps any two clocks within 80 % of the default maximum of 500 ms.
const MAX_SKEW_NS: i64 = 170_000_000;
/// The delay of a slow link in milliseconds, which is shorter than a lease.
const SLOW_MS: std::ops::Range<u64> = 100..400;
/// The pause between attempts to inject a first fault after the run's time is over.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The timeout for a statement of the nemesis.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// `kill -9` and restart of one node, or of all.
    Kill,
    /// SIGSTOP and SIGCONT of one node.
    Pause,
    /// A node is isolated in both directions or in one, or a single link is cut.
    Partition,
    /// Latency is added to a node's incoming links, and sometimes to its outgoing ones.
    Slow,
    /// Clocks are offset from each other, within the maximum offset.
    Skew,
    /// One clock jumps back and forth.
    Strobe,
    /// Ranges are split at random keys, and some are unsplit.
    Splits,
    /// Leases are moved to random nodes.
    Leases,
    /// A replica is relocated, or a node is partly or fully decommissioned and then recommissioned.
    Members,
    /// A node restarts and needs a throttled snapshot, while another is killed.
    Snapshots,
    /// A node has this gray failure, or a random one.
    Gray(Option<GrayFault>),
}

impl FaultKind {
    /// All kinds, with the gray failures as one.
    pub const ALL: [FaultKind; 11] = [
        FaultKind::Kill,
        FaultKind::Pause,
        FaultKind::Partition,
        FaultKind::Slow,
        FaultKind::Skew,
        FaultKind::Strobe,
        FaultKind::Splits,
        FaultKind::Leases,
        FaultKind::Members,
        FaultKind::Snapshots,
        FaultKind::Gray(None),
    ];

    /// All kinds, and each gray failure by itself.
    fn named() -> impl Iterator<Item = FaultKind> {
        let gray = GrayFault::value_variants().iter().map(|it| FaultKind::Gray(Some(*it)));
        FaultKind::ALL.into_iter().chain(gray)
    }

    fn needs_clocks(self) -> bool {
        matches!(self, FaultKind::Skew | FaultKind::Strobe)
    }

    /// The name on command lines and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            FaultKind::Kill => "kill",
            FaultKind::Pause => "pause",
            FaultKind::Partition => "partition",
            FaultKind::Slow => "slow",
            FaultKind::Skew => "skew",
            FaultKind::Strobe => "strobe",
            FaultKind::Splits => "splits",
            FaultKind::Leases => "leases",
            FaultKind::Members => "members",
            FaultKind::Snapshots => "snapshots",
            FaultKind::Gray(fault) => fault.map_or("gray", GrayFault::name),
        }
    }
}

/// The kinds of faults in a run: `none`, one kind, a combination such as `leases+skew`, or `mix`
/// for all that the cluster supports; or [`UPGRADE`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Faults {
    name: String,
    kinds: Vec<FaultKind>,
}

impl Faults {
    /// The names that `all` stands for: `none`, each single kind, and `mix`.
    #[must_use]
    pub fn names() -> Vec<String> {
        let single = FaultKind::named().map(FaultKind::name);
        ["none"].into_iter().chain(single).chain(["mix"]).map(str::to_owned).collect()
    }

    /// Whether no faults are injected.
    #[must_use]
    pub fn is_none(&self) -> bool {
        self.kinds.is_empty() && !self.is_upgrade()
    }

    /// Whether the nodes are upgraded, rolled back, upgraded again and finalized.
    #[must_use]
    pub fn is_upgrade(&self) -> bool {
        self.name == UPGRADE
    }

    /// Whether all kinds are instantaneous, so that a run can have many of them.
    #[must_use]
    pub fn is_instantaneous(&self) -> bool {
        let brief = |kind: &FaultKind| matches!(kind, FaultKind::Splits | FaultKind::Leases);
        self.kinds.iter().all(brief)
    }

    /// Whether the cluster needs one node more than a range has replicas.
    #[must_use]
    pub fn needs_spare_node(&self) -> bool {
        self.kinds.contains(&FaultKind::Members)
    }

    /// Whether the nodes need disks that can be delayed.
    #[must_use]
    pub fn needs_disks(&self) -> bool {
        self.kinds.iter().any(|kind| match kind {
            FaultKind::Gray(fault) => fault.is_none_or(GrayFault::needs_disks),
            _ => false,
        })
    }

    /// Whether the nodes need adjustable clocks.
    #[must_use]
    pub fn needs_clocks(&self) -> bool {
        self.name != "mix" && self.kinds.iter().any(|kind| kind.needs_clocks())
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.name)
    }
}

impl FromStr for Faults {
    type Err = anyhow::Error;

    fn from_str(name: &str) -> Result<Self> {
        let kinds = match name {
            "none" | UPGRADE => Vec::new(),
            "mix" => FaultKind::ALL.to_vec(),
            names => {
                let kind = |name: &str| FaultKind::named().find(|k| k.name() == name);
                let kinds: Option<Vec<FaultKind>> = names.split('+').map(kind).collect();
                kinds.with_context(|| {
                    format!("there is no nemesis {name}: there are {}", Faults::names().join(", "))
                })?
            }
        };
        Ok(Faults { name: name.to_owned(), kinds })
    }
}

/// The durations of faults and of the pauses between them, in milliseconds.
#[derive(Clone, Debug)]
pub struct FaultTiming {
    /// The pause between two faults.
    pub pause: std::ops::Range<u64>,
    /// The duration of a fault.
    pub hold: std::ops::Range<u64>,
}

impl FaultTiming {
    /// The timing for runs of seconds.
    #[must_use]
    pub fn short() -> FaultTiming {
        FaultTiming { pause: 200..600, hold: 300..1500 }
    }

    /// The timing for runs of minutes, in which some faults outlast a lease.
    #[must_use]
    pub fn long() -> FaultTiming {
        FaultTiming { pause: 1000..4000, hold: 1000..9000 }
    }
}

/// The record of the faults in a run.
#[derive(Debug, Default)]
pub struct FaultLog {
    /// Each injection and healing, for the history.
    pub log: Vec<Fault>,
    /// The first and last event number of each fault.
    pub spans: Vec<(u64, u64)>,
    /// The number of faults of each kind that took effect.
    pub done: BTreeMap<String, u64>,
    /// The first error for each kind of fault that could not be injected.
    pub refused: BTreeMap<String, String>,
}

/// The fault injector for one run.
#[derive(Debug)]
pub struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    clock: &'a EventClock,
    tables: Vec<Table>,
    rng: StdRng,
    timing: FaultTiming,
    fault_log: FaultLog,
    /// The table and key of each split so far.
    splits: Vec<(String, i64)>,
    /// The ids of nodes that were decommissioned and not yet recommissioned.
    decommissioned: BTreeSet<usize>,
}

impl<'a> Nemesis<'a> {
    /// Creates a nemesis for `cluster`.
    pub fn new(
        cluster: &'a mut Cluster,
        clock: &'a EventClock,
        tables: Vec<Table>,
        rng: StdRng,
        timing: FaultTiming,
    ) -> Self {
        let (fault_log, splits) = (FaultLog::default(), Vec::new());
        let decommissioned = BTreeSet::new();
        Nemesis { cluster, clock, tables, rng, timing, fault_log, splits, decommissioned }
    }

    /// Injects faults until the time is over and at least one took effect, or until the clients
    /// have ended. Then heals everything.
    ///
    /// # Errors
    ///
    /// A process cannot be started, stopped or signalled, or a node cannot be recommissioned.
    pub async fn run(mut self, faults: &Faults, progress: &RunProgress) -> Result<FaultLog> {
        if faults.is_upgrade() {
            let upgraded = self.upgrade().await;
            // The clients must also stop after a failure.
            progress.has_injected.store(true, Ordering::Release);
            return upgraded.map(|()| self.fault_log);
        }
        let mut kinds = faults.kinds.clone();
        ensure!(
            !faults.needs_clocks() || self.cluster.has_clocks(),
            "the nodes have no test clocks"
        );
        kinds.retain(|kind| !kind.needs_clocks() || self.cluster.has_clocks());
        let deadline = progress.deadline;
        while !kinds.is_empty() && !progress.should_stop_faults() {
            self.wait(self.timing.pause.clone(), deadline).await;
            let place = self.rng.random_range(0..kinds.len());
            let Some(kind) = kinds.get(place).copied() else { break };
            let from = self.clock.stamp().0;
            match self.inject(kind, deadline).await {
                Ok(()) => {
                    *self.fault_log.done.entry(kind.name().to_owned()).or_default() += 1;
                    progress.has_injected.store(true, Ordering::Release);
                }
                Err(error) => {
                    let reason = format!("{error:#}");
                    self.fault_log.refused.entry(kind.name().to_owned()).or_insert(reason);
                }
            }
            self.fault_log.spans.push((from, self.clock.stamp().0));
        }
        self.heal_all()?;
        self.recommission_all().await?;
        Ok(self.fault_log)
    }

    async fn inject(&mut self, kind: FaultKind, deadline: Instant) -> Result<()> {
        match kind {
            FaultKind::Kill => self.kill(deadline).await,
            FaultKind::Pause => self.pause(deadline).await,
            FaultKind::Partition => self.partition(deadline).await,
            FaultKind::Slow => self.slow_links(deadline).await,
            FaultKind::Skew => self.skew(deadline).await,
            FaultKind::Strobe => self.strobe(deadline).await,
            FaultKind::Splits => self.split().await,
            FaultKind::Leases => self.move_lease().await,
            FaultKind::Members if self.rng.random_bool(0.5) => self.move_replica().await,
            FaultKind::Members => self.decommission(deadline).await,
            FaultKind::Snapshots => self.throttle_snapshot(deadline).await,
            FaultKind::Gray(fault) => self.gray_failure(fault, deadline).await,
        }
    }

    fn log_fault(&mut self, text: String) {
        let (number, time) = self.clock.stamp();
        self.fault_log.log.push(Fault { number, time, text });
    }

    fn random_node(&mut self) -> usize {
        self.rng.random_range(0..self.cluster.size())
    }

    /// Returns a sleep for a random number of milliseconds, which the deadline cuts short.
    fn wait(&mut self, span: std::ops::Range<u64>, deadline: Instant) -> Sleep {
        let time = Duration::from_millis(self.rng.random_range(span));
        let latest = deadline.max(Instant::now() + RETRY_PAUSE);
        tokio::time::sleep_until((Instant::now() + time).min(latest))
    }

    async fn hold_fault(&mut self, deadline: Instant) {
        self.wait(self.timing.hold.clone(), deadline).await;
    }

    async fn kill(&mut self, deadline: Instant) -> Result<()> {
        let one = self.random_node();
        let victims: Vec<usize> =
            if self.rng.random_bool(0.2) { (0..self.cluster.size()).collect() } else { vec![one] };
        self.log_fault(format!("kill {victims:?}"));
        for victim in &victims {
            self.cluster.kill(*victim)?;
        }
        self.hold_fault(deadline).await;
        for victim in &victims {
            self.cluster.start_node(*victim)?;
        }
        self.log_fault(format!("start {victims:?}"));
        Ok(())
    }

    async fn pause(&mut self, deadline: Instant) -> Result<()> {
        let victim = self.random_node();
        self.log_fault(format!("pause {victim}"));
        self.cluster.pause(victim)?;
        self.hold_fault(deadline).await;
        self.cluster.resume(victim)?;
        self.log_fault(format!("resume {victim}"));
        Ok(())
    }

    async fn partition(&mut self, deadline: Instant) -> Result<()> {
        let (size, one) = (self.cluster.size(), self.random_node());
        let other = (one + self.rng.random_range(1..size)) % size;
        let others: Vec<usize> = (0..size).filter(|n| *n != one).collect();
        let (what, cuts): (&str, Vec<(usize, usize)>) = match self.rng.random_range(0..4) {
            0 => {
                let both = others.iter().flat_map(|n| [(one, *n), (*n, one)]);
                ("isolate", both.collect())
            }
            1 => ("cut outbound of", others.iter().map(|n| (one, *n)).collect()),
            2 => ("cut inbound of", others.iter().map(|n| (*n, one)).collect()),
            _ => ("cut", vec![(one, other), (other, one)]),
        };
        self.log_fault(format!("{what} {one}: {cuts:?}"));
        for (from, to) in cuts {
            self.cluster.links().cut(from, to);
        }
        self.hold_fault(deadline).await;
        self.cluster.links().heal();
        self.log_fault("heal".to_owned());
        Ok(())
    }

    async fn slow_links(&mut self, deadline: Instant) -> Result<()> {
        let (victim, size) = (self.random_node(), self.cluster.size());
        let (delay, both) = (self.rng.random_range(SLOW_MS), self.rng.random_bool(0.3));
        let ways = if both { "to and from" } else { "to" };
        self.log_fault(format!("slow {ways} {victim}: {delay} ms"));
        let delay = Duration::from_millis(delay);
        for other in (0..size).filter(|n| *n != victim) {
            self.cluster.links().delay(other, victim, delay);
            if both {
                self.cluster.links().delay(victim, other, delay);
            }
        }
        self.hold_fault(deadline).await;
        self.cluster.links().heal();
        self.log_fault("heal".to_owned());
        Ok(())
    }

    async fn gray_failure(&mut self, fault: Option<GrayFault>, deadline: Instant) -> Result<()> {
        let fault = fault.or_else(|| GrayFault::value_variants().choose(&mut self.rng).copied());
        let (fault, victim) = (fault.context("no gray failures")?, self.random_node());
        self.log_fault(format!("{} of {victim}", fault.name()));
        // Longer than other faults, because it takes five seconds to call a node slow.
        let hold = self.wait(self.timing.hold.start * 2..self.timing.hold.end * 2, deadline);
        fault.during(self.cluster, victim, hold).await?;
        self.log_fault("heal".to_owned());
        Ok(())
    }

    async fn skew(&mut self, deadline: Instant) -> Result<()> {
        for n in 0..self.cluster.size() {
            // Favour the extremes, where the maximum offset matters.
            let offset = match self.rng.random_range(0..4) {
                0 => -MAX_SKEW_NS,
                1 => MAX_SKEW_NS,
                _ => self.rng.random_range(-MAX_SKEW_NS..=MAX_SKEW_NS),
            };
            self.cluster.set_clock(n, offset)?;
            self.log_fault(format!("clock of {n} off by {} us", offset / 1000));
        }
        // The offsets stay in place during the next fault.
        self.hold_fault(deadline).await;
        Ok(())
    }

    async fn strobe(&mut self, deadline: Instant) -> Result<()> {
        let (victim, offset) = (self.random_node(), self.rng.random_range(0..=MAX_SKEW_NS));
        let (offset, step) = (offset * 2 - MAX_SKEW_NS, self.rng.random_range(2..60));
        self.log_fault(format!("strobe {victim} by {} us every {step} ms", offset / 1000));
        let hold = Duration::from_millis(self.rng.random_range(self.timing.hold.clone()));
        let end = (Instant::now() + hold).min(deadline);
        while Instant::now() < end {
            for offset in [offset, 0] {
                self.cluster.set_clock(victim, offset)?;
                tokio::time::sleep(Duration::from_millis(step)).await;
            }
        }
        self.log_fault("strobe ends".to_owned());
        Ok(())
    }

    async fn split(&mut self) -> Result<()> {
        let undo = self.rng.random_bool(0.25) && !self.splits.is_empty();
        let (verb, table, key) = if undo {
            let place = self.rng.random_range(0..self.splits.len());
            let (table, key) = self.splits.swap_remove(place);
            ("UNSPLIT", table, key)
        } else {
            let place = self.rng.random_range(0..self.tables.len());
            let table = self.tables.get(place).context("no tables")?.clone();
            ("SPLIT", table.name, self.rng.random_range(table.keys))
        };
        let sql = format!("ALTER TABLE {table} {verb} AT VALUES ({key})");
        self.log_fault(sql.clone());
        self.statement(&sql).await?;
        if !undo {
            self.splits.push((table, key));
        }
        Ok(())
    }

    async fn move_lease(&mut self) -> Result<()> {
        let place = self.rng.random_range(0..self.tables.len());
        let table = self.tables.get(place).context("no tables")?.name.clone();
        let ranges = timeout(STATEMENT_TIMEOUT, ranges_of(self.random_port(), &table)).await??;
        let place = self.rng.random_range(0..ranges.len());
        let (range, holder) = ranges.get(place).cloned().context("no ranges")?;
        // Choose a node other than the current leaseholder.
        let size = self.cluster.size();
        let from = holder.unwrap_or_else(|| self.random_node() + 1);
        let target = (from - 1 + self.rng.random_range(1..size.max(2))) % size + 1;
        self.log_fault(format!("lease of r{range} from n{from} to n{target}"));
        timeout(STATEMENT_TIMEOUT, relocate(self.random_port(), &range, target)).await?
    }

    /// Runs a statement at a random node.
    async fn statement(&mut self, sql: &str) -> Result<Vec<BTreeMap<String, String>>> {
        let query = query(self.random_port(), sql);
        timeout(STATEMENT_TIMEOUT, query)
            .await
            .map_err(|_| anyhow!("no answer in {STATEMENT_TIMEOUT:?}"))?
    }

    fn random_port(&mut self) -> u16 {
        let node = self.random_node();
        self.cluster.nodes().get(node).map(|node| node.port).unwrap_or_default()
    }

    fn heal_all(&mut self) -> Result<()> {
        self.cluster.links().heal();
        for n in 0..self.cluster.size() {
            self.cluster.set_clock(n, 0)?;
            if self.cluster.nodes().get(n).is_some_and(|node| node.pid().is_ok()) {
                self.cluster.resume(n)?;
            } else {
                self.cluster.start_node(n)?;
            }
        }
        self.log_fault("all healed".to_owned());
        Ok(())
    }
}

/// Returns the ranges of a table in key order, each with its leaseholder if that is known.
pub async fn ranges_of(port: u16, table: &str) -> Result<Vec<(String, Option<usize>)>> {
    let ranges = query(port, &format!("SHOW RANGES FROM TABLE {table} WITH DETAILS")).await?;
    let range = |row: &BTreeMap<String, String>| {
        let holder = row.get("lease_holder").and_then(|node| node.parse().ok());
        Some((row.get("range_id")?.clone(), holder))
    };
    let ranges: Vec<_> = ranges.iter().filter_map(range).collect();
    ensure!(!ranges.is_empty(), "SHOW RANGES shows no range_id");
    Ok(ranges)
}

/// Moves the lease of a range to a node.
///
/// # Errors
///
/// The lease did not move.
pub async fn relocate(port: u16, range: &str, node: usize) -> Result<()> {
    let moved = query(port, &format!("ALTER RANGE {range} RELOCATE LEASE TO {node}")).await?;
    let result = moved.first().and_then(|row| row.get("result")).map(String::as_str);
    ensure!(result == Some("ok"), "the lease of r{range}: {}", result.unwrap_or("no result"));
    Ok(())
}

/// Runs a simple query on a new connection, and returns each row as a map by column name.
async fn query(port: u16, sql: &str) -> Result<Vec<BTreeMap<String, String>>> {
    let target = format!("host=127.0.0.1 port={port} {LOGIN} application_name=nemesis");
    let (client, connection) = tokio_postgres::connect(&target, NoTls).await?;
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { drop(connection.await) });
    let mut rows = Vec::new();
    let answer = client.simple_query(sql).await.map_err(|error| match error.as_db_error() {
        Some(error) => anyhow!("{}: {}", error.code().code(), error.message()),
        None => anyhow!(error),
    })?;
    for message in answer {
        if let SimpleQueryMessage::Row(row) = message {
            let columns = row.columns().iter().enumerate();
            let cell = |(n, column): (usize, &tokio_postgres::SimpleColumn)| {
                Some((column.name().to_owned(), row.get(n)?.to_owned()))
            };
            rows.push(columns.filter_map(cell).collect());
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        for name in Faults::names() {
            assert_eq!(name.parse::<Faults>().unwrap().to_string(), name);
        }
        let two: Faults = "leases+skew".parse().unwrap();
        assert_eq!(two.kinds, [FaultKind::Leases, FaultKind::Skew]);
        assert!(two.needs_clocks() && !two.is_instantaneous());
        assert!("splits+leases".parse::<Faults>().unwrap().is_instantaneous());
        assert!("leases+flood".parse::<Faults>().is_err());
    }
}
