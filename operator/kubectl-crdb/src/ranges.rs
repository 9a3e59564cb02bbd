//! `kubectl crdb ranges`: the replicas and pending changes of each range.

use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_proto::admin::{RangeReport, RangesRequest, ZoneTable};
use crdb_shell::names::Zone;
use serde::Serialize;

use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{ListFlags, print};
use crate::{cluster, nodes, site_status, tunnel};

/// Flags of `ranges`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct RangesArgs {
    /// Show only ranges with a replica on this node
    #[arg(long)]
    node: Option<String>,
    /// Show only the ranges of this table
    #[arg(long, value_name = "DATABASE.TABLE", value_parser = table)]
    table: Option<ZoneTable>,
    /// Show only under-replicated ranges
    #[arg(long)]
    under_replicated: bool,
    /// Show only unavailable ranges
    #[arg(long)]
    unavailable: bool,
    #[command(flatten)]
    listing: ListFlags,
}

/// Parses a case-sensitive `db.table`, or a table name as `zones show` or `crdb zone ls` prints it.
fn table(text: &str) -> Result<ZoneTable, &'static str> {
    let as_in_sql = text.starts_with("TABLE ") || text.contains('"');
    match (text.parse(), text.split('.').collect::<Vec<_>>().as_slice()) {
        (Ok(Zone::Table(database, name)), _) if as_in_sql => Ok(ZoneTable { database, name }),
        (_, &[database, name] | &[database, "public", name]) => {
            Ok(ZoneTable { database: database.to_owned(), name: name.to_owned() })
        }
        _ => Err("expected DATABASE.TABLE, such as defaultdb.users"),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    #[serde(rename = "rangeID")]
    range_id: u64,
    start_key: String,
    end_key: String,
    /// The node id of each replica.
    replicas: Vec<u32>,
    /// The zone of each replica.
    zones: Vec<String>,
    leaseholder: Option<u32>,
    bytes: u64,
    state: &'static str,
    waits_for: String,
}

/// Runs `ranges`.
pub(crate) async fn run(global: &GlobalFlags, args: &RangesArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let mut request = RangesRequest {
        lacking: args.under_replicated,
        table: args.table.clone(),
        ..RangesRequest::default()
    };
    if let Some(name) = &args.node {
        request.node = nodes::find_any_id(&handle.cluster, name)?;
    }
    let answer = tunnel::call_admin(&handle, async |mut admin| admin.ranges(request).await).await?;
    print(&text(&handle.cluster, answer.ranges, args)?)
}

fn text(
    cluster: &CrdbCluster,
    reports: Vec<RangeReport>,
    args: &RangesArgs,
) -> Result<String, Failure> {
    let reports = reports.into_iter().filter(|report| !(args.unavailable && report.answers));
    let rows: Vec<Row> = reports.map(|report| row(cluster, report)).collect();
    let header = ["RANGE", "START", "REPLICAS", "ZONES", "LEASE", "STATE", "WAITS-FOR"];
    args.listing.render(&rows, &header, |row| {
        let replicas: Vec<String> = row.replicas.iter().map(|node| format!("n{node}")).collect();
        vec![
            format!("r{}", row.range_id),
            row.start_key.clone(),
            replicas.join(","),
            row.zones.join(","),
            row.leaseholder.map_or_else(|| "-".to_owned(), |node| format!("n{node}")),
            row.state.to_owned(),
            row.waits_for.clone(),
        ]
    })
}

fn row(cluster: &CrdbCluster, report: RangeReport) -> Row {
    let descriptor = report.descriptor.unwrap_or_default();
    let mut replicas: Vec<u32> = descriptor.replicas.iter().map(|it| it.node_id).collect();
    replicas.sort_unstable();
    let zone = |node: &u32| {
        let mut rows = cluster.status.iter().flat_map(|status| &status.node_rows);
        let zone = rows.find(|row| row.node_id == Some(*node)).and_then(|row| row.zone.clone());
        let site = || site_status::remote_site(cluster, *node).map(|site| format!("site={site}"));
        zone.or_else(site).unwrap_or_else(|| "-".to_owned())
    };
    let state = match report.answers {
        false => "Unavailable",
        true if report.live_voters < report.voters_wanted => "UnderReplicated",
        true => "Replicated",
    };
    Row {
        range_id: descriptor.range_id,
        start_key: report.start_key,
        end_key: report.end_key,
        zones: replicas.iter().map(zone).collect(),
        replicas,
        leaseholder: report.answers.then_some(report.leaseholder),
        bytes: report.bytes,
        state,
        waits_for: report.waits_for,
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};
    use expect_test::expect;

    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    #[test]
    fn ranges_are_shown_with_the_zones_of_their_replicas() {
        let report = |range_id, live_voters| {
            let replica = |node_id| ReplicaDescriptor { node_id, ..Default::default() };
            let replicas = vec![replica(2), replica(1), replica(9)];
            RangeReport {
                descriptor: Some(RangeDescriptor { range_id, replicas, ..Default::default() }),
                start_key: format!("/Table/{range_id}"),
                answers: live_voters > 1,
                leaseholder: 2,
                voters_wanted: 3,
                live_voters,
                ..RangeReport::default()
            }
        };
        let reports = vec![report(5, 3), report(6, 2), report(7, 0)];
        let shown = text(&from_yaml(HEALTHY), reports, &RangesArgs::default());
        expect![[r#"
            RANGE  START     REPLICAS  ZONES    LEASE  STATE            WAITS-FOR
            r5     /Table/5  n1,n2,n9  z1,z2,-  n2     Replicated
            r6     /Table/6  n1,n2,n9  z1,z2,-  n2     UnderReplicated
            r7     /Table/7  n1,n2,n9  z1,z2,-  -      Unavailable
        "#]]
        .assert_eq(&shown.unwrap());
    }

    #[test]
    fn a_table_is_named_as_zones_print_it() {
        for text in ["shop.Users", r#"shop."Users""#, r#"TABLE shop.public."Users""#] {
            let found = table(text).unwrap();
            assert_eq!((found.database.as_str(), found.name.as_str()), ("shop", "Users"), "{text}");
        }
    }
}
