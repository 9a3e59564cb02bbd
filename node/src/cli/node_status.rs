//! `crdb node ls` and `crdb node status`, which print the connected node's view of the cluster.

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::Args;
use crdb_proto::admin::{ClusterStatusResponse, Liveness, Membership, NodeStatus};
use crdb_proto::faults::{LINK_ADVICE, describe_link, faulty_links};
use crdb_server::Version;
use crdb_shell::ConnectionArgs;
use crdb_shell::render::{Cell, Column, Format, render};
use tokio::time::Instant;

use super::failure::Failure;
use super::node_name::{NodeName, id};
use super::output::{format_time, print, print_error, wall_clock};
use super::{client, values};

/// The timeout for the gateway to read the liveness record of a new node: two of its heartbeats.
const NEW_NODE_TIMEOUT: Duration = Duration::from_secs(4);
const NEW_NODE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Flags that `ls`, `status` and `what-if` share.
#[derive(Debug, Clone, Args)]
pub(crate) struct OutputArgs {
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
    /// Output format [default: table on a terminal, tsv otherwise]
    #[arg(long, value_name = "FORMAT")]
    pub(super) format: Option<Format>,
    /// Timeout for the command, such as 10s
    #[arg(long, value_name = "DURATION", value_parser = values::parse_duration)]
    pub(super) timeout: Option<Duration>,
}

/// Flags of `node ls`.
#[derive(Debug, Clone, Args)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    output: OutputArgs,
}

/// Flags of `node status`.
#[derive(Debug, Clone, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub(crate) struct StatusArgs {
    /// Node to show, by id or address [default: all nodes]
    #[arg(value_name = "NODE_ID")]
    node: Option<String>,
    /// Also show range and lease counts
    #[arg(long)]
    ranges: bool,
    /// Also show storage sizes
    #[arg(long)]
    stats: bool,
    /// Also show membership, and include decommissioned nodes
    #[arg(long)]
    decommission: bool,
    /// Also show the cluster version of each node, and the versions that its binary supports
    #[arg(long)]
    versions: bool,
    /// Also show whether each node is slow, its delay beside its peers', and its faulty links
    #[arg(long)]
    faults: bool,
    /// Show the columns of --ranges, --stats and --decommission
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs `crdb node ls`.
pub(super) async fn ls(args: &LsArgs) -> Result<ExitCode, Failure> {
    client::with_timeout(args.output.timeout, async {
        let mut admin = client::Admin::connect(&args.output.connection).await?;
        let cluster = admin.cluster_status().await?;
        let format = client::format_or_default(args.output.format);
        print(&list(format, &cluster))
    })
    .await
}

/// Runs `crdb node status`.
pub(super) async fn status(args: &StatusArgs) -> Result<ExitCode, Failure> {
    client::with_timeout(args.output.timeout, async {
        let node = args.node.as_deref().map(NodeName::parse).transpose()?;
        let mut admin = client::Admin::connect(&args.output.connection).await?;
        let mut cluster = admin.cluster_status().await?;
        let wait = args.output.timeout.map_or(NEW_NODE_TIMEOUT, |it| NEW_NODE_TIMEOUT.min(it / 2));
        let deadline = Instant::now() + wait;
        while awaits_liveness_record(&cluster, wall_clock()) && Instant::now() < deadline {
            tokio::time::sleep_until(deadline.min(Instant::now() + NEW_NODE_POLL_INTERVAL)).await;
            cluster = admin.cluster_status().await?;
        }
        let format = client::format_or_default(args.output.format);
        let selection =
            StatusSelection::of(args, node.map(|node| node.resolve(&cluster)).transpose()?);
        print_error(&damage_warnings(&cluster));
        print_error(&fault_warnings(&cluster));
        print(&table(format, &cluster, &selection, wall_clock())?)
    })
    .await
}

/// Whether a live node would show as unavailable only because the gateway has not read its liveness
/// record yet. If no node is available, the gateway has no quorum and will not read it.
fn awaits_liveness_record(cluster: &ClusterStatusResponse, now: SystemTime) -> bool {
    cluster.nodes.iter().any(|node| is_live(node) && node.expires_at_nanos == 0)
        && cluster.nodes.iter().any(|node| is_available(node, now))
}

/// Returns a line for each member whose store has a damaged file.
fn damage_warnings(cluster: &ClusterStatusResponse) -> String {
    let damaged = cluster.nodes.iter().filter(|node| node.damaged && is_member(node));
    let warning = |id| {
        format!("WARNING: node {id} has a damaged file and will stop; replace it with a new node\n")
    };
    damaged.map(id).map(warning).collect()
}

