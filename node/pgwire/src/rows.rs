//! The unsent rows of a result.

use std::borrow::Cow;

use crdb_sql::{Column, CopyLines, ExecResult, Execution, HeldMemory, RemainingRows, Row};

use crate::output::Formats;

/// The rows of a result that are not sent yet.
#[derive(Debug)]
pub(crate) struct PendingRows {
    pub(crate) buffered: std::vec::IntoIter<Row>,
    /// The memory reservation for the buffered rows.
    pub(crate) memory: HeldMemory,
    pub(crate) rest: Option<RemainingRows>,
    /// Whether the statement has already committed.
    pub(crate) committed: bool,
}

/// The wire encoding of rows.
pub(crate) enum RowEncoding<'a> {
    /// DataRow messages.
    DataRow(&'a [Column], &'a Formats),
    /// CopyData messages.
    CopyData(&'a CopyLines),
}

impl PendingRows {
    /// Splits a statement's result into its metadata and its rows.
    pub(crate) fn of(answer: Execution) -> (ExecResult, PendingRows) {
        let (mut result, rest) = match answer {
            Execution::Complete(result) => (result, None),
            Execution::Partial(result, rest) => (result, Some(rest)),
        };
        let buffered = std::mem::take(&mut result.rows).into_iter();
        let memory = std::mem::take(&mut result.memory);
        let committed = result.committed;
        (result, PendingRows { buffered, memory, rest, committed })
    }

    /// Wraps rows that the connection produced itself.
    pub(crate) fn from_rows(rows: Vec<Row>) -> PendingRows {
        let (buffered, memory) = (rows.into_iter(), HeldMemory::default());
        PendingRows { buffered, memory, rest: None, committed: false }
    }

    /// Whether all rows are sent.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.buffered.len() == 0 && self.rest.is_none()
    }

    /// Marks the query as paused until the client fetches more rows.
    pub(crate) fn pause(&mut self) {
        if let Some(rest) = &mut self.rest {
            rest.pause();
        }
    }
}

/// Returns the command tag. That of a SELECT or FETCH counts the `sent` rows. CREATE TABLE AS has
/// the tag of a SELECT too, but returns no rows.
pub(crate) fn tag(result: &ExecResult, sent: usize) -> Cow<'_, str> {
    let (command, count) = result.tag.split_once(' ').unwrap_or((&result.tag, ""));
    match command {
        "SELECT" | "FETCH" if result.columns.is_some() && count.parse() != Ok(sent) => {
            format!("{command} {sent}").into()
        }
        _ => result.tag.as_str().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_result_with_columns_counts_the_sent_rows() {
        let created = ExecResult { tag: "SELECT 3".into(), ..ExecResult::default() };
        assert_eq!(tag(&created, 0), "SELECT 3");
        assert_eq!(tag(&ExecResult { columns: Some([].into()), ..created }, 2), "SELECT 2");
    }
}
