//! Atomic edits of single records in the system range.

use bytes::Bytes;
use crdb_keys::Key;
use crdb_kv::SendError;
use crdb_value::Result;

use crate::audit::AuditEvent;
use crate::kv::{Batch, retry_error, sql, to_sql_error};
use crate::node::NodeRuntime;

impl NodeRuntime {
    /// Replaces the value of a key if it is still `expected`, and returns whether it was. `None`
    /// stands for no value. The event is written with the change.
    pub async fn replace_key(
        &self,
        key: Key,
        expected: Option<Bytes>,
        value: Option<Bytes>,
        event: Option<&AuditEvent>,
    ) -> Result<bool> {
        let mut batch = Batch::new();
        batch.conditional_put(key.clone(), value.clone().unwrap_or_default(), expected);
        if value.is_none() {
            batch.delete(key);
        }
        self.send_conditional(batch, event).await
    }

    /// Writes a batch and its event, and returns whether the batch's conditions held.
    pub async fn send_conditional(
        &self,
        mut batch: Batch,
        event: Option<&AuditEvent>,
    ) -> Result<bool> {
        if let Some((key, row)) = event.map(|event| event.row(self)) {
            batch.put(key, row);
        }
        match self.kv.send(batch, None, None).await {
            Ok(_) => event.into_iter().for_each(|it| it.log_change(self)),
            Err(SendError::ConditionFailed { .. }) => return Ok(false),
            Err(error) => return Err(to_sql_error(error)),
        }
        Ok(true)
    }

    /// Replaces the value of a key with the result of `edit`, which runs again after a conflict.
    pub async fn edit_key(
        &self,
        key: Key,
        event: Option<&AuditEvent>,
        edit: impl Fn(Option<&[u8]>) -> Result<Option<Bytes>>,
    ) -> Result<()> {
        for _ in 0..self.limits.schema_change_tries {
            let mut batch = Batch::new();
            batch.get(key.clone());
            let stored = sql(self.kv.send(batch, None, None).await)?.value(0)?;
            let value = edit(stored.as_deref())?;
            if value == stored || self.replace_key(key.clone(), stored, value, event).await? {
                return Ok(());
            }
        }
        Err(retry_error("too many concurrent changes"))
    }
}
