//! MERGE.

use std::fmt::{self, Display, Formatter, Write as _};

use super::list::list;
use super::{Assignment, Expr, Ident, Overriding, TableExpr, TableRef, With};

/// MERGE.
#[derive(Clone, Debug)]
pub struct Merge {
    /// The target table, with its alias.
    pub table: TableRef,
    /// `USING`.
    pub source: TableExpr,
    /// `ON`.
    pub condition: Expr,
    /// The WHEN clauses. A row takes the first that applies to it.
    pub clauses: Vec<MergeClause>,
    /// `WITH ...`.
    pub with: Option<With>,
}

/// `WHEN [NOT] MATCHED [AND condition] THEN action`.
#[derive(Clone, Debug)]
pub struct MergeClause {
    /// Whether it is WHEN MATCHED.
    pub is_matched: bool,
    /// `AND`.
    pub condition: Option<Expr>,
    /// `THEN`.
    pub action: MergeAction,
}

/// The action of a WHEN clause.
#[derive(Clone, Debug)]
pub enum MergeAction {
    /// `INSERT`.
    Insert(MergeInsert),
    /// `UPDATE SET`.
    Update(Vec<Assignment>),
    /// `DELETE`.
    Delete,
    /// `DO NOTHING`.
    Nothing,
}

/// The INSERT of a WHEN NOT MATCHED clause.
#[derive(Clone, Debug)]
pub struct MergeInsert {
    /// The named columns; empty when none were named.
    pub columns: Vec<Ident>,
    /// `OVERRIDING SYSTEM VALUE` or `OVERRIDING USER VALUE`.
    pub overriding: Option<Overriding>,
    /// `VALUES`; empty for `DEFAULT VALUES`.
    pub values: Vec<Expr>,
}

impl Display for Merge {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.with.iter().try_for_each(|with| write!(f, "{with} "))?;
        write!(f, "MERGE INTO {} USING {} ON {}", self.table, self.source, self.condition)?;
        self.clauses.iter().try_for_each(|clause| write!(f, " {clause}"))
    }
}

impl Display for MergeClause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_matched { "WHEN MATCHED" } else { "WHEN NOT MATCHED" })?;
        self.condition.iter().try_for_each(|condition| write!(f, " AND {condition}"))?;
        f.write_str(" THEN ")?;
        match &self.action {
            MergeAction::Insert(insert) => insert.fmt(f),
            MergeAction::Update(assignments) => {
                f.write_str("UPDATE SET ")?;
                list(f, assignments)
            }
            MergeAction::Delete => f.write_str("DELETE"),
            MergeAction::Nothing => f.write_str("DO NOTHING"),
        }
    }
}

impl Display for MergeInsert {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("INSERT")?;
        if !self.columns.is_empty() {
            f.write_str(" (")?;
            list(f, &self.columns)?;
            f.write_char(')')?;
        }
        f.write_str(match self.overriding {
            None => "",
            Some(Overriding::SystemValue) => " OVERRIDING SYSTEM VALUE",
            Some(Overriding::UserValue) => " OVERRIDING USER VALUE",
        })?;
        if self.values.is_empty() {
            return f.write_str(" DEFAULT VALUES");
        }
        f.write_str(" VALUES (")?;
        list(f, &self.values)?;
        f.write_char(')')
    }
}
