//! The keys by which rows are sorted or hashed, stored within the rows.

use std::cmp::Ordering;

use crdb_sql_expr::{EvalCtx, Expr, SortKey};
use crdb_sql_runtime::temp::Entry;
use crdb_value::{Datum, Result, Row};

/// The location of a key in a row.
#[derive(Clone, Copy)]
enum Place {
    Column(usize),
    /// The index among the computed keys, which end the row.
    Computed(usize),
}

/// A list of key expressions. A key that is a column is read from the row, so that a large value
/// is not stored twice. The others are evaluated once, since they may be volatile, and appended.
#[derive(Clone, Default)]
pub(crate) struct KeyColumns<'p> {
    places: Vec<Place>,
    computed: Vec<&'p Expr>,
}

impl<'p> KeyColumns<'p> {
    pub(crate) fn new(exprs: impl IntoIterator<Item = &'p Expr>) -> Self {
        let mut keys = Self::default();
        for expr in exprs {
            keys.places.push(match expr {
                Expr::Column(column) => Place::Column(*column),
                _ => {
                    keys.computed.push(expr);
                    Place::Computed(keys.computed.len() - 1)
                }
            });
        }
        keys
    }

    /// Appends the computed keys to a row.
    pub(crate) fn append(&self, eval: &EvalCtx<'_>, row: &mut Row) -> Result<()> {
        row.reserve_exact(self.computed.len());
        for expr in &self.computed {
            let value = expr.eval(eval, row)?;
            row.push(value);
        }
        Ok(())
    }

    /// Removes what [`Self::append`] added.
    pub(crate) fn strip(&self, row: &mut Row) {
        row.truncate(row.len().saturating_sub(self.computed.len()));
    }

    /// Returns the keys of a row to which [`Self::append`] was applied.
    pub(crate) fn values<'r>(&'r self, row: &'r [Datum]) -> impl Iterator<Item = &'r Datum> {
        let width = row.len().saturating_sub(self.computed.len());
        self.places.iter().map(move |place| {
            let column = match *place {
                Place::Column(column) => column,
                Place::Computed(nth) => width + nth,
            };
            row.get(column).unwrap_or(&Datum::Null)
        })
    }
}

/// An order of entries: by sort keys, if there are any, and then by position.
#[derive(Clone, Default)]
pub(crate) struct EntryOrder<'p> {
    pub(crate) columns: KeyColumns<'p>,
    keys: &'p [SortKey],
}

impl<'p> EntryOrder<'p> {
    pub(crate) fn new(keys: &'p [SortKey]) -> Self {
        Self { columns: KeyColumns::new(keys.iter().map(|key| &key.expr)), keys }
    }

    pub(crate) fn compare(&self, a: &Entry, b: &Entry) -> Ordering {
        let values = self.columns.values(&a.row).zip(self.columns.values(&b.row));
        let mut orders = self.keys.iter().zip(values).map(|(key, (a, b))| key.order.compare(a, b));
        orders.find(|order| order.is_ne()).unwrap_or_else(|| a.position.cmp(&b.position))
    }
}
