//! A rolling upgrade, its rollback, a second upgrade, and the finalization.

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::{ClusterStatusResponse, Liveness};
use crdb_testkit::Timeout;

use super::{Nemesis, UPGRADE};
use crate::process::Node;
use crate::release::Release;

const HOLD: &str = "CLUSTER SETTING cluster.preserve_downgrade_option";
const SHOW_VERSION: &str = "SHOW CLUSTER SETTING version";

/// Whether every node is live and has reported since its start, and no range lacks a replica.
fn is_healthy(status: &ClusterStatusResponse) -> bool {
    let ranges = status.ranges.unwrap_or_default();
    ranges.under_replicated + ranges.unavailable == 0
        && status.nodes.iter().all(|node| {
            let started = node.descriptor.as_ref().map_or(u64::MAX, |it| it.started_at_nanos);
            node.liveness() == Liveness::Live && !node.draining && node.updated_at_nanos > started
        })
}

impl Nemesis<'_> {
    pub(super) async fn upgrade(&mut self) -> Result<()> {
        let (old, from) = (self.cluster.first_release().clone(), self.clock.stamp().0);
        let before = self.first()?.query_value(SHOW_VERSION).await?;
        self.restart(0, &Release::Current).await?;
        self.first()?.execute_retrying(&format!("SET {HOLD} = '{before}'")).await?;
        let newest = "SELECT crdb_internal.node_executable_version()";
        let newest = self.first()?.query_value(newest).await?;
        ensure!(newest != before, "the cluster is already at version {newest}");
        let size = self.cluster.size();
        let rounds = [(1, &Release::Current), (0, &old), (0, &Release::Current)];
        for (first, release) in rounds {
            for n in first..size {
                self.restart(n, release).await?;
            }
            let now = self.first()?.query_value(SHOW_VERSION).await?;
            ensure!(now == before, "the version rose to {now} although it was held at {before}");
        }
        self.log_fault("finalize".to_owned());
        self.first()?.execute_retrying(&format!("RESET {HOLD}")).await?;
        let finalize = ["node", "finalize-upgrade"];
        self.cluster.command(0, &finalize, Timeout::Medium.duration()).await?;
        for node in self.cluster.nodes() {
            let now = node.status().await?.active_version;
            ensure!(now == newest, "{} is at version {now}, not {newest}", node.address());
        }
        self.let_clients_run().await;
        self.fault_log.spans.push((from, self.clock.stamp().0));
        Ok(())
    }

    fn first(&self) -> Result<&Node> {
        self.cluster.nodes().first().context("there are no nodes")
    }

    async fn restart(&mut self, n: usize, release: &Release) -> Result<()> {
        self.log_fault(format!("restart {n} as {release:?}"));
        self.cluster.restart_as(n, release).await?;
        for node in self.cluster.nodes() {
            let healthy = async || {
                let status = node.status().await?;
                ensure!(is_healthy(&status), "{status:?}");
                Ok(())
            };
            Timeout::Medium.poll("the cluster is healthy again").until_async(healthy).await?;
        }
        *self.fault_log.done.entry(UPGRADE.to_owned()).or_default() += 1;
        self.let_clients_run().await;
        Ok(())
    }

    async fn let_clients_run(&mut self) {
        let latest = tokio::time::Instant::now() + Timeout::Short.duration();
        self.wait(self.timing.pause.clone(), latest).await;
    }
}
