//! The text of a column's default as the catalogs show it.
//!
//! A default is stored as it was written, and bound to its sequences by id. The names in it may be
//! outdated, or rely on another search path.

use crdb_settings::Dialect;
use crdb_value::names::quote_literal;

use super::dialect_mark::dialect_of;
use super::relation::relation_name_readings;
use super::{CatalogData, ColumnDesc, SearchPath, SequenceDesc};

impl CatalogData {
    /// Finds the one of a default's sequences that a name in its text stands for.
    pub fn bound_sequence(
        &self,
        bound: &[u64],
        name: &str,
        dialect: Dialect,
    ) -> Option<&SequenceDesc> {
        relation_name_readings(name, dialect).into_iter().find_map(|mut parts| {
            let (name, schema) = (parts.pop()?, parts.pop());
            let named =
                bound.iter().filter_map(|id| self.sequence_by_id(*id)).filter(|it| it.name == name);
            let differs =
                |it: &SequenceDesc| schema.as_deref() != Some(self.schema_name(it.schema()));
            named.map(|it| &**it).min_by_key(|it| differs(it))
        })
    }

    /// Returns the declared default of a column, with its sequences named for a search path.
    pub fn default_text(&self, path: &SearchPath, column: &ColumnDesc) -> Option<String> {
        let (mut rest, mut text) = (column.shown_default()?, String::new());
        let dialect = dialect_of(rest);
        while let Some((before, written, after)) = next_literal(rest) {
            // The first argument of nextval, currval or setval.
            let name = before.ends_with("val(").then(|| written.replace("''", "'"));
            let sequence =
                name.and_then(|name| self.bound_sequence(&column.sequences, &name, dialect));
            text += before;
            text += &sequence.map_or_else(
                || format!("'{written}'"),
                |it| quote_literal(&path.relation_text(self, it.schema(), &it.name)),
            );
            rest = after;
        }
        Some(text + rest)
    }
}

/// Splits SQL around its first string literal, which keeps its doubled quotes.
fn next_literal(sql: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = sql.split_once('\'')?;
    let mut end = rest.find('\'')?;
    while rest.get(end..)?.starts_with("''") {
        end += 2 + rest.get(end + 2..)?.find('\'')?;
    }
    Some((before, rest.get(..end)?, rest.get(end + 1..)?))
}
