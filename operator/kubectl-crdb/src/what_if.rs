//! `kubectl crdb what-if`: the effect that the failure of nodes, zones or regions would have.

use std::process::ExitCode;

use crdb_proto::admin::{WhatIfRequest, WhatIfResponse};
use serde_json::json;

use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{self, ListFlags, Output, print};
use crate::{cluster, nodes, tunnel};

const HEADER: [&str; 7] =
    ["DATABASE", "SCHEMA", "TABLE", "EFFECT", "RANGES", "UNAVAILABLE", "WITHOUT-SPARE"];

/// Flags of `what-if`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct WhatIfArgs {
    /// Nodes that fail, by id, pod or slot, or site=NAME for all nodes of a site
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// A zone whose nodes all fail; may be repeated
    #[arg(long)]
    zone: Vec<String>,
    /// A region whose nodes all fail; may be repeated
    #[arg(long)]
    region: Vec<String>,
    #[command(flatten)]
    listing: ListFlags,
}

/// Runs `what-if`.
pub(crate) async fn run(global: &GlobalFlags, args: &WhatIfArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let id = |name: &String| nodes::find_any_id(&handle.cluster, name);
    let (sites, names): (Vec<_>, Vec<_>) =
        args.nodes.iter().cloned().partition(|it| it.starts_with("site="));
    let zones = args.zone.iter().map(|zone| format!("zone={zone}"));
    let request = WhatIfRequest {
        nodes: names.iter().map(id).collect::<Result<_, _>>()?,
        localities: zones
            .chain(args.region.iter().map(|it| format!("region={it}")))
            .chain(sites)
            .collect(),
    };
    let answer =
        tunnel::call_admin(&handle, async |mut admin| admin.what_if(request).await).await?;
    print(&text(&answer, &args.listing)?)
}

/// Describes the effect that the failure of a site would have.
pub(crate) async fn of_site(
    handle: &cluster::ClusterHandle,
    site: &str,
) -> Result<SiteImpact, Failure> {
    let request = WhatIfRequest { nodes: Vec::new(), localities: vec![format!("site={site}")] };
    let answer = tunnel::call_admin(handle, async |mut admin| admin.what_if(request).await).await?;
    let unavailable = answer.impact.unwrap_or_default().unavailable;
    Ok(SiteImpact { text: text(&answer, &ListFlags::default())?, unavailable })
}

/// The effect of the failure of a site.
pub(crate) struct SiteImpact {
    /// The summary and the affected tables.
    pub(crate) text: String,
    /// The number of ranges that have no quorum without the site.
    pub(crate) unavailable: u64,
}

fn text(answer: &WhatIfResponse, listing: &ListFlags) -> Result<String, Failure> {
    let rows = answer.rows();
    match listing.output {
        Output::Json => output::json(&document(answer)),
        Output::Yaml => output::yaml(&document(answer)),
        Output::Name => Ok(rows.iter().map(|[a, b, c, ..]| format!("{a}.{b}.{c}\n")).collect()),
        Output::Table | Output::Wide => {
            let table = listing.render(&rows, &HEADER, |row| row.to_vec())?;
            let summary = [vec![answer.summary.clone()], answer.notes()].concat().join("\n");
            Ok(match (listing.no_headers, rows.is_empty()) {
                (true, _) => table,
                (false, true) => format!("{summary}\n"),
                (false, false) => format!("{summary}\n\n{table}"),
            })
        }
    }
}

fn document(answer: &WhatIfResponse) -> serde_json::Value {
    let tables = answer.tables.iter().map(|table| {
        let impact = table.impact.unwrap_or_default();
        json!({
            "database": table.database,
            "schema": table.schema,
            "name": table.name,
            "ranges": impact.ranges,
            "unavailable": impact.unavailable,
            "withoutSpare": impact.without_spare,
        })
    });
    json!({
        "summary": answer.summary,
        "notes": answer.notes(),
        "nodes": answer.nodes,
        "downNodes": answer.down_nodes,
        "clusterUnavailable": answer.cluster_unavailable,
        "tables": tables.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use crdb_proto::admin::{RangeImpact, TableImpact};
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_summary_comes_before_the_tables() {
        let table = TableImpact {
            table_id: 101,
            database: "shop".into(),
            schema: "public".into(),
            name: "users".into(),
            impact: Some(RangeImpact { ranges: 5, unavailable: 1, without_spare: 2 }),
        };
        let answer = WhatIfResponse {
            summary: "If n1 fails, 1 table would be unavailable.".into(),
            down_nodes: vec![2],
            tables: vec![table],
            ..WhatIfResponse::default()
        };
        expect![[r#"
            If n1 fails, 1 table would be unavailable.
            Down already, and counted: n2.

            DATABASE  SCHEMA  TABLE  EFFECT        RANGES  UNAVAILABLE  WITHOUT-SPARE
            shop      public  users  loses quorum  5       1            2
        "#]]
        .assert_eq(&text(&answer, &ListFlags::default()).unwrap());
    }
}
