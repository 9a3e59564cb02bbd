//! The verification of stored rows against the indexes and constraints of their table, for INSPECT
//! and RESTORE. It holds one chunk of rows at a time.
//!
//! A pass over the rows looks up the entries of each. Two rows with one unique key cannot both have
//! theirs, because an entry holds the primary key. An index with more entries than that pass has
//! found has *dangling* ones, which a pass over the index names.

use bytes::Bytes;
use crdb_keys::{Key, Span};
use crdb_proto::kv::KeyValue;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::{
    IndexEntry, RowDecoder, decode_row_key, encode_declared_key, encode_row_key,
    format_declared_key,
};
use crdb_sql_plan::physical::{ForeignKeyPlan, IndexWriter, TableRules};
use crdb_sql_runtime::kv::Batch;
use crdb_value::cast::check_int;
use crdb_value::names::{quote_ident, quote_literal};
use crdb_value::{Datum, Result, Row, RowSet, SqlType};

use super::entries::{format_key, index_entry, rival_keys};
use super::foreign_key::{format_probe, referencing_value, retain_orphans};
use super::problem::{Problem, ProblemKind};
use crate::ExecCtx;
use crate::context::LookupSizer;
use crate::txn::LookupResult;

/// The verification of one table.
pub struct Verifier<'a> {
    rules: &'a TableRules,
    /// A flag for each column, all set, with which rows are decoded whole.
    wanted: Vec<bool>,
    /// For each index of `rules`, the number of correct entries that were found so far.
    pub entries: Vec<u64>,
    /// The problems that were found. The caller takes them after each chunk.
    pub problems: Vec<Problem>,
}

/// A stored entry at a key where the verification of `row` expected another or none.
struct Mismatch<'r> {
    row: &'r Row,
    /// Whether the row's own entry belongs at that key.
    is_own_key: bool,
}

/// The row that a stored entry points to.
#[derive(Default)]
struct EntryOwner {
    /// The columns that the entry has, unless it cannot be decoded.
    columns: Option<Row>,
    /// Whether the row exists, and its entry belongs at that key.
    is_live: bool,
}

/// Whether a stored value, which carries its own kind, is one of the type `ty`.
fn has_type(value: &Datum, ty: SqlType) -> bool {
    use SqlType as T;
    match (value, ty.vector_as_array()) {
        (Datum::Int(value), _) => ty.is_int() && check_int(*value, ty).is_ok(),
        (Datum::Oid(_), _) => ty.is_oid(),
        (Datum::Enum(oid, _), _) => *oid == ty.oid(),
        (Datum::Record(record), _) => record.composite == ty.oid(),
        (Datum::Array(all), T::Array(elem)) => all.items.iter().all(|it| has_type(it, *elem)),
        (Datum::Null, _)
        | (Datum::Bool(_), T::Bool)
        | (Datum::Float(_), T::Float4 | T::Float8)
        | (Datum::Decimal(_), T::Numeric)
        | (Datum::Text(_), T::Text | T::Varchar | T::Bpchar | T::Name | T::QChar)
        | (Datum::Bytes(_), T::Bytea | T::MacAddr | T::MacAddr8)
        | (Datum::Date(_), T::Date)
        | (Datum::Time(_), T::Time)
        | (Datum::Timestamp(_), T::Timestamp)
        | (Datum::TimestampTz(_), T::TimestampTz)
        | (Datum::Interval(_), T::Interval)
        | (Datum::Uuid(_), T::Uuid)
        | (Datum::TimeTz(..), T::TimeTz)
        | (Datum::JsonText(_), T::Json)
        | (Datum::Text(_), T::JsonPath)
        | (Datum::Inet(_), T::Inet | T::Cidr)
        | (Datum::Bits(_), T::Bit | T::Varbit)
        | (Datum::Json(_), T::Jsonb) => true,
        _ => false,
    }
}

impl<'a> Verifier<'a> {
    pub fn new(rules: &'a TableRules) -> Self {
        let wanted = vec![true; rules.table.columns.len()];
        Self { rules, wanted, entries: vec![0; rules.indexes.len()], problems: Vec::new() }
    }

