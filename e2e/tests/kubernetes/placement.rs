//! Replica placement and data residency, with six nodes in three regions.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions::{self, CONSTRAINTS_SATISFIED};
use crdb_api::names::HTTP_PORT;
use crdb_api::v1alpha1::{CrdbClusterStatus, Membership, NodeRow, ZoneState};
use serde_json::{Value, json};

use crate::fixture::{
    InNamespace as _, Namespace, ProgressTimeout as _, apply, dev_cluster, eventually,
    is_replicated, kubectl, note, plugin, refusal, settled, step, until, with_diagnostics,
};
use crate::schedule::Access;
use crate::sql::{Address, Writer};
use crate::{installation, zones};

const NAMESPACE: &str = "e2e-placement";
const EU_PARTITION: &str = "PARTITION eu OF TABLE defaultdb.public.users";

/// Applies the cluster with the given replica counts for r1-a, r1-b and r1-c (Europe).
fn declare([a, b, c]: [u32; 3]) -> Result<()> {
    let manifest = dev_cluster(json!({
        "topology": {"regions": [
            {"name": "us-east", "zones": ["r1-a"]},
            {"name": "us-west", "zones": ["r1-b"]},
            {"name": "eu", "zones": ["r1-c"]},
        ]},
        "pools": [
            {"name": "east", "region": "us-east", "zone": "r1-a", "nodes": 2},
            {"name": "west", "region": "us-west", "zone": "r1-b", "nodes": 1},
            {"name": "eu", "region": "eu", "zone": "r1-c", "nodes": 3},
        ],
        "nodeLoss": {"graceSeconds": 30},
        "replication": {
            "zoneReplicas": {"r1-a": a, "r1-b": b, "r1-c": c},
            // The partitions would inherit five replicas, and each has only three nodes.
            "zoneConfigs": [{"target": "TABLE defaultdb.users", "numReplicas": 3, "constraints": []}],
        },
        "databases": [{"name": "defaultdb", "partitions": [
            {"table": "users", "name": "eu", "regions": ["eu"]},
            {"table": "users", "name": "us", "regions": ["us-east", "us-west"]},
        ]}],
    }))?;
    apply(NAMESPACE, &manifest)?.run()
}

/// Waits until every declared zone configuration is applied and all ranges conform.
fn conforming() -> Result<CrdbClusterStatus> {
    settled(NAMESPACE, "prod")?;
    until(NAMESPACE, "prod", "conforming", |status| {
        let mut zones = status.zone_configs.iter();
        zones.all(|zone| zone.state >= ZoneState::Applied && zone.ranges_to_go == Some(0))
            && conditions::is_true(&status.conditions, CONSTRAINTS_SATISFIED)
            && is_replicated(status)
    })
}

fn members(status: &CrdbClusterStatus) -> impl Iterator<Item = &NodeRow> {
    status.node_rows.iter().filter(|row| row.membership == Some(Membership::Active))
}

fn european_nodes() -> Result<Vec<NodeRow>> {
    Ok(members(&conforming()?).filter(|row| row.pool == "eu").cloned().collect())
}

/// Checks the number of replicas per zone of a range, given in the syntax of SHOW.
fn has_replicas(sql: &Address, range: &str, expected: [usize; 3]) -> Result<()> {
    let localities = sql.retry(&format!("SELECT replica_localities FROM [SHOW {range}]"))?;
    let found = ["r1-a", "r1-b", "r1-c"].map(|zone| localities.concat().matches(zone).count());
    ensure!(found == expected, "{range} is on {localities:?}");
    Ok(())
}

