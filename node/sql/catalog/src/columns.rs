//! The ids and numbers of a table's columns, and the references to them in stored SQL.
//!
//! Rows name a column by its id, which is never reused. The catalog shows its `attnum`, which
//! counts the columns as PostgreSQL would: a dropped column keeps its number, whereas a row id, a
//! temporary column and one whose addition failed take none.

use crdb_sqlfront::ast::{ColumnRef, Expr, Ident, Pos};
use crdb_value::{Result, SqlError, TypeSpec};

use super::alteration::{ColumnState, Stage};
use super::desc::{ColumnDesc, TableDesc};
use super::elements::SecondaryIndex;

/// The name of a hidden row id, unless it is taken.
pub(crate) const ROW_ID: &str = "rowid";
/// The default of a hidden row id.
pub const ROW_ID_DEFAULT: &str = "unique_rowid()";

/// Returns the name that stands in for that of a dropped column.
pub fn dropped_name(number: impl std::fmt::Display) -> String {
    format!("........pg.dropped.{number}........")
}

/// Edits a stored expression. `visit` returns whether it has changed its argument.
pub fn edit_sql(sql: &mut String, mut visit: impl FnMut(&mut Expr) -> bool) {
    // Damage is reported when a statement plans the expression.
    let Ok(mut expr) = crdb_sqlfront::parse_expression(sql) else { return };
    let mut is_changed = false;
    expr.visit(&mut |part: &mut Expr| is_changed |= visit(part));
    if is_changed {
        *sql = expr.to_string();
    }
}

/// Renames the columns in a stored expression for which `new_name` returns a name, and removes
/// their qualifiers.
pub(crate) fn rename_in_sql<'a>(sql: &mut String, new_name: impl Fn(&str) -> Option<&'a str>) {
    edit_sql(sql, |part| {
        let Expr::Column(reference) = part else { return false };
        let Some(name) = new_name(reference.column().as_str()) else { return false };
        let name = Ident { value: name.to_owned(), quoted: true, pos: Pos::UNKNOWN };
        let renamed = ColumnRef { parts: vec![name] };
        std::mem::replace(reference, renamed) != *reference
    });
}

/// Rewrites an expression over the columns `from` into one over the same columns in `to`.
pub fn translate_sql(sql: &mut String, from: &[ColumnDesc], to: &[ColumnDesc]) {
    rename_in_sql(sql, |name| {
        let at = from.iter().position(|it| it.name == name)?;
        Some(to.get(at)?.name.as_str())
    });
}

impl ColumnDesc {
    /// Creates a public column without constraints or a default.
    #[must_use]
    pub fn new(id: u32, name: String, spec: TypeSpec) -> Self {
        Self {
            id,
            name,
            spec,
            nullable: true,
            default: None,
            hidden: false,
            identity: None,
            sequences: Vec::new(),
            generated: None,
            missing: None,
            state: ColumnState::Public,
            collation: None,
        }
    }

    /// Whether statements can name the column.
    pub fn is_public(&self) -> bool {
        self.state == ColumnState::Public
    }

    /// Whether it is a hidden row id. Other hidden columns hold data, which a dump must include.
    pub fn is_row_id(&self) -> bool {
        self.hidden
            && self.name.starts_with(ROW_ID)
            && self.default.as_deref() == Some(ROW_ID_DEFAULT)
    }
}

impl SecondaryIndex {
    /// Lists the expressions of the key, and the predicate.
    pub fn sql(&self) -> impl Iterator<Item = &String> {
        self.key.iter().filter_map(|part| part.expression.as_ref()).chain(&self.predicate)
    }

    /// Like [`Self::sql`], for editing.
    pub fn sql_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.key.iter_mut().filter_map(|part| part.expression.as_mut()).chain(&mut self.predicate)
    }

    /// Whether the index has the column, or an expression that reads it.
    pub fn uses(&self, column: &ColumnDesc) -> bool {
        self.key.iter().any(|part| part.column == column.id)
            || self.stored.contains(&column.id)
            || self.sql().any(|sql| reads_column(sql, column))
    }
}

/// Whether a stored expression reads a column of its table.
pub fn reads_column(sql: &str, column: &ColumnDesc) -> bool {
    reads_name(sql, &column.name)
}

/// Whether a stored expression uses the whole row of its table as a value.
pub fn reads_whole_row(sql: &str, table: &TableDesc) -> bool {
    table.columns.iter().all(|it| it.name != table.name) && reads_name(sql, &table.name)
}

