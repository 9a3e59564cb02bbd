//! `crdb node decommission` and `crdb node recommission`.
//!
//! ```text
//! preflight (waits for repairs) ─▶ decommissioning ─▶ poll until no replicas ─▶ decommissioned
//!      └─ refused: table, reasons, exit 1      └─ concurrent membership change: start over
//! ```
//!
//! Every call is idempotent and is retried if it gets no response, because a decommission also
//! moves the leases that the calls depend on.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    ClusterStatusResponse, DecommissionPreflightRequest, DecommissionPreflightResponse,
    DecommissionProgressRequest, DecommissionRequest, DecommissionVerdict, Liveness, Membership,
    NodeDeparture,
};
use crdb_shell::ConnectionArgs;
use crdb_shell::render::{Align, Column, Format, render};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::decommission_progress::format_progress;
use super::failure::Failure;
use super::node_name::{NodeName, id};
use super::node_status::membership_name;
use super::output::{print, print_error, write_stdout};
use super::{client, drain};

/// The initial interval between progress polls; it doubles while no replica moves.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
/// The maximum interval between progress polls.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// The time without progress after which the remaining replicas are listed.
const STALLED_AFTER: Duration = Duration::from_secs(60);
/// The maximum number of remaining replicas listed for each node.
const LISTED_REPLICAS_MAX: usize = 5;
/// The maximum number of blocking reasons printed.
const LISTED_REASONS_MAX: usize = 5;
/// The time to wait for range repairs before the preflight's verdict is used anyway.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between polls while ranges are being repaired.
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a call that gets no response is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between those retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The TTL and the timeout of the drain that ends a decommission.
const DRAIN_TTL: Duration = Duration::from_secs(10);

/// The values of `--wait`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Wait {
    /// Wait until the nodes hold no replicas and are decommissioned
    All,
    /// Return immediately; replicas keep moving in the background
    None,
}

/// The values of `--checks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Checks {
    /// Refuse if a range would be lost or its replicas could not be moved
    Enabled,
    /// Also refuse if a range is or would become under-replicated
    Strict,
    /// Skip the checks
    Skip,
}

/// The flags that `decommission` and `recommission` share.
#[derive(Debug, Clone, Args)]
struct Targets {
    /// Nodes to act on, by id or address
    #[arg(value_name = "NODE_ID")]
    nodes: Vec<String>,
    /// Act on the node that this command connects to
    #[arg(long = "self")]
    itself: bool,
    /// Output format [default: table on a terminal, tsv otherwise]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Flags of `node decommission`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DecommissionArgs {
    #[command(flatten)]
    targets: Targets,
    /// Whether to wait for the decommission to finish
    #[arg(long, value_enum, default_value_t = Wait::All)]
    wait: Wait,
    /// Safety checks to run before decommissioning
    #[arg(long, value_enum, default_value_t = Checks::Enabled)]
    checks: Checks,
    /// Run the checks without decommissioning
    #[arg(long)]
    dry_run: bool,
}

/// Flags of `node recommission`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RecommissionArgs {
    #[command(flatten)]
    targets: Targets,
}

impl Targets {
    /// Parses the node arguments without contacting the cluster. `missing` is the error if there
    /// are none.
    fn names(&self, missing: &str) -> Result<Vec<NodeName>, Failure> {
        match (self.itself, self.nodes.is_empty()) {
            (true, false) => {
                Err(Failure::new("cannot use --self with an explicit list of node IDs"))
            }
            (false, true) => Err(Failure::new(missing)),
            _ => self.nodes.iter().map(|text| NodeName::parse(text)).collect(),
        }
    }
}

/// The id of a node, with its membership and liveness if the cluster knows it.
type NodeState = (u32, Option<(Membership, Liveness)>);

/// An admin client bound to the target nodes of one command.
struct DecommissionClient {
    admin: client::Admin,
    cluster: ClusterStatusResponse,
    nodes: Vec<u32>,
    format: Format,
}

impl DecommissionClient {
    async fn begin(targets: &Targets, missing: &str) -> Result<Self, Failure> {
        let names = targets.names(missing)?;
        let mut admin = client::Admin::connect(&targets.connection).await?;
        let cluster = admin.cluster_status().await?;
        let nodes = match targets.itself {
            true => vec![cluster.answered_by],
            false => names.iter().map(|name| name.resolve(&cluster)).collect::<Result<_, _>>()?,
        };
        Ok(Self { admin, cluster, nodes, format: client::format_or_default(targets.format) })
    }

