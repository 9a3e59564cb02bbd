//! The conversion of rows to the new column types of an ALTER TABLE.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_expr::{Env, EvalCtx, Expr};
use crdb_value::{Datum, Result, Row, SqlError};

/// The work that an ALTER TABLE adds to each write until it takes effect.
#[derive(Clone, Debug)]
pub struct AlterationRules {
    /// The values of the temporary columns for volatile USING expressions.
    pub volatile_values: Option<Arc<RowConversion>>,
    /// The conversion of the table's rows into those of the target, if they differ.
    pub conversion: Option<Arc<RowConversion>>,
    /// The descriptor that the converted rows must satisfy, once all have their new columns.
    pub target: Option<Arc<TableDesc>>,
    /// The CHECK constraints of `target`, sorted by name.
    pub checks: Vec<(String, Expr)>,
}

/// The plan for computing some columns of a row anew.
pub struct RowConversion {
    /// The environment in which the values are evaluated.
    pub env: Env,
    pub columns: Vec<ConvertedColumn>,
}

/// The new value of one column.
#[derive(Debug)]
pub struct ConvertedColumn {
    pub at: usize,
    /// The value, over the old row.
    pub value: Expr,
    /// The column's name, if a foreign key depends on its values.
    pub(crate) key_name: Option<String>,
}

impl fmt::Debug for RowConversion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.columns.fmt(f)
    }
}

impl RowConversion {
    /// Returns the converted row, or the row itself if there is no conversion.
    pub fn apply_if<'r>(this: Option<&Self>, row: &'r [Datum]) -> Result<Cow<'r, [Datum]>> {
        this.map_or(Ok(Cow::Borrowed(row)), |it| it.apply(row).map(Cow::Owned))
    }

    pub fn apply(&self, row: &[Datum]) -> Result<Row> {
        let ctx = EvalCtx::new(&self.env);
        let mut new = row.to_vec();
        for ConvertedColumn { at, value, key_name } in &self.columns {
            let (Some(slot), value) = (new.get_mut(*at), value.eval(&ctx, row)?) else { continue };
            if let Some(name) = key_name.as_ref().filter(|_| *slot != value) {
                let feature = format!("changing the values of column \"{name}\" of a foreign key");
                return Err(SqlError::unsupported(feature)
                    .with_hint("Drop the foreign key first, and add it again afterwards."));
            }
            *slot = value;
        }
        Ok(new)
    }

    /// Returns `changed` with the converted columns that read one of them.
    pub(crate) fn affected(&self, changed: &[usize]) -> Vec<usize> {
        with_readers(changed, self.columns.iter().map(|it| (it.at, &it.value)))
    }
}

/// Returns the positions `changed` with those of the `computed` columns that read one of them.
pub(super) fn with_readers<'a>(
    changed: &[usize],
    computed: impl Iterator<Item = (usize, &'a Expr)>,
) -> Vec<usize> {
    let reads = |e: &Expr| e.any(&mut |it| matches!(it, Expr::Column(at) if changed.contains(at)));
    let readers = computed.filter(|(_, value)| reads(value)).map(|(at, _)| at);
    changed.iter().copied().chain(readers).collect()
}
