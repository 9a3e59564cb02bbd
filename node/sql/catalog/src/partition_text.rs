//! The SQL text of partition keys, bounds and constraints, as PostgreSQL prints them.

use crdb_value::names::quote_ident;
use crdb_value::{Datum, FormatSettings, Result, SqlType};

use super::definition::column_list;
use super::partition_bound::{PartitionBound, RangeValue, compare_ends, compare_values};
use super::{CatalogData, ColumnDesc, TableDesc};

/// The columns of a partition's key, with the settings under which their values are shown.
struct KeyText<'a> {
    columns: Vec<&'a ColumnDesc>,
    format: &'a FormatSettings,
}

/// Joins conditions with AND or OR, in parentheses if there are several.
fn joined(mut parts: Vec<String>, connective: &str) -> Option<String> {
    if parts.len() > 1 { Some(format!("({})", parts.join(connective))) } else { parts.pop() }
}

impl<'a> KeyText<'a> {
    fn of(partition: &'a TableDesc, format: &'a FormatSettings) -> Self {
        let ids = partition.partition_of().into_iter().flat_map(|it| &it.columns);
        Self { columns: ids.filter_map(|id| partition.column_with_id(*id)).collect(), format }
    }

    /// Formats a value, which has quotes unless its literal has the column's type.
    fn literal(&self, column: &ColumnDesc, value: &Datum) -> String {
        let text = value.to_text(column.spec.ty, self.format);
        let is_unsigned = text.starts_with(|c: char| c.is_ascii_digit());
        match (value, column.spec.ty) {
            (Datum::Null, _) => "NULL".to_owned(),
            (Datum::Bool(value), _) => value.to_string(),
            (_, SqlType::Int4) if is_unsigned => text,
            (_, SqlType::Numeric) if is_unsigned && text.contains('.') => text,
            _ => format!("'{}'", text.replace('\'', "''")),
        }
    }

    fn typed(&self, column: &ColumnDesc, value: &Datum) -> String {
        let literal = self.literal(column, value);
        let is_quoted = literal.starts_with('\'');
        if is_quoted { format!("{literal}::{}", column.spec.format_name()) } else { literal }
    }

    fn comparison(&self, column: &ColumnDesc, op: &str, value: &Datum) -> String {
        format!("({} {op} {})", quote_ident(&column.name), self.typed(column, value))
    }

    fn end(&self, values: &[RangeValue]) -> String {
        let values = self.columns.iter().zip(values).map(|(column, it)| match it {
            RangeValue::Min => "MINVALUE".to_owned(),
            RangeValue::Value(value) => self.literal(column, value),
            RangeValue::Max => "MAXVALUE".to_owned(),
        });
        Vec::from_iter(values).join(", ")
    }

    fn list_condition(&self, values: &[Datum]) -> Option<String> {
        let (column, has_null) = (self.columns.first()?, values.iter().any(Datum::is_null));
        let name = quote_ident(&column.name);
        let listed = match Vec::from_iter(values.iter().filter(|it| !it.is_null())).as_slice() {
            [] => None,
            [only] => Some(self.comparison(column, "=", only)),
            all => {
                let all = Vec::from_iter(all.iter().map(|it| self.typed(column, it)));
                Some(format!("({name} = ANY (ARRAY[{}]))", all.join(", ")))
            }
        };
        let (test, connective) = if has_null { ("", " OR ") } else { ("NOT ", " AND ") };
        joined([format!("({name} IS {test}NULL)")].into_iter().chain(listed).collect(), connective)
    }

    /// Formats the comparison of the columns from `first` on with the start or the end of a range.
    fn end_condition(&self, end: &[RangeValue], first: usize, is_start: bool) -> Option<String> {
        let (mut equal, mut arms) = (Vec::new(), Vec::new());
        for (at, (column, value)) in self.columns.iter().zip(end).enumerate().skip(first) {
            let RangeValue::Value(value) = value else { break };
            let op = match (is_start, end.get(at + 1)) {
                (true, None | Some(RangeValue::Min)) => ">=",
                (true, _) => ">",
                (false, Some(RangeValue::Max)) => "<=",
                (false, _) => "<",
            };
            let arm = equal.iter().cloned().chain([self.comparison(column, op, value)]);
            arms.extend(joined(arm.collect(), " AND "));
            equal.push(self.comparison(column, "=", value));
        }
        joined(arms, " OR ")
    }

    fn range_conditions(&self, from: &[RangeValue], to: &[RangeValue]) -> Vec<String> {
        let pairs = self.columns.iter().zip(from.chunks(1).zip(to.chunks(1)));
        let mut parts = Vec::from_iter(pairs.map_while(|(column, (from, to))| match from {
            [RangeValue::Value(value)] if compare_ends(from, to).is_eq() => {
                Some(self.comparison(column, "=", value))
            }
            _ => None,
        }));
        let first = parts.len();
        parts.extend(self.end_condition(from, first, true));
        parts.extend(self.end_condition(to, first, false));
        parts
    }

    fn without_nulls(&self, conditions: impl IntoIterator<Item = String>) -> Option<String> {
        let tests =
            self.columns.iter().map(|it| format!("({} IS NOT NULL)", quote_ident(&it.name)));
        joined(tests.chain(conditions).collect(), " AND ")
    }
}

impl TableDesc {
    /// Implements `pg_get_partkeydef`.
    pub fn partition_key_text(&self) -> Option<String> {
        let key = self.partition_key()?;
        let strategy = if key.is_range { "RANGE" } else { "LIST" };
        Some(format!("{strategy} ({})", column_list(self, &key.columns)))
    }

    /// Formats the bound of a partition as ATTACH PARTITION takes it.
    pub fn partition_bound_text(&self, format: &FormatSettings) -> Option<String> {
        let key = KeyText::of(self, format);
        Some(match self.partition_of()?.bound().ok()? {
            PartitionBound::List(values) => {
                let column = key.columns.first()?;
                let values = Vec::from_iter(values.iter().map(|it| key.literal(column, it)));
                format!("FOR VALUES IN ({})", values.join(", "))
            }
            PartitionBound::Range(from, to) => {
                format!("FOR VALUES FROM ({}) TO ({})", key.end(&from), key.end(&to))
            }
            PartitionBound::Default => "DEFAULT".to_owned(),
        })
    }
}

impl CatalogData {
    /// Implements `pg_get_partition_constraintdef`.
    pub fn partition_constraint_text(
        &self,
        partition: &TableDesc,
        format: &FormatSettings,
    ) -> Result<Option<String>> {
        let Some(of) = partition.partition_of() else { return Ok(None) };
        let key = KeyText::of(partition, format);
        let (mut values, mut ranges) = (Vec::new(), Vec::new());
        match of.bound()? {
            PartitionBound::List(values) => return Ok(key.list_condition(&values)),
            PartitionBound::Range(from, to) => {
                return Ok(key.without_nulls(key.range_conditions(&from, &to)));
            }
            PartitionBound::Default => {}
        }
        for (_, bound) in self.bounded_partitions(of.table)? {
            match bound {
                PartitionBound::List(listed) => values.extend(listed),
                PartitionBound::Range(from, to) => {
                    let condition = joined(key.range_conditions(&from, &to), " AND ");
                    ranges.push(condition.unwrap_or_else(|| "true".to_owned()));
                }
                PartitionBound::Default => {}
            }
        }
        values.sort_by(compare_values);
        let others = match joined(ranges, " OR ") {
            Some(ranges) => key.without_nulls([ranges]),
            None => key.list_condition(&values).filter(|_| !values.is_empty()),
        };
        Ok(others.map(|it| format!("(NOT {it})")))
    }
}
