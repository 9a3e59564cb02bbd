//! Holds back the backups of a recovered cluster. It may lack data, and its first backup would
//! become the one that a restore picks by default.

use crdb_api::keys::{LABEL_SCHEDULE, PLUGIN_MANAGER};
use crdb_api::{CrdbBackup, CrdbBackupSchedule};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use crate::cluster::ClusterHandle;
use crate::failure::api_message;
use crate::output::{note, warn};

/// Suspends the cluster's schedules. A failure is a warning, because a missing right to edit them
/// must not prolong an outage.
pub(super) async fn suspend(handle: &ClusterHandle) {
    match try_suspend(handle).await {
        Ok(()) => {}
        // Without the CRD, the response has no typed reason, only the code 404.
        Err(kube::Error::Api(status)) if status.code == 404 && status.reason != "NotFound" => {}
        Err(error) => warn(&format!(
            "cannot hold back the cluster's backups: {}. Set spec.suspend in its \
             CrdbBackupSchedules now, and restore lost data with --as-of a time before the loss",
            api_message(&error)
        )),
    }
}

async fn try_suspend(handle: &ClusterHandle) -> Result<(), kube::Error> {
    let (cluster, namespace, all) =
        (handle.cluster.name_any(), &handle.namespace, ListParams::default());
    let schedules = Api::<CrdbBackupSchedule>::namespaced(handle.client.clone(), namespace);
    let params =
        PatchParams { field_manager: Some(PLUGIN_MANAGER.to_owned()), ..PatchParams::default() };
    let patch = |suspend: bool| json!({"spec": {"suspend": suspend}});
    let place = if handle.cluster.spec.multi_cluster.is_some() { " at every site" } else { "" };
    for schedule in schedules.list(&all).await?.iter().filter(|it| it.spec.cluster == cluster) {
        let name = schedule.name_any();
        schedules.patch(&name, &params, &Patch::Merge(patch(true))).await?;
        note(&format!(
            "schedule {name} is suspended, so that the recovered state does not become the newest \
             backup. Once you have restored what is missing, resume it{place}:\n  \
             kubectl -n {namespace} patch crdbbackupschedule {name} --type=merge -p '{}'",
            patch(false)
        ));
    }
    // A suspended schedule withdraws its own.
    let unscheduled = all.labels(&format!("!{LABEL_SCHEDULE}"));
    let backups = Api::<CrdbBackup>::namespaced(handle.client.clone(), namespace);
    for backup in backups.list(&unscheduled).await?.iter().filter(|it| it.spec.cluster == cluster) {
        if backup.status.as_ref().is_none_or(|status| !status.phase.is_finished()) {
            let name = backup.name_any();
            warn(&format!(
                "CrdbBackup {name} will back up the recovered state unless you delete it"
            ));
        }
    }
    Ok(())
}
