//! A program against `operator/api` of cluster version 0.1-10: it declares a user and backups.

use crdb_api::v1alpha1::{
    BackupStorage, CrdbBackupScheduleSpec, CrdbBackupSpec, CrdbRestoreSpec, CrdbUserSpec, Grant,
    GrantTarget, RestoreSource,
};
use crdb_api::{CrdbBackup, CrdbBackupSchedule, CrdbRestore, CrdbUser};
use serde_json::json;

#[test]
fn declares_a_user_a_schedule_a_backup_and_a_restore() {
    let cluster = || "prod".to_owned();
    let storage = || BackupStorage { url: "s3://backups".to_owned(), ..Default::default() };
    let privileges = vec!["ALL".to_owned()];
    let grant = Grant { target: GrantTarget::AllTables, privileges, ..Default::default() };
    let user = CrdbUserSpec { cluster: cluster(), grants: vec![grant], ..Default::default() };
    let schedule = CrdbBackupScheduleSpec {
        cluster: cluster(),
        storage: storage(),
        schedule: "@hourly".to_owned(),
        ..Default::default()
    };
    let backup = CrdbBackupSpec { cluster: cluster(), storage: storage(), ..Default::default() };
    let source = RestoreSource { storage: storage(), verify: true, ..Default::default() };
    let restore = CrdbRestoreSpec { cluster: cluster(), source, ..Default::default() };

    assert_eq!(storage().collection("default", "prod"), "s3://backups/default/prod");
    assert_eq!(json!(CrdbUser::new("app", user))["spec"]["database"], "defaultdb");
    assert_eq!(json!(CrdbBackupSchedule::new("a", schedule))["spec"]["schedule"], "@hourly");
    assert!(CrdbBackup::new("b", backup).spec.revision_history);
    assert_eq!(json!(CrdbRestore::new("c", restore))["spec"]["verify"], true);
}
