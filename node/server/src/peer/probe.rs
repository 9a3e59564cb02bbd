//! Diagnoses the direct connection to another node, stage by stage.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{ProbeRequest, ProbeResponse, ProbeResult, ProbeStage, ProbeTarget};
use crdb_tls::HandshakeError;
use futures::future::join_all;
use tonic::transport::Channel;

use super::dial::{PeerDialer, resolve};
use crate::clock::{elapsed, system_time};

/// A message that fills a jumbo frame, and still fits the first congestion window.
static PADDING: [u8; 10_000] = [0; 10_000];

/// Returns the wall clock in Unix nanoseconds. The hybrid clock follows the fastest peer instead.
pub(crate) fn wall_nanos() -> u64 {
    let since = system_time().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

fn outcome(stage: ProbeStage, message: impl Into<String>) -> ProbeResult {
    ProbeResult { stage: stage.into(), message: message.into() }
}

fn stalled(ip: &str) -> ProbeResult {
    let text = "accepts connections, but larger packets get no response, or its node hangs";
    outcome(ProbeStage::Mtu, format!("{ip} {text}"))
}

/// The node that probes.
pub(crate) struct Prober<'a> {
    pub(crate) dialer: &'a PeerDialer,
    /// The cluster that it belongs to or expects, or empty.
    pub(crate) cluster_id: String,
    pub(crate) site: String,
    pub(crate) max_offset: Duration,
}

impl Prober<'_> {
    /// Probes all addresses of a target, and returns the result that got furthest.
    pub(crate) async fn probe(&self, target: &ProbeTarget) -> ProbeResult {
        let limits = self.dialer.limits();
        let addresses = match resolve(&target.address, limits).await {
            Ok(addresses) => addresses,
            Err(why) => return outcome(ProbeStage::Dns, why),
        };
        let probes = addresses.into_iter().take(limits.probe_targets_max).map(|ip| async move {
            let failure = Box::pin(self.run_stages(target, &ip.to_string())).await.err();
            failure.unwrap_or_else(|| outcome(ProbeStage::Passed, ""))
        });
        let best = join_all(probes).await.into_iter().max_by_key(|result| result.stage);
        best.unwrap_or_else(|| outcome(ProbeStage::Dns, "the name has no address"))
    }

    async fn run_stages(&self, target: &ProbeTarget, ip: &str) -> Result<(), ProbeResult> {
        let connections = &self.dialer.connections;
        let socket = connections.open_socket(ip).await;
        drop(socket.map_err(|error| outcome(ProbeStage::Route, format!("{ip}: {error}")))?);
        // The handshake has the first large packets. A refusal comes well before the timeout.
        let deadline = elapsed() + connections.timeout();
        let mut client = match connections.channel_to(&target.address, ip).await {
            Ok(channel) => AdminClient::new(channel),
            Err(_) if elapsed() >= deadline => return Err(stalled(ip)),
            Err(error) => return Err(outcome(ProbeStage::Tls, error.to_string())),
        };
        let sent = wall_nanos();
        let peer = self.call(&mut client, ip, ProbeRequest::default()).await?;
        let offset = peer.now_nanos.saturating_sub(wall_nanos());
        let offset = Duration::from_nanos(offset.max(sent.saturating_sub(peer.now_nanos)));
        let identity =
            [("cluster", &self.cluster_id, peer.cluster_id), ("site", &target.site, peer.site)];
        for (what, expected, found) in identity {
            if !expected.is_empty() && *expected != found {
                let text =
                    format!("{} belongs to {what} {found:?}, not {expected}", target.address);
                return Err(outcome(ProbeStage::Identity, text));
            }
        }
        let (padding, from_site) = (Bytes::from_static(&PADDING), self.site.clone());
        let large = ProbeRequest { targets: Vec::new(), padding, from_site };
        if self.call(&mut client, ip, large).await?.from_site_removed {
            return Err(outcome(ProbeStage::Removed, format!("site {} was removed", self.site)));
        }
        // A node stops at four fifths of the maximum.
        if offset > self.max_offset / 2 {
            let text = format!("the clocks differ by more than {:?}", self.max_offset / 2);
            return Err(outcome(ProbeStage::Clock, text));
        }
        Ok(())
    }

    async fn call(
        &self,
        client: &mut AdminClient<Channel>,
        ip: &str,
        request: ProbeRequest,
    ) -> Result<ProbeResponse, ProbeResult> {
        let timeout = self.dialer.limits().call_timeout;
        let response = tokio::time::timeout(timeout, client.probe(request)).await;
        response.map_err(|_| stalled(ip))?.map(tonic::Response::into_inner).map_err(|status| {
            if status.code() == tonic::Code::Unimplemented {
                return outcome(ProbeStage::Identity, format!("{ip} runs a release without sites"));
            }
            // In TLS 1.3 the refusal of a client's certificate follows the handshake.
            let closed = || "the node closed the connection; it may not trust this CA".to_owned();
            outcome(ProbeStage::Tls, HandshakeError::explain(&status).unwrap_or_else(closed))
        })
    }
}
