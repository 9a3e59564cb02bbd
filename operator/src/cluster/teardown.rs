//! Deletes the volumes of a deleted cluster, one stage per reconcile.
//!
//! [`crdb_operator_core::teardown`] chooses the stage and states the invariants.

use crdb_operator_core::teardown::{RemainingObjects, TeardownStage, next_stage};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams, Preconditions};
use kube::runtime::controller::Action;
use kube::runtime::events::{Event, EventType};

use super::act::{delete, delete_if};
use super::certificates::delete_secrets;
use super::context::Context;
use super::error::Error;
use super::object::ClusterObject;
use super::observe::{self, ClusterRef};

/// Executes the next teardown stage of a deleted cluster that has the finalizer.
pub(super) async fn tear_down(
    ctx: &Context,
    object: &mut ClusterObject<'_>,
) -> Result<Action, Error> {
    let (name, namespace) = (&object.key.name, &object.key.namespace);
    let uid = object.cluster().uid().unwrap_or_default();
    let remaining = read_remaining(ctx, &ClusterRef { name, namespace, uid: &uid }).await?;
    match next_stage(object.cluster(), &remaining) {
        TeardownStage::DeleteStatefulSets => {
            for (set, uid) in &remaining.stateful_sets {
                delete::<StatefulSet>(&ctx.client, namespace, set, uid).await?;
            }
        }
        TeardownStage::DeleteClaims(slots) => {
            let chosen = remaining.claims.into_iter().filter(|(slot, _)| slots.contains(slot));
            for (slot, (claim, resource_version)) in chosen {
                object.check_unchanged().await?;
                ctx.check_leading().await?;
                let name = slot.volume_claim();
                tracing::info!(claim = name, "deleting a volume of a deleted cluster");
                let seen = Preconditions { uid: Some(claim.uid), resource_version };
                delete_if::<PersistentVolumeClaim>(&ctx.client, namespace, &name, seen).await?;
            }
        }
        TeardownStage::Release { kept } => {
            if kept.is_none() {
                delete_secrets(&ctx.client, object.cluster()).await?;
            }
            object.publish(&final_event(kept, remaining.claims.len())).await;
            object.set_finalizer(false).await?;
        }
    }
    Ok(Action::requeue(ctx.limits.requeue_soon))
}

fn final_event(kept: Option<&str>, claims: usize) -> Event {
    let (type_, reason, note) = match kept {
        Some(why) => {
            (EventType::Warning, "VolumesKept", format!("{claims} volumes are kept: {why}"))
        }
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
