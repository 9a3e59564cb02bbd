//! `kubectl crdb nodes`: a row for each node of a cluster.

use std::process::ExitCode;

use clap::Args;
use crdb_api::CrdbCluster;
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{Liveness, Membership, NodeRow};
use kube::ResourceExt as _;

use crate::failure::Failure;
use crate::flags::{GlobalFlags, PrintFlags};
use crate::output::{self, Output};
use crate::style::{self, Palette, Severity};
use crate::watch::print_cluster;
use crate::{cluster, progress, site_status};

/// Flags of `nodes`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NodesArgs {
    /// Show only nodes in this zone
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// Show only nodes in this region
    #[arg(long)]
    pub(crate) region: Option<String>,
    #[command(flatten)]
    pub(crate) printing: PrintFlags,
}

/// Finds a node by its id (`node-2`, `n2`, `2`), or by any other name that a command prints for it.
pub(crate) fn find_node<'a>(cluster: &'a CrdbCluster, text: &str) -> Result<&'a NodeRow, Failure> {
    let rows = || cluster.status.iter().flat_map(|status| &status.node_rows);
    let id = crdb_shell::names::node_id(text);
    let kinds = ["pod/", "statefulset/", "persistentvolumeclaim/"];
    let object = kinds.iter().find_map(|kind| text.strip_prefix(kind)).unwrap_or(text);
    let pod = SlotName::from_address(&cluster.name_any(), text).map(|slot| slot.pod());
    let advertised = advertised_pod(cluster, text);
    let remote = advertised.map(|(_, site)| site).filter(|it| *it != site_status::site_of(cluster));
    if let Some(site) = remote.or_else(|| site_status::remote_site(cluster, id?)) {
        return Err(Failure::refused(format!("{text} belongs to site {site}"))
            .hint(format!("run this command with the context of site {site}")));
    }
    let pod = advertised.map(|(pod, _)| pod).or(pod.as_deref()).unwrap_or(object);
    // The slot's current node is listed before a former one, so it is found first.
    let found = rows()
        .find(|row| id.is_some() && row.node_id == id)
        .or_else(|| rows().find(|row| row.name == object || row.pod == pod))
        .or_else(|| rows().find(|row| object.strip_prefix("data-") == Some(&row.pod)))
        .or_else(|| {
            rows().find(|row| row.store_uuid.as_deref() == Some(text) || label(row) == text)
        });
    found.ok_or_else(|| {
        let known: Vec<String> = rows().map(label).collect();
        let failure = Failure::usage(format!("there is no node {text:?}"));
        match known.is_empty() {
            true => failure.hint("the operator reports no nodes yet: 'kubectl crdb status'"),
            false => failure.hint(format!("the nodes are {}", known.join(", "))),
        }
    })
}

/// Returns the pod and the site of an address of the form `POD.peerDomain`, with or without a port.
fn advertised_pod<'a>(cluster: &'a CrdbCluster, address: &'a str) -> Option<(&'a str, &'a str)> {
    let (pod, domain) = address.split(':').next()?.split_once('.')?;
    let site = cluster.spec.multi_cluster.as_ref()?.active().find(|it| it.peer_domain == domain)?;
    Some((pod, &site.name))
}

/// Returns the id of a local node by any of its names, or of another site's node by its id.
pub(crate) fn find_any_id(cluster: &CrdbCluster, text: &str) -> Result<u32, Failure> {
    match crdb_shell::names::node_id(text) {
        Some(id) if site_status::remote_site(cluster, id).is_some() => Ok(id),
        _ => id_of(find_node(cluster, text)?),
    }
}

pub(crate) fn id_of(row: &NodeRow) -> Result<u32, Failure> {
    row.node_id.ok_or_else(|| {
        Failure::refused(format!("{} has not joined the cluster", row.name))
            .hint("use 'kubectl crdb scale' to remove a node that has not joined")
    })
}

/// Returns a node's name for messages, such as `n2 (prod-b-1)`.
pub(crate) fn label(row: &NodeRow) -> String {
    row.node_id.map_or_else(|| row.name.clone(), |id| format!("n{id} ({})", row.name))
}

