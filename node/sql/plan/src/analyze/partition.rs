//! Analysis of PARTITION BY, which yields a table's partitions and its stored key.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use crdb_keys::layout;
use crdb_settings::STRICT_PARTITION_PREFIX;
use crdb_sql_catalog::collation::is_language;
use crdb_sql_catalog::encoding::encode_key_datum;
use crdb_sql_catalog::partition::{Partition, Partitioning, Tail, Tuple};
use crdb_sql_catalog::{CatalogData, KeyColumn, TableDesc};
use crdb_sql_expr::EvalCtx;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{PartitionValue, PartitionValues};
use crdb_value::cast::CastContext;
use crdb_value::names::quote_literal;
use crdb_value::{Datum, FormatSettings, Result, SqlError, SqlState, SqlType, TypeSpec};
use crdb_zoneconfig::PRIMARY_INDEX_SUBZONE;

use super::Analyzer;
use super::collate::stored_order_error;
use super::context::AnalysisContext;
use super::index::sync_primary_key_index;
use super::names::key_column;
use super::raw::{Raw, lower};
use super::scope::{Clause, Scope};
use super::table::make_key;

/// The session variable that allows implicit columns although the cluster setting forbids them.
const ALLOW_IMPLICIT: &str = "experimental_enable_implicit_column_partitioning";

/// Returns the table with the partitioning `by`. `None` stands for `PARTITION BY NOTHING`.
pub fn apply_partitioning(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &TableDesc,
    by: Option<&ast::PartitionBy>,
) -> Result<TableDesc> {
    if table.is_regional_by_row() || by.is_some() && catalog.regions(table.database).is_some() {
        return Err(SqlError::unsupported("PARTITION BY in a multi-region database")
            .with_hint("Use LOCALITY to place the rows of a table."));
    }
    let mut new = table.clone();
    new.primary.key = table.declared_key().to_vec();
    new.primary.partitioning =
        Partitioning { last_id: table.primary.partitioning.last_id, ..Partitioning::default() };
    let Some(by) = by else {
        sync_primary_key_index(&mut new);
        return Ok(new);
    };
    if !info.settings.get(STRICT_PARTITION_PREFIX) || info.env.variable(ALLOW_IMPLICIT)? == "on" {
        add_implicit_columns(&mut new, by)?;
    }
    let mut builder =
        Builder { info, catalog, old: &table.primary.partitioning, table: new, spans: 0 };
    builder.add_partition_level(by, Parent { id: None, columns: 0, spans: 1, key_bytes: 0 })?;
    let mut new = builder.table;
    if !new.implicit_key().is_empty() {
        new.primary.partitioning.prefixes = listed_prefixes(&new);
    }
    sync_primary_key_index(&mut new);
    Ok(new)
}

/// Prepends the partition columns that come before the first column of the key.
fn add_implicit_columns(table: &mut TableDesc, by: &ast::PartitionBy) -> Result<()> {
    let mut key = Vec::new();
    for name in &by.columns {
        let part = key_column(&table.columns, name, false)?;
        if table.primary.key.first().is_some_and(|first| first.column == part.column) {
            break;
        }
        if key.contains(&part) {
            let message = format!("column \"{}\" appears twice in PARTITION BY", name.value);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        key.push(part);
        table.primary.partitioning.implicit_columns += 1;
    }
    make_key(&mut table.columns, &key)?;
    key.append(&mut table.primary.key);
    table.primary.key = key;
    Ok(())
}

/// Returns the encoded values of the implicit columns, or none if they cannot be listed.
fn listed_prefixes(table: &TableDesc) -> Vec<Bytes> {
    let mut prefixes = BTreeSet::new();
    for partition in table.primary.partitioning.children(None) {
        for tuple in &partition.tuples {
            match tuple.constants.get(..table.implicit_key().len()).filter(|_| !partition.is_range)
            {
                Some(values) => prefixes.insert(values.concat().into()),
                None => return Vec::new(),
            };
        }
    }
    prefixes.into_iter().collect()
}

/// The key columns, spans and key bytes that the enclosing partitions already use.
#[derive(Clone, Copy)]
struct Parent {
    id: Option<u32>,
    columns: usize,
    /// The number of the parent's spans. Each span of a subpartition repeats in all of them.
    spans: usize,
    key_bytes: usize,
}

struct Builder<'a> {
    info: AnalysisContext<'a>,
    catalog: &'a CatalogData,
    old: &'a Partitioning,
    table: TableDesc,
    spans: usize,
}

