//! The cancellation of statements and sessions on any node, in the name of a user.

use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::peer::SqlSession;
use crdb_sql_catalog::{Need, Rights};
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::{Result, SqlError, SqlState};

use crate::activity::{CancelTarget, format_id, node_of};
use crate::node::NodeRuntime;

/// The number of low bits of a backend's process id that number a node's sessions. The node id is
/// above them.
pub const PID_SESSION_BITS: u32 = 20;

fn parse_id(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_be_bytes)
}

fn no_response(what: &str, node: NodeId, reason: &str) -> SqlError {
    SqlError::new(SqlState::SYSTEM_ERROR, format!("{what}{node} does not answer: {reason}"))
}

impl NodeRuntime {
    /// Cancels a statement or session, and returns whether it was found.
    pub async fn cancel_as(&self, rights: &Rights, target: CancelTarget) -> Result<bool> {
        if !rights.is_admin() {
            let is_target = |session: &SqlSession| match target {
                CancelTarget::Query(id) => {
                    session.statement.as_ref().and_then(|it| parse_id(&it.id)) == Some(id)
                }
                CancelTarget::Session(id) => parse_id(&session.id) == Some(id),
            };
            let sessions = self.sessions_of(node_of(target.id())).await?;
            // An id that is not listed yet could belong to anybody by the time it is cancelled.
            let Some(session) = sessions.into_iter().find(is_target) else { return Ok(false) };
            self.check_cancels(rights, &session)?;
        }
        self.send_cancel(target).await
    }

    /// Serves `pg_cancel_backend`, and returns whether the backend exists.
    pub async fn cancel_backend(&self, rights: &Rights, pid: i64) -> Result<bool> {
        let Some(session) = self.backend(pid).await? else { return Ok(false) };
        self.check_cancels(rights, &session)?;
        if let Some(id) = session.statement.and_then(|it| parse_id(&it.id)) {
            self.send_cancel(CancelTarget::Query(id)).await?;
        }
        Ok(true)
    }

    /// Serves `pg_terminate_backend`. Returns whether the backend existed and, unless `timeout` is
    /// zero, has ended within it.
    pub async fn terminate_backend(
        &self,
        rights: &Rights,
        pid: i64,
        timeout: Duration,
    ) -> Result<bool> {
        let Some(session) = self.backend(pid).await? else { return Ok(false) };
        self.check_cancels(rights, &session)?;
        if let Some(id) = parse_id(&session.id) {
            self.send_cancel(CancelTarget::Session(id)).await?;
        }
        let deadline = self.clock.wall_nanos().saturating_add(crdb_keys::nanos(timeout));
        while !timeout.is_zero() && self.backend(pid).await?.is_some_and(|it| it.id == session.id) {
            if self.clock.wall_nanos() >= deadline {
                return Ok(false);
            }
            self.timer.sleep(self.limits.offline_poll_interval).await;
        }
        Ok(true)
    }

    async fn backend(&self, pid: i64) -> Result<Option<SqlSession>> {
        let Ok(pid) = u32::try_from(pid) else { return Ok(None) };
        let issued =
            |node: &NodeId| node.get() % (1 << (31 - PID_SESSION_BITS)) == pid >> PID_SESSION_BITS;
        let mut nodes = self.peers().into_iter().flat_map(|it| it.nodes());
        let node = nodes.find(issued).filter(|_| !issued(&self.node_id)).unwrap_or(self.node_id);
        let sessions = self.sessions_of(node).await?;
        Ok(sessions.into_iter().find(|it| it.backend_pid == pid && !it.internal))
    }

    /// Lists the sessions of a node, which are none if it is no member.
    async fn sessions_of(&self, node: NodeId) -> Result<Vec<SqlSession>> {
        match self.peers().filter(|peers| peers.nodes().contains(&node)) {
            _ if node == self.node_id => Ok(self.sessions()),
            Some(peers) => peers.sessions(node).await.map_err(|why| no_response("", node, &why)),
            None => Ok(Vec::new()),
        }
    }

    /// Fails unless the session is one of the user's own, or the user may cancel those of others.
    /// Only an admin may cancel an admin.
    fn check_cancels(&self, rights: &Rights, session: &SqlSession) -> Result<()> {
        if rights.acts_as(&session.user, session.user_id) {
            return Ok(());
        }
        rights.check(&[Need::system(SystemPrivilege::CancelQuery)])?;
        // An unknown name acts as root on an insecure node.
        let is_plain = self.catalog().latest().is_some_and(|catalog| match session.user_id {
            0 => catalog.roles.find(&session.user).is_some_and(|it| !catalog.roles.is_admin(it.id)),
            id => !catalog.roles.is_admin(id),
        });
        let need = Need::Admin("cancel the statements and sessions of an admin");
        if is_plain { Ok(()) } else { rights.check(&[need]) }
    }

    async fn send_cancel(&self, target: CancelTarget) -> Result<bool> {
        let node = node_of(target.id());
        match self.peers().filter(|peers| peers.nodes().contains(&node)) {
            _ if node == self.node_id => Ok(self.cancel(target)),
            Some(peers) => peers.cancel(node, target).await.map_err(|why| {
                let noun =
                    if matches!(target, CancelTarget::Query(_)) { "query" } else { "session" };
                let what = format!("could not cancel {noun} {}: ", format_id(target.id()));
                no_response(&what, node, &why)
            }),
            None => Ok(false),
        }
    }
}