/// Runs `nodes`.
pub(crate) async fn run(global: &GlobalFlags, args: &NodesArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let palette = Palette::for_stdout(global.color);
    print_cluster(&handle, args.printing.watch, |cluster| text(cluster, args, palette)).await
}

fn text(cluster: &CrdbCluster, args: &NodesArgs, palette: Palette) -> Result<String, Failure> {
    let wanted = |asked: &Option<String>, is: &Option<String>| asked.is_none() || asked == is;
    let mut rows: Vec<&NodeRow> = cluster
        .status
        .iter()
        .flat_map(|status| &status.node_rows)
        .filter(|row| wanted(&args.zone, &row.zone) && wanted(&args.region, &row.region))
        .collect();
    rows.sort_by_key(|row| (row.node_id.unwrap_or(u32::MAX), row.name.clone()));
    match args.printing.output {
        Output::Json => output::json(&rows),
        Output::Yaml => output::yaml(&rows),
        Output::Name => Ok(rows.iter().map(|row| format!("pod/{}\n", row.pod)).collect()),
        Output::Table | Output::Wide if rows.is_empty() => {
            Ok("The operator reports no such nodes.\n".to_owned())
        }
        Output::Table => Ok(table(&rows, false, args.printing.no_headers, palette)),
        Output::Wide => Ok(table(&rows, true, args.printing.no_headers, palette)),
    }
}

/// Formats the table of nodes. `wide` adds rarely needed columns.
pub(crate) fn table(rows: &[&NodeRow], wide: bool, no_headers: bool, palette: Palette) -> String {
    let mut header = vec!["ID", "NAME", "ZONE", "LIVE", "MEMBER", "RANGES", "LEASES", "VERSION"];
    header.push("K8S-NODE");
    if rows.iter().any(|row| row.decommission.is_some()) {
        header.push("PROGRESS");
    }
    if wide {
        header.extend(["REGION", "POOL", "POD", "READY", "USED", "STORE"]);
    }
    let leaving = header.contains(&"PROGRESS");
    let lines: Vec<Vec<String>> = rows.iter().map(|row| cells(row, leaving, wide)).collect();
    let text = style::table((!no_headers).then_some(header.as_slice()), &lines);
    if !palette.0 {
        return text;
    }
    // Colour whole lines, because escape codes inside a cell would break the alignment.
    let skip = usize::from(!no_headers);
    let paint = |(index, line): (usize, &str)| {
        let row = index.checked_sub(skip).and_then(|index| rows.get(index));
        match row.and_then(|row| severity(row)) {
            Some(severity) => palette.paint(severity, line) + "\n",
            None => format!("{line}\n"),
        }
    };
    text.lines().enumerate().map(paint).collect()
}

fn severity(row: &NodeRow) -> Option<Severity> {
    match row.liveness {
        _ if has_left(row) => None,
        Liveness::Dead => Some(Severity::Bad),
        Liveness::Suspect | Liveness::Unknown => Some(Severity::Note),
        Liveness::Live => (!row.ready || faults(row).next().is_some()).then_some(Severity::Note),
    }
}

fn cells(row: &NodeRow, leaving: bool, wide: bool) -> Vec<String> {
    let known = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let live = match row.liveness {
        // The database considers a node live for some seconds after it has left.
        _ if has_left(row) => "no",
        Liveness::Live => "yes",
        Liveness::Suspect => "suspect",
        Liveness::Dead => "no",
        Liveness::Unknown => "unknown",
    };
    let member = match (row.membership, row.draining && !has_left(row)) {
        (None, _) => "-".to_owned(),
        (Some(membership), false) => membership.as_str().to_owned(),
        (Some(membership), true) => format!("{}, draining", membership.as_str()),
    };
    let mut cells = vec![
        row.node_id.map_or_else(|| "-".to_owned(), |id| id.to_string()),
        row.name.clone(),
        known(&row.zone),
        live.to_owned(),
        member,
        row.ranges.to_string(),
        row.leases.to_string(),
        known(&row.version),
        known(&row.k8s_node),
    ];
    if leaving {
        cells.push(row.decommission.as_ref().map_or_else(|| "-".to_owned(), progress::short));
    }
    if wide {
        let ready = if row.ready { "yes" } else { "no" };
        cells.extend([known(&row.region), row.pool.clone(), row.pod.clone(), ready.to_owned()]);
        cells.extend([style::bytes(row.used_bytes), known(&row.store_uuid)]);
    }
    cells
}

