//! The schema changes of one open transaction.
//!
//! They go into a private draft, which the session sees on top of the newest published catalog.
//! The commit writes the draft with the transaction's rows, as one catalog version.
//!
//! ```text
//! statement  lock what it changes ─▶ wait for older users ─▶ edit the draft ─▶ backfill, validate
//! commit     announce ─▶ lock the version record ─▶ validate the draft ─▶ commit with the rows
//! rollback   abort the KV transaction ─▶ remove the lock records
//! ```
//!
//! This module has the state. `schema::staging`, `locks` and `commit` have the steps.
//!
//! Invariants:
//! 1. The transaction has a lock on every published object whose definition the draft changes, so
//!    nobody else has changed that. No other statement uses a table in a way that its lock
//!    excludes. Changes of owners, privileges and roles are merged instead; see `catalog::merge`.
//! 2. Locks are intents of the transaction, and the draft is written by it. If it loses them, it
//!    cannot commit.
//! 3. A savepoint covers the draft and the locks together.
//! 4. No statement sees a draft whose authors have lost their right to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crdb_sql_catalog::role::{Power, RoleId};
use crdb_sql_catalog::{CatalogData, Descriptor, Draft, LockMode, SchemaLock};
use crdb_value::{FormatSettings, Result, SqlError, SqlState};
use parking_lot::Mutex;

use crate::activity::CancelFlag;
use crate::audit::AuditEvent;
use crate::catalog_cache::Snapshot;
use crate::jobs::DroppedKeys;
use crate::kv::retry_error;
use crate::node::NodeRuntime;

/// The schema changes and table locks of a transaction.
pub struct SchemaTxn {
    pub node: Arc<NodeRuntime>,
    pub session: u128,
    pub state: Mutex<SchemaState>,
    /// The KV transaction, while a schema change runs.
    pub loan: futures::lock::Mutex<Option<Loan>>,
}

/// The session's KV transaction and the settings of the statement that has borrowed it.
pub struct Loan {
    pub kv: crdb_kv::Txn,
    pub wait: LockWaitPolicy,
    pub format: FormatSettings,
}

/// The limits of a statement's wait for a table lock.
#[derive(Clone)]
pub struct LockWaitPolicy {
    /// The session's `lock_timeout`, or zero for none.
    pub timeout: Duration,
    pub nowait: bool,
    pub cancel: CancelFlag,
}

impl LockWaitPolicy {
    /// Returns the time for the next round of a wait that began at `started`, or fails if the
    /// statement may not wait any longer for `blockers`.
    pub fn next_round(&self, node: &NodeRuntime, started: u64, blockers: &str) -> Result<Duration> {
        self.cancel.check()?;
        let left = self.timeout.saturating_sub(node.catalog().elapsed_since(started));
        let message = match () {
            () if self.nowait => "could not obtain lock on relation",
            () if self.timeout.is_zero() => return Ok(node.limits.table_lock_poll_interval),
            () if left.is_zero() => "canceling statement due to lock timeout",
            () => return Ok(left.min(node.limits.table_lock_poll_interval)),
        };
        Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
            .with_detail(format!("The statement would have to wait for {blockers}.")))
    }
}

/// The work that a rollback to a savepoint undoes.
#[derive(Clone, Default)]
pub struct Staged {
    pub draft: Draft,
    /// The keys that become garbage at the commit.
    pub dropped: Vec<DroppedKeys>,
    /// The users who have made changes and their roles, with their published powers at that time.
    pub authors: BTreeMap<RoleId, BTreeSet<Power>>,
    /// The roles that were admins at each change of a role by a user who is none.
    pub admins: Option<BTreeSet<RoleId>>,
    /// The events to log after the commit.
    pub events: Vec<AuditEvent>,
    /// Like `events`, for the statements that only the audit log records.
    pub ddl_events: Vec<AuditEvent>,
    pub locks: Vec<Arc<SchemaLock>>,
}

impl Staged {
    /// Merges the draft with `base`. Fails if its changes may no longer be allowed there, since a
    /// user could otherwise keep revoked rights through a grant of its own.
    pub fn rebase(&mut self, base: &CatalogData) -> Result<()> {
        let roles = &base.roles;
        if self.authors.iter().any(|(role, powers)| !powers.is_subset(&roles.powers(*role))) {
            return Err(retry_error("the user has lost a role or a privilege since its change"));
        }
        if self.admins.as_ref().is_some_and(|known| roles.admins().any(|it| !known.contains(&it))) {
            return Err(retry_error("a role has become an admin since the change of roles"));
        }
        self.draft.rebase(base);
        let conflict = self.draft.merge_conflict().or_else(|| self.draft.listing_conflict(base));
        conflict.map_or(Ok(()), |conflict| Err(retry_error(&conflict)))
    }

