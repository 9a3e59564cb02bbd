//! The state of a session that decides which of its accesses are audited.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crdb_sql_catalog::CatalogData;
use crdb_sql_catalog::acl::Mask;
use crdb_sql_catalog::role::Audited;
use crdb_sql_expr::Env;
use crdb_sql_runtime::activity::StatementText;

/// The audit state of a session.
#[derive(Default)]
pub(super) struct SessionAudit {
    /// The accesses that are recorded for the session's user or role, on any relation.
    pub(super) of_roles: Audited,
    /// The catalog without the transaction's schema changes, if it has any. Its settings apply too.
    pub(super) published: Option<Arc<CatalogData>>,
    /// The last statement with a recorded access, and its accesses. A retry adds no record.
    pub(super) recorded: (Option<u128>, BTreeSet<(u64, Mask)>),
    /// The id of the last EXECUTE, and the text of the statement that it ran.
    pub(super) executed: Option<(u128, StatementText)>,
    /// Whether an event was made since the session last saw room in the audit log.
    pub(super) has_recorded: AtomicBool,
}

impl SessionAudit {
    /// Reads the settings of the user's roles. SET ROLE adds those of another, and ends none.
    pub(super) fn follow_roles(&mut self, catalog: &CatalogData, env: &Env) {
        let own = env.identity.role().into_iter().flat_map(|it| catalog.roles.inherited(it));
        let ids = BTreeSet::from_iter(own.chain(env.rights.inherited()));
        let published = self.published.iter().flat_map(|it| {
            ids.iter().flat_map(|id| it.roles.inherited(*id)).filter_map(|id| it.roles.by_id(id))
        });
        let roles = ids.iter().filter_map(|id| catalog.roles.by_id(*id)).chain(published);
        self.of_roles = roles.filter_map(|it| it.audited).fold(Audited::default(), Audited::union);
    }

    pub(super) fn has_recorded(&self) -> bool {
        self.has_recorded.load(Ordering::Relaxed)
    }
}
