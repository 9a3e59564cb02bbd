//! `kubectl crdb sites`: a row for each site, as one of them sees it.

use std::process::ExitCode;

use crdb_api::v1alpha1::{LinkStage, MultiClusterStatus, SiteStatus};
use crdb_api::{CrdbCluster, conditions};

use crate::failure::Failure;
use crate::flags::{GlobalFlags, PrintFlags};
use crate::output::{self, Output};
use crate::watch::print_cluster;
use crate::{cluster, site_status, style};

const HEADER: [&str; 8] =
    ["SITE", "PHASE", "LIVE", "REGIONS", "VERSION", "LINK", "COORDINATOR", "LEASE"];
const WIDE_HEADER: [&str; 4] = ["NODES", "OPERATOR", "HEARTBEAT", "CIDRS"];

/// Runs `sites`.
pub(crate) async fn run(global: &GlobalFlags, printing: &PrintFlags) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    site_status::declared(&handle.cluster)?;
    for type_ in [conditions::SITES_CONNECTED, conditions::SITES_IN_SYNC] {
        if let Some(it) =
            site_status::condition(&handle.cluster, type_).filter(|it| it.status != "True")
        {
            output::warn(&format!("{}: {}", it.reason, it.message));
        }
    }
    print_cluster(&handle, printing.watch, |cluster| text(cluster, printing)).await
}

fn text(cluster: &CrdbCluster, printing: &PrintFlags) -> Result<String, Failure> {
    let status = site_status::reported(cluster).cloned().unwrap_or_default();
    let header = match printing.output {
        Output::Json => return output::json(&status),
        Output::Yaml => return output::yaml(&status),
        Output::Name => {
            return Ok(status.sites.iter().map(|it| format!("{}\n", it.name)).collect());
        }
        _ if status.sites.is_empty() => {
            return Ok("The operator reports no sites yet.\n".to_owned());
        }
        Output::Table => HEADER.to_vec(),
        Output::Wide => [HEADER.as_slice(), &WIDE_HEADER].concat(),
    };
    let row = |site| cells(cluster, &status, site).into_iter().take(header.len()).collect();
    let rows: Vec<Vec<String>> = status.sites.iter().map(row).collect();
    Ok(style::table((!printing.no_headers).then_some(header.as_slice()), &rows))
}

fn cells(cluster: &CrdbCluster, status: &MultiClusterStatus, site: &SiteStatus) -> [String; 12] {
    let link = match site.link.as_ref().map(|it| it.failed_stage.map(LinkStage::as_str)) {
        _ if site.name == site_status::site_of(cluster) => "local".to_owned(),
        _ if site.stopped => "stopped".to_owned(),
        Some(Some(stage)) => format!("failed:{stage}"),
        Some(None) => "ok".to_owned(),
        None => String::new(),
    };
    let observed = cluster.status.as_ref().and_then(|it| it.observed_time.as_ref());
    let times = observed.zip(site.heartbeat_time.as_ref());
    let heartbeat = times.map(|(now, last)| style::age(now.0.as_second() - last.0.as_second()));
    let lease = status.lease.as_ref().filter(|it| it.site == site.name);
    let cells = [
        site.name.clone(),
        format!("{:?}", site.phase),
        format!("{}/{}", site.live_nodes, site.node_ids.len()),
        site.regions.join(","),
        site.versions.join(","),
        link,
        if status.coordinator.as_ref() == Some(&site.name) { "yes" } else { "no" }.to_owned(),
        lease.map(|it| it.purpose.clone()).unwrap_or_default(),
        site.node_ids.iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(","),
        site.operator_version.clone(),
        heartbeat.unwrap_or_default(),
        site.cidrs.join(","),
    ];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell })
}
