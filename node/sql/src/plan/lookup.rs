//! Key spans for lookup joins, which read only the rows that match the other input.

use crdb_keys::{Span, encoding as prim, layout};
use crdb_value::{Datum, Row};

use super::Scan;
use super::constraint::{key_columns, key_prefixes, sort_and_dedup};
use crate::catalog::{KeyColumn, TableDesc};
use crate::encoding::encode_key_datum;
use crate::expr::Expr;

/// The mapping from a lookup join's values to key spans of a table.
pub(crate) struct KeyLookup {
    /// For each leading key column, the index of its value among the join's values.
    value_indexes: Vec<usize>,
    fans_out: bool,
}

impl KeyLookup {
    /// Returns `None` unless some of `exprs` are leading columns of the stored or declared key.
    pub(crate) fn new<'e>(
        table: &TableDesc,
        exprs: impl Iterator<Item = &'e Expr> + Clone,
    ) -> Option<Self> {
        let place = |key: &KeyColumn| exprs.clone().position(|e| *e == Expr::Column(key.column));
        [false, true].into_iter().find_map(|fans_out| {
            let value_indexes: Vec<usize> =
                key_columns(table, fans_out).iter().map_while(place).collect();
            (!value_indexes.is_empty()).then_some(Self { value_indexes, fans_out })
        })
    }

    /// Returns spans that contain the rows matching any of `values`. Falls back to the whole table
    /// if a fan-out would exceed the scan's key limit.
    pub(crate) fn spans<'v>(
        &self,
        scan: &Scan,
        values: impl ExactSizeIterator<Item = &'v Row>,
    ) -> Vec<Span> {
        let table = &scan.table;
        let (prefixes, columns) =
            (key_prefixes(table, self.fans_out), key_columns(table, self.fans_out));
        if self.fans_out && prefixes.len().saturating_mul(values.len()) > scan.points {
            return vec![layout::index_span(table.id, table.primary.id)];
        }
        let pairs = values.flat_map(|row| prefixes.iter().map(move |prefix| (prefix.clone(), row)));
        let spans = pairs.map(|(mut key, row)| {
            for (place, column) in self.value_indexes.iter().zip(columns) {
                let value = row.get(*place).unwrap_or(&Datum::Null);
                encode_key_datum(&mut key, value, column.descending);
            }
            if self.value_indexes.len() < columns.len() {
                return layout::prefix_span(&key);
            }
            prim::encode_uvarint(&mut key, 0);
            Span::point(key)
        });
        sort_and_dedup(spans, scan.reverse)
    }
}
