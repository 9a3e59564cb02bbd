//! `kubectl crdb regions`: the nodes of each region, and the databases placed there.

use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{Membership, Region};
use serde::Serialize;

use crate::cluster;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{ListFlags, note, print};

#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    region: &'a Region,
    nodes: usize,
    ready: usize,
    replicas: u64,
    leases: u64,
    databases: Vec<&'a str>,
}

/// Runs `regions`.
pub(crate) async fn run(global: &GlobalFlags, listing: &ListFlags) -> Result<ExitCode, Failure> {
    let cluster = cluster::find(global, None).await?.cluster;
    if let Some(sites) = &cluster.spec.multi_cluster {
        note(&format!(
            "only the nodes of site {} are counted; see 'kubectl crdb sites'",
            sites.site
        ));
    }
    print(&text(&cluster, listing)?)
}

fn text(cluster: &CrdbCluster, listing: &ListFlags) -> Result<String, Failure> {
    let regions = cluster.spec.topology.iter().flat_map(|topology| &topology.regions);
    let rows: Vec<Row<'_>> = regions.map(|region| row(cluster, region)).collect();
    let header = ["REGION", "ZONES", "READY", "REPLICAS", "LEASES", "DATABASES"];
    listing.render(&rows, &header, |row| {
        vec![
            row.region.name.clone(),
            row.region.zones.join(","),
            format!("{}/{}", row.ready, row.nodes),
            row.replicas.to_string(),
            row.leases.to_string(),
            row.databases.join(","),
        ]
    })
}

fn row<'a>(cluster: &'a CrdbCluster, region: &'a Region) -> Row<'a> {
    let nodes = cluster.status.iter().flat_map(|status| &status.node_rows).filter(|node| {
        node.region.as_ref() == Some(&region.name)
            && node.membership != Some(Membership::Decommissioned)
    });
    let databases = cluster.spec.databases.iter().filter(|database| {
        let of_partitions = database.partitions.iter().flat_map(|partition| &partition.regions);
        database.regions.iter().chain(of_partitions).any(|name| *name == region.name)
    });
    Row {
        region,
        nodes: nodes.clone().count(),
        ready: nodes.clone().filter(|node| node.ready).count(),
        replicas: nodes.clone().map(|node| node.ranges).sum(),
        leases: nodes.map(|node| node.leases).sum(),
        databases: databases.map(|database| database.name.as_str()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::cluster::tests::from_yaml;

    #[test]
    fn nodes_that_left_do_not_count() {
        let mut cluster = from_yaml(include_str!("../../../deploy/samples/regions.yaml"));
        let node = "name: n, pod: p, pool: a, region: eu-west, liveness: Live, ranges: 4";
        let status = format!(
            "nodeRows: [{{{node}, ready: true, leases: 2}}, {{{node}, ready: false}},
                        {{{node}, ready: false, membership: Decommissioned}}]"
        );
        cluster.status = serde_yaml::from_str(&status).unwrap();
        expect![[r#"
            REGION   ZONES                  READY  REPLICAS  LEASES  DATABASES
            us-east  us-east-1a,us-east-1b  0/0    0         0       shop
            eu-west  eu-west-1a             1/2    8         2       shop
        "#]]
        .assert_eq(&text(&cluster, &ListFlags::default()).unwrap());
    }
}
