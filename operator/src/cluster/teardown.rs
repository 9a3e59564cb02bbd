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
use std::time::Duration;

use crdb_api::keys;
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbCluster, Reconcile, VolumePolicy};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Api, ListParams, Patch, PatchParams, Preconditions};
use kube::runtime::controller::Action;
use kube::runtime::events::{Event, EventType};
use kube::{Resource as _, ResourceExt as _};
use serde_json::json;

use super::apply::{delete, delete_if};
use super::observe::{self, ClusterRef};
use super::observed::{NEVER_JOINED, VolumeView};
use super::{Context, Error};

/// Wait between two stages of a teardown.
const NEXT_STAGE: Duration = Duration::from_secs(1);

/// The objects that remain of a deleted cluster.
#[derive(Debug, Default)]
struct RemainingObjects {
    /// UIDs of the StatefulSets that the cluster controls, by name.
    stateful_sets: BTreeMap<String, String>,
    /// Whether a StatefulSet that the cluster does not control uses one of the claims.
    orphaned: bool,
    /// The claims that are not being deleted yet, each with its resourceVersion.
    claims: BTreeMap<SlotName, (VolumeView, Option<String>)>,
}

/// The next stage of a teardown.
#[derive(Debug, PartialEq, Eq)]
enum TeardownStage {
    DeleteStatefulSets,
    DeleteClaims(Vec<SlotName>),
    /// Removes the finalizer. If claims are kept, `kept` says why.
    Release {
        kept: Option<&'static str>,
    },
}

/// Returns the reason why no claim of the cluster may be deleted, if there is one.
fn veto(cluster: &CrdbCluster, remaining: &RemainingObjects) -> Option<&'static str> {
    let spec = &cluster.spec;
    let released = cluster.labels().get(keys::LABEL_RELEASE).is_some_and(|value| value == "true");
    if spec.deletion_policy.when_deleted != VolumePolicy::Delete {
        Some("spec.deletionPolicy.whenDeleted is Retain")
    } else if spec.deletion_protection && !released {
        Some("spec.deletionProtection is true")
    } else if spec.reconcile == Reconcile::Paused {
        Some("spec.reconcile is Paused")
    } else if remaining.orphaned || cluster.finalizers().iter().any(|name| name == "orphan") {
        Some("the nodes were orphaned and keep running")
    } else {
        None
    }
}

fn next_stage(cluster: &CrdbCluster, remaining: &RemainingObjects) -> TeardownStage {
    let release =
        |why| TeardownStage::Release { kept: (!remaining.claims.is_empty()).then_some(why) };
    if let Some(why) = veto(cluster, remaining) {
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

/// Adds or removes the finalizer of a live cluster to match its deletion policy.
pub(super) async fn sync_finalizer(
    api: &Api<CrdbCluster>,
    cluster: &mut CrdbCluster,
) -> Result<(), Error> {
    let wanted = cluster.spec.deletion_policy.when_deleted == VolumePolicy::Delete;
    if wanted != has_finalizer(cluster) {
        *cluster = set_finalizer(api, cluster, wanted).await?;
    }
    Ok(())
}

/// Whether the cluster has the operator's finalizer.
pub(super) fn has_finalizer(cluster: &CrdbCluster) -> bool {
    cluster.finalizers().iter().any(|name| name == keys::FINALIZER_VOLUMES)
}

async fn set_finalizer(
    api: &Api<CrdbCluster>,
    cluster: &CrdbCluster,
    wanted: bool,
) -> Result<CrdbCluster, kube::Error> {
    let others = cluster.finalizers().iter().map(String::as_str);
    let mut names: Vec<&str> = others.filter(|name| *name != keys::FINALIZER_VOLUMES).collect();
    names.extend(wanted.then_some(keys::FINALIZER_VOLUMES));
    let version = cluster.resource_version();
    let patch = json!({"metadata": {"resourceVersion": version, "finalizers": names}});
    let params =
        PatchParams { field_manager: Some(keys::MANAGER.to_owned()), ..PatchParams::default() };
    api.patch(&cluster.name_any(), &params, &Patch::Merge(patch)).await
}

/// Executes the next teardown stage of a deleted cluster that has the finalizer.
pub(super) async fn tear_down(
    ctx: &Context,
    api: &Api<CrdbCluster>,
    namespace: &str,
    cluster: &CrdbCluster,
) -> Result<Action, Error> {
    let (name, uid) = (cluster.name_any(), cluster.uid().unwrap_or_default());
    let remaining = read_remaining(ctx, &ClusterRef { name: &name, namespace, uid: &uid }).await?;
    match next_stage(cluster, &remaining) {
        TeardownStage::DeleteStatefulSets => {
            for (set, uid) in &remaining.stateful_sets {
                delete::<StatefulSet>(&ctx.client, namespace, set, uid).await?;
            }
        }
        TeardownStage::DeleteClaims(slots) => {
            let chosen = remaining.claims.into_iter().filter(|(slot, _)| slots.contains(slot));
            for (slot, (claim, resource_version)) in chosen {
                super::check_unchanged(api, cluster).await?;
                super::check_leading(ctx).await?;
                let name = slot.volume_claim();
                tracing::info!(claim = name, "deleting a volume of a deleted cluster");
                let seen = Preconditions { uid: Some(claim.uid), resource_version };
                delete_if::<PersistentVolumeClaim>(&ctx.client, namespace, &name, seen).await?;
            }
        }
        TeardownStage::Release { kept } => {
            ctx.publish(&outcome(kept, remaining.claims.len()), &cluster.object_ref(&())).await;
            set_finalizer(api, cluster, false).await?;
        }
    }
    Ok(Action::requeue(NEXT_STAGE))
}

fn outcome(kept: Option<&str>, claims: usize) -> Event {
    let (type_, reason, note) = match kept {
        Some(why) => (EventType::Warning, "VolumesKept", format!("{claims} volumes stay: {why}")),
        None => (EventType::Normal, "VolumesDeleted", "no volume is left".to_owned()),
    };
    let (reason, action) = (reason.to_owned(), "Delete".to_owned());
    Event { type_, reason, note: Some(note), action, secondary: None }
}

async fn read_remaining(
    ctx: &Context,
    cluster: &ClusterRef<'_>,
) -> Result<RemainingObjects, kube::Error> {
    let mut remaining = RemainingObjects::default();
    for (slot, claim) in observe::claims(&ctx.client, cluster).await? {
        let view = observe::volume_view(&claim);
        if !view.terminating {
            remaining.claims.insert(slot, (view, claim.resource_version()));
        }
    }
    let sets: Api<StatefulSet> = Api::namespaced(ctx.client.clone(), cluster.namespace);
    for set in sets.list(&ListParams::default()).await? {
        let name = set.name_any();
        if observe::is_owned(&set.metadata, cluster) {
            remaining.stateful_sets.insert(name, set.uid().unwrap_or_default());
        } else {
            remaining.orphaned |= remaining.claims.keys().any(|slot| slot.stateful_set() == name);
        }
    }
    Ok(remaining)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::observed::VolumeMark;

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
            |cluster, _| cluster.finalizers_mut().push("orphan".to_owned()),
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
