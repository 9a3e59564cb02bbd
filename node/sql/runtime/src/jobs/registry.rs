//! The handles with which a node stores and runs jobs.

use std::sync::Arc;

use crdb_keys::NodeId;
use crdb_keys::hlc::Clock;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_expr::NodeEnv;

use crate::kv::Kv;
use crate::timer::Timer;

/// A node's access to the records of all jobs.
pub struct JobRegistry {
    pub(super) node_id: NodeId,
    pub(super) kv: Kv,
    pub(super) clock: Clock,
    pub(super) timer: Arc<dyn Timer>,
    pub(super) limits: Limits,
    pub(super) env: Arc<NodeEnv>,
}

impl JobRegistry {
    pub fn new(kv: Kv, timer: Arc<dyn Timer>, env: Arc<NodeEnv>) -> Self {
        Self { node_id: env.node_id, kv, clock: env.clock.clone(), timer, limits: env.limits, env }
    }
}