    /// The state of each node. The cluster status misses a change just made through another node,
    /// so the stored records decide whenever it shows a membership other than `expected`.
    async fn states(&self, expected: fn(Membership) -> bool) -> Result<Vec<NodeState>, Failure> {
        let cached = |wanted: &u32| {
            let node = self.cluster.nodes.iter().find(|node| id(node) == *wanted);
            (*wanted, node.map(|node| (node.membership(), node.liveness())))
        };
        let states: Vec<_> = self.nodes.iter().map(cached).collect();
        let memberships: Option<Vec<_>> = states.iter().map(|(_, it)| it.map(|it| it.0)).collect();
        if memberships.is_none_or(|all| all.into_iter().all(expected)) {
            return Ok(states);
        }
        let rows = self.progress().await?.into_iter();
        Ok(rows.map(|row| (row.node_id, Some((row.membership(), row.liveness())))).collect())
    }

    /// Makes a call, and retries it while the node is unavailable or does not respond.
    async fn call<T, F>(&self, call: impl Fn(AdminClient<Channel>) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let response = call(self.admin.client.clone()).await.map(tonic::Response::into_inner);
            let silent = response.as_ref().is_err_and(|status| {
                matches!(
                    status.code(),
                    Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled
                )
            });
            if !silent || Instant::now() >= deadline {
                return response;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn failure(&self, status: &Status) -> Failure {
        match status.code() {
            Code::NotFound => Failure::new("node does not exist"),
            _ => self.admin.failure(status),
        }
    }

    async fn preflight(&self, strict: bool) -> Result<DecommissionPreflightResponse, Failure> {
        let request = DecommissionPreflightRequest { nodes: self.nodes.clone(), strict };
        let response = self.call(|mut client| {
            let request = request.clone();
            async move { client.decommission_preflight(request).await }
        });
        response.await.map_err(|status| self.failure(&status))
    }

    /// Runs the preflight after waiting for ongoing repairs, as the last good copy of a range may
    /// be on a target node.
    async fn preflight_after_repairs(
        &self,
        strict: bool,
    ) -> Result<DecommissionPreflightResponse, Failure> {
        let mut left = REPAIR_TIMEOUT;
        loop {
            let found = self.preflight(strict).await?;
            if found.ranges_in_repair == 0 || left.is_zero() {
                if left < REPAIR_TIMEOUT {
                    print_error("\n");
                }
                return Ok(found);
            }
            if left == REPAIR_TIMEOUT {
                print_error("waiting for range repairs to finish");
            }
            print_error(".");
            tokio::time::sleep(REPAIR_POLL_INTERVAL).await;
            left = left.saturating_sub(REPAIR_POLL_INTERVAL);
        }
    }

    async fn change(&self, target: Membership, generation: Option<u64>) -> Result<(), Status> {
        let request =
            DecommissionRequest { nodes: self.nodes.clone(), target: target.into(), generation };
        let response = self.call(|mut client| {
            let request = request.clone();
            async move { client.decommission(request).await }
        });
        response.await.map(drop)
    }

    async fn progress(&self) -> Result<Vec<NodeDeparture>, Failure> {
        let request = DecommissionProgressRequest { nodes: self.nodes.clone() };
        let response = self.call(|mut client| {
            let request = request.clone();
            async move { client.decommission_progress(request).await }
        });
        response.await.map(|response| response.nodes).map_err(|status| self.failure(&status))
    }

    fn print(
        &self,
        rows: &[NodeDeparture],
        checked: Option<&DecommissionPreflightResponse>,
    ) -> Result<(), Failure> {
        print_error("\n");
        write_stdout(&table(self.format, rows, checked))
    }
}

/// Runs `crdb node decommission`.
pub(crate) async fn decommission(args: &DecommissionArgs) -> Result<ExitCode, Failure> {
    let session = DecommissionClient::begin(&args.targets, "no node ID specified").await?;
    for (node, state) in session.states(|it| it == Membership::Active).await? {
        match state.map(|(membership, _)| membership) {
            None => print_error(&format!("warning: cannot find status of node {node}\n")),
            Some(Membership::Active) => {}
            Some(_) => print_error(&format!(
                "warning: node {node} is already decommissioning or decommissioned\n"
            )),
        }
    }
    loop {
        let checked = match args.checks {
            Checks::Skip => None,
            checks => Some(session.preflight_after_repairs(checks == Checks::Strict).await?),
        };
        let refused =
            checked.as_ref().is_some_and(|found| found.verdict() == DecommissionVerdict::Refused);
        for warning in checked.iter().filter(|_| !refused).flat_map(|found| &found.warnings) {
            print_error(&format!("WARNING: {warning}\n"));
        }
        if args.dry_run || refused {
            let printed = session.print(&session.progress().await?, checked.as_ref());
            let found = checked.filter(|_| refused);
            return found.map_or(printed.map(|()| ExitCode::SUCCESS), |found| {
                print_error(&format!("\n{}\n", format_blockers(&found)));
                Err(Failure::new("Cannot decommission nodes."))
            });
        }
        let generation = checked.as_ref().map(|found| found.generation);
        match session.change(Membership::Decommissioning, generation).await {
            Ok(()) => {
                return wait_until_decommissioned(&session, args.wait, checked.as_ref()).await;
            }
            // Another client changed the membership, so repeat the preflight.
            Err(status) if status.code() == Code::Aborted => {}
            Err(status) => return Err(session.failure(&status)),
        }
    }
}

/// Polls until the nodes hold no replicas, then marks them as decommissioned.
async fn wait_until_decommissioned(
    session: &DecommissionClient,
    wait: Wait,
    checked: Option<&DecommissionPreflightResponse>,
) -> Result<ExitCode, Failure> {
    let (mut shown, mut fewest) = (None, u64::MAX);
    let (mut reported_at, mut pause) = (Instant::now(), POLL_INTERVAL_MIN);
    loop {
        let rows = session.progress().await?;
        if let Some(row) = rows.iter().find(|row| row.membership() == Membership::Active) {
            let node = row.node_id;
            let text = format!("n{node} was recommissioned while this command waited for it");
            let others =
                if rows.len() > 1 { "; the other nodes are still decommissioning" } else { "" };
            return Err(Failure::new(text).hint(format!("n{node} stays in the cluster{others}.")));
        }
        let reasons = blocked_replicas(&rows);
        let report = Some((table(session.format, &rows, checked), reasons.clone()));
        if report != shown {
            session.print(&rows, checked)?;
            print_error(&(format_progress(&rows) + &reasons));
            (shown, reported_at) = (report, Instant::now());
        } else if reported_at.elapsed() >= STALLED_AFTER {
            print_error(&format_remaining(&rows));
            reported_at = Instant::now();
        } else {
            print_error(".");
        }
        let replicas: u64 = rows.iter().map(|row| row.replicas).sum();
        if replicas == 0 {
            confirm_drained(session, &rows).await;
            match session.change(Membership::Decommissioned, None).await {
                Ok(()) => {
                    return print(
                        "\nNo more data reported on target nodes. Please verify cluster health \
                         before removing the nodes.\n",
                    );
                }
                // A range may have added a replica there since the last poll.
                Err(status) if status.code() == Code::FailedPrecondition => {
                    print_error(&format!("\n{}\n", status.message()));
                }
                Err(status) => return Err(session.failure(&status)),
            }
        }
        if wait == Wait::None {
            return Ok(ExitCode::SUCCESS);
        }
        if replicas < fewest {
            (fewest, pause) = (replicas, POLL_INTERVAL_MIN);
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(POLL_INTERVAL_MAX);
    }
}

/// Drains the nodes, so that they hold no leases and report not ready. Their existing clients stay
/// connected, and are served through the other nodes.
async fn confirm_drained(session: &DecommissionClient, rows: &[NodeDeparture]) {
    for row in rows.iter().filter(|row| row.membership() == Membership::Decommissioning) {
        let node = row.node_id;
        if node == session.cluster.answered_by {
            print_error(&format!(
                "skipping drain step for node n{node}; it is decommissioning and serving the request\n"
            ));
        } else if row.liveness() != Liveness::Live {
            print_error(&format!("skipping drain step for node n{node}; it is not live\n"));
        } else {
            print_error(&format!("draining node n{node}\n"));
            let options =
                drain::DrainOptions { node, keep_clients: true, shutdown: false, ttl: DRAIN_TTL };
            let drained = options.drain(&session.admin, DRAIN_TTL, |_| {}).await;
            print_error(&match drained {
                Ok(()) => format!("node n{node} drained successfully\n"),
                Err(_) => {
                    format!("drain step for node n{node} failed; decommissioning anyway\n")
                }
            });
        }
    }
}

/// Runs `crdb node recommission`.
pub(crate) async fn recommission(args: &RecommissionArgs) -> Result<ExitCode, Failure> {
    let missing = "no node ID specified; use --self to target the node specified with --host";
    let session = DecommissionClient::begin(&args.targets, missing).await?;
    let mut active = None;
    for (node, state) in session.states(|it| it != Membership::Active).await? {
        match state {
            None => print_error(&format!("warning: cannot find status of node {node}\n")),
            Some((Membership::Active, liveness)) => {
                active = active.or(Some(node));
                let state = match liveness {
                    Liveness::Live => "not decommissioned",
                    Liveness::Suspect => "in unexpected state unavailable",
                    Liveness::Dead => "in unexpected state dead",
                    Liveness::Unknown => "in unexpected state unknown",
                };
                print_error(&format!("warning: node {node} is {state}\n"));
            }
            Some(_) => {}
        }
    }
    if let Some(node) = active {
        return Err(Failure::new(format!(
            "can only recommission a decommissioning node; n{node} found to be active"
        )));
    }
    session.change(Membership::Active, None).await.map_err(|status| session.failure(&status))?;
    session.print(&session.progress().await?, None)?;
    Ok(ExitCode::SUCCESS)
}

/// Renders the nodes as a table, with the preflight results if there are any.
fn table(
    format: Format,
    rows: &[NodeDeparture],
    checked: Option<&DecommissionPreflightResponse>,
) -> String {
    let centred = |name| Column::text(name).aligned(Align::Center);
    let mut columns = vec![Column::number("id"), centred("is_live"), Column::number("replicas")];
    columns.extend(["is_decommissioning", "membership", "is_draining"].map(centred));
    if checked.is_some() {
        columns.extend([centred("readiness"), Column::number("blocking_ranges")]);
    }
    let row = |row: &NodeDeparture| {
        let mut cells = vec![
            row.node_id.to_string(),
            (row.liveness() == Liveness::Live).to_string(),
            row.replicas.to_string(),
            (row.membership() != Membership::Active).to_string(),
            membership_name(row.membership()).to_owned(),
            row.draining.to_string(),
        ];
        if let Some(checked) = checked {
            let found = checked.nodes.iter().find(|node| node.node_id == row.node_id);
            let found = found.cloned().unwrap_or_default();
            // The preflight may be stale, while the progress row is current.
            let blocking = found.blocking_ranges.max(row.blocking_ranges);
            let readiness = match (found.decommissioned, blocking) {
                (true, _) => "already decommissioned",
                (false, 0) => "ready",
                (false, _) => "allocation errors",
            };
            cells.extend([readiness.to_owned(), blocking.to_string()]);
        }
        cells.into_iter().map(Some).collect()
    };
    render(format, columns, rows.iter().map(row).collect())
}

/// Formats the reasons why the preflight refused the decommission.
fn format_blockers(checked: &DecommissionPreflightResponse) -> String {
    let mut lines = vec!["ranges blocking decommission detected".to_owned()];
    let mut reasons = checked.nodes.iter().flat_map(|node| {
        node.blockers.iter().map(|blocker| {
            let (node, ranges, reason) = (node.node_id, blocker.ranges, &blocker.reason);
            format!("n{node} has {ranges} replicas blocked with error: \"{reason}\"")
        })
    });
    lines.extend(reasons.by_ref().take(LISTED_REASONS_MAX));
    if reasons.next().is_some() {
        lines.push("...more blocking errors detected.".to_owned());
    }
    lines.join("\n") + "\n"
}

/// Formats the remaining replicas of a stalled decommission, and any known blockers.
fn format_remaining(rows: &[NodeDeparture]) -> String {
    let mut text = "\npossible decommission stall detected\n".to_owned();
    for row in rows {
        for replica in row.remaining.iter().take(LISTED_REPLICAS_MAX) {
            text.push_str(&format!(
                "n{} still has replica id {} for range r{}\n",
                row.node_id, replica.replica_id, replica.range_id
            ));
        }
    }
    text + &blocked_replicas(rows)
}

/// Formats the reasons why replicas are blocked, one per line.
fn blocked_replicas(rows: &[NodeDeparture]) -> String {
    let mut text = String::new();
    let mut reasons: BTreeMap<(u32, &str), u64> = BTreeMap::new();
    for row in rows {
        for replica in row.remaining.iter().filter(|replica| !replica.blocker.is_empty()) {
            *reasons.entry((row.node_id, &replica.blocker)).or_default() += 1;
        }
    }
    for ((node, reason), replicas) in reasons.into_iter().take(LISTED_REASONS_MAX) {
        text.push_str(&format!(
            "n{node} has {replicas} replicas blocked with error: \"{reason}\"\n"
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use crdb_proto::admin::{NodeReadiness, RangeBlocker, RemainingReplica};
    use expect_test::expect;

    use super::*;

    fn row(node_id: u32, replicas: u64, membership: Membership) -> NodeDeparture {
        NodeDeparture {
            node_id,
            replicas,
            membership: membership.into(),
            liveness: Liveness::Live.into(),
            ..NodeDeparture::default()
        }
    }

    fn checked(reasons: &[&str]) -> DecommissionPreflightResponse {
        let blocker = |reason: &&str| RangeBlocker {
            reason: (*reason).to_owned(),
            ranges: 67,
            range_ids: vec![1],
        };
        let node = NodeReadiness {
            node_id: 3,
            blocking_ranges: 67 * reasons.len() as u64,
            blockers: reasons.iter().map(blocker).collect(),
            ..NodeReadiness::default()
        };
        DecommissionPreflightResponse { nodes: vec![node], ..Default::default() }
    }

    #[test]
    fn the_table_is_aligned_like_cockroachdbs() {
        let leaving = [row(4, 39, Membership::Decommissioning)];
        let ready = DecommissionPreflightResponse::default();
        expect![[r#"
              id | is_live | replicas | is_decommissioning |   membership    | is_draining | readiness | blocking_ranges
            -----+---------+----------+--------------------+-----------------+-------------+-----------+------------------
               4 |  true   |       39 |        true        | decommissioning |    false    |   ready   |               0
            (1 row)
        "#]]
        .assert_eq(&table(Format::Table, &leaving, Some(&ready)));
        expect![[r#"
              id | is_live | replicas | is_decommissioning | membership | is_draining
            -----+---------+----------+--------------------+------------+--------------
               2 |  true   |        0 |       false        |   active   |    false
            (1 row)
        "#]]
        .assert_eq(&table(Format::Table, &[row(2, 0, Membership::Active)], None));
        let refused = table(Format::Tsv, &[row(3, 67, Membership::Active)], Some(&checked(&["x"])));
        assert!(refused.ends_with("3\ttrue\t67\tfalse\tactive\tfalse\tallocation errors\t67\n"));
    }

    #[test]
    fn a_node_that_became_blocked_after_its_preflight_is_not_ready() {
        let row = NodeDeparture { blocking_ranges: 2, ..row(3, 5, Membership::Decommissioning) };
        let text = table(Format::Tsv, &[row], Some(&checked(&[])));
        assert!(text.ends_with("\tallocation errors\t2\n"), "{text}");
    }

    #[test]
    fn the_number_of_listed_reasons_is_limited() {
        let one = format_blockers(&checked(&["likely not enough nodes in cluster"]));
        expect![[r#"
            ranges blocking decommission detected
            n3 has 67 replicas blocked with error: "likely not enough nodes in cluster"
        "#]]
        .assert_eq(&one);
        let many = format_blockers(&checked(&["a", "b", "c", "d", "e", "f"]));
        assert!(many.ends_with("error: \"e\"\n...more blocking errors detected.\n"), "{many}");
        let five = format_blockers(&checked(&["a", "b", "c", "d", "e"]));
        assert!(five.ends_with("error: \"e\"\n"), "{five}");
    }

    #[test]
    fn a_stall_lists_the_remaining_replicas() {
        let replica = |range_id, blocker: &str| RemainingReplica {
            range_id,
            replica_id: 2,
            blocker: blocker.to_owned(),
        };
        let remaining = vec![replica(7, ""), replica(9, "too full")];
        let row = NodeDeparture { remaining, ..row(3, 2, Membership::Decommissioning) };
        expect![[r#"

            possible decommission stall detected
            n3 still has replica id 2 for range r7
            n3 still has replica id 2 for range r9
            n3 has 1 replicas blocked with error: "too full"
        "#]]
        .assert_eq(&super::format_remaining(&[row]));
    }

    #[test]
    fn either_node_ids_or_self_is_required() {
        let ids = |nodes: &[&str], itself| {
            let nodes = nodes.iter().map(ToString::to_string).collect();
            let connection = ConnectionArgs::default();
            let targets = Targets { nodes, itself, format: None, connection };
            targets.names("no node ID specified").map_err(|failure| failure.message)
        };
        assert_eq!(ids(&["2", "n3"], false), Ok(vec![NodeName::Id(2), NodeName::Id(3)]));
        assert_eq!(ids(&[], true), Ok(vec![]));
        assert_eq!(ids(&[], false), Err("no node ID specified".to_owned()));
        assert_eq!(ids(&["x"], false), Err("could not parse node_id x".to_owned()));
        ids(&["2"], true).unwrap_err();
    }
}
