//! The client for the admin API of database nodes.
//!
//! Every call has a timeout and opens its own connection: reconciles are seconds apart, and a
//! restarted node has a new address. Nodes are called by pod IP, because DNS names are cached for
//! longer than a pod takes to restart. Pod IPs are reused, so each connection first verifies that
//! the intended node responds.

mod certificates;
mod databases;
mod faults;
mod settings;
mod sites;
mod transport;
mod upgrade;
mod view;
mod zones;

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use crdb_api::names::{self, RPC_PORT, SlotName};
use crdb_api::v1alpha1::{Membership, RemovalStatus, RemovalVerdict};
use crdb_operator_core::Limits;
use crdb_operator_core::observed::{
    DecommissionProgress, MemberView, NodeResponse, Observed, Preflight, SiteScope,
};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    self, ClusterStatusRequest, ClusterStatusResponse, DecommissionPreflightRequest,
    DecommissionPreflightResponse, DecommissionProgressRequest, DecommissionRequest,
    DecommissionVerdict, DrainRequest, InitRequest, NodeDeparture, UndrainRequest,
};
use tonic::transport::{Channel, Endpoint};

pub(crate) use self::databases::apply_database;
pub(crate) use self::sites::{Probes, decode_records};
use self::transport::Transport;
use self::view::{members, membership, node_response};

/// The maximum number of messages kept per node.
const MESSAGES_MAX: usize = 5;

/// Returns the default of `--node-address`.
pub(crate) fn default_address_template() -> String {
    format!("{{podIP}}:{RPC_PORT}")
}

/// The address to dial for a slot's node, and the address that the node must advertise.
#[derive(Clone, Debug)]
pub(crate) struct NodeAddress {
    address: String,
    advertised: String,
    transport: Transport,
    /// The rule for which nodes of a response are local.
    scope: SiteScope,
    /// The end of the address of a pod within its Kubernetes cluster.
    local_domain: String,
}

/// The admin API client for all nodes.
#[derive(Clone, Debug)]
pub(crate) struct NodeAdmin {
    /// The address template, in which `{pod}`, `{cluster}`, `{namespace}` and `{podIP}` are
    /// replaced.
    template: String,
    limits: Limits,
}

/// The error for an admin call that failed or timed out.
#[derive(Debug, thiserror::Error)]
#[error("{call} of {address}: {message}")]
pub(crate) struct CallError {
    call: &'static str,
    address: String,
    message: String,
}

impl NodeAdmin {
    pub(crate) fn new(template: String, limits: Limits) -> NodeAdmin {
        NodeAdmin { template, limits }
    }

    /// Returns the address of the node in `slot`, if its pod has one.
    pub(crate) fn target(
        &self,
        namespace: &str,
        slot: &SlotName,
        observed: &Observed,
    ) -> Option<NodeAddress> {
        let pod = observed.slots.get(slot)?.pod.as_ref()?;
        let mut target = self.plaintext_target(namespace, slot, pod.ip.as_deref()?);
        target.scope = observed.sites.scope.clone();
        if let Some(site) = &pod.site {
            target.advertised = site.address(slot);
        }
        if pod.security.has_certificates() {
            let root = observed.secrets.as_ref().and_then(|secrets| secrets.root.as_ref());
            target.transport = Transport::tls(root, slot.host(namespace));
        }
        Some(target)
    }

    fn plaintext_target(&self, namespace: &str, slot: &SlotName, ip: &str) -> NodeAddress {
        let ip = if ip.contains(':') { format!("[{ip}]") } else { ip.to_owned() };
        let address = self
            .template
            .replace("{podIP}", &ip)
            .replace("{pod}", &slot.pod())
            .replace("{cluster}", &slot.cluster)
            .replace("{namespace}", namespace);
        let advertised = format!("{}:{RPC_PORT}", slot.host(namespace));
        let peers = names::peers_service(&slot.cluster);
        let (scope, local_domain) =
            (SiteScope::default(), format!("{peers}.{namespace}.svc:{RPC_PORT}"));
        NodeAddress { address, advertised, transport: Transport::Plaintext, scope, local_domain }
    }

    /// Returns the address of the gateway node, which receives a reconcile's admin calls.
    pub(crate) fn gateway(&self, namespace: &str, observed: &Observed) -> Option<NodeAddress> {
        self.target(namespace, observed.gateway()?.0, observed)
    }

