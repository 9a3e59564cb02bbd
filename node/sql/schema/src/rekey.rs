//! ADD PRIMARY KEY and PARTITION BY in a cluster that has not reached `Version::INDEXES`, which
//! takes the table offline. `rewrite` has the online form.
//!
//! New partitions over the same stored key take one catalog version. If the listed values of
//! implicit columns change, the table goes offline first, so that no statement checks uniqueness
//! against the old list or writes a removed value. If the stored key changes, the rows are copied
//! to a new index:
//!
//! ```text
//! v+1 offline, rewriting = new index; wait
//! wait until the ranges of the new partitions are on the allowed nodes
//! copy the rows of the old index to their new keys, with conditional puts
//! v+n public under the new index, the old rows on the garbage list
//! ```
//!
//! During the copy the gateway keeps renewing the descriptor's modification time. If the renewals
//! stop, or a row violates the new key, the table reverts to its old index and the copied rows
//! become garbage. Index ids are never reused, so a stalled gateway that resumes writes to an index
//! that is never read. Its writes also have a deadline, so none arrives after the garbage has been
//! deleted.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp, layout};
use crdb_kv::SendError;
use crdb_proto::kv::KeyValue;
use crdb_settings::Version;
use crdb_sql_catalog::encoding::{
    RowDecoder, checked_row_key, checked_row_value, format_declared_key, format_implicit_key,
};
use crdb_sql_catalog::{DescState, Retained, TableDesc, TableName, undefined_table};
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::kv::{Batch, sql, to_sql_error};
use crdb_value::{Datum, FormatSettings, Result, Row, SqlError, SqlState};
use crdb_zoneconfig::ZoneConfigs;

use super::SchemaChanger;
use super::alter::SchemaStatement;
use super::auto_zones::Placement;
use super::change::{Change, Decision, mark_table};
use super::wait::CatalogWait;

/// A function that computes the new descriptor from the table's current one.
pub(crate) type NewKey<'a> = &'a (dyn Fn(&TableDesc) -> Result<TableDesc> + Sync);

/// The outcome of the first catalog version of a primary index change.
enum FirstStep {
    /// The change is complete, with these notices.
    Done(Vec<String>),
    /// The table is offline.
    Offline(Arc<TableDesc>),
}

/// The handling of zone configurations in one change.
#[derive(Clone, Copy)]
pub(super) struct ZoneHandling<'a> {
    /// The placement inputs, if the partitions change.
    pub(super) placement: Option<&'a Placement>,
    /// Whether the cluster version supports retained keys.
    pub(super) retains: bool,
}

impl ZoneHandling<'_> {
    /// Returns the zone configurations that will apply once `new` replaces the table.
    pub(super) fn zones_for(self, snapshot: &Snapshot, new: &mut TableDesc) -> Result<ZoneConfigs> {
        let mut draft = Change::new(snapshot);
        if let Some(placement) = self.placement {
            placement.apply(snapshot, new, &mut draft);
        }
        let mut zones = draft.zones_after(snapshot)?;
        zones.set_derived(snapshot.derived_zones(Some(new)));
        Ok(zones)
    }
}

