//! The finalization of an upgrade, which raises the cluster version, and the hold that prevents it.
//!
//! ```text
//! request ─▶ raise by one step ─▶ every node reports the step ─▶ its migration ─▶ done
//!                   ▲                                                 │
//!                   └──────────────── below the target ───────────────┘
//! ```
//!
//! All state is in the system range, so any node can take the next step.
//!
//! Invariants:
//! 1. Every change is conditional on the version and on the `Phase`, so a hold and a request
//!    never both succeed.
//! 2. A request takes the first step in the same write. Before it every older binary can start;
//!    after it the finalization is never abandoned.
//! 3. A request needs every node that is not decommissioned to be running, because one that is
//!    down may be on its way back to the older binary.
//! 4. Each step is conditional on the node descriptors, so it fails if a node has restarted with an
//!    older binary since the check. One that starts later is refused by its peers, and exits.
//! 5. The versions in the stores of any two nodes are at most one step apart.

mod migration;
mod migration_job;
mod state;
mod upgrader;

use crdb_keys::layout;
use crdb_kv::SendError;
use crdb_settings::{PRESERVE_DOWNGRADE_OPTION, Version};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::kv::{Batch, retry_error, sql, to_sql_error};
use crdb_value::{Result, SqlState};
pub use migration::Migration;
pub use migration_job::MigrationRunner;
pub use upgrader::Upgrader;

use self::state::{HOLD_SETTING, Phase, UpgradeState, report_key};

/// The progress of a finalization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finalization {
    /// The cluster version at its end.
    pub target: Version,
    /// The reason why it has not ended yet, or `None` if it has.
    pub waiting_for: Option<String>,
}

impl Upgrader {
    /// Starts a finalization up to the newest version that all running nodes support, unless one
    /// is under way, and takes the steps that need no waiting. Fails with 55000 if the cluster is
    /// held or a node is down.
    pub async fn finalize_upgrade(&self) -> Result<Finalization> {
        self.request_version(None, None).await?;
        self.advance_finalization().await
    }

    /// Like [`Self::finalize_upgrade`], but does not read the cluster's state if this node already
    /// knows that there is nothing to start.
    pub async fn finalize_automatically(&self) -> Result<()> {
        if self.node.settings.get(crdb_settings::CLUSTER_VERSION) >= Version::newest()
            || self.node.settings.get(PRESERVE_DOWNGRADE_OPTION).is_some()
        {
            return Ok(());
        }
        self.request_version(None, None).await
    }

    /// Records that this node's store has `version`, and that the node writes its formats.
    pub async fn report_version(&self, version: Version) -> Result<()> {
        let mut batch = Batch::new();
        batch.put(report_key(self.node.node_id), version.to_string());
        sql(self.node.kv.send(batch, None, None).await).map(drop)
    }

    /// Takes the steps of a finalization that need no waiting, if one is under way.
    pub async fn advance_finalization(&self) -> Result<Finalization> {
        loop {
            let state = UpgradeState::read(&self.node).await?;
            let Phase::Finalizing(target) = state.phase else {
                return Ok(Finalization { target: state.active, waiting_for: None });
            };
            let mut waiting_for = state.step_blocker();
            if waiting_for.is_none() {
                waiting_for = self.start_migration(state.active).await?;
            }
            if waiting_for.is_some() {
                return Ok(Finalization { target, waiting_for });
            }
            let batch = match state.active.next().filter(|next| *next <= target) {
                Some(next) => state.raise(next, target),
                None if state.active >= target => state.replace(state.active, Phase::Idle),
                None => {
                    let waiting_for = Some(format!("a node that knows version {target}"));
                    return Ok(Finalization { target, waiting_for });
                }
            };
            match self.node.kv.send(batch, None, None).await {
                // Another node may have taken the step.
                Ok(_) | Err(SendError::ConditionFailed { .. }) => {}
                Err(error) => return Err(to_sql_error(error)),
            }
        }
    }

    /// Starts a finalization up to `wanted`, by default the newest version that all running nodes
    /// support, or extends the one under way.
    pub async fn request_version(
        &self,
        wanted: Option<Version>,
        event: Option<&AuditEvent>,
    ) -> Result<()> {
        self.change_upgrade_state(event, |state| {
            let wanted = wanted.unwrap_or_else(|| state.supported().min(Version::newest()));
            state.request(wanted)
        })
        .await
    }

    /// Holds the cluster at `version`, which must be the active one, or releases it.
    pub async fn hold_version(
        &self,
        version: Option<Version>,
        event: Option<&AuditEvent>,
    ) -> Result<()> {
        self.change_upgrade_state(event, |state| {
            let key = layout::setting_key(HOLD_SETTING);
            let mut batch = state.replace(state.active, state.phase_after_hold(version)?);
            match version {
                Some(version) => batch.put(key, version.to_string()),
                None => batch.delete(key),
            }
            Ok(Some(batch))
        })
        .await
    }

    /// Sends the conditional writes that `plan` makes of the state, and plans again if it changed.
    async fn change_upgrade_state(
        &self,
        event: Option<&AuditEvent>,
        plan: impl Fn(&UpgradeState) -> Result<Option<Batch>>,
    ) -> Result<()> {
        for _ in 0..self.node.limits.schema_change_tries {
            let Some(batch) = plan(&UpgradeState::read(&self.node).await?)? else { return Ok(()) };
            match self.node.send_audited(batch, event).await {
                Err(error) if error.code == SqlState::SERIALIZATION_FAILURE => {}
                outcome => return outcome,
            }
        }
        Err(retry_error("too many concurrent changes of the cluster version"))
    }
}
