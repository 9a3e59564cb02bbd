//! The maintenance of secondary indexes, and their uniqueness.
//!
//! A new unique key is read under all prefixes of its index, and locked there even if it is absent.
//! The argument of `unique` applies. Within a batch, old entries are deleted first, so rows may
//! exchange their values.
//!
//! While an index is being built, an old row may have no entry, and its key may belong to another
//! row. A unique entry is then deleted only if it has the row's own value.

use std::collections::HashSet;

use bytes::Bytes;
use crdb_keys::Key;
use crdb_sql_catalog::elements::IndexState;
use crdb_sql_catalog::encoding::{
    IndexEntry, checked_row_key, encode_declared_key, encode_index_entry, encode_row_key,
    format_declared_key, format_values,
};
use crdb_sql_plan::physical::{IndexWriter, RowConversion, TableRules};
use crdb_value::{Datum, Result, SqlError, SqlState, SqlType};

use super::unique::lock_keys;
use crate::ExecCtx;

/// The change of one row. An insert has no old values, and a delete no new ones.
#[derive(Clone, Copy)]
pub(super) struct RowChange<'a> {
    pub(super) old: Option<&'a [Datum]>,
    pub(super) new: Option<&'a [Datum]>,
}

impl RowChange<'_> {
    /// Whether the row's key in the primary index changes.
    pub(super) fn moves(&self, rules: &TableRules) -> bool {
        let key = |row: Option<&[Datum]>| row.map(|row| encode_row_key(&rules.table, row));
        key(self.old) != key(self.new)
    }

    /// Whether the row moves to a key that the backfill of a second layout may have passed. Its
    /// entries there are then written even if they do not change.
    fn may_evade(&self, rules: &TableRules, index: &IndexWriter) -> bool {
        index.state.is_building()
            && index.layout.primary.id != rules.table.primary.id
            && self.moves(rules)
    }
}

/// Returns the entry for a row, or `None` if the index has none for it.
pub(super) fn index_entry(
    writer: &IndexWriter,
    ctx: &ExecCtx<'_>,
    row: &[Datum],
) -> Result<Option<IndexEntry>> {
    let (table, format) = (&writer.layout, &ctx.info.env.format);
    let row = &*RowConversion::apply_if(writer.conversion.as_deref(), row)?;
    let Some(index) = &writer.index else {
        let key = checked_row_key(ctx.limits, table, row, format)?;
        let value = ctx.row_value(table, &key, row)?;
        let unique_part = match table.has_listed_prefixes() {
            true => encode_declared_key(table, row),
            false => key.slice(writer.prefixes.first().map_or(0, Vec::len)..),
        };
        return Ok(Some(IndexEntry { key, value, unique_part: Some(unique_part) }));
    };
    let eval = ctx.neutral_eval();
    if let Some(predicate) = &index.predicate
        && !predicate.eval_bool(&eval, row)?
    {
        return Ok(None);
    }
    let computed: Vec<Datum> =
        index.expressions.iter().map(|e| e.eval(&eval, row)).collect::<Result<_>>()?;
    ctx.check_released(&computed)?;
    let is_partitioned = !index.partitions.ordinals.is_empty();
    let partition =
        is_partitioned.then(|| index.partitions.ordinal(&encode_row_key(table, row))).flatten();
    let entry = encode_index_entry(table, &index.layout, partition, row, &computed);
    if entry.key.len() > ctx.limits.key_bytes {
        let (bytes, most) = (entry.key.len(), ctx.limits.key_bytes);
        let message = format!(
            "index row size {bytes} exceeds maximum {most} for index \"{}\"",
            writer.name()
        );
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message)
            .with_hint("Index a hash of the value instead, such as md5(value).")
            .with_table(&table.name)
            .with_constraint(writer.name()));
    }
    Ok(Some(entry))
}

/// Like [`index_entry`], for a stored row. One that cannot be indexed has no entry, and makes
/// the backfill fail unless it is changed first.
pub(super) fn stored_entry(
    writer: &IndexWriter,
    ctx: &ExecCtx<'_>,
    row: &[Datum],
) -> Result<Option<IndexEntry>> {
    index_entry(writer, ctx, row)
        .or_else(|error| if writer.state == IndexState::Public { Err(error) } else { Ok(None) })
}

/// Lists the keys at which an entry with the same unique part can be.
pub(super) fn rival_keys<'a>(
    writer: &'a IndexWriter,
    entry: &'a IndexEntry,
) -> impl Iterator<Item = Key> + 'a {
    entry.unique_part.iter().flat_map(move |part| {
        rival_prefixes(writer, entry).map(move |prefix| [prefix, part].concat().into())
    })
}

fn rival_prefixes<'a>(
    writer: &'a IndexWriter,
    entry: &'a IndexEntry,
) -> impl Iterator<Item = &'a [u8]> {
    let all = writer.prefixes.iter().map(Vec::as_slice);
    all.filter(move |prefix| !writer.checks_locally || entry.key.starts_with(prefix))
}

/// Formats the key of a row as `(a, b)=(1, 2)`.
pub(super) fn format_key(writer: &IndexWriter, ctx: &ExecCtx<'_>, row: &[Datum]) -> String {
    let (table, format) = (&writer.layout, &ctx.info.env.format);
    let converted = RowConversion::apply_if(writer.conversion.as_deref(), row);
    let row = converted.as_deref().unwrap_or(row);
    let Some(index) = &writer.index else { return format_declared_key(table, row, format) };
    let mut computed =
        index.expressions.iter().map(|e| e.eval(&ctx.neutral_eval(), row).unwrap_or_default());
    let parts = index.layout.desc.key.iter().map(|part| match table.column_by_id(part.column) {
        Some(at) => {
            (table.columns.get(at).map_or("", |it| &it.name), row.get(at).cloned(), part.type_oid)
        }
        None => (part.expression.as_deref().unwrap_or_default(), computed.next(), part.type_oid),
    });
    let typed = |(name, value, oid): (_, Option<Datum>, u32)| {
        (name, value.unwrap_or_default(), SqlType::from_stored_oid(oid).unwrap_or(SqlType::Text))
    };
    format_values(parts.map(typed), format)
}