impl SchemaChanger {
    /// Changes the primary key or the partitions of a table, and returns the notices. `new_key`
    /// computes the new descriptor; `placement` is given if the partitions change.
    pub(super) async fn rewrite_offline(
        &self,
        &SchemaStatement { info, access, cancel, .. }: &SchemaStatement<'_>,
        name: &TableName,
        new_key: NewKey<'_>,
        placement: Option<&Placement>,
    ) -> Result<Vec<String>> {
        let started = self.node.clock.wall_nanos();
        let zoning = ZoneHandling { placement, retains: self.may_retain().await? };
        let (begun, version) = self
            .change_catalog(|snapshot, now| {
                let table = snapshot.table(name.schema, &name.name);
                let table = table.ok_or_else(|| undefined_table(&name.shown))?;
                let table = table.check(&info.rights_at(snapshot), access)?;
                info.effects.note_table(snapshot, table.id);
                if table.state != DescState::Public {
                    return Ok(Decision::Wait);
                }
                let new = new_key(table)?;
                if new.needs_indexes_version() {
                    return Err(self.node.version_error(
                        Version::INDEXES,
                        "RANGE and DEFAULT partitions on implicit columns",
                    ));
                }
                if has_same_row_encoding(table, &new)
                    && table.primary.partitioning.prefixes == new.primary.partitioning.prefixes
                {
                    let (change, notices) = swap_change(snapshot, table, &new, zoning, now);
                    return Ok(Decision::Publish(change, FirstStep::Done(notices)));
                }
                let mut change = Change::new(snapshot);
                let mut offline = mark_table(table, DescState::Offline, snapshot, now);
                offline.rewriting = Some(offline.take_index_id());
                if zoning.retains && !has_same_row_encoding(table, &new) {
                    let mut target = rekeyed_table(&offline, new_key)?;
                    let zones = zoning.zones_for(snapshot, &mut target)?;
                    change.retain_partitions(
                        snapshot,
                        (&target, &zones),
                        &mut offline,
                        Retained::COPYING,
                    );
                }
                change.put_table(&offline);
                Ok(Decision::Publish(change, FirstStep::Offline(Arc::new(offline))))
            })
            .await?;
        if placement.is_some() {
            self.announce_zones(version).await;
        }
        let old = match begun {
            FirstStep::Done(notices) => {
                return CatalogWait::new(version).run(&self.node).await.map(|()| notices);
            }
            FirstStep::Offline(old) => old,
        };
        let outcome = async {
            let hint =
                "The table is unchanged; repeat the statement when long transactions have ended.";
            CatalogWait::new(version)
                .users_of([old.id])
                .run(&self.node)
                .await
                .map_err(|error| error.with_hint(hint))?;
            let new = rekeyed_table(&old, new_key)?;
            if has_same_row_encoding(&old, &new) {
                self.check_removed_values(&old, &new, cancel).await?;
            } else {
                self.copy_rows(&old, &new, cancel).await?;
            }
            self.switch_index(&old, &new, zoning).await
        };
        let outcome = Box::pin(outcome).await;
        // If either cleanup fails here, catalog maintenance on some node repeats it.
        match outcome {
            Ok(_) => drop(self.delete_listed_rows(|dropped| dropped >= started).await),
            Err(_) => drop(self.abort_rewrite(old.id, old.rewriting, |_| true).await),
        }
        outcome
    }

    /// Fails if a row has implicit column values that `new` no longer lists.
    async fn check_removed_values(
        &self,
        old: &TableDesc,
        new: &TableDesc,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let (kept, mut removed) = (new.declared_key_prefixes(), old.declared_key_prefixes());
        removed.retain(|prefix| kept.binary_search(prefix).is_err());
        let mut left: Vec<Span> = removed.iter().map(|it| layout::prefix_span(it)).collect();
        let mut renewed = self.node.clock.wall_nanos();
        while let Some(pairs) = self.read_chunk(&mut left).await? {
            cancel.check()?;
            if let Some(pair) = pairs.first() {
                let wanted = vec![true; old.columns.len()];
                let row = RowDecoder::new(old, &wanted).decode(&pair.key, &pair.value)?;
                return Err(no_partition_error(new, &row));
            }
            self.renew_rewrite(old, &mut renewed).await?;
        }
        Ok(())
    }

    async fn copy_rows(&self, old: &TableDesc, new: &TableDesc, cancel: &CancelFlag) -> Result<()> {
        let wanted = vec![true; old.columns.len()];
        let decoder = RowDecoder::new(old, &wanted);
        let mut renewed = old.modified_nanos;
        self.wait_for_placement(old, &mut renewed, cancel).await?;
        let mut left = vec![layout::index_span(old.id, old.primary.id)];
        let mut found = self.read_chunk(&mut left).await?;
        while let Some(pairs) = found {
            cancel.check()?;
            let mut rows = Vec::with_capacity(pairs.len());
            for pair in pairs {
                rows.push(convert_row(old, new, decoder.decode(&pair.key, &pair.value)?)?);
            }
            self.renew_rewrite(old, &mut renewed).await?;
            let deadline = Timestamp::new(renewed, 0)
                .add_nanos(crdb_keys::nanos(self.node.limits.schema_change_takeover));
            // The table is offline and cannot change, so the next chunk can be read concurrently.
            let (written, next) =
                futures::join!(self.write_rows(new, rows, deadline), self.read_chunk(&mut left));
            written?;
            found = next?;
        }
        Ok(())
    }

