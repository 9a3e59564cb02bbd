//! Tells whether a cluster's status is current, which it is only while the operator runs.

use std::time::Duration;

use crdb_api::CrdbCluster;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};

use crate::style;

/// The age at which a status counts as stale. The operator refreshes it about every five minutes.
const STALE_AFTER_SECONDS: i64 = 12 * 60;
/// The time within which a running operator renews its Lease at least once.
const RENEWAL_WAIT: Duration = Duration::from_millis(2500);

/// Reads the wall clock.
#[expect(clippy::disallowed_methods, reason = "callers pass the time on to pure code")]
pub(crate) fn now() -> Timestamp {
    Timestamp::try_from(std::time::SystemTime::now()).unwrap_or(Timestamp::UNIX_EPOCH)
}

/// Returns a warning if the operator has stopped renewing its Lease or refreshing the status.
pub(crate) async fn warning(client: &Client, cluster: &CrdbCluster) -> Option<String> {
    let cause = expired_lease(client, cluster).await.or_else(|| old_status(cluster, now()))?;
    Some(format!("the status is stale: {cause}. Run 'kubectl crdb doctor'"))
}

async fn expired_lease(client: &Client, cluster: &CrdbCluster) -> Option<String> {
    let (namespace, name) = cluster.status.as_ref()?.operator_lease.as_ref()?.split_once('/')?;
    let leases: Api<Lease> = Api::namespaced(client.clone(), namespace);
    // A user who may not read the Lease is left with the age of the status.
    let Some(lease) = leases.get_opt(name).await.ok()? else {
        return Some(format!("the operator's Lease {namespace}/{name} is gone"));
    };
    let age = expired_for(&lease, now())?;
    // This machine's clock may be ahead of the operator's.
    tokio::time::sleep(RENEWAL_WAIT).await;
    let unchanged = leases.get(name).await.ok()?.spec == lease.spec;
    unchanged.then(|| format!("the operator was last active {} ago", style::age(age)))
}

/// Returns the seconds since the last renewal, if the Lease has expired or was released.
fn expired_for(lease: &Lease, now: Timestamp) -> Option<i64> {
    let spec = lease.spec.as_ref()?;
    let age = now.as_second() - spec.renew_time.as_ref()?.0.as_second();
    let is_released = spec.holder_identity.as_deref().is_none_or(str::is_empty);
    (is_released || age > spec.lease_duration_seconds?.into()).then_some(age)
}

fn old_status(cluster: &CrdbCluster, now: Timestamp) -> Option<String> {
    let age = now.as_second() - cluster.status.as_ref()?.observed_time.as_ref()?.0.as_second();
    (age > STALE_AFTER_SECONDS).then(|| format!("it was written {} ago", style::age(age)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::named;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_status_is_stale_after_two_missed_refreshes() {
        let mut cluster = named("prod");
        cluster.status = serde_yaml::from_str("observedTime: '1970-01-01T00:00:00Z'").unwrap();
        assert_eq!(old_status(&cluster, at(400)), None);
        assert_eq!(old_status(&cluster, at(900)).unwrap(), "it was written 15m ago");
    }

    #[test]
    fn a_lease_expires_or_is_released() {
        let lease = |holder: &str| -> Lease {
            let renewed = "leaseDurationSeconds: 10, renewTime: '1970-01-01T00:00:00.000000Z'";
            serde_yaml::from_str(&format!("spec: {{holderIdentity: '{holder}', {renewed}}}"))
                .unwrap()
        };
        assert_eq!(expired_for(&lease("a"), at(10)), None);
        assert_eq!(expired_for(&lease("a"), at(11)), Some(11));
        assert_eq!(expired_for(&lease(""), at(1)), Some(1));
    }
}
