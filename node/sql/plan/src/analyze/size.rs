//! The limits on the size of an analyzed statement. A short text can expand into a huge tree.
//! These limits name the cause, and do not depend on the node's memory.

use crdb_value::{Result, SqlError, SqlState};

use super::Analyzer;
use super::raw::Raw;
use crate::logical::Node;
use crate::logical::scalar::terms;

/// The number of subexpressions between two checks of the interrupt.
const TERMS_PER_CHECK: usize = 32;

impl Analyzer<'_> {
    /// Counts subexpressions against the statement's limit, and checks the interrupt now and then.
    pub(super) fn count_terms(&mut self, count: usize) -> Result<()> {
        self.terms += count;
        if self.terms % TERMS_PER_CHECK < count {
            self.info.interrupt.check()?;
        }
        let limit = self.info.limits.statement_terms;
        if self.terms <= limit {
            return Ok(());
        }
        let message = format!("the statement expands to more than {limit} terms");
        Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
            .with_hint("Compute a long expression that is used many times in a subquery."))
    }

    /// Copies an expression, and counts the copy.
    pub(super) fn copy_of(&mut self, e: &Raw) -> Result<Raw> {
        self.count_terms(terms(e)).map(|()| e.clone())
    }

    /// Counts the copy of a tree. An operator takes more memory than a column.
    pub(super) fn count_copy(&mut self, copy: &Node) -> Result<()> {
        let (mut operators, mut count) = (0, 0);
        copy.each_node(&mut |node| {
            operators += 1;
            node.each_expr(&mut |e| count += terms(e));
        });
        self.count_terms(count).and(self.count_columns(operators + copy.defined().len()))
    }

    /// Counts columns against the statement's limit. Each `*` can double their number.
    pub(super) fn count_columns(&mut self, count: usize) -> Result<()> {
        self.columns += count;
        let limit = self.info.limits.statement_columns;
        if self.columns <= limit {
            return Ok(());
        }
        let message = format!("the queries of the statement have more than {limit} columns");
        Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message)
            .with_hint("Select only the columns that are needed."))
    }
}