    /// Verifies the next chunk of rows in `spans`, and leaves the rest there.
    pub async fn verify_rows(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
    ) -> Result<()> {
        let (rules, mut rows) = (self.rules, Vec::new());
        let decoder = RowDecoder::new(&rules.table, &self.wanted);
        for pair in next_chunk(ctx, spans).await? {
            match decoder.decode(&pair.key, &pair.value) {
                Ok(row) => rows.push(row),
                Err(error) => {
                    let key = decode_row_key(&rules.table, &pair.key).ok();
                    self.problems.push(Problem {
                        kind: ProblemKind::UndecodableRow,
                        object: rules.table.primary.name.clone(),
                        row: key.map(|it| key_condition(ctx, &rules.table, &it)),
                        values: error.message.clone(),
                    });
                }
            }
        }
        for row in &rows {
            ctx.yield_budget.spend().await?;
            self.verify_values(ctx, row);
        }
        if rules.table.has_listed_prefixes() {
            self.verify_declared_key(ctx, &rows).await?;
        }
        for (at, index) in rules.indexes.iter().enumerate() {
            let is_unique = index.index.as_ref().is_some_and(|it| it.layout.desc.unique);
            let keys_per_row = if is_unique { index.prefixes.len().max(1) } else { 1 };
            for rows in rows.chunks(ctx.limits.lookup_keys.div_ceil(keys_per_row)) {
                let found = self.verify_entries(ctx, index, rows).await?;
                self.entries.get_mut(at).into_iter().for_each(|sum| *sum += found);
            }
        }
        for key in &rules.foreign_keys {
            self.verify_foreign_key(ctx, key, &rows).await?;
        }
        Ok(())
    }

    /// Finds the dangling entries in the next chunk of `spans`, and leaves the rest there.
    pub async fn find_dangling(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        index: &IndexWriter,
        spans: &mut Vec<Span>,
    ) -> Result<()> {
        let pairs = next_chunk(ctx, spans).await?;
        let stored: Vec<_> = pairs.into_iter().map(|it| (it.key, it.value)).collect();
        let (table, owners) = (&self.rules.table, self.owners(ctx, index, &stored).await?);
        self.problems.extend(owners.into_iter().filter(|it| !it.is_live).map(|owner| Problem {
            kind: ProblemKind::DanglingEntry,
            object: index.name().to_owned(),
            row: owner.columns.map(|it| key_condition(ctx, table, &it)),
            values: String::new(),
        }));
        Ok(())
    }

    fn report(
        &mut self,
        ctx: &ExecCtx<'_>,
        kind: ProblemKind,
        object: &str,
        row: &[Datum],
        values: String,
    ) {
        let row = Some(key_condition(ctx, &self.rules.table, row));
        self.problems.push(Problem { kind, object: object.to_owned(), row, values });
    }

    /// Verifies the rules that read nothing but the row.
    fn verify_values(&mut self, ctx: &ExecCtx<'_>, row: &[Datum]) {
        let TableRules { table, checks, generated, .. } = self.rules;
        let values = table.columns.iter().zip(row).enumerate();
        for (at, (column, _)) in values.filter(|(_, (_, value))| value.is_null()) {
            let computed = generated.iter().find(|(it, _)| *it == at);
            let computed = computed.map(|(_, e)| e.eval(&ctx.neutral_eval(), row));
            let kind = match computed {
                Some(Ok(Datum::Null)) | None if column.nullable => continue,
                Some(Ok(Datum::Null)) | None => ProblemKind::Null,
                Some(_) => ProblemKind::MissingGeneratedValue,
            };
            self.report(ctx, kind, &column.name, row, String::new());
        }
        for (column, value) in table.columns.iter().zip(row) {
            if !has_type(value, column.spec.ty) {
                self.report(ctx, ProblemKind::WrongType, &column.name, row, String::new());
            }
        }
        for (at, e) in generated {
            let stored = row.get(*at).filter(|it| !it.is_null());
            let Some((column, stored)) = table.columns.get(*at).zip(stored) else { continue };
            let failure = match e.eval(&ctx.neutral_eval(), row) {
                Ok(computed) if computed == *stored => continue,
                Ok(_) => String::new(),
                Err(error) => error.message.clone(),
            };
            self.report(ctx, ProblemKind::WrongGeneratedValue, &column.name, row, failure);
        }
        for (name, condition) in checks {
            let failure = match condition.eval(&ctx.eval(), row) {
                Ok(value) if value.as_bool() != Some(false) => continue,
                Ok(_) => String::new(),
                Err(error) => error.message.clone(),
            };
            self.report(ctx, ProblemKind::Check, name, row, failure);
        }
        if !table.may_hold(row) {
            self.report(ctx, ProblemKind::NoPartition, &table.primary.name, row, String::new());
        }
    }

