//! The state of a scan that has a program, and the handling of its responses.

use std::iter::{Enumerate, Peekable};
use std::vec::IntoIter;

use bytes::Bytes;
use crdb_proto::kv::{KeyValue, ScanResponse};
use crdb_sql_expr::program::{Aggregation, ProgramOutput};
use crdb_value::{Result, SqlError};

use super::parallel::{Demand, ParallelReader};
use crate::ExecCtx;

/// The part of a scan's consumer that the replicas may take over.
#[derive(Clone, Copy)]
pub(super) enum Consumer<'p> {
    /// It takes rows, at most as many as given.
    Rows(Option<u64>),
    /// It only counts the rows.
    Count,
    /// It aggregates the rows, and may need those of each group to be adjacent.
    Aggregate { aggregation: Aggregation<'p>, is_streaming: bool },
}

/// The state of a scan with a program.
pub(super) struct PushedScan {
    pub(super) reader: ParallelReader,
    /// Whether the program checks the whole filter.
    has_whole_filter: bool,
    /// The program without its aggregation, for as long as the scan uses that.
    rows_program: Option<Bytes>,
    pub(super) page: Page,
    /// The error of the row after the last batch.
    pub(super) error: Option<SqlError>,
}

/// The rows of a response that were not decoded yet.
pub(super) struct Page {
    pub(super) rows: Enumerate<IntoIter<KeyValue>>,
    /// The states of the rows' groups, by the index of the row.
    pub(super) states: Peekable<IntoIter<(u64, Vec<u8>)>>,
    /// Whether the rows are known to pass the filter.
    pub(super) is_filtered: bool,
}

impl Page {
    fn new(rows: Vec<KeyValue>, states: Vec<(u64, Vec<u8>)>, is_filtered: bool) -> Self {
        let (rows, states) = (rows.into_iter().enumerate(), states.into_iter().peekable());
        Self { rows, states, is_filtered }
    }
}

impl PushedScan {
    pub(super) fn new(
        reader: ParallelReader,
        has_whole_filter: bool,
        rows_program: Option<Bytes>,
    ) -> Self {
        let page = Page::new(Vec::new(), Vec::new(), false);
        Self { reader, has_whole_filter, rows_program, page, error: None }
    }

    /// Makes a response the current page, and adapts the further requests to it. `address`
    /// identifies the scan in the profile.
    pub(super) fn begin_page(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        address: usize,
        response: ScanResponse,
    ) -> Result<()> {
        if self.page.states.peek().is_some() {
            return Err(SqlError::internal("a scan program returned states without their row"));
        }
        let (mut states, mut is_filtered) = (Vec::new(), false);
        if let Some(result) = &response.program {
            let output = ProgramOutput::parse(&result.output)?;
            if let Some(profile) = &mut ctx.profile {
                profile.add_rows(address, usize::try_from(output.aggregated_rows).unwrap_or(0));
            }
            states.extend(output.groups.into_iter().map(|group| (group.row, group.states)));
            is_filtered = self.has_whole_filter && !output.has_undecided_rows;
            // With about a group for each row, hashing them on the replica only costs time.
            let is_sample = result.rows_read >= ctx.limits.pushdown_sample_rows;
            if is_sample && response.count > result.rows_read / 2 {
                let program = self.rows_program.take();
                program.into_iter().for_each(|program| self.reader.template.program = program);
            }
        }
        if let (Demand::Limited(rows), false) = (&mut self.reader.demand, is_filtered) {
            // The gateway may drop any number of the returned rows.
            *rows = None;
        }
        self.page = Page::new(response.rows, states, is_filtered);
        Ok(())
    }

    /// Counts the rows of the next page, or returns `None` at the end.
    pub(super) async fn count(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<u64>> {
        Ok(self.reader.next(ctx).await?.map(|page| page.count))
    }
}
