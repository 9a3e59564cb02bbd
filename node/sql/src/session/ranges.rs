//! SPLIT AT and UNSPLIT, and the dispatch of all statements that change ranges.
//!
//! These statements are not atomic: each split, unsplit or transfer is a separate request, so a
//! failure leaves the earlier ones in effect. All of them are safe to repeat.

use std::sync::Arc;

use crdb_keys::{Key, Timestamp};
use crdb_kv::SendError;
use crdb_proto::kv;
use crdb_proto::kv::request;
use crdb_sql_catalog::Access;
use crdb_sql_plan::analyze::{Params, constant};
use crdb_sql_plan::physical::Column;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::ranges::admin::split_range;
use crdb_sql_runtime::ranges::{load, pretty};
use crdb_sqlfront::ast::Statement;
use crdb_sqlfront::{Parsed, ast};
use crdb_value::cast::{CastContext, cast, cast_context};
use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType as S, TypeSpec};

use super::{CancelFlag, ExecResult, Session};
use crate::tables::range_columns::{TableSpans, enforced_until, micros};
use crate::tables::ranges::{split_key, table_of};

/// The expiration, in nanoseconds, of a split that never expires.
const NEVER_EXPIRES: u64 = i64::MAX.unsigned_abs();

/// Returns the result columns of a statement that changes ranges, or `None` for other statements.
pub(super) fn columns(statement: &Statement) -> Option<Vec<Column>> {
    let list: &[(&str, S)] = match statement {
        Statement::SplitAt(_) => {
            &[("key", S::Bytea), ("pretty", S::Text), ("split_enforced_until", S::Timestamp)]
        }
        Statement::UnsplitAt(_) => &[("key", S::Bytea), ("pretty", S::Text)],
        Statement::Scatter(_) => &[("key", S::Bytea), ("pretty", S::Text)],
        Statement::Relocate(_) => {
            &[("range_id", S::Int8), ("pretty", S::Text), ("result", S::Text)]
        }
        _ => return None,
    };
    Some(list.iter().map(|(name, ty)| Column::new(*name, *ty)).collect())
}

pub(super) fn bytes(key: &[u8]) -> Datum {
    Datum::Bytes(key.into())
}

impl Session {
    /// Runs SPLIT AT, UNSPLIT, SCATTER or RELOCATE.
    pub(super) async fn change_ranges(
        &mut self,
        statement: &Statement,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let (tag, rows) = match statement {
            Statement::SplitAt(split) => {
                ("ALTER TABLE", self.split_at(split, params, cancel).await?)
            }
            Statement::UnsplitAt(unsplit) => {
                ("ALTER TABLE", self.unsplit(unsplit, params, cancel).await?)
            }
            Statement::Scatter(scatter) => {
                ("ALTER TABLE", self.scatter(scatter, params, cancel).await?)
            }
            Statement::Relocate(relocate) => {
                ("ALTER RANGE", self.relocate(relocate, params, cancel).await?)
            }
            _ => return Err(SqlError::internal("not a statement about ranges")),
        };
        Ok(ExecResult {
            columns: columns(statement).map(Arc::from),
            tag: format!("{tag} {}", rows.len()),
            rows,
            ..ExecResult::default()
        })
    }

