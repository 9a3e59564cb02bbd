//! Script commands for the CrdbRestore and the CrdbBackup for which a cluster waits.
//!
//! `jobs` prints the planned writes and carries them out. `jobs PHASE [cluster=ID] [message=TEXT]
//! [reason=REASON]` sets the status of those objects, `jobs deleted` removes them,
//! `jobs unreadable` makes reading them fail, and `jobs image-passes` ends the preflight pod.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;

use crdb_api::v1alpha1::JobStatus;
use serde_json::json;

use super::Scenario;
use crate::backup::with_conditions;
use crate::observed::{ImageCheck, Lookup};

impl Scenario {
    pub(super) fn jobs(
        &mut self,
        words: &[&str],
        keys: &BTreeMap<String, String>,
    ) -> Result<String, Box<dyn Error>> {
        match *words {
            [] => return self.write_jobs(),
            ["deleted"] => {
                self.observed.initial_restore = Lookup::Missing;
                self.observed.upgrade_backup = Lookup::Missing;
            }
            ["unreadable"] => {
                self.observed.initial_restore = Lookup::Failed("no CRD".to_owned());
                self.observed.upgrade_backup = Lookup::Failed("no CRD".to_owned());
            }
            ["image-passes"] => {
                let pod = self.compute_plan()?.1.upgrade.preflight.ok_or("no preflight pod")?;
                self.observed.image_checks.insert(pod.name, ImageCheck::from_report(""));
            }
            [phase] => {
                let status = JobStatus {
                    phase: serde_json::from_value(json!(phase))?,
                    cluster_id: keys.get("cluster").or(self.status.cluster_id.as_ref()).cloned(),
                    message: keys.get("message").cloned().unwrap_or_default(),
                    reason: keys.get("reason").cloned().unwrap_or_default(),
                    ..JobStatus::default()
                };
                let status = with_conditions(status, None, self.seconds, &self.limits);
                if let Lookup::Found(restore) = &mut self.observed.initial_restore {
                    restore.status = Some(status.clone());
                }
                if let Lookup::Found(backup) = &mut self.observed.upgrade_backup {
                    backup.status = Some(status);
                }
            }
            _ => return Err(format!("unknown: jobs {words:?}").into()),
        }
        Ok(String::new())
    }

    fn write_jobs(&mut self) -> Result<String, Box<dyn Error>> {
        let (plan, mut text) = (self.compute_plan()?.1, String::new());
        if let Some((name, _)) = plan.restore.delete {
            writeln!(text, "delete CrdbRestore {name}")?;
            self.observed.initial_restore = Lookup::Missing;
        }
        if let Some(mut restore) = plan.restore.create {
            writeln!(text, "create CrdbRestore from {}", restore.spec.source.storage.url)?;
            restore.metadata.uid = Some("restore".to_owned());
            self.observed.initial_restore = Lookup::Found(restore);
        }
        if let Some(backup) = plan.upgrade.backup {
            writeln!(text, "create CrdbBackup to {}", backup.spec.storage.url)?;
            self.observed.upgrade_backup = Lookup::Found(backup);
        }
        if let Some(restore) = plan.restore.status {
            writeln!(text, "restore {:?}: {}", restore.state, restore.message)?;
        }
        if let Some(upgrade) = plan.upgrade.status {
            let text_of = upgrade.failure.unwrap_or(upgrade.message);
            writeln!(text, "upgrade {:?}: {text_of}", upgrade.phase)?;
        }
        Ok(text)
    }
}
