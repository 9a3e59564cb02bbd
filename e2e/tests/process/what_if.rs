//! `crdb node what-if` against the real failure of the same nodes, in random layouts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::{MovesRequest, RangeDetailsRequest};
use futures::future::try_join_all;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use crate::cli::run;
use crate::cluster::{Node, TestCluster, rows, until};

const NODES: usize = 6;
const TABLES: usize = 8;

/// Starts nodes in random zones, with tables of 1, 3 or 5 replicas. Returns each node's locality.
async fn start(rng: &mut StdRng) -> Result<(TestCluster, Vec<String>)> {
    let mut localities = Vec::new();
    let cluster = TestCluster::start_configured(NODES, |node| {
        // The first three nodes open a region each.
        let region = if localities.len() < 3 { localities.len() } else { rng.random_range(0..3) };
        let locality = format!("region=r{region},zone=z{}", rng.random_range(0..2));
        node.push_arg(format!("--locality={locality}"));
        localities.push(locality);
        Ok(())
    })
    .await?;
    let node = cluster.nodes.first().context("no node")?;
    for table in 0..TABLES {
        let replicas = [1, 3, 3, 5].choose(rng).context("no choice")?;
        for statement in [
            format!("CREATE TABLE IF NOT EXISTS t{table} (k INT PRIMARY KEY, v INT)"),
            format!("UPSERT INTO t{table} VALUES (1, 0), (2, 0)"),
            format!("ALTER TABLE t{table} CONFIGURE ZONE USING num_replicas = {replicas}"),
            format!("ALTER TABLE t{table} SPLIT AT VALUES (2)"),
        ] {
            node.execute_retrying(&statement).await?;
        }
    }
    Ok((cluster, localities))
}

/// Returns the generation of every range, which changes when it moves, and whether none is moving.
async fn generations(node: &Node) -> Result<(BTreeMap<u64, u64>, bool)> {
    let mut admin = node.admin().await?;
    let ranges = admin.range_details(RangeDetailsRequest::default()).await?.into_inner().ranges;
    let moves = admin.moves(MovesRequest {}).await?.into_inner().moves;
    let is_settled = ranges.iter().all(|it| it.problems.is_empty() && it.waits_for.is_empty())
        && moves.iter().all(|it| it.finished && it.age_millis > 3_000);
    Ok((ranges.iter().map(|it| (it.range_id, it.generation)).collect(), is_settled))
}

/// A table's ranges, and its fate by the voters that SQL lists for them.
struct Expectation {
    ranges: Vec<u64>,
    effect: Option<&'static str>,
}

async fn expectation(node: &Node, table: usize, failed: &BTreeSet<u32>) -> Result<Expectation> {
    let sql = format!("SELECT range_id, voting_replicas FROM [SHOW RANGES FROM TABLE t{table}]");
    let mut found = Expectation { ranges: Vec::new(), effect: None };
    for row in rows(&node.connect().await?, &sql).await? {
        let (range, voters) = row.split_once(' ').context("no voters")?;
        let voters = voters.trim_matches(['{', '}']).split(',').map(str::parse);
        let voters: BTreeSet<u32> = voters.collect::<Result<_, _>>()?;
        let (left, majority) = (voters.difference(failed).count(), voters.len() / 2 + 1);
        found.ranges.push(range.parse()?);
        if left < majority {
            found.effect = Some("loses quorum");
        } else if left == majority && left < voters.len() {
            found.effect.get_or_insert("loses spare");
        }
    }
    Ok(found)
}