    async fn connect(
        &self,
        call: &'static str,
        target: &NodeAddress,
        limit: Duration,
    ) -> Result<AdminClient<Channel>, CallError> {
        let address = &target.address;
        let failed = |error: &dyn std::error::Error| CallError {
            call,
            address: address.to_owned(),
            message: error_chain(error),
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| failed(&error))?
            .connect_timeout(self.limits.connect_timeout)
            .timeout(limit);
        let connecting = target.transport.connect(endpoint, address);
        match tokio::time::timeout(limit.min(self.limits.call_timeout), connecting).await {
            Ok(channel) => Ok(AdminClient::new(channel.map_err(|error| failed(&error))?)),
            Err(elapsed) => Err(failed(&elapsed)),
        }
    }

    /// Requests a node's identity and its view of the cluster.
    pub(crate) async fn status(&self, target: &NodeAddress) -> NodeResponse {
        let response = async {
            let mut client = self.connect(STATUS_CALL, target, self.limits.status_timeout).await?;
            self.verified_status(&mut client, target).await
        };
        match response.await {
            Ok(response) => node_response(response, &target.scope, &target.local_domain),
            Err(error) => {
                tracing::debug!(%error, "a node does not respond");
                NodeResponse::Unreachable(error.to_string())
            }
        }
    }

    /// Initializes the cluster on a node, provided that the node still has the store `store_uuid`.
    /// Repeating the call with the same cluster id succeeds.
    pub(crate) async fn init(
        &self,
        target: &NodeAddress,
        store_uuid: &str,
        cluster_id: &str,
    ) -> Result<(), CallError> {
        let call = "Init";
        let address = &target.address;
        let mut client = self.connect(call, target, self.limits.init_timeout).await?;
        let found = self.verified_status(&mut client, target).await?.answered_by_store_uuid;
        if found != store_uuid {
            let message = format!(
                "the node has store {found}, not {store_uuid}, which was chosen for the bootstrap"
            );
            return Err(CallError { call, address: address.clone(), message });
        }
        let request = client.init(InitRequest { cluster_id: cluster_id.to_owned() });
        match tokio::time::timeout(self.limits.init_timeout, request).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(call_failed(call, address, &status)),
            Err(elapsed) => {
                Err(CallError { call, address: address.clone(), message: elapsed.to_string() })
            }
        }
    }

    /// Runs the decommission preflight check for removing all of `nodes`.
    pub(crate) async fn preflight(
        &self,
        target: &NodeAddress,
        nodes: &[u32],
    ) -> Result<Preflight, CallError> {
        let request = DecommissionPreflightRequest { nodes: nodes.to_vec(), strict: false };
        let call = |mut client: AdminClient<Channel>| async move {
            client.decommission_preflight(request).await
        };
        Ok(preflight_result(&self.call_verified("DecommissionPreflight", target, call).await?))
    }

    /// Returns the stored membership of `node` and the progress of its decommission.
    pub(crate) async fn progress(
        &self,
        target: &NodeAddress,
        node: u32,
    ) -> Result<(Membership, DecommissionProgress), CallError> {
        let name = "DecommissionProgress";
        let request = DecommissionProgressRequest { nodes: vec![node] };
        let call = |mut client: AdminClient<Channel>| async move {
            client.decommission_progress(request).await
        };
        let mut found = self.call_verified(name, target, call).await?.nodes.into_iter();
        let found = found.find(|found| found.node_id == node).ok_or_else(|| CallError {
            call: name,
            address: target.address.clone(),
            message: format!("the response has no entry for node n{node}"),
        })?;
        Ok((membership(found.membership()), decommission_progress(&found)))
    }

    /// Changes the membership of `node`. If `generation` is set, fails if any membership has
    /// changed since that generation.
    pub(crate) async fn change_membership(
        &self,
        target: &NodeAddress,
        node: u32,
        to: Membership,
        generation: Option<u64>,
    ) -> Result<(), CallError> {
        let to = match to {
            Membership::Active => admin::Membership::Active,
            Membership::Decommissioning => admin::Membership::Decommissioning,
            Membership::Decommissioned => admin::Membership::Decommissioned,
        };
        let request = DecommissionRequest { nodes: vec![node], target: to.into(), generation };
        let call =
            |mut client: AdminClient<Channel>| async move { client.decommission(request).await };
        self.call_verified("Decommission", target, call).await?;
        Ok(())
    }

    /// Drains the leases and SQL clients of `node`. The drain expires unless it is renewed.
    /// Returns whether it is complete.
    pub(crate) async fn drain(
        &self,
        target: &NodeAddress,
        node: u32,
        reason: &str,
    ) -> Result<bool, CallError> {
        let request = DrainRequest {
            node,
            ttl_seconds: self.limits.drain_ttl.as_secs(),
            reason: reason.to_owned(),
            ..DrainRequest::default()
        };
        let call = |mut client: AdminClient<Channel>| async move { client.drain(request).await };
        Ok(self.call_verified("Drain", target, call).await?.complete)
    }

    /// Ends the drain of `node`.
    pub(crate) async fn undrain(&self, target: &NodeAddress, node: u32) -> Result<(), CallError> {
        let request = UndrainRequest { node, ..UndrainRequest::default() };
        let call = |mut client: AdminClient<Channel>| async move { client.undrain(request).await };
        self.call_verified("Undrain", target, call).await?;
        Ok(())
    }

    /// Returns the local nodes that the target node currently knows.
    pub(crate) async fn members(&self, target: &NodeAddress) -> Result<Vec<MemberView>, CallError> {
        let mut client = self.connect(STATUS_CALL, target, self.limits.status_timeout).await?;
        let nodes = self.verified_status(&mut client, target).await?.nodes;
        Ok(members(nodes, &target.scope, &target.local_domain).0)
    }

    /// Returns a client for any calls, each with a timeout, after verifying the node's identity.
    pub(crate) async fn verified_client(
        &self,
        target: &NodeAddress,
        timeout: Duration,
    ) -> Result<AdminClient<Channel>, CallError> {
        let mut client = self.connect(STATUS_CALL, target, timeout).await?;
        self.verified_status(&mut client, target).await?;
        Ok(client)
    }

    /// Connects, verifies the node's identity, and makes one call with a timeout.
    async fn call_verified<T, F, A>(
        &self,
        call: &'static str,
        target: &NodeAddress,
        send: F,
    ) -> Result<T, CallError>
    where
        F: FnOnce(AdminClient<Channel>) -> A,
        A: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let mut client = self.connect(call, target, self.limits.call_timeout).await?;
        self.verified_status(&mut client, target).await?;
        match tokio::time::timeout(self.limits.call_timeout, send(client)).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(call_failed(call, &target.address, &status)),
            Err(elapsed) => Err(CallError {
                call,
                address: target.address.clone(),
                message: elapsed.to_string(),
            }),
        }
    }

    /// Requests the cluster status over an open connection and verifies the responder's identity.
    async fn verified_status(
        &self,
        client: &mut AdminClient<Channel>,
        target: &NodeAddress,
    ) -> Result<ClusterStatusResponse, CallError> {
        let address = &target.address;
        let request = client.cluster_status(ClusterStatusRequest {});
        match tokio::time::timeout(self.limits.status_timeout, request).await {
            Ok(Ok(response)) => verify_responder(response.into_inner(), target),
            Ok(Err(status)) => Err(call_failed(STATUS_CALL, address, &status)),
            Err(elapsed) => Err(CallError {
                call: STATUS_CALL,
                address: address.clone(),
                message: elapsed.to_string(),
            }),
        }
    }
}

