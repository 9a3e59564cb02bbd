//! The two destinations of a schema change: the published catalog, or a transaction's draft.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::{Draft, SchemaLock};
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::audit::ChangedNames;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::schema_txn::LockWaitPolicy;
use crdb_value::Result;

use super::change::{Change, Decision};
use super::wait::CatalogWait;
use super::{SchemaChanger, TxnChanger};

/// The destination that a statement's change went to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Applied {
    /// It holds at this catalog version. The caller still has to run its remaining steps.
    Published(u64),
    /// It is complete in the draft of the session's transaction.
    Staged,
}

impl Applied {
    /// Waits until all nodes know a published change.
    pub(super) async fn wait_for_nodes(self, node: &NodeRuntime) -> Result<()> {
        match self {
            Self::Published(version) => CatalogWait::new(version).run(node).await,
            Self::Staged => Ok(()),
        }
    }
}

impl SchemaChanger {
    /// Whether changes of access fields take no locks. The commit of an old node would undo them.
    pub(super) fn merges_access(&self) -> bool {
        self.node.settings.get(CLUSTER_VERSION) >= Version::V0_2
    }

    /// Like [`Self::publish_change`], but first waits for the transactions that have locked an
    /// object of the change.
    pub(crate) async fn change_catalog<T>(
        &self,
        decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
    ) -> Result<(T, u64)> {
        self.change_unlocked(self.node.limits.schema_change_wait, decide, |_, _| {}).await
    }

    /// Like [`Self::change_catalog`], with a timeout for the locks that is zero for none. It passes
    /// the value and the version of each attempt to `publishing` before it writes them.
    pub(super) async fn change_unlocked<T>(
        &self,
        timeout: Duration,
        mut decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
        publishing: impl Fn(&T, u64),
    ) -> Result<(T, u64)> {
        let wait = LockWaitPolicy { timeout, nowait: false, cancel: CancelFlag::new() };
        let started = self.node.clock.wall_nanos();
        loop {
            let attempt = self.publish_change(|snapshot, now| {
                Ok(match decide(snapshot, now)? {
                    Decision::Wait | Decision::WaitFor(_) => Decision::Wait,
                    Decision::Done(value) => Decision::Done(Ok(value)),
                    Decision::Publish(change, value) => {
                        match blocking_lock(self, snapshot, &change)? {
                            Some(lock) => Decision::Done(Err(lock)),
                            None => {
                                publishing(&value, snapshot.version() + 1);
                                Decision::Publish(change, Ok(value))
                            }
                        }
                    }
                })
            });
            match attempt.await? {
                (Ok(value), version) => return Ok((value, version)),
                (Err(lock), _) => {
                    let round =
                        wait.next_round(&self.node, started, &format!("session {}", lock.session))?;
                    Box::pin(self.wait_for_release(None, &[lock], round)).await?;
                }
            }
        }
    }

    /// Applies the change of a session's statement: to the draft of its transaction if it has one,
    /// and otherwise to the published catalog.
    pub(super) async fn apply_change<T>(
        &self,
        info: &SessionInfo,
        mut decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
    ) -> Result<(T, Applied)> {
        let decide = |snapshot: &Snapshot, now| {
            let decision = decide(snapshot, now)?;
            if let Decision::Publish(change, _) = &decision {
                let names = ChangedNames::of(snapshot, &change.writes)?;
                info.effects.changed_objects.lock().extend(names.objects);
                if let Some(txn) = info.schema_txn() {
                    let (roles, mut state) = (&snapshot.published().roles, txn.state.lock());
                    let users = [info.env.identity.role(), info.env.rights.role().ok()];
                    // A user also has the powers of the roles that the draft has granted it.
                    for role in
                        users.into_iter().flatten().flat_map(|it| snapshot.roles.inherited(it))
                    {
                        state.edit().authors.entry(role).or_default().extend(roles.powers(role));
                    }
                    if !info.env.rights.is_admin() && !names.roles.is_empty() {
                        let admins =
                            state.edit().admins.get_or_insert_with(|| roles.admins().collect());
                        admins.retain(|role| roles.is_admin(*role));
                    }
                }
            }
            Ok(decision)
        };
        if let Some(txn) = info.schema_txn() {
            return Box::pin(TxnChanger::of(&txn).stage(decide))
                .await
                .map(|value| (value, Applied::Staged));
        }
        let (value, version) = self.publish_statement(info, decide).await?;
        Ok((value, Applied::Published(version)))
    }

    /// Publishes the change of a statement. If names change their meaning, it waits for the
    /// isolated regions that serve their data: afterwards always, and before if it can tell.
    async fn publish_statement<T>(
        &self,
        info: &SessionInfo,
        mut decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
    ) -> Result<(T, u64)> {
        let mut has_waited = !Box::pin(self.allows_isolation()).await?;
        loop {
            let decide = |snapshot: &Snapshot, now| {
                Ok(match decide(snapshot, now)? {
                    Decision::Wait | Decision::WaitFor(_) => Decision::Wait,
                    Decision::Done(value) => Decision::Done((Some(value), BTreeSet::new())),
                    Decision::Publish(change, value) => {
                        let data = Draft::of(&change.writes)?.rebound_data(snapshot);
                        match has_waited || data.is_empty() {
                            true => Decision::Publish(change, (Some(value), data)),
                            false => Decision::Done((None, data)),
                        }
                    }
                })
            };
            let publishing = |_: &_, _| info.effects.mark_published();
            match self.change_unlocked(info.lock_timeout()?, decide, publishing).await? {
                ((Some(value), data), version) => {
                    Box::pin(self.wait_after_rebinding(version, data)).await?;
                    return Ok((value, version));
                }
                ((None, data), _) => Box::pin(self.wait_before_rebinding(&data)).await?,
            }
            has_waited = true;
        }
    }
}

/// Finds a lock on an object that `change` needs.
fn blocking_lock(
    schema: &SchemaChanger,
    snapshot: &Snapshot,
    change: &Change,
) -> Result<Option<Arc<SchemaLock>>> {
    if snapshot.locks().next().is_none() {
        return Ok(None);
    }
    let needed = Draft::of(&change.writes)?.needed_locks(snapshot, schema.merges_access());
    Ok(snapshot.locks().find(|it| needed.keys().any(|id| it.is_on(*id))).cloned())
}