fn violation_error(writer: &IndexWriter, ctx: &ExecCtx<'_>, row: &[Datum]) -> SqlError {
    let message = format!("duplicate key value violates unique constraint \"{}\"", writer.name());
    SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key {} already exists.", format_key(writer, ctx, row)))
        .with_table(&writer.layout.name)
        .with_constraint(writer.name())
}

/// Reads and locks any number of keys, including absent ones.
pub(super) async fn lock_all(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    mut keys: &[Key],
) -> Result<Vec<Option<Bytes>>> {
    let mut values = Vec::with_capacity(keys.len());
    while !keys.is_empty() {
        let (chunk, rest) = keys.split_at(ctx.next_lookup().min(keys.len()));
        if let Some(found) = lock_keys(ctx, &rules.table, chunk).await? {
            values.extend(found);
            keys = rest;
        }
    }
    Ok(values)
}

/// The index writes for a few rows.
#[derive(Default)]
struct EntryWrites<'a> {
    /// The unique entries to delete if they are the row's own.
    maybe_stored: Vec<IndexEntry>,
    /// The entries whose unique part is new, with their index and row.
    unique: Vec<(IndexEntry, &'a IndexWriter, &'a [Datum])>,
    bytes: usize,
}

impl EntryWrites<'_> {
    fn is_full(&self, ctx: &ExecCtx<'_>) -> bool {
        self.maybe_stored.len() + self.unique.len() >= ctx.limits.lookup_keys
            || self.bytes >= ctx.limits.batch_bytes
    }

    async fn flush(&mut self, ctx: &mut ExecCtx<'_>, rules: &TableRules) -> Result<()> {
        let Self { maybe_stored, unique, .. } = std::mem::take(self);
        let keys: Vec<Key> = maybe_stored.iter().map(|entry| entry.key.clone()).collect();
        for (entry, stored) in maybe_stored.into_iter().zip(lock_all(ctx, rules, &keys).await?) {
            if stored == Some(entry.value) {
                ctx.txn.delete(entry.key).await?;
            }
        }
        let keys: Vec<Key> =
            unique.iter().flat_map(|(entry, index, _)| rival_keys(index, entry)).collect();
        let mut stored = keys.iter().zip(lock_all(ctx, rules, &keys).await?);
        let mut written = HashSet::new();
        for (entry, index, row) in unique {
            let rivals = stored.by_ref().take(rival_prefixes(index, &entry).count());
            if rivals.filter(|(key, value)| value.is_some() || written.contains(*key)).count() > 0 {
                return Err(violation_error(index, ctx, row));
            }
            written.insert(entry.key.clone());
            ctx.txn.put(entry.key, entry.value).await?;
        }
        Ok(())
    }
}

/// Writes the index entries for changed rows.
pub(super) async fn write_entries(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    changes: &[RowChange<'_>],
) -> Result<()> {
    if rules.indexes.is_empty() {
        return Ok(());
    }
    let mut writes = EntryWrites::default();
    // For each changed row and index, the relation of its new entry to the old. It is encoded again
    // rather than kept, because an entry can be as large as its row.
    let mut new_entries = Vec::new();
    for change in changes {
        for index in &rules.indexes {
            ctx.yield_budget.spend().await?;
            let Some(old) =
                change.old.map(|row| stored_entry(index, ctx, row)).transpose()?.flatten()
            else {
                new_entries.push(NewEntry::Added);
                continue;
            };
            let new = change.new.map(|row| stored_entry(index, ctx, row)).transpose()?.flatten();
            let may_be_missing = index.state.is_building() && old.unique_part.is_some();
            new_entries.push(match new {
                Some(new) if new == old && !change.may_evade(rules, index) => NewEntry::Unchanged,
                Some(new) if new.key == old.key && index.state.is_written() && !may_be_missing => {
                    NewEntry::Overwritten
                }
                _ if may_be_missing => {
                    writes.bytes += old.value.len();
                    writes.maybe_stored.push(old);
                    NewEntry::Added
                }
                _ => {
                    ctx.txn.delete(old.key).await?;
                    NewEntry::Added
                }
            });
        }
        if writes.is_full(ctx) {
            writes.flush(ctx, rules).await?;
        }
    }
    for (change, new_entries) in changes.iter().zip(new_entries.chunks(rules.indexes.len())) {
        let Some(row) = change.new else { continue };
        for (index, new_entry) in rules.indexes.iter().zip(new_entries) {
            ctx.yield_budget.spend().await?;
            if *new_entry == NewEntry::Unchanged || !index.state.is_written() {
                continue;
            }
            let Some(entry) = index_entry(index, ctx, row)? else { continue };
            if *new_entry == NewEntry::Added && entry.unique_part.is_some() {
                writes.bytes += entry.value.len();
                writes.unique.push((entry, index, row));
            } else {
                ctx.txn.put(entry.key, entry.value).await?;
            }
        }
        if writes.is_full(ctx) {
            writes.flush(ctx, rules).await?;
        }
    }
    writes.flush(ctx, rules).await
}

/// The relation of a row's new entry to its old one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewEntry {
    Unchanged,
    /// It has the same key and another value.
    Overwritten,
    Added,
}