    /// Reads the next chunk from the stack of spans `left`, or returns `None` if it is empty.
    async fn read_chunk(&self, left: &mut Vec<Span>) -> Result<Option<Vec<KeyValue>>> {
        let Some(span) = left.pop() else { return Ok(None) };
        let mut batch = Batch::new();
        batch.scan(&span, self.node.limits.rekey_rows, self.node.limits.rekey_bytes, false);
        let page = sql(self.node.kv.send(batch, None, None).await)?.page(0)?;
        Ok(Some(page.into_rows(left)))
    }

    /// Writes rows under the new index, in as many batches as they need.
    async fn write_rows(&self, new: &TableDesc, rows: Vec<Row>, deadline: Timestamp) -> Result<()> {
        let mut seen: HashSet<Key> = HashSet::with_capacity(rows.len());
        let mut pairs: Vec<(Key, Bytes)> = Vec::with_capacity(rows.len());
        let format = FormatSettings::default();
        for row in &rows {
            let key = checked_row_key(&self.node.limits, new, row, &format)?;
            if !seen.insert(key.clone()) {
                return Err(duplicate_key_error(new, row));
            }
            let value = checked_row_value(&self.node.limits, new, &key, row, &format)?;
            pairs.push((key, value));
        }
        let mut parts = chunk_by_bytes(&pairs, self.node.limits.rekey_bytes);
        parts.reverse();
        while let Some(part) = parts.pop() {
            let mut batch = Batch::new();
            for (key, value) in part {
                batch.conditional_put(key.clone(), value.clone(), None);
            }
            if batch.is_empty() {
                continue;
            }
            match self.node.kv.send(batch, None, Some(deadline)).await {
                Ok(_) => {}
                Err(SendError::CrossRange { .. }) if part.len() > 1 => {
                    let (left, right) = part.split_at(part.len() / 2);
                    parts.extend([right, left]);
                }
                Err(SendError::ConditionFailed { key, .. }) => {
                    let at = pairs.iter().position(|(written, _)| **written == *key);
                    return Err(match at.and_then(|at| rows.get(at)) {
                        Some(row) => duplicate_key_error(new, row),
                        None => duplicate_key_error(new, &[]),
                    });
                }
                // The outcome of the write does not matter, because the new index is abandoned.
                Err(SendError::Ambiguous { message }) => {
                    return Err(SqlError::new(
                        SqlState::CANNOT_CONNECT_NOW,
                        format!("the rows could not be moved to the new key: {message}"),
                    )
                    .with_hint("The table is unchanged; repeat the statement."));
                }
                Err(SendError::DeadlineExceeded { .. }) => return Err(rewrite_aborted()),
                Err(error) => return Err(to_sql_error(error)),
            }
        }
        Ok(())
    }

    /// Renews the descriptor if that is due, to show that the rewrite is alive. Fails if another
    /// node has aborted the rewrite.
    pub(super) async fn renew_rewrite(&self, old: &TableDesc, renewed: &mut u64) -> Result<()> {
        let renew = crdb_keys::nanos(self.node.limits.rekey_renew);
        if self.node.clock.wall_nanos().saturating_sub(*renewed) <= renew {
            return Ok(());
        }
        (*renewed, _) = self
            .change_catalog(|snapshot, now| {
                let table =
                    require_rewrite_in_progress(snapshot.table_by_id(old.id), old.rewriting)?;
                let mut change = Change::new(snapshot);
                change.put_table(&mark_table(table, DescState::Offline, snapshot, now));
                Ok(Decision::Publish(change, now))
            })
            .await?;
        Ok(())
    }

    /// Makes the new index the table's primary index.
    async fn switch_index(
        &self,
        old: &TableDesc,
        new: &TableDesc,
        zoning: ZoneHandling<'_>,
    ) -> Result<Vec<String>> {
        let (notices, _) = self
            .change_catalog(|snapshot, now| {
                let current =
                    require_rewrite_in_progress(snapshot.table_by_id(old.id), old.rewriting)?;
                // A change of privileges does not wait for an offline table.
                let new = TableDesc { acl: current.acl.clone(), ..new.clone() };
                let (change, notices) = swap_change(snapshot, old, &new, zoning, now);
                Ok(Decision::Publish(change, notices))
            })
            .await?;
        Ok(notices)
    }

