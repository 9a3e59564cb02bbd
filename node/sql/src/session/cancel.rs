//! CANCEL QUERY and CANCEL SESSION.

use std::sync::Arc;

use crdb_proto::peer::SqlSession;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{CancelIds, CancelKind, SystemPrivilege};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S, TypeSpec};

use super::{CancelFlag, ExecResult, Session};
use crate::activity::{CancelTarget, node_of};
use crate::analyze::constant;
use crate::catalog::Need;
use crate::context::Params;
use crate::node::SqlNode;

fn noun(what: CancelKind) -> &'static str {
    match what {
        CancelKind::Query => "query",
        CancelKind::Session => "session",
    }
}

impl Session {
    /// Cancels statements or sessions on any node, and stops at the first failure. Targets in this
    /// session are cancelled last.
    pub(super) async fn cancel(
        &mut self,
        statement: &ast::Cancel,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let what = statement.kind;
        let ids = self.ids(statement, params, cancel).await?;
        let mut targets = Vec::with_capacity(ids.len());
        for text in ids {
            let id = parse(&text).ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid {} ID {text:?}", noun(what)),
                )
                .with_hint("An ID has 32 hexadecimal digits, as SHOW CLUSTER QUERIES and SHOW CLUSTER SESSIONS list it.")
                .with_position(statement.pos.0)
            })?;
            targets.push(match what {
                CancelKind::Query => CancelTarget::Query(id),
                CancelKind::Session => CancelTarget::Session(id),
            });
        }
        targets.sort_by_key(|target| self.registration.is_target(*target));
        let node = Arc::clone(&self.info.node);
        let mut count = 0_u64;
        for target in targets {
            let outcome = match self.check_cancels(target).await {
                Ok(()) => cancel_one(&node, what, target).await?,
                Err(missing) if missing.code == SqlState::UNDEFINED_OBJECT => Err(missing),
                Err(error) => return Err(error),
            };
            match outcome {
                Ok(()) => count += 1,
                Err(_) if statement.if_exists => {}
                Err(missing) => return Err(missing),
            }
        }
        let tag = match what {
            CancelKind::Query => format!("CANCEL QUERIES {count}"),
            CancelKind::Session => format!("CANCEL SESSIONS {count}"),
        };
        Ok(ExecResult { tag, ..ExecResult::default() })
    }

    /// Fails unless the target is one of the user's own, or the user may cancel those of others.
    /// Only an admin may cancel an admin.
    async fn check_cancels(&self, target: CancelTarget) -> Result<()> {
        let (node, env) = (&self.info.node, &self.info.env);
        if env.rights.is_admin() {
            return Ok(());
        }
        let (CancelTarget::Query(id) | CancelTarget::Session(id)) = target;
        let owner = node_of(id);
        let sessions = match node.peers().filter(|peers| peers.nodes().contains(&owner)) {
            Some(peers) if owner != node.node_id => {
                peers.sessions(owner).await.map_err(|reason| {
                    SqlError::new(
                        SqlState::SYSTEM_ERROR,
                        format!("{owner} does not answer: {reason}"),
                    )
                })?
            }
            _ => node.sessions(),
        };
        let is_id = |bytes: &[u8]| bytes == id.to_be_bytes();
        let found = sessions.iter().find(|session| match target {
            CancelTarget::Query(_) => session.statement.as_ref().is_some_and(|it| is_id(&it.id)),
            CancelTarget::Session(_) => is_id(&session.id),
        });
        // An id that is not listed yet could belong to anybody by the time it is cancelled.
        let Some(SqlSession { user, user_id, .. }) = found else { return Err(not_found(target)) };
        if env.rights.acts_as(user, *user_id) {
            return Ok(());
        }
        env.rights.check(&[Need::system(SystemPrivilege::CancelQuery)])?;
        match node.login(user) {
            Some(login) if !login.is_admin => Ok(()),
            _ => env.rights.check(&[Need::Admin("cancel the statements and sessions of an admin")]),
        }
    }

    /// Evaluates the ids to cancel as text, skipping NULLs.
    async fn ids(
        &mut self,
        statement: &ast::Cancel,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<Vec<Arc<str>>> {
        let values = match &statement.ids {
            CancelIds::One(id) => {
                let snapshot = self.begin_statement().await?;
                vec![constant(&self.info, &snapshot, id, TypeSpec::plain(S::Text), params)?]
            }
            CancelIds::Query(query) => {
                let (columns, rows) = self.run_nested_query(query, params, cancel).await?;
                match &*columns {
                    [one] if one.ty == S::Text => {}
                    _ => {
                        return Err(SqlError::new(
                            SqlState::DATATYPE_MISMATCH,
                            "CANCEL takes a query with one column of type STRING",
                        )
                        .with_position(statement.pos.0));
                    }
                }
                rows.into_iter().flatten().collect()
            }
        };
        let text = |value| match value {
            Datum::Text(text) => Some(text),
            _ => None,
        };
        Ok(values.into_iter().filter_map(text).collect())
    }
}

fn parse(id: &str) -> Option<u128> {
    let digits = id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    u128::from_str_radix(id, 16).ok().filter(|_| digits)
}

/// Cancels one target. The inner error means that the id was not found.
async fn cancel_one(
    node: &SqlNode,
    what: CancelKind,
    target: CancelTarget,
) -> Result<std::result::Result<(), SqlError>> {
    let (CancelTarget::Query(id) | CancelTarget::Session(id)) = target;
    let (owner, shown, noun) = (node_of(id), crate::activity::format_id(id), noun(what));
    let found = if owner == node.node_id {
        node.cancel(target)
    } else {
        match node.peers().filter(|peers| peers.nodes().contains(&owner)) {
            None => false,
            Some(peers) => peers.cancel(owner, target).await.map_err(|reason| {
                SqlError::new(
                    SqlState::SYSTEM_ERROR,
                    format!("could not cancel {noun} {shown}: {owner} does not answer: {reason}"),
                )
            })?,
        }
    };
    Ok(if found { Ok(()) } else { Err(not_found(target)) })
}

fn not_found(target: CancelTarget) -> SqlError {
    let (noun, shown) = match target {
        CancelTarget::Query(id) => (noun(CancelKind::Query), crate::activity::format_id(id)),
        CancelTarget::Session(id) => (noun(CancelKind::Session), crate::activity::format_id(id)),
    };
    SqlError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("could not cancel {noun} {shown}: {noun} ID {shown} not found"),
    )
}
