//! The sequence functions: `nextval`, `currval`, `lastval` and `setval`.

use std::sync::Arc;

use crdb_sql_catalog::{Need, Rights, SequenceDesc};
use crdb_sql_plan::physical::{BlockingFn, SequenceDraw};
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::ExecCtx;

fn find(info: &SessionInfo, oid: u32) -> Result<&Arc<SequenceDesc>> {
    let found = info.env.catalog.as_ref().and_then(|catalog| catalog.sequence_by_id(oid.into()));
    found.ok_or_else(|| {
        match info.env.format.names.as_ref().and_then(|names| names.relation_name(oid)) {
            Some(name) => {
                SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence"))
            }
            None => SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!("relation with OID {oid} does not exist"),
            ),
        }
    })
}

fn check_writable(info: &SessionInfo, function: &str) -> Result<()> {
    if !info.env.txn.read_only {
        return Ok(());
    }
    let message = format!("cannot execute {function}() in a read-only transaction");
    Err(SqlError::new(SqlState::READ_ONLY_TRANSACTION, message))
}

fn check_privilege(rights: &Rights, function: BlockingFn, sequence: u64) -> Result<()> {
    rights.check(&[Need::relation(sequence, function.sequence_privileges())])
}

fn undefined_error(what: &str) -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_STATE,
        format!("{what} is not yet defined in this session"),
    )
}

/// Calls a sequence function. No argument is NULL.
pub(super) async fn call(
    info: &SessionInfo,
    rights: &Rights,
    function: BlockingFn,
    args: &[Datum],
) -> Result<Datum> {
    let (node, values) = (&info.node, &info.effects.sequences);
    let Some((Datum::Oid(oid), args)) = args.split_first() else {
        values
            .last_sequence()
            .into_iter()
            .try_for_each(|id| check_privilege(rights, function, id))?;
        let last = values.last_sequence().and_then(|sequence| values.current_value(sequence));
        return last.map(Datum::Int).ok_or_else(|| undefined_error("lastval"));
    };
    let sequence = find(info, *oid)?;
    let is_identity = function == BlockingFn::NextValue && !args.is_empty();
    if !is_identity {
        check_privilege(rights, function, sequence.id)?;
    }
    match (function, args) {
        (BlockingFn::NextValue, _) => {
            check_writable(info, "nextval")?;
            values.next_value(node, sequence).await.map(Datum::Int)
        }
        (BlockingFn::SetValue, [Datum::Int(value), rest @ ..]) => {
            check_writable(info, "setval")?;
            let is_called = rest.first().and_then(Datum::as_bool).unwrap_or(true);
            info.effects.mark_irreversible();
            node.set_sequence(sequence, *value, is_called).await?;
            values.record_set(sequence.id, is_called.then_some(*value));
            Ok(Datum::Int(*value))
        }
        (BlockingFn::SequenceState, _) => {
            let (last, is_called) =
                node.sequence_state_since(sequence, info.env.txn.read_timestamp).await?;
            Ok(Datum::array(SqlType::Int8, vec![Datum::Int(last), Datum::Int(is_called.into())]))
        }
        _ => {
            let undefined =
                || undefined_error(&format!("currval of sequence \"{}\"", sequence.name));
            values.current_value(sequence.id).map(Datum::Int).ok_or_else(undefined)
        }
    }
}

impl ExecCtx<'_> {
    /// Allocates the values for `rows` rows that each make all of `draws`, with one
    /// request for each sequence.
    pub(super) async fn reserve_values(&self, draws: Vec<SequenceDraw>, rows: usize) -> Result<()> {
        if draws.len() * rows < 2 || self.info.env.txn.read_only {
            return Ok(());
        }
        // The call itself checks the role that it runs as.
        let rights = &self.replaced_env.as_deref().unwrap_or(&self.info.env).rights;
        let is_allowed = |it: &&SequenceDraw| {
            it.is_identity || check_privilege(rights, BlockingFn::NextValue, it.oid.into()).is_ok()
        };
        let mut sequences = Vec::from_iter(draws.iter().filter(is_allowed).map(|it| it.oid));
        sequences.sort_unstable();
        for calls in sequences.chunk_by(PartialEq::eq) {
            // The call itself reports a relation that is not a sequence, or an exhausted one.
            let Some(sequence) = calls.first().and_then(|oid| find(self.info, *oid).ok()) else {
                continue;
            };
            let count = (calls.len() * rows) as u64;
            match Box::pin(self.info.effects.sequences.reserve(&self.info.node, sequence, count))
                .await
            {
                Err(error) if error.code != SqlState::SEQUENCE_LIMIT => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