impl Builder<'_> {
    /// Adds the partitions of one PARTITION BY, with their subpartitions.
    fn add_partition_level(&mut self, by: &ast::PartitionBy, parent: Parent) -> Result<()> {
        let columns = self.columns(by, parent.columns)?;
        for declared in &by.partitions {
            let inner = self.partition(declared, &columns, parent).map_err(|mut error| {
                error.message = format!("PARTITION {}: {}", declared.name.value, error.message);
                error.with_position(declared.name.pos.0)
            })?;
            if let Some(by) = &declared.partition_by {
                self.add_partition_level(by, inner)?;
            }
        }
        check_disjoint(self.table.primary.partitioning.children(parent.id))
    }

    /// Returns the key columns of a level, which follow the `used` columns of its parents.
    fn columns(&self, by: &ast::PartitionBy, used: usize) -> Result<Vec<KeyColumn>> {
        let table = &self.table;
        let mut declared: Vec<KeyColumn> = table.primary.key.iter().take(used).copied().collect();
        for name in &by.columns {
            declared.push(key_column(&table.columns, name, false)?);
        }
        let (names, count) = (table.column_names(&declared), declared.len());
        let Some(leading) = table.primary.key.get(..count) else {
            return Err(SqlError::syntax(format!(
                "declared partition columns ({names}) exceed the number of columns in index being \
                 partitioned ({})",
                table.column_names(&table.primary.key)
            )));
        };
        if leading.iter().zip(&declared).any(|(a, b)| a.column != b.column) {
            return Err(SqlError::syntax(format!(
                "declared partition columns ({names}) do not match first {count} columns in index \
                 being partitioned ({})",
                table.column_names(leading)
            )));
        }
        Ok(leading.iter().skip(used).copied().collect())
    }

    /// Adds one partition, and returns it as the parent of its subpartitions.
    fn partition(
        &mut self,
        declared: &ast::Partition,
        columns: &[KeyColumn],
        parent: Parent,
    ) -> Result<Parent> {
        let (is_range, values) = match &declared.values {
            PartitionValues::List(tuples) => (false, tuples.as_slice()),
            PartitionValues::Range(bounds) => (true, bounds.as_slice()),
        };
        let mut described = columns.iter().filter_map(|it| self.table.columns.get(it.column));
        if is_range && described.any(|it| it.collation.is_some_and(is_language)) {
            return Err(stored_order_error("range partitions"));
        }
        let spans = parent.spans.saturating_mul(if is_range { 1 } else { values.len() });
        self.spans = self.spans.saturating_add(spans);
        let limits = self.info.limits;
        check_limit(self.spans, limits.partition_spans, "partition values in one table")?;
        let tuples = values.iter().map(|values| self.tuple(values, columns, is_range));
        let tuples = tuples.collect::<Result<Vec<Tuple>>>()?;
        let longest = tuples.iter().map(|tuple| tuple.constants.concat().len()).max();
        let key_bytes = parent.key_bytes + longest.unwrap_or(0);
        let prefix_bytes = layout::index_prefix(u64::MAX, u64::MAX).len();
        check_limit(prefix_bytes + key_bytes, limits.key_bytes, "bytes in a key")?;
        if declared.partition_by.is_some() {
            if is_range {
                return Err(SqlError::syntax("cannot subpartition a range partition"));
            }
            if tuples.iter().any(|tuple| tuple.tail() == Tail::Default) {
                return Err(SqlError::syntax("cannot subpartition a DEFAULT partition"));
            }
        }
        let name = declared.name.value.clone();
        let id = self.id(&name)?;
        self.table.primary.partitioning.partitions.push(Partition {
            id,
            name,
            parent: parent.id,
            first_column: u32::try_from(parent.columns).unwrap_or(u32::MAX),
            is_range,
            tuples,
            auto_constraints: self.old.get(id).and_then(|old| old.auto_constraints.clone()),
            ..Partition::default()
        });
        Ok(Parent { id: Some(id), columns: parent.columns + columns.len(), spans, key_bytes })
    }

    /// Returns the existing id of the partition `name`, or allocates one.
    fn id(&mut self, name: &str) -> Result<u32> {
        let new = &mut self.table.primary.partitioning;
        if new.find(name).is_some() {
            let index = &self.table.primary.name;
            let message = format!("name must be unique (used twice in index \"{index}\")");
            return Err(SqlError::syntax(message));
        }
        if let Some(old) = self.old.find(name) {
            return Ok(old.id);
        }
        new.last_id = new.last_id.max(PRIMARY_INDEX_SUBZONE).checked_add(1).ok_or_else(|| {
            SqlError::new(SqlState::PROGRAM_LIMIT, "the table has run out of partition ids")
        })?;
        Ok(new.last_id)
    }

    fn tuple(
        &self,
        values: &[PartitionValue],
        columns: &[KeyColumn],
        is_range: bool,
    ) -> Result<Tuple> {
        if values.len() != columns.len() {
            let (columns, values) = (columns.len(), values.len());
            return Err(SqlError::syntax(format!(
                "partition has {columns} columns but {values} values were supplied"
            )));
        }
        let mut tuple = Tuple::default();
        for (value, part) in values.iter().zip(columns) {
            let tail = match (value, is_range) {
                (PartitionValue::Expr(_), _) => Tail::Nothing,
                (PartitionValue::Default, false) => Tail::Default,
                (PartitionValue::Min, true) => Tail::Min,
                (PartitionValue::Max, true) => Tail::Max,
                _ => {
                    let kind = if is_range { "RANGE" } else { "LIST" };
                    let message = format!("{value} cannot be used with PARTITION BY {kind}");
                    return Err(SqlError::syntax(message));
                }
            };
            if let Some(keyword) = tuple.texts.last()
                && ![Tail::Nothing, tail].contains(&tuple.tail())
            {
                let message = format!("non-{keyword} value ({value}) not allowed after {keyword}");
                return Err(SqlError::syntax(message));
            }
            tuple.set_tail(tail);
            match (value, self.table.columns.get(part.column)) {
                (PartitionValue::Expr(expr), Some(column)) => {
                    let datum = self.constant(expr, column.spec)?;
                    let mut encoded = Vec::new();
                    encode_key_datum(&mut encoded, &datum, part.descending);
                    tuple.constants.push(encoded.into());
                    tuple.texts.push(literal(&datum, column.spec.ty));
                }
                _ => tuple.texts.push(value.to_string()),
            }
        }
        Ok(tuple)
    }

    /// Evaluates a value. Unlike an assignment, this does not round a fraction to an integer.
    fn constant(&self, expr: &ast::Expr, spec: TypeSpec) -> Result<Datum> {
        let mut analyzer = Analyzer::new(self.info, self.catalog, Vec::new());
        let typed = analyzer.expr(&mut Scope::default(), expr, Clause::Plain("partitions"))?;
        let mut varies = |e: &Raw| matches!(e, Raw::Unplanned(..) | Raw::Param(_));
        if typed.expr.is_volatile() || typed.expr.any(&mut varies) {
            return Err(SqlError::syntax(format!("partition value {expr} is not a constant")));
        }
        let (wanted, found) = (type_family(spec.ty), type_family(typed.ty()));
        let context = if wanted == found { CastContext::Assignment } else { CastContext::Implicit };
        let value = analyzer.coerce(typed, spec, context).map_err(|error| match error.code {
            SqlState::DATATYPE_MISMATCH => SqlError::syntax(format!(
                "expected partition expression to have type {wanted}, but '{expr}' has type {found}"
            )),
            _ => error,
        })?;
        let value = lower(value)?.eval(&EvalCtx::new(self.info.env), &[])?;
        analyzer.is_new_definition = true;
        analyzer.gate_timestamp(&value).map(|()| value)
    }
}