    /// Records the changes that `kept` lacks. The transaction's statements may have used them.
    fn log_uncommitted(&self, kept: &Self, node: &NodeRuntime) {
        let events = self.events.iter().skip(kept.events.len());
        for event in events.chain(self.ddl_events.iter().skip(kept.ddl_events.len())) {
            event.clone().uncommitted().log(node);
        }
    }
}

/// The mutable part of a [`SchemaTxn`].
#[derive(Default)]
pub struct SchemaState {
    staged: Arc<Staged>,
    /// The reserved ids that are still unused. A rollback never makes a used one free again.
    pub ids: Range<u64>,
    /// The tokens of all locks that may have a record, also those that were rolled back.
    pub tokens: BTreeSet<u64>,
    /// The counters of rolled back sequences, which are not transactional.
    pub orphans: Vec<DroppedKeys>,
    /// Whether the commit has begun, which may leave an intent on the version record.
    pub is_committing: bool,
    /// The published catalog below the last view.
    pub published: Option<Arc<CatalogData>>,
    view: Option<View>,
}

/// The cached result of applying the draft to a published catalog.
struct View {
    data: Arc<CatalogData>,
    number: u64,
}

impl SchemaState {
    pub fn staged(&self) -> &Arc<Staged> {
        &self.staged
    }

    pub fn edit(&mut self) -> &mut Staged {
        self.view = None;
        Arc::make_mut(&mut self.staged)
    }

    /// Whether the transaction has a lock of at least this strength on an object.
    pub fn has_lock(&self, object: u64, mode: LockMode) -> bool {
        self.staged.locks.iter().any(|it| it.is_on(object) && it.mode() >= mode)
    }

    /// Restores the work as it was at a savepoint.
    pub fn roll_back(&mut self, saved: Arc<Staged>, node: &NodeRuntime) {
        self.staged.log_uncommitted(&saved, node);
        let undone = std::mem::replace(&mut self.staged, saved);
        let reserved = || self.staged.locks.iter().filter(|it| it.mode() == LockMode::Ids);
        let kept: BTreeSet<u64> = self.staged.draft.written().map(Descriptor::id).collect();
        let written = undone.draft.written().filter(|it| matches!(it, Descriptor::Sequence(_)));
        let ids = written.map(Descriptor::id).chain(undone.draft.removed());
        // The keys under a released reservation are deleted with its record.
        let orphans = ids.filter(|id| {
            !kept.contains(id) && reserved().any(|it| (it.object..it.ids_end).contains(id))
        });
        self.orphans.extend(orphans.map(|table| DroppedKeys { table, index: None }));
        if !reserved().any(|it| it.ids_end == self.ids.end) {
            self.ids = 0..0;
        }
        self.view = None;
    }
}

impl SchemaTxn {
    pub fn new(node: Arc<NodeRuntime>, session: u128) -> Arc<Self> {
        Arc::new(Self { node, session, state: Mutex::default(), loan: Default::default() })
    }

    /// Pins the newest published catalog, and returns it with the draft on top.
    pub async fn pin(&self) -> Result<Arc<Snapshot>> {
        let snapshot = self.node.catalog().pin().await?;
        let (base, state) = (snapshot.data(), &mut *self.state.lock());
        let before = state.published.replace(Arc::clone(&base));
        let view = state.view.take().filter(|_| before.is_some_and(|it| Arc::ptr_eq(&it, &base)));
        if view.is_none() {
            Arc::make_mut(&mut state.staged).rebase(&base)?;
        }
        let view = state.view.insert(view.unwrap_or_else(|| View {
            data: state.staged.draft.apply_to(&base, state.ids.start),
            number: self.node.next_view_number(),
        }));
        Ok(snapshot.private_view(Arc::clone(&view.data), view.number))
    }

    /// Whether a record is that of a lock which the transaction holds.
    pub fn holds(&self, lock: &SchemaLock) -> bool {
        self.state.lock().staged.locks.iter().any(|it| it.token == lock.token)
    }

    /// Takes back the KV transaction, if a schema change has borrowed it.
    pub fn take_kv(&self) -> Option<crdb_kv::Txn> {
        self.loan.try_lock()?.take().map(|loan| loan.kv)
    }
}

impl Drop for SchemaTxn {
    fn drop(&mut self) {
        self.state.get_mut().staged.log_uncommitted(&Staged::default(), &self.node);
    }
}