fn preflight_result(found: &DecommissionPreflightResponse) -> Preflight {
    let blockers = found.nodes.iter().flat_map(|node| &node.blockers);
    let blockers = blockers
        .map(|blocker| describe_ranges(&blocker.reason, blocker.ranges, &blocker.range_ids));
    let (verdict, messages): (_, Vec<String>) = match found.verdict() {
        DecommissionVerdict::Ready => (RemovalVerdict::Ready, found.warnings.clone()),
        DecommissionVerdict::Degraded => (RemovalVerdict::Degraded, found.warnings.clone()),
        DecommissionVerdict::Refused => (RemovalVerdict::Refused, blockers.collect()),
        // An unknown verdict, from a newer node, counts as a refusal.
        DecommissionVerdict::VerdictUnknown => (
            RemovalVerdict::Refused,
            vec!["the database returned an unknown preflight verdict".to_owned()],
        ),
    };
    let messages = messages.into_iter().take(MESSAGES_MAX).collect();
    Preflight {
        status: RemovalStatus { verdict, messages },
        generation: found.generation,
        in_repair: found.ranges_in_repair,
    }
}

fn decommission_progress(found: &NodeDeparture) -> DecommissionProgress {
    let mut reasons: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for replica in found.remaining.iter().filter(|replica| !replica.blocker.is_empty()) {
        reasons.entry(&replica.blocker).or_default().push(replica.range_id);
    }
    let blockers = reasons.into_iter().map(|(reason, ranges)| {
        describe_ranges(reason, u64::try_from(ranges.len()).unwrap_or(u64::MAX), &ranges)
    });
    let stalled = i64::try_from(found.stalled_since_nanos / 1_000_000_000).unwrap_or(i64::MAX);
    DecommissionProgress {
        replicas: found.replicas,
        leases: found.leases,
        start_replicas: found.start_replicas,
        bytes: found.bytes,
        start_bytes: found.start_bytes,
        bytes_per_second: found.bytes_per_second,
        eta_seconds: found.eta_seconds,
        stalled_since: (stalled > 0).then_some(stalled),
        blockers: blockers.take(MESSAGES_MAX).collect(),
    }
}

