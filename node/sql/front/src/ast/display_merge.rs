//! Formatting of MERGE as SQL.

use std::fmt::{self, Display, Formatter, Write as _};

use super::list::list;
use super::{Merge, MergeAction, MergeClause, MergeInsert, Overriding};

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
