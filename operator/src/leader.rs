//! Leader election over a Kubernetes Lease.
//!
//! [`next_action`] is the pure decision, [`Election`] reads and writes the Lease, and
//! [`Leadership`] confirms the leader before an irreversible action. The Lease is advisory:
//! reconciles are idempotent and their writes carry preconditions, so a short overlap of two
//! leaders is harmless.
//!
//! Invariants:
//! 1. Expiry is measured on a monotonic clock, as the time for which this process has seen the
//!    record unchanged. The record's timestamps are never compared with the local wall clock.
//! 2. Every write is conditional on the resourceVersion that was read.
//! 3. A leader that cannot renew within the deadline exits.

use std::time::Duration;

use anyhow::{Context as _, bail};
use crdb_operator_core::Limits;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::{Api, PostParams};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The observed state of the Lease.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LeaseRecord {
    holder: Option<String>,
    duration: Duration,
    /// The time for which this process has seen the record unchanged.
    unchanged: Duration,
}

/// The next action in the election.
#[derive(Debug, PartialEq, Eq)]
enum LeaseAction {
    /// Renew the Lease, which this process holds.
    Renew,
    /// Take the Lease.
    Acquire,
    /// Check again later.
    Wait,
}

/// Chooses the next action. `seen` is `None` if the Lease does not exist.
fn next_action(seen: Option<&LeaseRecord>, me: &str) -> LeaseAction {
    let Some(seen) = seen else { return LeaseAction::Acquire };
    match seen.holder.as_deref() {
        Some(holder) if holder == me => LeaseAction::Renew,
        None | Some("") => LeaseAction::Acquire,
        Some(_) if seen.unchanged >= seen.duration => LeaseAction::Acquire,
        Some(_) => LeaseAction::Wait,
    }
}

/// A handle for confirming leadership before an irreversible action.
pub(crate) struct Leadership {
    api: Api<Lease>,
    name: String,
    me: String,
}

impl Leadership {
    /// Whether the Lease still names this process. Reads it afresh, because the process may have
    /// been paused for longer than the lease duration.
    pub(crate) async fn is_leader(&self) -> Result<bool, kube::Error> {
        let lease = self.api.get_opt(&self.name).await?;
        let holder = lease.and_then(|lease| lease.spec).and_then(|spec| spec.holder_identity);
        Ok(holder.as_deref() == Some(self.me.as_str()))
    }
}

/// One process's participation in the election.
pub(crate) struct Election {
    api: Api<Lease>,
    name: String,
    me: String,
    limits: Limits,
    /// The last observed resourceVersion, and the time it was first observed.
    last: Option<(String, Instant)>,
}

impl Election {
    pub(crate) fn new(
        client: Client,
        namespace: &str,
        name: &str,
        me: String,
        limits: Limits,
    ) -> Election {
        let api = Api::namespaced(client, namespace);
        Election { api, name: name.to_owned(), me, limits, last: None }
    }

    /// Returns a handle with which reconciles confirm leadership.
    pub(crate) fn leadership(&self) -> Leadership {
        Leadership { api: self.api.clone(), name: self.name.clone(), me: self.me.clone() }
    }

    /// Waits until this process is the leader. Returns false if `stop` is cancelled first.
    pub(crate) async fn acquire(&mut self, stop: &CancellationToken) -> bool {
        loop {
            match tokio::time::timeout(
                self.limits.leader_renew_deadline,
                self.try_acquire_or_renew(),
            )
            .await
            {
                Ok(Ok(true)) => return true,
                Ok(Ok(false)) => {}
                Ok(Err(error)) => tracing::warn!(%error, "leader election failed"),
                Err(_) => tracing::warn!("leader election: the API server does not answer"),
            }
            tokio::select! {
                () = stop.cancelled() => return false,
                () = tokio::time::sleep(self.limits.leader_retry_interval) => {}
            }
        }
    }