    /// Reports the rows whose declared primary key another partition has too.
    async fn verify_declared_key(&mut self, ctx: &mut ExecCtx<'_>, rows: &[Row]) -> Result<()> {
        let table = &self.rules.table;
        let prefixes = table.declared_key_prefixes();
        for rows in rows.chunks(ctx.limits.lookup_keys.div_ceil(prefixes.len().max(1))) {
            let mut rivals = Vec::new();
            for row in rows {
                let (own, declared) = (encode_row_key(table, row), encode_declared_key(table, row));
                let keys = prefixes.iter().map(|it| Key::from([it.as_slice(), &declared].concat()));
                rivals.extend(keys.filter(|key| *key != own).map(|key| (key, row)));
            }
            look_up(ctx, table, rivals, |ctx, _, row, found| {
                if found.is_some() {
                    let key = format_declared_key(table, row, &ctx.info.env.format);
                    self.report(
                        ctx,
                        ProblemKind::DuplicatePrimaryKey,
                        &table.primary.name,
                        row,
                        key,
                    );
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Verifies that an index has the entries of `rows`, and no others with their unique keys.
    /// Returns the number of correct entries.
    async fn verify_entries(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        index: &IndexWriter,
        rows: &[Row],
    ) -> Result<u64> {
        let (table, name, mut expected) = (&self.rules.table, index.name(), Vec::new());
        for row in rows {
            ctx.yield_budget.spend().await?;
            match index_entry(index, ctx, row) {
                Ok(None) => {}
                Ok(Some(entry)) => {
                    let rivals = rival_keys(index, &entry).filter(|key| *key != entry.key);
                    expected.extend(rivals.map(|key| (key, (row, None))));
                    expected.push((entry.key, (row, Some(entry.value))));
                }
                Err(error) => {
                    self.report(ctx, ProblemKind::UnindexableRow, name, row, error.message.clone());
                }
            }
        }
        let (mut correct, mut mismatches, mut stored) = (0, Vec::new(), Vec::new());
        look_up(ctx, table, expected, |ctx, key, (row, value), found| {
            match found {
                found if found == value => correct += u64::from(found.is_some()),
                None => {
                    self.report(
                        ctx,
                        ProblemKind::MissingEntry,
                        name,
                        row,
                        format_key(index, ctx, row),
                    );
                }
                Some(found) => {
                    mismatches.push(Mismatch { row, is_own_key: value.is_some() });
                    stored.push((key, found));
                }
            }
            Ok(())
        })
        .await?;
        let owners = self.owners(ctx, index, &stored).await?;
        for (Mismatch { row, is_own_key }, owner) in mismatches.into_iter().zip(owners) {
            let key = format_key(index, ctx, row);
            let (kind, values) = match owner.columns.filter(|_| owner.is_live) {
                Some(other) if encode_row_key(table, &other) != encode_row_key(table, row) => {
                    let other = key_condition(ctx, table, &other);
                    (ProblemKind::DuplicateKey, format!("{key}, also in the row with {other}"))
                }
                Some(_) => (ProblemKind::WrongEntry, key),
                None if is_own_key => (ProblemKind::MissingEntry, key),
                // The entry is dangling, and the row is not at fault.
                None => continue,
            };
            self.report(ctx, kind, name, row, values);
        }
        Ok(correct)
    }

    /// Looks up the row of each stored entry of an index.
    async fn owners(
        &self,
        ctx: &mut ExecCtx<'_>,
        index: &IndexWriter,
        stored: &[(Key, Bytes)],
    ) -> Result<Vec<EntryOwner>> {
        let table = &self.rules.table;
        let decoder =
            index.index.as_ref().map(|it| RowDecoder::of_index(table, &it.layout, &self.wanted));
        let (mut owners, mut keys) = (Vec::new(), Vec::new());
        owners.resize_with(stored.len(), EntryOwner::default);
        for ((key, value), EntryOwner { columns, is_live }) in stored.iter().zip(&mut owners) {
            *columns = decoder.as_ref().and_then(|it| it.decode(key, value).ok());
            keys.extend(columns.as_ref().map(|it| (encode_row_key(table, it), (key, is_live))));
        }
        let decoder = RowDecoder::new(table, &self.wanted);
        look_up(ctx, table, keys, |ctx, row_key, (entry_key, is_live), found| {
            if let Some(value) = found {
                let entry =
                    decoder.decode(&row_key, &value).and_then(|it| index_entry(index, ctx, &it));
                *is_live = matches!(entry, Ok(Some(IndexEntry { key, .. })) if key == *entry_key);
            }
            Ok(())
        })
        .await?;
        Ok(owners)
    }

    async fn verify_foreign_key(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        key: &ForeignKeyPlan,
        rows: &[Row],
    ) -> Result<()> {
        let mut values: Vec<Row> =
            rows.iter().filter_map(|row| referencing_value(ctx, key, row).ok()?).collect();
        retain_orphans(ctx, key, &mut values).await?;
        let orphans: RowSet = values.into_iter().collect();
        for row in rows {
            let is_violated = match referencing_value(ctx, key, row) {
                Ok(value) => value.is_some_and(|it| orphans.contains(&it)),
                // MATCH FULL forbids its mix of NULL and other values.
                Err(_) => true,
            };
            if is_violated {
                let values = format_probe(&key.child, ctx, &key.child.value(row));
                self.report(ctx, ProblemKind::ForeignKey, &key.desc.name, row, values);
            }
        }
        Ok(())
    }
}

/// Formats the primary key of a row as `a = '1' AND b = 'x'`.
fn key_condition(ctx: &ExecCtx<'_>, table: &TableDesc, row: &[Datum]) -> String {
    let parts = table.primary.key.iter().filter_map(|part| {
        let (column, value) = (table.columns.get(part.column)?, row.get(part.column)?);
        let name = quote_ident(&column.name);
        if value.is_null() {
            return Some(format!("{name} IS NULL"));
        }
        let text = value.to_text(column.spec.ty, &ctx.info.env.format);
        Some(format!("{name} = {}", quote_literal(&text)))
    });
    parts.collect::<Vec<_>>().join(" AND ")
}

/// Reads the first keys of `spans`, and leaves the rest there.
async fn next_chunk(ctx: &mut ExecCtx<'_>, spans: &mut Vec<Span>) -> Result<Vec<KeyValue>> {
    let Some(span) = spans.pop() else { return Ok(Vec::new()) };
    let mut batch = Batch::new();
    batch.scan(&span, ctx.limits.backfill_rows, ctx.limits.scan_bytes, false);
    Ok(ctx.txn.read(batch).await?.page(0)?.into_rows(spans))
}

/// Reads keys in batches of bounded size, and calls `visit` with each key, its tag and its value.
async fn look_up<T>(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    keys: Vec<(Key, T)>,
    mut visit: impl FnMut(&ExecCtx<'_>, Key, T, Option<Bytes>) -> Result<()>,
) -> Result<()> {
    let (mut keys, budget) = (keys.into_iter(), LookupSizer::budget(ctx.limits));
    while !keys.as_slice().is_empty() {
        let (mut batch, count) = (Batch::new(), ctx.next_lookup());
        keys.as_slice().iter().take(count).for_each(|(key, _)| batch.get(key.clone()));
        match ctx.txn.look_up(batch, None, table, budget).await? {
            LookupResult::OverBudget(largest) => ctx.lookups.record_row_size(largest),
            LookupResult::Found(mut reply) => {
                for (at, (key, tag)) in keys.by_ref().take(count).enumerate() {
                    let value = reply.value(at)?;
                    ctx.lookups.record_row_size(value.as_ref().map_or(0, Bytes::len));
                    visit(ctx, key, tag, value)?;
                }
            }
        }
    }
    Ok(())
}