    /// Reverts a table to its old index, if it is still being rewritten to `rewriting` and `chosen`
    /// accepts it.
    pub(crate) async fn abort_rewrite(
        &self,
        table: u64,
        rewriting: Option<u64>,
        chosen: impl Fn(&TableDesc) -> bool,
    ) -> Result<()> {
        self.change_catalog(|snapshot, now| {
            let found = require_rewrite_in_progress(snapshot.table_by_id(table), rewriting);
            let Some(found) = found.ok().filter(|found| chosen(found)) else {
                return Ok(Decision::Done(()));
            };
            let mut change = Change::new(snapshot);
            change.drop_rows(found.id, rewriting);
            // Wait out the deadline of every write that may still be in flight.
            let grace = crdb_keys::nanos(
                self.node.limits.schema_change_takeover + self.node.clock.max_offset(),
            );
            change.end_copy(snapshot, table, now.saturating_add(grace));
            let mut back = mark_table(found, DescState::Public, snapshot, now);
            back.rewriting = None;
            change.put_table(&back);
            Ok(Decision::Publish(change, ()))
        })
        .await?;
        Ok(())
    }
}

/// Whether both descriptors store rows in the same way.
pub(super) fn has_same_row_encoding(old: &TableDesc, new: &TableDesc) -> bool {
    old.primary.key == new.primary.key && old.columns == new.columns
}

/// Returns the change that replaces `old` with `new`, and its notices.
fn swap_change(
    snapshot: &Snapshot,
    old: &TableDesc,
    new: &TableDesc,
    zoning: ZoneHandling<'_>,
    now: u64,
) -> (Change, Vec<String>) {
    let (mut change, mut notices) = (Change::new(snapshot), Vec::new());
    let mut new = mark_table(new, DescState::Public, snapshot, now);
    let copied = new.primary.id != old.primary.id;
    if copied {
        change.drop_rows(old.id, Some(old.primary.id));
    }
    if let Some(target) = snapshot.copy_target(old.id) {
        change.release(snapshot, &[target.id]);
    }
    if zoning.retains
        && let Some(left) = retained_table(old, &new)
    {
        change.retain_partitions(snapshot, (&left, &snapshot.zones), &mut new, 0);
    }
    if let Some(placement) = zoning.placement {
        if copied {
            notices.extend(implicit_notice(&new));
            let kept = if zoning.retains { "keep their" } else { "follow the table's" };
            notices.push(format!(
                "table \"{}\" was offline while its rows were rewritten under the key ({}); their old \
                 versions {kept} zone configuration until gc.ttlseconds has passed",
                new.name,
                new.column_names(&new.primary.key)
));
        }
        notices.extend(placement.apply(snapshot, &mut new, &mut change));
    }
    change.put_table(&new);
    (change, notices)
}

/// Returns `old` reduced to the keys that cannot hold a row of `new`, or `None` if there are none.
pub(super) fn retained_table(old: &TableDesc, new: &TableDesc) -> Option<TableDesc> {
    let mut left = old.clone();
    if new.primary.id != old.primary.id {
        return Some(left);
    }
    let prefixes = &mut left.primary.partitioning.prefixes;
    prefixes.retain(|prefix| new.primary.partitioning.prefixes.binary_search(prefix).is_err());
    (!prefixes.is_empty()).then_some(left)
}

/// The notice for a table that has just received implicit columns.
pub(super) fn implicit_notice(table: &TableDesc) -> Option<String> {
    let verb = match table.implicit_key() {
        [] => return None,
        [_] => "was",
        _ => "were",
    };
    let columns = table.column_names(table.implicit_key());
    Some(format!("{columns} {verb} added implicitly to the key of every index partition"))
}