/// Returns a line for each slow node and each faulty link.
fn fault_warnings(cluster: &ClusterStatusResponse) -> String {
    let slow = cluster
        .nodes
        .iter()
        .filter_map(|node| Some(format!("n{} {}", id(node), node.describe_slowness()?)));
    let links = faulty_links(&cluster.nodes);
    let links =
        links.iter().map(|(from, it)| format!("{}: {LINK_ADVICE}", describe_link(*from, it)));
    slow.chain(links).map(|text| format!("WARNING: {text}\n")).collect()
}

/// The rows and columns that the flags of `node status` select.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
struct StatusSelection {
    node: Option<u32>,
    ranges: bool,
    stats: bool,
    decommission: bool,
    versions: bool,
    faults: bool,
}

impl StatusSelection {
    fn of(args: &StatusArgs, node: Option<u32>) -> Self {
        Self {
            node,
            ranges: args.ranges || args.all,
            stats: args.stats || args.all,
            decommission: args.decommission || args.all,
            versions: args.versions,
            faults: args.faults,
        }
    }
}

/// Renders the output of `node ls`.
fn list(format: Format, cluster: &ClusterStatusResponse) -> String {
    let listed = cluster.nodes.iter().filter(|node| is_member(node) || is_live(node));
    let mut ids: Vec<u32> = listed.map(id).collect();
    ids.sort_unstable();
    let rows = ids.into_iter().map(|id| vec![Some(id.to_string())]).collect();
    render(format, vec![Column::number("id")], rows)
}

/// Renders the output of `node status`.
fn table(
    format: Format,
    cluster: &ClusterStatusResponse,
    selection: &StatusSelection,
    now: SystemTime,
) -> Result<String, Failure> {
    let mut nodes: Vec<&NodeStatus> = cluster
        .nodes
        .iter()
        .filter(|node| match selection.node {
            Some(wanted) => id(node) == wanted,
            None => selection.decommission || !is_decommissioned_and_down(node),
        })
        .collect();
    nodes.sort_by_key(|node| id(node));
    if let (Some(wanted), true) = (selection.node, nodes.is_empty()) {
        return Err(Failure::new(format!("node {wanted} doesn't exist")));
    }
    let mut columns = vec![Column::number("id")];
    columns.extend(
        ["address", "sql_address", "build", "started_at", "updated_at", "locality"]
            .map(Column::text),
    );
    columns.extend(["is_available", "is_live"].map(Column::text));
    if selection.ranges {
        columns.extend(
            [
                "replicas_leaders",
                "replicas_leaseholders",
                "ranges",
                "ranges_unavailable",
                "ranges_underreplicated",
            ]
            .map(Column::number),
        );
    }
    if selection.stats {
        let bytes = ["live_bytes", "key_bytes", "value_bytes", "intent_bytes", "system_bytes"];
        columns.extend(bytes.map(Column::number));
    }
    if selection.decommission {
        columns.push(Column::number("gossiped_replicas"));
        columns.extend(["is_decommissioning", "membership", "is_draining"].map(Column::text));
    }
    if selection.ranges {
        // After the older columns, so that they keep their positions.
        columns.push(Column::text("critical_localities"));
    }
    if selection.versions {
        columns.extend(["cluster_version", "oldest_version", "newest_version"].map(Column::text));
    }
    if selection.faults {
        columns.push(Column::text("slow_cause"));
        columns.extend(["delay_ms", "peer_delay_ms"].map(Column::number));
        columns.extend(["is_shedding", "link_faults"].map(Column::text));
    }
    let rows = nodes.into_iter().map(|node| row(node, selection, now)).collect();
    Ok(render(format, columns, rows))
}

fn row(node: &NodeStatus, selection: &StatusSelection, now: SystemTime) -> Vec<Cell> {
    let descriptor = node.descriptor.clone().unwrap_or_default();
    let tiers: Vec<String> =
        descriptor.locality.iter().map(|tier| format!("{}={}", tier.key, tier.value)).collect();
    let mut cells = vec![
        Some(descriptor.node_id.to_string()),
        Some(descriptor.address),
        Some(descriptor.sql_address),
        Some(descriptor.build_tag),
        time(descriptor.started_at_nanos),
        time(node.updated_at_nanos),
        Some(tiers.join(",")),
        Some(is_available(node, now).to_string()),
        Some(is_live(node).to_string()),
    ];
    let mut number = |value: u64| cells.push(Some(value.to_string()));
    if selection.ranges {
        number(node.leaders);
        number(node.leases);
        number(node.replicas);
        number(node.ranges_unavailable);
        number(node.ranges_underreplicated);
    }
    if selection.stats {
        let sums = node.sums.unwrap_or_default();
        number(sums.live_bytes);
        number(sums.key_bytes);
        number(sums.val_bytes);
        number(sums.intent_bytes);
        // The `system_bytes` column shows the size of the raft logs.
        number(node.log_bytes);
    }
    if selection.decommission {
        number(node.replicas);
        cells.push(Some((node.membership() != Membership::Active).to_string()));
        cells.push(Some(membership_name(node.membership()).to_owned()));
        cells.push(Some(node.draining.to_string()));
    }
    if selection.ranges {
        let names: Vec<_> =
            node.critical_localities.iter().map(|it| it.locality.as_str()).collect();
        cells.push(Some(names.join(";")));
    }
    if selection.versions {
        cells.push(Some(node.cluster_version.clone()).filter(|text| !text.is_empty()));
        let supported = [descriptor.oldest_version, descriptor.newest_version];
        cells.extend(supported.map(|bits| Some(Version::from_wire(bits).to_string())));
    }
    if selection.faults {
        cells.extend(fault_cells(node));
    }
    cells
}

