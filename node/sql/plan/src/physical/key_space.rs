//! The keys of one index, in the form that constraints and lookups need.

use std::sync::Arc;

use crdb_keys::{Span, layout};
use crdb_sql_catalog::elements::IndexKeyPart;
use crdb_sql_catalog::{IndexLayout, KeyColumn, RowPartitions, TableDesc};
use crdb_sql_expr::Expr;

use super::padding::Padding;

/// A secondary index with its expressions analyzed. They read a row of the table.
#[derive(Debug)]
pub struct IndexPlan {
    pub layout: IndexLayout,
    /// The expressions in the key, in key order.
    pub expressions: Vec<Expr>,
    /// The condition of a partial index.
    pub predicate: Option<Expr>,
    /// The conjuncts of `predicate`, simplified like those of a query, so that the two match.
    pub conditions: Vec<Expr>,
    /// The boolean expressions of the key and their negations, and those that the predicate tests
    /// for NULL, each with its simplified conjuncts.
    pub(crate) tests: Vec<(Expr, Vec<Expr>)>,
    pub partitions: Arc<RowPartitions>,
}

impl IndexPlan {
    /// Lists the expressions in the key, each with its stored description.
    pub fn described_expressions(&self) -> impl Iterator<Item = (&Expr, &IndexKeyPart)> {
        let parts = self.layout.desc.key.iter().filter(|it| it.expression.is_some());
        self.expressions.iter().zip(parts)
    }

    /// Lists the tests that follow from a query's simplified conditions, in the index's own form.
    pub(crate) fn passed_tests(&self, conditions: &[Expr]) -> Vec<Expr> {
        let follows = |conjuncts: &[Expr]| conjuncts.iter().all(|it| conditions.contains(it));
        self.tests.iter().filter(|(_, it)| follows(it)).map(|(test, _)| test.clone()).collect()
    }
}

/// The keys of an index: one of several prefixes, followed by the key columns.
#[derive(Clone, Copy)]
pub(crate) struct KeySpace<'a> {
    pub(crate) table: &'a TableDesc,
    /// The secondary index, or `None` for the primary index.
    pub(crate) index: Option<&'a IndexPlan>,
    /// Whether the implicit columns of the primary index count as part of the prefix.
    pub(crate) fans_out: bool,
}

impl<'a> KeySpace<'a> {
    /// Returns the prefixes in key order.
    pub(crate) fn prefixes(self) -> Vec<Vec<u8>> {
        match self.index {
            Some(index) => index.layout.prefixes.clone(),
            None if self.fans_out => self.table.declared_key_prefixes(),
            None => vec![layout::index_prefix(self.table.id, self.table.primary.id)],
        }
    }

    pub(crate) fn prefix_count(self) -> usize {
        match self.index {
            Some(index) => index.layout.prefixes.len(),
            None if self.fans_out => self.table.primary.partitioning.prefixes.len(),
            None => 1,
        }
    }

    /// Returns the key columns that follow a prefix.
    pub(crate) fn columns(self) -> &'a [KeyColumn] {
        match self.index {
            Some(index) => &index.layout.key,
            None if self.fans_out => self.table.declared_key(),
            None => &self.table.primary.key,
        }
    }

    /// Returns the value of each key column as an expression over the table's row.
    pub(crate) fn key(self) -> Vec<Expr> {
        let computed = |column: usize| {
            self.index?.expressions.get(column.checked_sub(self.table.columns.len())?).cloned()
        };
        let columns = self.columns().iter();
        columns.map(|part| computed(part.column).unwrap_or(Expr::Column(part.column))).collect()
    }

    /// Returns the width of a key column, if it is a `char(n)`.
    pub(crate) fn padding(self, key: &Expr) -> Option<Padding> {
        let Expr::Column(at) = key else { return None };
        let spec = self.table.columns.get(*at)?.spec;
        Some(Padding::of(spec, spec.ty)).filter(|it| matches!(it, Padding::Fixed(_)))
    }

    /// Returns the span of the whole index.
    pub(crate) fn span(self) -> Span {
        let id = self.index.map_or(self.table.primary.id, |index| index.layout.desc.id);
        layout::index_span(self.table.id, id)
    }
}

/// Sorts ranges and merges those that overlap, so that no row is read twice.
pub(super) fn merge_ranges(spans: impl IntoIterator<Item = Span>) -> Vec<Span> {
    let mut spans = Vec::from_iter(spans);
    spans.sort();
    spans.dedup_by(|next, last| {
        let overlaps = next.start <= last.end;
        if overlaps && next.end > last.end {
            last.end = std::mem::take(&mut next.end);
        }
        overlaps
    });
    spans
}