/// Formats the reason that blocks some ranges, with the first few range ids.
fn describe_ranges(reason: &str, ranges: u64, some: &[u64]) -> String {
    let named: Vec<String> = some.iter().take(3).map(|range| format!("r{range}")).collect();
    let more = if ranges > 3 { ", ..." } else { "" };
    let noun = if ranges == 1 { "range" } else { "ranges" };
    format!("{ranges} {noun} ({}{more}): {reason}", named.join(", "))
}

/// The name of the status RPC, for error messages.
const STATUS_CALL: &str = "ClusterStatus";

/// Rejects a response that does not come from the intended node.
fn verify_responder(
    response: ClusterStatusResponse,
    target: &NodeAddress,
) -> Result<ClusterStatusResponse, CallError> {
    if response.answered_by_address == target.advertised {
        return Ok(response);
    }
    let message =
        format!("{} responded instead of {}", response.answered_by_address, target.advertised);
    Err(CallError { call: STATUS_CALL, address: target.address.clone(), message })
}

fn call_failed(call: &'static str, address: &str, status: &tonic::Status) -> CallError {
    let message = format!("{:?}: {}", status.code(), status.message());
    CallError { call, address: address.to_owned(), message }
}

/// Whether a node has refused a change of a user or database, which then had no effect.
pub(crate) fn is_refusal(status: &tonic::Status) -> bool {
    use tonic::Code::{FailedPrecondition, InvalidArgument, PermissionDenied, Unimplemented};
    matches!(status.code(), InvalidArgument | FailedPrecondition | PermissionDenied | Unimplemented)
}

/// Formats a node's error for a condition.
pub(crate) fn describe_status(status: &tonic::Status) -> String {
    match (status.code(), status.message()) {
        (tonic::Code::Unimplemented, _) => "the version of the nodes is too old".to_owned(),
        (code, "") => code.to_string(),
        (_, message) => message.to_owned(),
    }
}

/// Formats an error with its chain of sources, which holds the useful part.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_follow_the_template() {
        let slot = SlotName::new("prod", "a", 3);
        let called = |template: &str, ip: &str| {
            NodeAdmin::new(template.to_owned(), Limits::default())
                .plaintext_target("db", &slot, ip)
                .address
        };
        let default = default_address_template();
        assert_eq!(called(&default, "10.0.0.1"), "10.0.0.1:26258");
        assert_eq!(called(&default, "fd00::1"), "[fd00::1]:26258");
        let by_name = "{pod}.{cluster}-peers.{namespace}.svc:4000";
        assert_eq!(called(by_name, "10.0.0.1"), slot.host("db") + ":4000");
    }

    #[test]
    fn blockers_are_grouped_by_reason() {
        let replica = |range_id, blocker: &str| admin::RemainingReplica {
            range_id,
            replica_id: 1,
            blocker: blocker.to_owned(),
        };
        let remaining =
            vec![replica(7, "full"), replica(8, ""), replica(9, "full"), replica(10, "no zone")];
        let found = decommission_progress(&NodeDeparture {
            replicas: 4,
            remaining,
            stalled_since_nanos: 5_000_000_000,
            ..NodeDeparture::default()
        });
        assert_eq!(found.blockers, ["2 ranges (r7, r9): full", "1 range (r10): no zone"]);
        assert_eq!((found.replicas, found.stalled_since), (4, Some(5)));
        // A verdict that this version does not know counts as a refusal.
        let unknown = preflight_result(&DecommissionPreflightResponse::default());
        assert_eq!(unknown.status.verdict, RemovalVerdict::Refused);
    }

    #[test]
    fn a_response_from_the_wrong_node_is_rejected() {
        let admin = NodeAdmin::new(default_address_template(), Limits::default());
        let target = admin.plaintext_target("db", &SlotName::new("prod", "a", 3), "10.0.0.1");
        let from = |address: &str| ClusterStatusResponse {
            answered_by_address: address.to_owned(),
            ..ClusterStatusResponse::default()
        };
        assert!(verify_responder(from("prod-a-3-0.prod-peers.db.svc:26258"), &target).is_ok());
        let error =
            verify_responder(from("prod-a-1-0.prod-peers.db.svc:26258"), &target).unwrap_err();
        assert_eq!(
            error.to_string(),
            "ClusterStatus of 10.0.0.1:26258: prod-a-1-0.prod-peers.db.svc:26258 responded \
             instead of prod-a-3-0.prod-peers.db.svc:26258"
        );
        assert!(verify_responder(from(""), &target).is_err());
    }
}