/// Predicts the failure of the nodes at `positions`, kills them, and compares. Returns the number
/// of tables that it could compare, which leaves out those that moved meanwhile.
#[expect(clippy::print_stdout, reason = "the prediction is shown if the test fails")]
async fn compare(cluster: &mut TestCluster, positions: &[usize], by: &[String]) -> Result<usize> {
    let survivor = (1..=NODES).find(|at| !positions.contains(at)).context("no survivor")?;
    let mut failed = BTreeSet::new();
    for at in positions {
        failed.insert(cluster.node(*at)?.status().await?.answered_by);
    }
    let node = &*cluster.node(survivor)?;
    let settled = async || Ok(generations(node).await.ok().filter(|(_, is_settled)| *is_settled));
    let (before, _) = until("the ranges have settled", settled).await?;
    let mut arguments = ["node", "what-if", "--insecure"].map(str::to_owned).to_vec();
    arguments.push(format!("--host={}", node.address()));
    arguments.extend(if by.is_empty() {
        failed.iter().map(u32::to_string).collect()
    } else {
        by.to_vec()
    });
    let answer = run(Path::new("."), &arguments).await?;
    println!("{arguments:?}\n{}{}", answer.stderr, answer.stdout);
    ensure!(answer.code == Some(0), "{answer:?}");
    let expected = try_join_all((0..TABLES).map(|table| expectation(node, table, &failed))).await?;
    let clients = try_join_all((0..TABLES).map(|_| node.connect())).await?;
    try_join_all(clients.iter().map(|it| rows(it, "SET statement_timeout = '5s'"))).await?;
    positions.iter().try_for_each(|at| cluster.node(*at).map(Node::kill))?;

    let node = &*cluster.node(survivor)?;
    let is_noticed = async || {
        let details = node.admin().await?.range_details(RangeDetailsRequest::default()).await?;
        Ok(details
            .into_inner()
            .survey
            .is_some_and(|it| it.silent_nodes.len() == failed.len())
            .then_some(()))
    };
    until("the survey misses the killed nodes", is_noticed).await?;
    let (after, _) = generations(node).await?;
    let has_stayed = |range: &u64| before.get(range) == after.get(range);
    let is_cluster_up =
        !answer.stderr.contains("system ranges") && [1, 2, 3].iter().all(has_stayed);
    let tables = expected.iter().enumerate().filter(|(_, it)| it.ranges.iter().all(has_stayed));
    let checks = tables.zip(&clients).map(async |((table, expected), client)| {
        let name = format!("t{table}");
        let mut lines = answer.stdout.lines().map(|line| line.split('\t').collect::<Vec<_>>());
        let effect =
            lines.find(|cells| cells.get(2) == Some(&&*name)).and_then(|it| it.get(3).copied());
        ensure!(effect == expected.effect, "{name}: {effect:?}, not {:?}", expected.effect);
        if effect == Some("loses quorum") {
            let write = rows(client, &format!("UPDATE {name} SET v = v + 1")).await;
            ensure!(write.is_err(), "{name} was written without its quorum");
            // A surviving leaseholder serves reads until its lease expires.
            let query = format!("SELECT * FROM {name}");
            let fails = async || Ok(rows(client, &query).await.err());
            until(&format!("{name} cannot be read without its quorum"), fails).await?;
        } else if is_cluster_up {
            node.execute_retrying(&format!("UPDATE {name} SET v = v + 1")).await?;
        }
        Ok(())
    });
    Ok(try_join_all(checks).await?.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_prediction_agrees_with_killing_the_nodes() -> Result<()> {
    let mut rng = StdRng::seed_from_u64(crdb_testkit::seed());
    let (mut cluster, localities) = start(&mut rng).await?;
    let zone = localities.choose(&mut rng).context("no zone")?.clone();
    let region = format!("region=r{}", rng.random_range(0..3));
    let inside = |tiers: &str| {
        (1..).zip(&localities).filter(|(_, it)| it.starts_with(tiers)).map(|(at, _)| at).collect()
    };
    let some = rng.random_range(2..=3);
    let mut compared = 0;
    for (positions, by) in [
        (inside(&zone), vec![format!("--locality={zone}")]),
        (inside(&region), vec![format!("--locality={region}")]),
        ((1..=NODES).sample(&mut rng, some), Vec::new()),
    ] {
        compared += compare(&mut cluster, &positions, &by).await?;
        positions.iter().try_for_each(|at| cluster.node(*at)?.start())?;
        try_join_all(cluster.nodes.iter().map(Node::connect)).await?;
    }
    println!("{compared} of {} predictions were compared", 3 * TABLES);
    ensure!(compared > 0, "every table moved between a prediction and its failure");
    Ok(())
}
