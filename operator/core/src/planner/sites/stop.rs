//! Decides whether a site follows `spec.power: Stopped`.
//!
//! A site stops under the lease, together with all live sites, or during an outage, because a
//! recovery begins with a stop. A request that was *deferred* while the database served never stops
//! it during an outage: a short network fault would become a lasting loss of quorum.

use crdb_api::conditions::{self, AVAILABLE};
use crdb_api::v1alpha1::CrdbClusterStatus;

use super::coordinator::voters;
use crate::Limits;
use crate::observed::{ClusterView, Observed};
use crate::plan::SitesPlan;
use crate::reason::Reason;

/// Whether the stored status has a deferred stop.
pub(super) fn was_deferred(status: &CrdbClusterStatus) -> bool {
    status.multi_cluster.as_ref().is_some_and(|it| it.stop_deferred)
}

/// Returns the reason why a site that is asked to stop must keep running.
pub(super) fn blocker(
    status: &CrdbClusterStatus,
    observed: &Observed,
    limits: &Limits,
    plan: &mut SitesPlan,
) -> Option<(Reason, String)> {
    let pending = |until: &str| {
        Some((Reason::StopPending, format!("this site is not stopped until {until}")))
    };
    if plan.remote_members == 0 {
        return None;
    }
    let Some(records) = &observed.sites.records else {
        plan.is_stop_deferred = was_deferred(status);
        if plan.is_stop_deferred {
            return pending(
                "the database serves again. To stop it now, start it and stop it again",
            );
        }
        return pending("the database has predicted the effect")
            .filter(|_| !is_outage(status, observed, limits));
    };
    // Neither a short failure of a site nor that of all is its consent to an earlier request.
    let is_alone = voters(observed).next().is_none();
    let may_return =
        |site: &str| observed.members_of(site).any(|it| it.downtime < limits.site_silence());
    let mut objectors = observed.peer_sites().filter(|(_, it)| !it.body.is_stopping);
    let is_opposed = was_deferred(status) && objectors.any(|(it, _)| is_alone || may_return(it));
    if !is_opposed && voters(observed).all(|(_, it)| it.is_stopping) {
        // The first sites take the records with them, so no site may still have a deferred stop.
        let own = records.sites.get(&observed.sites.scope.site).map(|it| &it.body);
        let is_agreed = own.is_some_and(|it| it.is_stopping && !it.is_stop_deferred)
            && voters(observed).all(|(_, it)| !it.is_stop_deferred);
        return pending("all sites have seen each other's requests").filter(|_| !is_agreed);
    }
    plan.is_stop_deferred = true;
    match &observed.sites.stop_check {
        Some(Ok(())) => pending(&plan.request_lease("stop the site".to_owned())?),
        Some(Err(effect)) => {
            let text = format!("this site is not stopped unless all sites ask for it. {effect}");
            Some((Reason::StopRefused, text))
        }
        None => pending("the database has predicted the effect"),
    }
}

/// Whether the site has not served for longer than the restart of its only node explains.
fn is_outage(status: &CrdbClusterStatus, observed: &Observed, limits: &Limits) -> bool {
    let is_lasting = conditions::find(&status.conditions, AVAILABLE).is_some_and(|it| {
        let seconds = observed.now.abs_diff(it.last_transition_time.0.as_second());
        it.status != "True" && seconds >= limits.lease_failover.as_secs()
    });
    let is_down = observed.view().is_none_or(ClusterView::is_outage)
        && !observed.slots.keys().any(|slot| observed.pod(slot).is_some_and(|pod| pod.ready));
    (is_down && is_lasting) || observed.unavailable_for >= limits.site_silence()
}