/// Describes a node's slowness and each of its faulty links.
pub(crate) fn faults(row: &NodeRow) -> impl Iterator<Item = String> {
    row.describe_slowness().into_iter().chain(row.link_faults.iter().cloned())
}

/// Whether a node is fully decommissioned, so that being dead is expected.
pub(crate) fn has_left(row: &NodeRow) -> bool {
    row.membership == Some(Membership::Decommissioned) && row.decommission.is_none()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    use crate::status::tests::{DOWN, HEALTHY};

    fn show(yaml: &str, output: Output, zone: Option<&str>) -> String {
        let printing = PrintFlags { output, ..PrintFlags::default() };
        let args = NodesArgs { zone: zone.map(ToOwned::to_owned), region: None, printing };
        text(&cluster::tests::from_yaml(yaml), &args, Palette(false)).unwrap()
    }

    #[test]
    fn rows_in_order_of_node_ids() {
        expect![[r#"
            ID  NAME      ZONE  LIVE  MEMBER  RANGES  LEASES  VERSION  K8S-NODE
            1   prod-a-1  z1    yes   Active  4       3       v0.1.0   w1
            2   prod-b-1  z2    yes   Active  4       1       v0.1.0   w2
        "#]]
        .assert_eq(&show(HEALTHY, Output::Table, None));
        expect![[r#"
            ID  NAME      ZONE  LIVE  MEMBER  RANGES  LEASES  VERSION  K8S-NODE  REGION  POOL  POD         READY  USED  STORE
            1   prod-a-1  -     yes   Active  4       4       -        -         -       a     prod-a-1-0  yes    0B    -
            -   prod-a-2  -     no    -       0       0       -        -         -       a     prod-a-2-0  no     0B    -
        "#]].assert_eq(&show(DOWN, Output::Wide, None));
    }

    #[test]
    fn a_node_is_named_in_many_ways() {
        let cluster = cluster::tests::from_yaml(HEALTHY);
        for text in [
            "2",
            "n2",
            "node-2",
            "s2",
            "n2 (prod-b-1)",
            "prod-b-1",
            "prod-b-1-0",
            "pod/prod-b-1-0",
            "statefulset/prod-b-1",
            "data-prod-b-1-0",
            "prod-b-1-0.prod-peers.db.svc:26258",
        ] {
            assert_eq!(find_node(&cluster, text).unwrap().node_id, Some(2), "{text}");
        }
        let failure = find_node(&cluster, "node-7").unwrap_err().to_string();
        assert_eq!(failure, "there is no node \"node-7\"");
    }

    #[test]
    fn a_zone_filter_applies_to_every_format() {
        assert_eq!(show(HEALTHY, Output::Name, Some("z2")), "pod/prod-b-1-0\n");
        assert!(show(HEALTHY, Output::Json, Some("z2")).contains("\"nodeID\": 2"));
        assert!(show(HEALTHY, Output::Yaml, Some("z2")).starts_with("- name: prod-b-1\n"));
        assert_eq!(
            show(HEALTHY, Output::Table, Some("z9")),
            "The operator reports no such nodes.\n"
        );
    }

    #[test]
    fn unhealthy_nodes_are_coloured_by_line() {
        let cluster = cluster::tests::from_yaml(DOWN);
        let rows: Vec<&NodeRow> = cluster.status.iter().flat_map(|s| &s.node_rows).collect();
        let text = table(&rows, false, false, Palette(true));
        assert_eq!(text.matches("\u{1b}[31m").count(), 1, "{text}");
    }
}