/// Splits `pairs` into chunks of at most `most` bytes. A larger pair gets its own chunk.
fn chunk_by_bytes(mut pairs: &[(Key, Bytes)], most: u64) -> Vec<&[(Key, Bytes)]> {
    let mut parts = Vec::new();
    while !pairs.is_empty() {
        let mut bytes = 0;
        let fit = pairs.iter().take_while(|(key, value)| {
            bytes += (key.len() + value.len()) as u64;
            bytes <= most
        });
        let (part, rest) = pairs.split_at(fit.count().max(1));
        parts.push(part);
        pairs = rest;
    }
    parts
}

/// Returns the table if it is still being rewritten to the index `rewriting`, and fails otherwise.
fn require_rewrite_in_progress(
    table: Option<&Arc<TableDesc>>,
    rewriting: Option<u64>,
) -> Result<&Arc<TableDesc>> {
    let found = table.filter(|table| {
        table.state == DescState::Offline && table.rewriting == rewriting && rewriting.is_some()
    });
    found.ok_or_else(rewrite_aborted)
}

fn rewrite_aborted() -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_STATE,
        "another node aborted the primary key change because it appeared to be stalled",
    )
    .with_hint("The table is unchanged; repeat the statement.")
}

/// The table with its new key, under the index that the rows are copied to.
fn rekeyed_table(old: &TableDesc, new_key: NewKey<'_>) -> Result<TableDesc> {
    let mut new = new_key(old)?;
    if !has_same_row_encoding(old, &new) {
        new.primary.id = old.rewriting.unwrap_or(new.primary.id);
    }
    new.rewriting = None;
    Ok(new)
}

/// Converts a row of the old table into one of the new table, and checks it against the new key.
fn convert_row(old: &TableDesc, new: &TableDesc, row: Row) -> Result<Row> {
    let mut kept = Vec::with_capacity(new.columns.len());
    for (column, value) in old.columns.iter().zip(row) {
        if new.columns.iter().any(|stays| stays.id == column.id) {
            kept.push(value);
        }
    }
    check_fits_key(new, &kept).map(|()| kept)
}

/// Fails if a row has NULL in the key of `new`, or belongs to none of its partitions.
pub(super) fn check_fits_key(new: &TableDesc, row: &[Datum]) -> Result<()> {
    for part in &new.primary.key {
        let null = row.get(part.column).is_none_or(Datum::is_null);
        if let (true, Some(column)) = (null, new.columns.get(part.column)) {
            return Err(SqlError::new(
                SqlState::NOT_NULL_VIOLATION,
                format!(
                    "column \"{}\" of relation \"{}\" contains null values",
                    column.name, new.name
                ),
            ));
        }
    }
    if new.accepts(row) { Ok(()) } else { Err(no_partition_error(new, row)) }
}

fn no_partition_error(new: &TableDesc, row: &[Datum]) -> SqlError {
    if new.is_regional_by_row() {
        let message =
            format!("table \"{}\" has rows in a region that its database lacks", new.name);
        return SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
            .with_hint("Add the region, or update or delete these rows first.");
    }
    let values = format_implicit_key(new, row, &FormatSettings::default());
    SqlError::unsupported("rows outside of every partition of an implicitly partitioned table")
        .with_detail(format!("Table \"{}\" has rows with {values}.", new.name))
        .with_hint("List the value in a partition, add a DEFAULT partition, or update or delete these rows first.")
}

fn duplicate_key_error(new: &TableDesc, row: &[Datum]) -> SqlError {
    SqlError::new(
        SqlState::UNIQUE_VIOLATION,
        format!("could not create unique index \"{}\"", new.primary.name),
    )
    .with_detail(format!(
        "Key {} is duplicated.",
        format_declared_key(new, row, &FormatSettings::default())
    ))
    .with_constraint(new.primary.name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_fill_the_byte_limit() {
        let pairs: Vec<(Key, Bytes)> = [1, 1, 9, 2, 3]
            .map(|bytes| (Key::from(vec![0; 1]), Bytes::from(vec![0; bytes])))
            .into();
        let lengths = |most| -> Vec<usize> {
            chunk_by_bytes(&pairs, most).into_iter().map(<[_]>::len).collect()
        };
        assert_eq!(lengths(0), [1, 1, 1, 1, 1]);
        assert_eq!(lengths(4), [2, 1, 1, 1]);
        assert_eq!(lengths(7), [2, 1, 2]);
        assert_eq!(lengths(1000), [5]);
    }
}