/// Returns the name of a type without its width, such as `int` for `int8`.
fn type_family(ty: SqlType) -> String {
    let name = TypeSpec::plain(ty).crdb_name().to_lowercase();
    name.trim_end_matches(|c: char| c.is_ascii_digit()).to_owned()
}

fn literal(value: &Datum, ty: SqlType) -> String {
    match value {
        Datum::Null => "NULL".to_owned(),
        Datum::Int(value) => value.to_string(),
        Datum::Bool(value) => value.to_string(),
        _ => quote_literal(&value.to_text(ty, &FormatSettings::default())),
    }
}

fn check_limit(count: usize, max: usize, what: &str) -> Result<()> {
    if count <= max {
        return Ok(());
    }
    let message = format!("{count} {what} are more than the limit of {max}");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT, message))
}

/// Checks that no range is empty, and that no row belongs to two of the `siblings`.
fn check_disjoint<'a>(siblings: impl Iterator<Item = &'a Partition>) -> Result<()> {
    // Bounds compare the same way under any prefix.
    let prefix = layout::index_prefix(0, 0);
    let (mut listed, mut ranges) = (HashSet::new(), Vec::new());
    for Partition { name, is_range, tuples, .. } in siblings {
        if let (true, [from, to]) = (is_range, tuples.as_slice()) {
            let (start, end) = (from.bound(&prefix), to.bound(&prefix));
            if start >= end {
                let relation = if start == end { "equal to" } else { "greater than" };
                return Err(SqlError::syntax(format!(
                    "PARTITION {name}: empty range: lower bound {} is {relation} upper bound {}",
                    from.sql(),
                    to.sql()
                )));
            }
            ranges.push((start, end, name));
        } else if let Some(twice) = tuples.iter().find(|it| !listed.insert(it.constants.concat())) {
            let message = format!("{} cannot be present in more than one partition", twice.sql());
            return Err(SqlError::syntax(message));
        }
    }
    ranges.sort();
    for ((_, end, first), (start, _, second)) in ranges.iter().zip(ranges.iter().skip(1)) {
        if start < end {
            return Err(SqlError::syntax(format!("partitions {first} and {second} overlap")));
        }
    }
    Ok(())
}