/// Whether a stored expression selects a field of this name from any record.
pub fn reads_field(sql: &str, name: &str) -> bool {
    let mut is_read = false;
    edit_sql(&mut sql.to_owned(), |part| {
        is_read |= matches!(part, Expr::Field { field, .. } if field.value == name);
        false
    });
    is_read
}

fn reads_name(sql: &str, name: &str) -> bool {
    let mut is_read = false;
    edit_sql(&mut sql.to_owned(), |part| {
        is_read |= matches!(part, Expr::Column(it) if it.column().value == name);
        false
    });
    is_read
}

impl TableDesc {
    /// Lists the stored expressions that can read columns.
    pub fn sql_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let generated = self.columns.iter_mut().filter_map(|it| it.generated.as_mut());
        let checks = self.elements.checks.iter_mut().map(|it| &mut it.expression);
        generated.chain(checks).chain(self.elements.indexes.iter_mut().flat_map(|it| it.sql_mut()))
    }

    /// Renames the column at a position, also in the stored expressions.
    pub fn rename_column(&mut self, at: usize, name: &str) {
        let Some(column) = self.columns.get_mut(at) else { return };
        let old = std::mem::replace(&mut column.name, name.to_owned());
        self.sql_mut().for_each(|sql| rename_in_sql(sql, |it| (it == old).then_some(name)));
    }

    /// Fails if the table cannot share its name with a column, because a stored expression that
    /// reads the whole row would then read that column.
    pub fn check_shared_name(&self) -> Result<()> {
        match self.clone().sql_mut().find(|sql| reads_whole_row(sql, self)) {
            Some(sql) => Err(SqlError::unsupported(format!(
                "giving a table and its column the same name while {sql} reads the whole row"
            ))),
            None => Ok(()),
        }
    }

    /// Fails if a stored expression reads the column `name` as a field of the whole row, which a
    /// rename does not follow.
    pub fn check_no_field(&self, name: &str) -> Result<()> {
        for sql in self.clone().sql_mut().filter(|sql| reads_whole_row(sql, self)) {
            if reads_field(sql, name) {
                let feature = format!("renaming a column that {sql} reads as a field of its row");
                return Err(SqlError::unsupported(feature)
                    .with_hint("Replace the expression by one that names the column directly."));
            }
        }
        Ok(())
    }

    /// Returns a name for a row id that no column has.
    pub fn free_row_id_name(columns: &[ColumnDesc]) -> String {
        let numbered = (1..).map(|number| format!("{ROW_ID}_{number}"));
        let mut names = [ROW_ID.to_owned()].into_iter().chain(numbered);
        names.find(|name| columns.iter().all(|it| it.name != *name)).unwrap_or_default()
    }

    /// Returns the position of the row id, if that is the declared primary key.
    pub fn row_id_key(&self) -> Option<usize> {
        let [only] = self.declared_key() else { return None };
        self.columns.get(only.column).filter(|it| it.is_row_id()).map(|_| only.column)
    }

    /// Returns the id for a new column.
    pub fn next_column_id(&self) -> u32 {
        let used = self.columns.iter().map(|it| &it.id).chain(&self.elements.dropped_columns);
        used.fold(self.elements.last_dropped_column, |a, b| a.max(*b)).saturating_add(1)
    }

    /// Counts the ids up to `id` that have a number.
    fn numbered_up_to(&self, id: u32) -> usize {
        let skipped = &self.elements.dropped_columns;
        let row_ids = self.columns.iter().filter(|it| it.is_row_id() && !skipped.contains(&it.id));
        let unnumbered = row_ids.map(|it| &it.id).chain(skipped).filter(|it| **it <= id);
        (id as usize).saturating_sub(unnumbered.count())
    }

    /// Returns the highest `attnum` of a public or dropped column other than a row id.
    pub fn last_column_number(&self) -> usize {
        let last = self.columns.iter().rfind(|it| it.is_public()).map_or(0, |it| it.id);
        self.numbered_up_to(last.max(self.elements.last_dropped_column))
    }

    /// Returns the `attnum` of a column, or 0 for the id that stands for an expression. Row ids
    /// come after all other columns.
    pub fn column_number(&self, id: u32) -> usize {
        match self.column_by_id(id).and_then(|at| self.columns.get(at)) {
            None => 0,
            Some(column) if column.is_row_id() => {
                let row_ids = self.columns.iter().filter(|it| it.is_row_id() && it.id <= id);
                self.last_column_number() + row_ids.count()
            }
            Some(_) => self.numbered_up_to(id),
        }
    }

    /// Whether an ALTER TABLE has paused the table for its switch to converted rows.
    pub fn is_paused(&self) -> bool {
        self.elements.alteration.as_ref().is_some_and(|it| it.stage() == Stage::Paused)
    }
}
