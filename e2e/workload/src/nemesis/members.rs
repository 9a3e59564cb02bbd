//! Membership faults: replica relocation, decommissioning and recommissioning.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::Membership;
use crdb_testkit::Timeout;
use rand::RngExt as _;
use tokio::time::{Instant, timeout};

use super::{Nemesis, STATEMENT_TIMEOUT, query};

/// The timeout for replicas to move off a node. The node is recommissioned afterwards in any case.
const MOVE_TIMEOUT: Duration = Duration::from_secs(20);

impl Nemesis<'_> {
    /// Moves one replica of a range to a node that has none.
    pub(super) async fn move_replica(&mut self) -> Result<()> {
        let place = self.rng.random_range(0..self.tables.len());
        let table = self.tables.get(place).context("no tables")?.name.clone();
        let sql = format!("SELECT range_id, replicas FROM [SHOW RANGES FROM TABLE {table}]");
        let ranges = self.statement(&sql).await?;
        let place = self.rng.random_range(0..ranges.len().max(1));
        let row = ranges.get(place).context("no ranges")?;
        let range = row.get("range_id").context("no range_id")?;
        let replicas = row.get("replicas").context("no replicas")?.trim_matches(['{', '}']);
        let there: Vec<usize> = replicas.split(',').filter_map(|node| node.parse().ok()).collect();
        let free: Vec<usize> = (1..=self.cluster.size()).filter(|n| !there.contains(n)).collect();
        let [from, to] = [&there, &free].map(|nodes| {
            let place = self.rng.random_range(0..nodes.len().max(1));
            nodes.get(place).copied()
        });
        let (from, to) = (from.context("no replica")?, to.context("no node is free")?);
        let sql = format!("ALTER RANGE {range} RELOCATE VOTERS FROM {from} TO {to}");
        self.log_fault(sql.clone());
        let moved =
            timeout(MOVE_TIMEOUT, query(self.random_port(), &sql)).await.context("timed out")??;
        let result = moved.first().and_then(|row| row.get("result")).map(String::as_str);
        ensure!(result == Some("ok"), "a replica of r{range}: {}", result.unwrap_or("no result"));
        Ok(())
    }

    /// Decommissions a node and recommissions it, either after completion or half-way, sometimes
    /// with a kill in between.
    pub(super) async fn decommission(&mut self, deadline: Instant) -> Result<()> {
        let (id, gateway) = (self.random_node() + 1, self.random_node());
        let whole = self.rng.random_bool(0.5);
        let wait = if whole { "--wait=all" } else { "--wait=none" };
        self.log_fault(format!("decommission n{id} {wait} at {gateway}"));
        self.decommissioned.insert(id);
        let command = ["node", "decommission", &id.to_string(), wait];
        let left = self.cluster.command(gateway, &command, MOVE_TIMEOUT).await;
        // A fully decommissioned node cannot restart, so kill only during a partial decommission.
        // Even `--wait=none` completes one if the replicas have moved before its first check.
        let kills = !whole && left.is_ok() && self.rng.random_bool(0.5);
        if kills && self.is_decommissioning(id, gateway).await {
            self.kill_one(deadline).await?;
        } else {
            self.hold_fault(deadline).await;
        }
        self.recommission_all().await?;
        left
    }

    /// Whether `gateway` reports that the decommission of node `id` is unfinished.
    async fn is_decommissioning(&self, id: usize, gateway: usize) -> bool {
        let Some(gateway) = self.cluster.nodes().get(gateway) else { return false };
        let nodes = gateway.status().await.map(|status| status.nodes).unwrap_or_default();
        nodes.iter().any(|node| {
            node.membership() == Membership::Decommissioning
                && node.descriptor.as_ref().is_some_and(|it| it.node_id as usize == id)
        })
    }

    async fn kill_one(&mut self, deadline: Instant) -> Result<()> {
        let victim = self.random_node();
        self.log_fault(format!("kill {victim}"));
        self.cluster.kill(victim)?;
        self.hold_fault(deadline).await;
        self.cluster.start_node(victim)?;
        self.log_fault(format!("start {victim}"));
        Ok(())
    }

    /// Recommissions every node whose decommission was attempted, whatever the outcome.
    pub(super) async fn recommission_all(&mut self) -> Result<()> {
        let poll = Timeout::Short.poll("all nodes are recommissioned");
        while let Some(id) = self.decommissioned.first().copied() {
            let gateway = self.random_node();
            let command = ["node", "recommission", &id.to_string()];
            match self.cluster.command(gateway, &command, STATEMENT_TIMEOUT).await {
                Ok(()) => self.log_fault(format!("recommission n{id} at {gateway}")),
                // The decommission was refused, or the response to an earlier attempt was lost.
                Err(error) if format!("{error:#}").contains("found to be active") => {}
                Err(error) => {
                    poll.retry(error).await?;
                    continue;
                }
            }
            self.decommissioned.remove(&id);
        }
        Ok(())
    }
}