/// Checks in the range descriptors and in every store's files that European rows are only in
/// Europe.
fn rows_are_in_europe(sql: &Address) -> Result<()> {
    let status = conforming()?;
    has_replicas(sql, "RANGE FROM TABLE users FOR ROW ('eu', 1)", [0, 0, 3])?;
    has_replicas(sql, "RANGE FROM TABLE users FOR ROW ('us', 2)", [2, 1, 0])?;
    for node in members(&status) {
        let exec = kubectl("exec --container=crdb")?.arg(&node.pod).within(NAMESPACE);
        let keys = exec.words("-- /usr/local/bin/crdb debug keys /var/lib/crdb/data");
        eventually(&format!("the store of {} holds what it should", node.name), || {
            let holds = keys.output()?.contains("/\"eu\"/1");
            ensure!(holds == (node.pool == "eu"), "holds the European row: {holds}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Reads through an American gateway, and counts its batches for rows that go to European nodes.
fn american_reads_stay_in_america() -> Result<()> {
    let (status, europe) = (conforming()?, european_nodes()?);
    let pod = &members(&status).find(|row| row.pool == "east").context("an American node")?.pod;
    let crossed = || -> Result<u64> {
        let path =
            format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}:{HTTP_PORT}/proxy/_status/vars");
        let metrics = kubectl("get --raw")?.arg(path).output()?;
        let counts = europe.iter().filter_map(|row| {
            let name =
                format!("distsender_rpc_sent_total{{node=\"{}\",kind=\"rows\"}} ", row.node_id?);
            metrics.lines().find_map(|line| line.strip_prefix(&name))
        });
        Ok(counts.map(str::parse::<u64>).sum::<Result<_, _>>()?)
    };
    let read = |region: &str| -> Result<u64> {
        let before = crossed()?;
        let exec = kubectl("exec --container=crdb")?.arg(pod).within(NAMESPACE);
        let selects = format!("SELECT id FROM users WHERE region = '{region}';").repeat(20);
        exec.words("-- /usr/local/bin/crdb sql --insecure --execute").arg(selects).run()?;
        Ok(crossed()? - before)
    };
    // The gateway's range cache may be stale.
    read("us")?;
    let (american, european) = (read("us")?, read("eu")?);
    note(&format!("batches to Europe: {american} for 20 American reads, {european} for European"));
    ensure!(american == 0 && european >= 20);
    Ok(())
}

/// Counts the recorded events in which the European partition had a replica outside Europe.
fn excursions() -> Result<usize> {
    let ask = plugin(NAMESPACE)?.words("zones conformance --history -o json --target");
    let ask = ask.arg(EU_PARTITION);
    let report: Value = serde_json::from_str(&eventually("conformance", || ask.output())?)?;
    let history = report.pointer("/zones/0/residency/history").and_then(Value::as_array);
    let events = history.context("a history")?.iter();
    Ok(events.filter(|event| event.get("kind") == Some(&json!("outside"))).count())
}

fn replicas_follow_the_spec(sql: &Address) -> Result<()> {
    let follow = |expected| {
        conforming()?;
        has_replicas(sql, "RANGES FROM TABLE kept", expected)
    };
    step("1/1/1 becomes 2/1/2, and the operator is replaced meanwhile", || {
        declare([2, 1, 2])?;
        installation::scale(0)?;
        installation::scale(installation::REPLICAS)?;
        follow([2, 1, 2])
    })?;
    step("three replicas in a zone of one node are impossible", || {
        declare([1, 3, 1])?;
        until(NAMESPACE, "prod", "unsatisfiable", |status| {
            let found = conditions::find(&status.conditions, CONSTRAINTS_SATISFIED);
            found.is_some_and(|it| it.reason == "Unsatisfiable" && it.message.contains("r1-b"))
        })
    })?;
    step("back to 1/1/1", || declare([1, 1, 1]).and_then(|()| follow([1, 1, 1])))
}

fn sql_and_the_operator_share_the_zones(sql: &Address) -> Result<()> {
    sql.retry("ALTER RANGE default CONFIGURE ZONE USING gc.ttlseconds = 777")?;
    sql.retry("ALTER RANGE meta CONFIGURE ZONE USING gc.ttlseconds = 888")?;
    let zones = || Ok::<_, anyhow::Error>(plugin(NAMESPACE)?.arg("zones"));
    let set = zones()?.words("set -y --gc-ttl-seconds=999").arg("RANGE meta");
    let output = refusal(&set)?;
    ensure!(output.contains("set by SQL"), "{output}");
    note(&set.arg("--take-over").output()?);
    let rows = conforming()?.zone_configs.into_iter();
    let ttls: BTreeMap<String, String> =
        rows.filter_map(|mut row| Some((row.target, row.live.remove("gcTTLSeconds")?))).collect();
    ensure!(json!(ttls) == json!({"RANGE default": "14400", "RANGE meta": "999"}), "{ttls:?}");
    zones()?.words("unset -y").arg("RANGE meta").run()?;
    zones()?.arg("diff").run()
}

fn european_nodes_come_and_go(sql: &Address) -> Result<()> {
    let delete = |line: &str| kubectl(&format!("delete {line}"))?.within(NAMESPACE).run();
    let oldest = || european_nodes()?.into_iter().next().context("a European node");
    step("the European pods are deleted in turn", || {
        for node in european_nodes()? {
            delete(&format!("pod {}", node.pod))?;
            let ready = kubectl("wait --for=condition=Ready pod")?.arg(&node.pod).within(NAMESPACE);
            eventually("the pod is back", || ready.run())?;
        }
        rows_are_in_europe(sql)
    })?;
    step("a European node is replaced", || {
        let replace = plugin(NAMESPACE)?.words("replace -y").arg(oldest()?.name);
        note(&replace.with_progress_timeout().output()?);
        rows_are_in_europe(sql)
    })?;
    step("a European node loses its volume", || {
        let NodeRow { pod, node_id, .. } = oldest()?;
        kubectl(&format!("label pvc data-{pod} crdb.dev/release=true"))?.within(NAMESPACE).run()?;
        delete(&format!("pvc/data-{pod} pod/{pod}"))?;
        until(NAMESPACE, "prod", "without the lost node", |status| {
            let mut rows = status.node_rows.iter().filter(|row| row.node_id == node_id);
            rows.any(|row| row.membership == Some(Membership::Decommissioned))
        })?;
        rows_are_in_europe(sql)
    })
}

#[test]
#[ignore = "takes minutes: cargo xtask soak topology"]
fn rows_stay_in_their_region_and_replicas_follow_the_spec() -> Result<()> {
    let _turn = installation::acquire(Access::ExclusiveFirst)?;
    let _namespace = Namespace::new(NAMESPACE)?;
    with_diagnostics(NAMESPACE, || {
        declare([1, 1, 1])?;
        step("six nodes are available", || settled(NAMESPACE, "prod"))?;
        let sql = zones::sql_of(NAMESPACE, "prod")?;
        sql.retry(
            "CREATE TABLE IF NOT EXISTS users (region STRING, id INT, PRIMARY KEY (region, id))
             PARTITION BY LIST (region)
             (PARTITION eu VALUES IN ('eu'), PARTITION us VALUES IN ('us'))",
        )?;
        sql.retry("UPSERT INTO users VALUES ('eu', 1), ('us', 2)")?;
        step("European rows move to Europe", || rows_are_in_europe(&sql))?;
        step("American reads stay in America", american_reads_stay_in_america)?;
        let writer = Writer::start(&sql, "kept")?;
        let before = excursions()?;
        replicas_follow_the_spec(&sql)?;
        step("SQL changes zones, too", || sql_and_the_operator_share_the_zones(&sql))?;
        european_nodes_come_and_go(&sql)?;
        ensure!(excursions()? == before, "a copy has left Europe");
        let ranges = plugin(NAMESPACE)?.words("ranges --table defaultdb.users").output()?;
        ensure!(ranges.contains("/\"eu\"") && !ranges.contains("/System"), "{ranges}");
        for view in ["zones show", "ranges", "regions", "events --warnings"] {
            note(&plugin(NAMESPACE)?.words(view).output()?);
        }
        writer.stop_and_check().map(drop)
    })
}