fn fault_cells(node: &NodeStatus) -> [Cell; 5] {
    let links: Vec<_> = node.link_faults.iter().map(|it| describe_link(id(node), it)).collect();
    [
        node.slowness.map(|it| it.cause().label().to_owned()),
        node.slowness.map(|it| it.own_millis.to_string()),
        node.slowness.map(|it| it.peers_millis.to_string()),
        Some(node.slowness.is_some_and(|it| it.sheds).to_string()),
        Some(links.join(";")),
    ]
}

/// The name of a membership in table output.
pub(super) fn membership_name(membership: Membership) -> &'static str {
    match membership {
        Membership::Active => "active",
        Membership::Decommissioning => "decommissioning",
        Membership::Decommissioned => "decommissioned",
    }
}

fn is_live(node: &NodeStatus) -> bool {
    node.liveness() == Liveness::Live
}

/// Whether the node's liveness record is unexpired. A node can be live but not available: its peers
/// can reach it, but it cannot renew its record while the liveness range lacks a quorum.
fn is_available(node: &NodeStatus, now: SystemTime) -> bool {
    SystemTime::UNIX_EPOCH + Duration::from_nanos(node.expires_at_nanos) > now
}

fn is_member(node: &NodeStatus) -> bool {
    node.membership() == Membership::Active
}

/// Whether the node is decommissioned and down. Such nodes are hidden by default.
fn is_decommissioned_and_down(node: &NodeStatus) -> bool {
    node.membership() == Membership::Decommissioned && !is_live(node)
}

fn time(nanos: u64) -> Cell {
    (nanos > 0).then(|| format_time(SystemTime::UNIX_EPOCH + Duration::from_nanos(nanos)))
}

#[cfg(test)]
mod tests {
    use crdb_proto::admin::{LinkFault, SlowCause, Slowness};
    use crdb_proto::kv::{CriticalLocality, NodeDescriptor, Tier};
    use expect_test::expect;

    use super::*;

    fn node(id: u32, liveness: Liveness, membership: Membership) -> NodeStatus {
        let tier = |key: &str, value: &str| Tier { key: key.to_owned(), value: value.to_owned() };
        NodeStatus {
            descriptor: Some(NodeDescriptor {
                node_id: id,
                address: format!("localhost:{}", 26256 + id),
                sql_address: format!("localhost:{}", 26256 + id),
                locality: vec![tier("region", "us-east"), tier("az", "1")],
                build_tag: "v0.1.0".to_owned(),
                started_at_nanos: 1_767_225_600_000_000_000,
                ..NodeDescriptor::default()
            }),
            liveness: liveness.into(),
            membership: membership.into(),
            replicas: 12,
            log_bytes: 77,
            leases: 4,
            leaders: 5,
            critical_localities: vec![CriticalLocality {
                locality: "region=us-east".into(),
                ranges: 3,
            }],
            expires_at_nanos: if liveness == Liveness::Live { NOW + 1 } else { NOW },
            updated_at_nanos: if id == 4 { 0 } else { 1_767_225_601_500_000_000 },
            ..NodeStatus::default()
        }
    }

    const NOW: u64 = 1_767_225_605_000_000_000;

    fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_nanos(NOW)
    }

    fn cluster() -> ClusterStatusResponse {
        ClusterStatusResponse {
            initialized: true,
            nodes: vec![
                node(2, Liveness::Suspect, Membership::Decommissioning),
                node(1, Liveness::Live, Membership::Active),
                node(3, Liveness::Dead, Membership::Decommissioned),
                node(4, Liveness::Dead, Membership::Active),
            ],
            ..ClusterStatusResponse::default()
        }
    }

    fn text(selection: &StatusSelection) -> String {
        table(Format::Table, &cluster(), selection, now()).unwrap()
    }

    #[test]
    fn status_orders_nodes_and_hides_decommissioned_ones() {
        expect![[r#"
              id |     address     |   sql_address   | build  |              started_at              |              updated_at              |      locality       | is_available | is_live
            -----+-----------------+-----------------+--------+--------------------------------------+--------------------------------------+---------------------+--------------+----------
               1 | localhost:26257 | localhost:26257 | v0.1.0 | 2026-01-01 00:00:00.000000 +0000 UTC | 2026-01-01 00:00:01.500000 +0000 UTC | region=us-east,az=1 | true         | true
               2 | localhost:26258 | localhost:26258 | v0.1.0 | 2026-01-01 00:00:00.000000 +0000 UTC | 2026-01-01 00:00:01.500000 +0000 UTC | region=us-east,az=1 | false        | false
               4 | localhost:26260 | localhost:26260 | v0.1.0 | 2026-01-01 00:00:00.000000 +0000 UTC | NULL                                 | region=us-east,az=1 | false        | false
            (3 rows)
        "#]].assert_eq(&text(&StatusSelection::default()));
    }

    #[test]
    fn status_with_ranges_and_membership() {
        let selection = StatusSelection {
            ranges: true,
            stats: true,
            decommission: true,
            versions: false,
            faults: false,
            node: Some(2),
        };
        expect![[r#"
            -[ RECORD 1 ]
            id                     | 2
            address                | localhost:26258
            sql_address            | localhost:26258
            build                  | v0.1.0
            started_at             | 2026-01-01 00:00:00.000000 +0000 UTC
            updated_at             | 2026-01-01 00:00:01.500000 +0000 UTC
            locality               | region=us-east,az=1
            is_available           | false
            is_live                | false
            replicas_leaders       | 5
            replicas_leaseholders  | 4
            ranges                 | 12
            ranges_unavailable     | 0
            ranges_underreplicated | 0
            live_bytes             | 0
            key_bytes              | 0
            value_bytes            | 0
            intent_bytes           | 0
            system_bytes           | 77
            gossiped_replicas      | 12
            is_decommissioning     | true
            membership             | decommissioning
            is_draining            | false
            critical_localities    | region=us-east
        "#]]
        .assert_eq(&table(Format::Records, &cluster(), &selection, now()).unwrap());
    }

    #[test]
    fn a_decommissioned_node_is_shown_if_named() {
        let selection = StatusSelection { node: Some(3), ..StatusSelection::default() };
        assert!(text(&selection).ends_with("(1 row)\n"));
        let error = table(
            Format::Table,
            &cluster(),
            &StatusSelection { node: Some(9), ..selection },
            now(),
        );
        assert!(format!("{:?}", error.unwrap_err()).contains("node 9 doesn't exist"));
    }

    #[test]
    fn status_waits_for_the_record_of_a_new_node_only_with_a_quorum() {
        let mut cluster = cluster();
        assert!(!awaits_liveness_record(&cluster, now()));
        let new = node(5, Liveness::Live, Membership::Active);
        cluster.nodes.push(NodeStatus { expires_at_nanos: 0, ..new });
        assert!(awaits_liveness_record(&cluster, now()));
        assert!(!awaits_liveness_record(&cluster, now() + Duration::from_secs(1)));
    }

    #[test]
    fn faults_are_warnings_and_change_the_table_only_on_request() {
        let mut cluster = cluster();
        assert_eq!(fault_warnings(&cluster), "");
        let cause = SlowCause::DiskSync.into();
        cluster.nodes[1].slowness = Some(Slowness {
            cause,
            own_millis: 300,
            peers_millis: 2,
            recovering: false,
            sheds: true,
        });
        cluster.nodes[1].link_faults = vec![
            LinkFault { peer: 2, broken: false, delay_millis: 150, relay: 5 },
            LinkFault { peer: 3, broken: true, delay_millis: 0, relay: 0 },
            LinkFault { peer: 4, broken: true, delay_millis: 0, relay: 0 },
        ];
        expect![[r#"
            WARNING: n1 is slow, with disk syncs of 300 ms (peers: 2 ms), so it sheds its leases: check its disk, or replace it
            WARNING: the link from n1 to n4 is broken, and no node can relay its traffic: check the network and the firewalls between the nodes
            WARNING: the link from n1 to n2 adds 150 ms to a round trip, so n5 relays its traffic: check the network and the firewalls between the nodes
        "#]].assert_eq(&fault_warnings(&cluster));
        let plain = StatusSelection::default();
        assert_eq!(table(Format::Table, &cluster, &plain, now()).unwrap(), text(&plain));
        let wide = StatusSelection { faults: true, ..plain };
        let wide = table(Format::Tsv, &cluster, &wide, now()).unwrap();
        assert!(wide.contains("\tdisk_sync\t300\t2\ttrue\tthe link from n1 to n2 adds"), "{wide}");
    }

    #[test]
    fn ls_lists_active_and_live_nodes() {
        assert_eq!(list(Format::Tsv, &cluster()), "id\n1\n4\n");
    }
}