    /// Renews the Lease until `stop`. An error means that another process may be the leader.
    pub(crate) async fn hold(&mut self, stop: &CancellationToken) -> anyhow::Result<()> {
        let (deadline, mut renewed) = (self.limits.leader_renew_deadline, Instant::now());
        loop {
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                () = tokio::time::sleep(self.limits.leader_retry_interval) => {}
            }
            let left = deadline.saturating_sub(renewed.elapsed());
            match tokio::time::timeout(left, self.try_acquire_or_renew()).await {
                Ok(Ok(true)) => renewed = Instant::now(),
                Ok(Ok(false)) => bail!("lost the lease {}: another process holds it", self.name),
                Ok(Err(error)) => tracing::warn!(%error, "the lease could not be renewed"),
                Err(_) => {}
            }
            if renewed.elapsed() >= deadline {
                bail!("the lease {} could not be renewed in {deadline:?}", self.name);
            }
        }
    }

    /// Releases the Lease, so that the next leader need not wait for it to expire.
    pub(crate) async fn release(&mut self) -> anyhow::Result<()> {
        let released =
            tokio::time::timeout(self.limits.leader_renew_deadline, self.clear_holder()).await;
        released.context("the API server does not answer")?
    }

    async fn clear_holder(&mut self) -> anyhow::Result<()> {
        let Some(mut lease) = self.api.get_opt(&self.name).await? else { return Ok(()) };
        let spec = lease.spec.get_or_insert_default();
        if spec.holder_identity.as_deref() == Some(&self.me) {
            spec.holder_identity = Some(String::new());
            self.api.replace(&self.name, &PostParams::default(), &lease).await?;
        }
        Ok(())
    }

    /// Makes one attempt to acquire or renew the Lease. Returns whether this process is the leader.
    async fn try_acquire_or_renew(&mut self) -> anyhow::Result<bool> {
        let found = self.api.get_opt(&self.name).await.context("reading the lease")?;
        let seen = found.as_ref().map(|lease| self.observe(lease));
        let now = MicroTime(Timestamp::now());
        let action = next_action(seen.as_ref(), &self.me);
        if action == LeaseAction::Wait {
            return Ok(false);
        }
        let old = found.as_ref().and_then(|lease| lease.spec.clone()).unwrap_or_default();
        let acquired = action == LeaseAction::Acquire;
        let transitions = old.lease_transitions.unwrap_or(0);
        let lease = Lease {
            metadata: found.as_ref().map_or_else(
                || ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() },
                |lease| lease.metadata.clone(),
            ),
            spec: Some(LeaseSpec {
                holder_identity: Some(self.me.clone()),
                lease_duration_seconds: i32::try_from(self.limits.leader_lease.as_secs()).ok(),
                acquire_time: if acquired { Some(now.clone()) } else { old.acquire_time },
                renew_time: Some(now),
                lease_transitions: Some(transitions + i32::from(acquired && found.is_some())),
                ..LeaseSpec::default()
            }),
        };
        let params = PostParams::default();
        let written = match &found {
            Some(_) => self.api.replace(&self.name, &params, &lease).await,
            None => self.api.create(&params, &lease).await,
        };
        match written {
            Ok(_) => Ok(true),
            // Another process wrote first; the next attempt shows which.
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => {
                if acquired {
                    Ok(false)
                } else {
                    bail!("the lease changed while it was renewed")
                }
            }
            Err(error) => Err(error).context("writing the lease"),
        }
    }

    fn observe(&mut self, lease: &Lease) -> LeaseRecord {
        let version = lease.metadata.resource_version.clone().unwrap_or_default();
        let since = match &self.last {
            Some((last, since)) if *last == version => *since,
            _ => {
                let now = Instant::now();
                self.last = Some((version, now));
                now
            }
        };
        let spec = lease.spec.clone().unwrap_or_default();
        let seconds = spec.lease_duration_seconds.and_then(|seconds| u64::try_from(seconds).ok());
        LeaseRecord {
            holder: spec.holder_identity,
            duration: seconds.map_or(self.limits.leader_lease, Duration::from_secs),
            unchanged: since.elapsed(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease_record(holder: &str, unchanged: u64) -> LeaseRecord {
        LeaseRecord {
            holder: Some(holder.to_owned()),
            duration: Limits::default().leader_lease,
            unchanged: Duration::from_secs(unchanged),
        }
    }

    /// Returns a handle whose API server responds with `code` and `lease`.
    fn leadership(code: u16, lease: &serde_json::Value) -> Leadership {
        let body = lease.to_string();
        let service = tower::service_fn(move |_: http::Request<kube::client::Body>| {
            let body = kube::client::Body::from(body.clone().into_bytes());
            let response = http::Response::builder().status(code).body(body);
            std::future::ready(response.map_err(Box::<dyn std::error::Error + Send + Sync>::from))
        });
        let client = Client::new(service, "ns");
        Election::new(client, "ns", "lease", "me".to_owned(), Limits::default()).leadership()
    }

    #[tokio::test]
    async fn leadership_holds_while_the_lease_names_this_process() {
        let held_by = |holder: &str| serde_json::json!({"spec": {"holderIdentity": holder}});
        assert!(leadership(200, &held_by("me")).is_leader().await.unwrap());
        assert!(!leadership(200, &held_by("other")).is_leader().await.unwrap());
        assert!(!leadership(200, &held_by("")).is_leader().await.unwrap());
        let absent = serde_json::json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": "not found", "reason": "NotFound", "code": 404,
        });
        assert!(!leadership(404, &absent).is_leader().await.unwrap());
        assert!(leadership(500, &serde_json::json!({})).is_leader().await.is_err());
    }

    #[test]
    fn the_action_follows_holder_and_age() {
        let nobody = LeaseRecord { holder: None, ..lease_record("", 0) };
        let cases = [
            (None, LeaseAction::Acquire),
            (Some(nobody), LeaseAction::Acquire),
            (Some(lease_record("", 0)), LeaseAction::Acquire),
            (Some(lease_record("me", 0)), LeaseAction::Renew),
            (Some(lease_record("me", 60)), LeaseAction::Renew),
            (Some(lease_record("other", 0)), LeaseAction::Wait),
            (Some(lease_record("other", 9)), LeaseAction::Wait),
            (Some(lease_record("other", 10)), LeaseAction::Acquire),
        ];
        for (seen, expected) in cases {
            assert_eq!(next_action(seen.as_ref(), "me"), expected, "{seen:?}");
        }
    }
}
