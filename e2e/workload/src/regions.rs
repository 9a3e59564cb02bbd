//! Nine nodes in three regions, with a multi-region database.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use tokio_postgres::Client;

use crate::cluster::{Cluster, ClusterOptions};
use crate::process::Node;

/// The regions. The first is the primary one, and the last is the farthest from the others.
pub const REGIONS: [&str; 3] = ["east", "west", "europe"];
/// Each pair of regions, with its round-trip time in milliseconds.
pub const ROUND_TRIPS: [([usize; 2], u64); 3] = [([0, 1], 60), ([0, 2], 90), ([1, 2], 150)];
/// The name of the database.
pub const DATABASE: &str = "app";
const NODES_PER_REGION: usize = 3;

/// Returns the indexes of the nodes in a region.
#[must_use]
pub fn nodes_of(region: usize) -> Range<usize> {
    region * NODES_PER_REGION..(region + 1) * NODES_PER_REGION
}

/// A cluster with one node in each of three zones of each of the [`REGIONS`].
#[derive(Debug)]
pub struct RegionCluster(pub Cluster);

impl RegionCluster {
    /// Starts the nodes with `flags`, and creates the [`DATABASE`]. The links have no delays yet.
    pub async fn start(flags: &[String]) -> Result<Self> {
        let spares = REGIONS.len() * NODES_PER_REGION - 3;
        let options = ClusterOptions { spares, ..ClusterOptions::default() };
        let cluster = Cluster::start_configured(&options, |n, node, _| {
            let region = REGIONS.get(n / NODES_PER_REGION).context("too many nodes")?;
            node.push_arg(format!("--locality=region={region},zone=z{n}"));
            flags.iter().for_each(|it| node.push_arg(it.clone()));
            Ok(())
        });
        let this = Self(cluster.await?);
        let [primary, second, third] = REGIONS;
        let create = format!(
            "CREATE DATABASE IF NOT EXISTS {DATABASE} PRIMARY REGION {primary} \
             REGIONS {second}, {third}"
        );
        this.gateway(0)?.execute_retrying(&create).await?;
        Ok(this)
    }

    /// Gives the links their [`ROUND_TRIPS`].
    pub fn add_distances(&self) {
        self.scale_distances(1.0);
    }

    /// Gives the links `factor` times their [`ROUND_TRIPS`].
    pub fn scale_distances(&self, factor: f64) {
        for ([a, b], millis) in ROUND_TRIPS {
            let delay = Duration::from_millis(millis).mul_f64(factor / 2.0);
            for (from, to) in nodes_of(a).flat_map(|from| nodes_of(b).map(move |to| (from, to))) {
                self.0.links().set_distance(from, to, delay);
            }
        }
    }

    /// Returns the first node of a region.
    pub fn gateway(&self, region: usize) -> Result<&Node> {
        self.0.nodes().get(nodes_of(region).start).context("there is no such region")
    }

    /// Connects to the [`DATABASE`] through the first node of a region.
    pub async fn connect(&self, region: usize) -> Result<Client> {
        let client = self.gateway(region)?.connect().await?;
        client.batch_execute(&format!("USE {DATABASE}")).await?;
        Ok(client)
    }

    /// Cuts all links between a region and the others.
    pub fn isolate(&self, region: usize) {
        for inside in nodes_of(region) {
            for outside in (0..self.0.size()).filter(|it| !nodes_of(region).contains(it)) {
                self.0.links().cut(inside, outside);
                self.0.links().cut(outside, inside);
            }
        }
    }

    /// Waits until all replicas and leases are in place, and every survival goal is met.
    pub async fn wait_for_placement(&self) -> Result<()> {
        let is_placed = async || {
            for (query, expected) in [
                ("SELECT sum(ranges_to_go) FROM system.replication_stats", "0"),
                (
                    "SELECT count(*) FROM system.replication_constraint_stats WHERE violating_ranges > 0",
                    "0",
                ),
                ("SELECT max(problems::text) FROM crdb_internal.database_survival", "{}"),
            ] {
                let found = self.gateway(0)?.query_value(query).await?;
                ensure!(found == expected, "{query} returns {found}");
            }
            // The system ranges must outlive the region that is cut off.
            for region in REGIONS {
                let localities = vec![format!("region={region}")];
                let request = crdb_proto::admin::WhatIfRequest { nodes: Vec::new(), localities };
                let answer = self.gateway(0)?.admin().await?.what_if(request).await?.into_inner();
                ensure!(!answer.cluster_unavailable, "{}", answer.summary);
            }
            Ok(())
        };
        Ok(Timeout::Long.poll("the ranges are in place").until_async(is_placed).await?)
    }
}
