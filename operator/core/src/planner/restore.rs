//! Plans the restore with which a new cluster starts. A CrdbRestore of the cluster does the work.
//!
//! Invariants:
//! 1. The cluster opens to clients only after the success is stored in its status, or after the
//!    spec has given up the restore.
//! 2. A cluster that has served clients is never closed or restored into.
//! 3. The volumes carry a mark until the success, so that a CrdbCluster that is created again on
//!    them does not take an empty database for a restored one.

use crdb_api::names;
use crdb_api::v1alpha1::{
    CrdbClusterSpec, CrdbClusterStatus, CrdbRestore, CrdbRestoreSpec, InitialRestoreState as State,
    InitialRestoreStatus, JobPhase, RestoreSource,
};

use super::identity::is_initialized;
use crate::backup::summary;
use crate::observed::{Lookup, Observed};
use crate::plan::Plan;
use crate::validate::{Desired, joins};

/// Whether the cluster still lacks the data of the backup from which it starts.
pub(crate) fn is_restore_pending(
    spec: &CrdbClusterSpec,
    status: &CrdbClusterStatus,
    observed: &Observed,
) -> bool {
    let is_marked = || observed.volumes.values().any(|volume| volume.mark.awaits_restore);
    match &status.restore {
        Some(restore) => restore.state.is_pending(),
        // A site that joins gets its data from the others.
        None => {
            spec.restore.is_some()
                && (!(is_initialized(status, observed) || joins(spec)) || is_marked())
        }
    }
}

/// Creates, replaces or deletes the CrdbRestore, and reports its state.
pub(super) fn plan_restore(
    desired: &Desired,
    observed: &Observed,
    all_ready: bool,
    plan: &mut Plan,
) {
    let stored = plan.restore.status.take();
    plan.restore.status = match &desired.spec.restore {
        Some(source) if plan.restore.is_pending => {
            Some(follow(desired, source, observed, all_ready, plan))
        }
        Some(_) => stored.or_else(|| {
            Some(report(State::Skipped, "the cluster is not new, so nothing is restored"))
        }),
        None if plan.restore.is_pending => give_up(observed, plan),
        None => stored.filter(|it| it.state == State::Succeeded),
    };
}

fn report(state: State, message: impl Into<String>) -> InitialRestoreStatus {
    InitialRestoreStatus { state, message: message.into(), collection: None }
}

fn name_and_uid(restore: &CrdbRestore) -> Option<(String, String)> {
    restore.metadata.name.clone().zip(restore.metadata.uid.clone())
}

fn follow(
    desired: &Desired,
    source: &RestoreSource,
    observed: &Observed,
    all_ready: bool,
    plan: &mut Plan,
) -> InitialRestoreStatus {
    let name = names::initial_restore(&desired.name, &desired.owner.uid);
    let spec = CrdbRestoreSpec {
        cluster: desired.name.clone(),
        source: source.clone(),
        ..CrdbRestoreSpec::default()
    };
    let found = match &observed.initial_restore {
        Lookup::Found(found) => found,
        Lookup::Failed(why) => return report(State::Failed, why),
        // The restore places the ranges, for which it needs the nodes of every region.
        Lookup::Missing if !plan.initialized || !all_ready => {
            return report(State::Restoring, "the restore starts once all nodes are ready");
        }
        Lookup::Missing => {
            if let Some(region) = super::sites::missing_region(desired, observed) {
                let text = format!("the restore starts once a site in region {region} has joined");
                return report(State::Restoring, text);
            }
            let mut restore = CrdbRestore::new(&name, spec);
            restore.metadata.owner_references = Some(vec![desired.owner.clone()]);
            plan.restore.create = Some(Box::new(restore));
            return report(State::Restoring, format!("creating CrdbRestore {name}"));
        }
    };
    let job = found.status.clone().unwrap_or_default();
    let is_whole = found.spec.databases.is_empty() && job.cluster_id == plan.cluster_id;
    let reminder = match source.as_of.is_some() || source.chain.is_some() {
        true => ". Remove asOf and chain from spec.restore, or they also apply after the next loss",
        false => "",
    };
    match job.phase {
        JobPhase::Succeeded if is_whole => InitialRestoreStatus {
            collection: Some(job.collection.clone()),
            ..report(State::Succeeded, job.message + reminder)
        },
        _ if found.metadata.deletion_timestamp.is_some() => {
            report(State::Restoring, format!("waiting until CrdbRestore {name} is deleted"))
        }
        // A running restore is not thrown away for an edit.
        phase if phase != JobPhase::Running && found.spec != spec => {
            plan.restore.delete = name_and_uid(found);
            report(State::Restoring, format!("replacing CrdbRestore {name}"))
        }
        JobPhase::Pending | JobPhase::Running => {
            report(State::Restoring, format!("CrdbRestore {name}: {}", summary(&job)))
        }
        JobPhase::Succeeded | JobPhase::Failed => report(
            State::Failed,
            format!(
                "the restore failed: {}. To try again, change spec.restore or delete CrdbRestore \
                 {name}. To open the cluster as it is, remove spec.restore",
                job.message
            ),
        ),
    }
}

/// Cancels the restore that the spec no longer asks for. The cluster opens once that is done.
fn give_up(observed: &Observed, plan: &mut Plan) -> Option<InitialRestoreStatus> {
    let Lookup::Found(found) = &observed.initial_restore else { return None };
    plan.restore.delete = name_and_uid(found);
    Some(report(State::Restoring, "spec.restore was removed: cancelling the restore"))
}
