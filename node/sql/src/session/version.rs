//! SET CLUSTER SETTING version, which finalizes an upgrade and waits for the end.

use crdb_settings::Version;
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::{CancelFlag, ExecResult, literal_text};
use crate::node::SqlNode;

/// Runs SET CLUSTER SETTING version. RESET, which has no value, is rejected. If the statement is
/// canceled, the finalization continues.
pub(super) async fn set(
    node: &SqlNode,
    value: Option<&ast::Expr>,
    event: &AuditEvent,
    cancel: &CancelFlag,
) -> Result<ExecResult> {
    let refused = |message: String| SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message);
    let Some(value) = value else {
        return Err(refused("the version of the cluster cannot be reset".to_owned()));
    };
    let wanted: Version = literal_text(value)?.trim().parse().map_err(|error| {
        let message = format!("invalid value for cluster setting version: {error}");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_position(value.pos().0)
    })?;
    if wanted > Version::newest() {
        return Err(refused(format!(
            "cannot raise the version to {wanted}: the binary of this node knows versions up to {}",
            Version::newest()
        )));
    }
    node.upgrader.request_version(Some(wanted), Some(event)).await?;
    let started = node.runtime.clock.wall_nanos();
    while let Some(waiting_for) = node.upgrader.advance_finalization().await?.waiting_for {
        cancel.check().map_err(|error| {
            error.with_detail(format!("The finalization continues. It waits for {waiting_for}."))
        })?;
        node.runtime.jobs.pause_job(started).await;
    }
    node.runtime.refresh_settings().await?;
    Ok(ExecResult { tag: "SET CLUSTER SETTING".to_owned(), ..ExecResult::default() })
}