    /// Runs a query that is nested in a utility statement, in its own transaction.
    pub(super) async fn run_nested_query(
        &mut self,
        query: &ast::Query,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<(Arc<[Column]>, Vec<Row>)> {
        let statement = Statement::Query(Box::new(query.clone()));
        let parsed = Parsed { text: statement.to_string(), statement, placeholders: 0 };
        let oids: Vec<u32> = params.types.iter().map(|ty| ty.oid()).collect();
        let prepared = self.try_prepare(&Arc::new(parsed), &oids).await?;
        let columns = prepared.columns.clone().unwrap_or_default();
        let all = usize::MAX;
        let result =
            Box::pin(self.run_autocommit(&prepared, params.values, cancel, (None, None), all))
                .await
                .inspect_err(|error| self.audit_failed_plan(error, &prepared))?
                .into_complete()?;
        // The query may have slept through a revocation.
        self.refresh_rights().await?;
        Ok((columns, result.rows))
    }

    /// Resolves the table whose ranges a statement changes.
    pub(super) async fn object(&mut self, of: &ast::TableOrIndex) -> Result<TableSpans> {
        let snapshot = self.begin_statement().await?;
        table_of(&self.info, &snapshot, of, Access::Owner)
    }

    /// Runs a query and encodes each of its rows as a key prefix of the table.
    async fn keys_of(
        &mut self,
        object: &TableSpans,
        query: &ast::Query,
        what: &str,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<Vec<Key>> {
        let (columns, rows) = self.run_nested_query(query, params, cancel).await?;
        if columns.len() > object.table.primary.key.len() {
            return Err(SqlError::syntax(format!("too many columns in {what} data")));
        }
        let mut types = Vec::new();
        for (part, column) in object.table.primary.key.iter().zip(columns.iter()) {
            let Some(wanted) = object.table.columns.get(part.column) else { continue };
            let from = if column.ty == S::Text { S::Unknown } else { column.ty };
            let context = cast_context(from, wanted.spec.ty);
            if context.is_none_or(|context| context > CastContext::Assignment) {
                return Err(SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!(
                        "{what} data column \"{}\" must be of type {}, not type {}",
                        wanted.name, wanted.spec.ty, column.ty
                    ),
                ));
            }
            types.push((column.ty, wanted.spec.ty));
        }
        let format = self.format_settings();
        let mut keys = Vec::with_capacity(rows.len());
        for row in rows {
            let mut values = Vec::with_capacity(row.len());
            for (value, (from, to)) in row.iter().zip(&types) {
                values.push(cast(value, *from, *to, format)?);
            }
            keys.push(split_key(&object.table, &values));
        }
        Ok(keys)
    }

    async fn split_at(
        &mut self,
        split: &ast::SplitAt,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<Vec<Row>> {
        let object = self.object(&split.of).await?;
        let until = match &split.expiration {
            None => Timestamp::new(NEVER_EXPIRES, 0),
            Some(at) => self.expiration(at, params).await?,
        };
        let keys = self.keys_of(&object, &split.rows, "SPLIT AT", params, cancel).await?;
        let node = Arc::clone(&self.info.node);
        let mut rows = Vec::with_capacity(keys.len());
        for key in keys {
            cancel.check()?;
            check_split_key(&node, &object, &key)?;
            let right = split_range(&node, &key, until).await?;
            let enforced = right.sticky_until.map_or_else(|| micros(until), |at| micros(at.into()));
            rows.push(vec![bytes(&key), Datum::text(pretty(&key)), enforced]);
        }
        Ok(rows)
    }

    /// Evaluates the timestamp of WITH EXPIRATION.
    async fn expiration(&mut self, at: &ast::Expr, params: Params<'_>) -> Result<Timestamp> {
        let snapshot = self.begin_statement().await?;
        let spec = TypeSpec::plain(S::TimestampTz);
        let value = constant(self.info.analysis(), &snapshot, at, spec, params)?;
        let now = self.info.env.format.now_micros;
        match value {
            Datum::TimestampTz(at) if at.micros() > i128::from(now) => {
                let micros = u64::try_from(at.micros()).unwrap_or(u64::MAX);
                let nanos = micros.saturating_mul(1000).min(NEVER_EXPIRES);
                Ok(Timestamp::new(nanos, 0))
            }
            Datum::TimestampTz(_) => Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "SPLIT AT: expiration time should be greater than or equal to current time",
            )),
            _ => Err(SqlError::new(
                SqlState::NULL_NOT_ALLOWED,
                "SPLIT AT: the expiration time is NULL",
            )),
        }
    }

    async fn unsplit(
        &mut self,
        unsplit: &ast::UnsplitAt,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<Vec<Row>> {
        let object = self.object(&unsplit.of).await?;
        let node = Arc::clone(&self.info.node);
        let keys = match &unsplit.rows {
            Some(query) => self.keys_of(&object, query, "UNSPLIT AT", params, cancel).await?,
            None => {
                let span = &object.index_span;
                let ranges = load(&node, span, false).await?;
                let split = ranges.iter().filter(|range| {
                    span.contains_key(range.start()) && !enforced_until(range).is_null()
                });
                split.map(|range| range.start().clone()).collect()
            }
        };
        let mut rows = Vec::with_capacity(keys.len());
        for key in keys {
            cancel.check()?;
            let mut batch = Batch::new();
            batch.push(request::Kind::Unsplit(kv::UnsplitRequest { key: key.clone() }));
            match node.kv.send(batch, None, None).await {
                // UNSPLIT ALL ignores a range boundary that has disappeared since it was listed.
                Err(SendError::Invalid { .. }) if unsplit.rows.is_none() => continue,
                Err(SendError::Invalid { .. }) => return Err(not_a_boundary_error(&key)),
                answer => drop(sql(answer)?),
            }
            // An owner may have given up SELECT.
            let shown =
                if unsplit.rows.is_some() { &key } else { self.info.env.rights.visible_key(&key) };
            rows.push(vec![bytes(shown), Datum::text(pretty(shown))]);
        }
        Ok(rows)
    }
}

/// Fails if a split key is longer than any row's key can be.
fn check_split_key(node: &NodeRuntime, object: &TableSpans, key: &Key) -> Result<()> {
    let most = node.limits.key_bytes;
    if key.len() <= most {
        return Ok(());
    }
    let (table, bytes) = (&object.table.name, key.len());
    Err(SqlError::new(
        SqlState::PROGRAM_LIMIT,
        format!(
            "SPLIT AT: a key of table \"{table}\" is {bytes} bytes, more than the limit of {most}"
        ),
    )
    .with_table(table))
}

/// Returns the error for an UNSPLIT key that is not a range boundary.
fn not_a_boundary_error(key: &[u8]) -> SqlError {
    let message = format!("UNSPLIT AT: {} is not the start of a range", pretty(key));
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_hint("SHOW RANGES FROM TABLE ... WITH KEYS lists where ranges start.")
}
