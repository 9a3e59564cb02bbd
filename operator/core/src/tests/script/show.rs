//! Prints a plan for the golden scripts.

use crate::observed::{Observed, VolumeMark};
use crate::plan::{Plan, Step};

pub(super) fn show(plan: &Plan, observed: &Observed) -> String {
    let mut lines = Vec::new();
    let id = plan.cluster_id.as_deref().unwrap_or("none");
    let state = if plan.initialized { "initialized" } else { "not initialized" };
    lines.push(format!("cluster {id}, {state}, {} members", plan.members));
    for planned in &plan.slots {
        lines.push(format!("slot {}", planned.slot));
    }
    for (pool, last) in &plan.last_slots {
        lines.push(format!("pool {pool} last slot {last}"));
    }
    for loss in &plan.losses {
        lines.push(format!("lost n{} ({}): {}", loss.node_id, loss.slot, loss.message));
    }
    for (slot, uid) in &plan.unready_pods {
        lines.push(format!("mark unready: {slot} ({uid})"));
    }
    for decommission in &plan.decommissions {
        let (name, state, text) =
            (decommission.name(), decommission.state.as_str(), &decommission.message);
        lines.push(format!("decommission {name} {state}: {text}"));
    }
    lines.extend(plan.ignored.iter().map(|text| format!("ignored: {text}")));
    // `adoption marks` prints the security and the release.
    let rest = |mark: &VolumeMark| VolumeMark { security: None, release: None, ..mark.clone() };
    for (slot, mark) in &plan.marks {
        if observed.volume(slot).is_some_and(|it| rest(&it.mark) == rest(mark)) {
            continue;
        }
        lines.push(format!(
            "mark {} cluster={} node={} store={} membership={} released={}{}",
            slot.volume_claim(),
            mark.cluster_id.as_deref().unwrap_or("-"),
            mark.node_id.map_or("-".to_owned(), |id| id.to_string()),
            mark.store_uuid.as_deref().unwrap_or("-"),
            mark.membership.as_deref().unwrap_or("-"),
            mark.released,
            if mark.disposal { " disposal" } else { "" },
        ));
    }
    if let Some(halt) = &plan.halt {
        lines.push(format!("halt {:?}: {}", halt.reason, halt.message));
    }
    lines.extend(plan.drained.iter().map(|node| format!("drained: n{node}")));
    lines.extend(plan.restarting.iter().map(|text| format!("restarting: {text}")));
    if let Some(waiting) = &plan.waiting {
        lines.push(format!("waiting: {waiting}"));
    }
    let zones = &plan.zone_configs;
    lines.extend(zones.writes.iter().map(|(target, _)| format!("write zone {target}")));
    lines.extend(zones.discards.iter().map(|target| format!("discard zone {target}")));
    lines.push(format!("step: {}", show_step(&plan.step)));
    lines.push(format!("requeue after {:?}", plan.requeue_after));
    lines.join("\n") + "\n"
}

fn show_step(step: &Step) -> String {
    match step {
        Step::None => "none".to_owned(),
        Step::Bootstrap { slot, cluster_id, store_uuid } => {
            format!("bootstrap {slot} as {cluster_id} (store {store_uuid})")
        }
        Step::ReplacePod { slot, pod_uid } => format!("replace pod of {slot} ({pod_uid})"),
        Step::RestartPod { slot, pod_uid } => format!("restart pod of {slot} ({pod_uid})"),
        Step::Drain { slot, node_id } => format!("drain n{node_id} ({slot})"),
        Step::Undrain { slot, node_id } => format!("undrain n{node_id} ({slot})"),
        Step::StartDecommission { slot, node_id, generation } => {
            format!("start decommission of n{node_id} ({slot}) at generation {generation}")
        }
        Step::Recommission { slot, node_id } => format!("recommission n{node_id} ({slot})"),
        Step::Finalize { slot, node_id } => format!("finalize n{node_id} ({slot})"),
        Step::RemoveSlot { slot, uid, node_id } => {
            let node = node_id.map_or("no node".to_owned(), |id| format!("n{id}"));
            format!("remove slot {slot} ({uid}) of {node}")
        }
        Step::RemoveForeignSlot { slot, uid } => format!("remove foreign slot {slot} ({uid})"),
        Step::DeleteVolume { slot, uid, node_id, store_uuid } => {
            format!("delete {} ({uid}) of n{node_id}, store {store_uuid}", slot.volume_claim())
        }
        Step::ReplaceClaim { slot, uid, pod_uid } => {
            format!("recreate {} ({uid}) and pod {pod_uid:?}", slot.volume_claim())
        }
    }
}
