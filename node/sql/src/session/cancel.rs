//! CANCEL QUERY and CANCEL SESSION.

use std::sync::Arc;

use crdb_sql_plan::analyze::{Params, constant};
use crdb_sql_runtime::activity::{CancelTarget, format_id};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{CancelIds, CancelKind};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType as S, TypeSpec};

use super::{CancelFlag, ExecResult, Session};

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
        let (noun, target): (_, fn(_) -> _) = match what {
            CancelKind::Query => ("query", CancelTarget::Query),
            CancelKind::Session => ("session", CancelTarget::Session),
        };
        for text in ids {
            let id = parse(&text).ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid {noun} ID {text:?}"),
                )
                .with_hint("An ID has 32 hexadecimal digits, as SHOW CLUSTER QUERIES and SHOW CLUSTER SESSIONS list it.")
                .with_position(statement.pos.0)
            })?;
            targets.push(target(id));
        }
        targets.sort_by_key(|target| self.registration.is_target(*target));
        let node = Arc::clone(&self.info.node);
        let mut count = 0_u64;
        for target in targets {
            let found = node.cancel_as(&self.info.env.rights, target).await?;
            if !found && !statement.if_exists {
                let shown = format_id(target.id());
                let message =
                    format!("could not cancel {noun} {shown}: {noun} ID {shown} not found");
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
            count += u64::from(found);
        }
        let tag = match what {
            CancelKind::Query => format!("CANCEL QUERIES {count}"),
            CancelKind::Session => format!("CANCEL SESSIONS {count}"),
        };
        Ok(ExecResult { tag, ..ExecResult::default() })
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
                vec![constant(
                    self.info.analysis(),
                    &snapshot,
                    id,
                    TypeSpec::plain(S::Text),
                    params,
                )?]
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
