//! The privilege checks of results that a client reads in parts: cursors and suspended portals.

use std::fmt;
use std::sync::Arc;

use crdb_sql_exec::recheck_rights;
use crdb_sql_plan::physical::{CachedPlan, Prepared};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::Result;

/// The privileges that the unread rows of a result need: its plan, with the session that ran it.
#[derive(Clone)]
pub struct ResultRights {
    plan: Arc<CachedPlan>,
    info: Arc<SessionInfo>,
}

impl fmt::Debug for ResultRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ResultRights")
    }
}

impl ResultRights {
    pub(super) fn new(prepared: &Prepared, info: &SessionInfo) -> Self {
        Self { plan: prepared.plan(), info: Arc::new(info.clone()) }
    }

    /// Fails with 42501 if a privilege has been revoked, or a policy has changed.
    pub(super) async fn check(&self) -> Result<()> {
        let mut version = self.info.env.rights.catalog().map_or(0, |it| it.version());
        recheck_rights(&self.info, &self.plan, &mut version).await.map(drop)
    }
}
