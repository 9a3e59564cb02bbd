//! Key spans for given values of some columns: those of a foreign key, or of a hash join's table.

use crdb_keys::{Span, encoding as prim, layout};
use crdb_sql_catalog::encoding::encode_key_datum;
use crdb_sql_catalog::entry_prefix;
use crdb_sql_expr::Expr;
use crdb_value::{Datum, Row};

use super::key_space::{KeySpace, merge_ranges};
use super::{Padding, Scan};

/// The mapping from values to key spans of a table.
#[derive(Debug)]
pub struct KeyLookup {
    /// For each leading key column, the index of its value among the join's values.
    value_indexes: Vec<usize>,
    fans_out: bool,
    /// The index of the value that is the row's region, so that only one partition has to be read.
    region_index: Option<usize>,
}

impl KeyLookup {
    /// Returns `None` unless some of `exprs` are leading key columns of the index that `scan`
    /// reads.
    pub fn new<'e>(scan: &Scan, exprs: impl Iterator<Item = &'e Expr> + Clone) -> Option<Self> {
        let may_fan_out = scan.index().is_none() && scan.table.has_listed_prefixes();
        [false, may_fan_out].into_iter().find_map(|fans_out| {
            let key = KeySpace { fans_out, ..scan.key_space() }.key();
            let place = |part: &Expr| exprs.clone().position(|e| e == part);
            let value_indexes: Vec<usize> = key.iter().map_while(place).collect();
            let region_index = scan.table.region_column().and_then(|at| place(&Expr::Column(at)));
            (!value_indexes.is_empty()).then_some(Self { value_indexes, fans_out, region_index })
        })
    }

    /// Returns the keys that the lookup reads, and the number of their columns that it fixes.
    pub(crate) fn key_space<'a>(&self, scan: &'a Scan) -> (KeySpace<'a>, usize) {
        (KeySpace { fans_out: self.fans_out, ..scan.key_space() }, self.value_indexes.len())
    }

    /// Returns spans that contain the rows matching any of `values`, which hold no NULL. Falls back
    /// to the whole index if a fan-out would exceed the scan's key limit.
    pub fn spans<'v>(
        &self,
        scan: &Scan,
        values: impl ExactSizeIterator<Item = &'v Row>,
    ) -> Vec<Span> {
        self.padded_spans(scan, values, &[])
    }

    /// Returns the prefix of the index entries in the region that `values` name, if they name one.
    fn region_prefix(&self, scan: &Scan, values: &Row) -> Option<Vec<u8>> {
        let partition = scan.table.region_partition(values.get(self.region_index?)?)?;
        Some(entry_prefix(scan.table.id, scan.index()?.layout.desc.id, Some(partition.ordinal)))
    }

    /// Like [`Self::spans`], for values that are stored with `padding`.
    pub fn padded_spans<'v>(
        &self,
        scan: &Scan,
        values: impl ExactSizeIterator<Item = &'v Row>,
        padding: &[Padding],
    ) -> Vec<Span> {
        let (space, _) = self.key_space(scan);
        let (prefixes, columns) = (space.prefixes(), space.columns());
        if prefixes.len() > 1 && prefixes.len().saturating_mul(values.len()) > scan.points {
            return vec![space.span()];
        }
        let pairs = values.flat_map(|row| {
            let only = self.region_prefix(scan, row);
            let read =
                prefixes.iter().filter(move |it| only.as_ref().is_none_or(|only| only == *it));
            read.map(move |prefix| (prefix.clone(), row))
        });
        let spans = pairs.map(|(mut key, row)| {
            for (place, column) in self.value_indexes.iter().zip(columns) {
                let value = row.get(*place).unwrap_or(&Datum::Null);
                match padding.get(*place) {
                    None | Some(Padding::Exact) => {
                        encode_key_datum(&mut key, value, column.descending)
                    }
                    Some(Padding::Variable) => return padded_range(&key, value, column.descending),
                    Some(fixed) => encode_key_datum(&mut key, &fixed.pad(value), column.descending),
                }
            }
            if self.value_indexes.len() < columns.len() {
                return layout::prefix_span(&key);
            }
            prim::encode_uvarint(&mut key, 0);
            Span::point(key)
        });
        if self.value_indexes.iter().any(|at| padding.get(*at) == Some(&Padding::Variable)) {
            return sort_and_dedup(merge_ranges(spans), scan.order.reverse);
        }
        sort_and_dedup(spans, scan.order.reverse)
    }
}

/// Returns a span with the keys in which `prefix` is followed by `value` and any number of spaces.
fn padded_range(prefix: &[u8], value: &Datum, descending: bool) -> Span {
    // `!` is the character after the space.
    let limit = Datum::text(format!("{} !", value.as_str().unwrap_or_default()));
    let [low, high] = [value, &limit].map(|bound| {
        let mut key = prefix.to_vec();
        encode_key_datum(&mut key, bound, descending);
        layout::prefix_span(&key)
    });
    if descending { Span::new(high.end, low.end) } else { Span::new(low.start, high.start) }
}

fn sort_and_dedup(spans: impl IntoIterator<Item = Span>, reverse: bool) -> Vec<Span> {
    let mut spans: Vec<Span> = spans.into_iter().collect();
    spans.sort();
    spans.dedup();
    if reverse {
        spans.reverse();
    }
    spans
}
