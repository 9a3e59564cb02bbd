//! Decides whether to delete the volumes of a deleted cluster, by
//! `spec.deletionPolicy.whenDeleted`.
//!
//! The garbage collector removes all other objects. Claims get no owner reference, because the
//! collector would obey an outdated one: a user who switches to Retain while the operator is down
//! must keep the data. A finalizer lets the operator read the policy at the last moment.
//!
//! ```text
//! cluster deleted -> delete the StatefulSets -> delete the claims -> remove the finalizer
//! ```
//!
//! Invariants:
//! 1. A claim is deleted only if the CrdbCluster, read just before, still says Delete and is not
//!    protected. (Deleting the CRD deletes clusters without consulting the admission policy.)
//! 2. A claim is deleted only if it carries this cluster's id or never held a store, and only if it
//!    has not changed since it was read.
//! 3. After `kubectl delete --cascade=orphan` the nodes keep running, so their claims are kept.

use std::collections::BTreeMap;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbCluster, Reconcile, VolumePolicy};

use crate::observed::{NEVER_JOINED, VolumeView};

/// The objects that remain of a deleted cluster.
#[derive(Debug, Default)]
pub struct RemainingObjects {
    /// UIDs of the StatefulSets that the cluster controls, by name.
    pub stateful_sets: BTreeMap<String, String>,
    /// Whether a StatefulSet that the cluster does not control uses one of the claims.
    pub orphaned: bool,
    /// The claims that are not being deleted yet, each with its resourceVersion.
    pub claims: BTreeMap<SlotName, (VolumeView, Option<String>)>,
}

/// The next stage of a teardown.
#[derive(Debug, PartialEq, Eq)]
pub enum TeardownStage {
    /// Deletes all StatefulSets of the cluster.
    DeleteStatefulSets,
    /// Deletes the claims of these slots.
    DeleteClaims(Vec<SlotName>),
    /// Removes the finalizer.
    Release {
        /// The reason why claims are kept, if any are.
        kept: Option<&'static str>,
    },
}

/// Returns the reason why no claim of the cluster may be deleted, if there is one.
fn retention_reason(cluster: &CrdbCluster, remaining: &RemainingObjects) -> Option<&'static str> {
    let spec = &cluster.spec;
    let mut finalizers = cluster.metadata.finalizers.iter().flatten();
    if spec.deletion_policy.when_deleted != VolumePolicy::Delete {
        Some("spec.deletionPolicy.whenDeleted is Retain")
    } else if cluster.is_protected() {
        Some("spec.deletionProtection is true")
    } else if spec.reconcile == Reconcile::Paused {
        Some("spec.reconcile is Paused")
    } else if remaining.orphaned || finalizers.any(|name| name == "orphan") {
        Some("the nodes were orphaned and keep running")
    } else {
        None
    }
}

/// Chooses the next stage of the teardown of a deleted cluster.
pub fn next_stage(cluster: &CrdbCluster, remaining: &RemainingObjects) -> TeardownStage {
    let release =
        |why| TeardownStage::Release { kept: (!remaining.claims.is_empty()).then_some(why) };
    if let Some(why) = retention_reason(cluster, remaining) {
        return release(why);
    }
    // A StatefulSet would create a deleted claim again.
    if !remaining.stateful_sets.is_empty() {
        return TeardownStage::DeleteStatefulSets;
    }
    let cluster_id = cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
    let disposable =
        remaining.claims.iter().filter(|(_, (claim, _))| match &claim.mark.cluster_id {
            Some(marked) => Some(marked) == cluster_id,
            None => claim.never_bound || claim.mark.membership.as_deref() == Some(NEVER_JOINED),
        });
    let disposable: Vec<SlotName> = disposable.map(|(slot, _)| slot.clone()).collect();
    if disposable.is_empty() {
        return release("nothing shows that their data belongs to this cluster");
    }
    TeardownStage::DeleteClaims(disposable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::VolumeMark;

    fn deleted() -> CrdbCluster {
        let text = "
            metadata: {name: prod}
            spec:
              version: v0.1.0
              tls: {mode: Disabled}
              pools: [{name: a, nodes: 3}]
              deletionProtection: false
              deletionPolicy: {whenDeleted: Delete}
            status: {clusterID: ours}";
        serde_yaml::from_str(text).unwrap()
    }

    fn slot(number: u32) -> SlotName {
        SlotName::new("prod", "a", number)
    }

    fn claims_of(clusters: &[Option<&str>]) -> RemainingObjects {
        let claims = (1..).zip(clusters).map(|(number, id)| {
            let mark = VolumeMark { cluster_id: id.map(str::to_owned), ..VolumeMark::default() };
            (slot(number), (VolumeView { mark, ..VolumeView::default() }, None))
        });
        RemainingObjects { claims: claims.collect(), ..RemainingObjects::default() }
    }

    #[test]
    fn only_claims_of_this_cluster_go_and_only_after_their_stateful_sets() {
        let mut remaining = claims_of(&[Some("ours"), Some("other"), None]);
        remaining.stateful_sets.insert("prod-a-1".to_owned(), "uid".to_owned());
        assert_eq!(next_stage(&deleted(), &remaining), TeardownStage::DeleteStatefulSets);
        remaining.stateful_sets.clear();
        assert_eq!(next_stage(&deleted(), &remaining), TeardownStage::DeleteClaims(vec![slot(1)]));
        remaining.claims.remove(&slot(1));
        assert!(matches!(
            next_stage(&deleted(), &remaining),
            TeardownStage::Release { kept: Some(_) }
        ));
        assert_eq!(
            next_stage(&deleted(), &RemainingObjects::default()),
            TeardownStage::Release { kept: None }
        );
    }

    #[test]
    fn each_veto_keeps_every_claim() {
        let vetoes: [fn(&mut CrdbCluster, &mut RemainingObjects); 6] = [
            |cluster, _| cluster.spec.deletion_policy.when_deleted = VolumePolicy::Retain,
            |cluster, _| cluster.spec.deletion_protection = true,
            |cluster, _| cluster.spec.reconcile = Reconcile::Paused,
            |cluster, _| cluster.metadata.finalizers = Some(vec!["orphan".to_owned()]),
            |cluster, _| cluster.status = None,
            |_, remaining| remaining.orphaned = true,
        ];
        for (number, veto) in vetoes.into_iter().enumerate() {
            let (mut cluster, mut remaining) = (deleted(), claims_of(&[Some("ours")]));
            veto(&mut cluster, &mut remaining);
            let stage = next_stage(&cluster, &remaining);
            assert!(
                matches!(stage, TeardownStage::Release { kept: Some(_) }),
                "{number}: {stage:?}"
            );
        }
    }
}
