//! The buffered rows of one partition. Peers, the rows with equal ORDER BY keys, form a group.
//!
//! The rows themselves are read once and in order, so they can spill. The arguments and groups are
//! read in any order, and stay in memory.

use std::collections::VecDeque;
use std::ops::Range;

use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::Window;
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{RunReader, RunWriter};
use crdb_value::{Datum, Result, Row};

use crate::ExecCtx;

/// The rows of a partition, which are addressed by their position in window order.
#[derive(Default)]
pub(super) struct Partition {
    /// The first of the rows that have not been returned yet, and their reservation.
    rows: VecDeque<Row>,
    held: HeldBytes,
    /// The rows after those: in `writer` until the partition is complete, and then in `reader`.
    writer: RunWriter,
    reader: RunReader,
    /// The function's arguments for each row, or `None` if the FILTER rejects it.
    args: Vec<Option<Row>>,
    groups: Vec<Group>,
    /// The window keys of the last row.
    last_keys: Row,
    is_complete: bool,
    /// The memory that is reserved for the arguments and groups.
    pub(super) bytes: usize,
}

/// A peer group.
pub(super) struct Group {
    /// The position of its first row.
    pub(super) start: usize,
    /// Its widened ORDER BY key if the frame has RANGE offsets, or else NULL.
    pub(super) key: Datum,
}

impl Partition {
    pub(super) fn len(&self) -> usize {
        self.args.len()
    }

    /// Whether a row with these window keys starts the next partition.
    pub(super) fn ends_before(&self, window: &Window, keys: &[Datum]) -> bool {
        let partitioning = ..window.partitioning;
        self.len() > 0 && self.last_keys.get(partitioning) != keys.get(partitioning)
    }

    /// Appends a row, and reserves its memory.
    pub(super) async fn push(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        window: &Window,
        keys: Row,
        row: Row,
    ) -> Result<()> {
        let (eval, mut bytes) = (ctx.eval(), 0);
        if self.len() == 0 || keys != self.last_keys {
            let order = keys.get(window.partitioning..).unwrap_or_default();
            let key = window.frame.arithmetic.as_ref().map(|it| it.widen.eval(&eval, order));
            let key = key.transpose()?.unwrap_or(Datum::Null);
            bytes += size_of::<Group>() + key.memory();
            self.groups.push(Group { start: self.len(), key });
            self.last_keys = keys;
        }
        let args = match &window.filter {
            Some(filter) if !filter.eval_bool(&eval, &row)? => None,
            _ => Some(window.args.iter().map(|e| e.eval(&eval, &row)).collect::<Result<Row>>()?),
        };
        bytes += row_memory(args.as_deref().unwrap_or_default());
        self.args.push(args);
        self.bytes += bytes;
        ctx.reserve_memory(bytes)?;
        if self.writer.is_empty() && ctx.try_hold(&mut self.held, row_memory(&row))? {
            self.rows.push_back(row);
            return Ok(());
        }
        ctx.spill(&mut self.writer, 0, &row).await.map(drop)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Whether the next row can be taken before the partition is complete.
    pub(super) fn has_row_in_memory(&self) -> bool {
        !self.rows.is_empty()
    }

    /// Ends the input, so that all rows can be taken.
    pub(super) async fn finish(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        self.is_complete = true;
        if !self.writer.is_empty() {
            self.reader = ctx.finish_run(std::mem::take(&mut self.writer)).await?.into_reader();
        }
        Ok(())
    }

    /// Takes the next row.
    pub(super) async fn take_row(&mut self) -> Result<Option<Row>> {
        match self.rows.pop_front() {
            Some(row) => {
                self.held.shrink(row_memory(&row));
                Ok(Some(row))
            }
            None => Ok(self.reader.next().await?.map(|entry| entry.row)),
        }
    }

    /// Returns the arguments of a row, unless it does not exist or the FILTER rejects it.
    pub(super) fn args(&self, row: usize) -> Option<&[Datum]> {
        self.args.get(row)?.as_deref()
    }

    pub(super) fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// Returns the number of the group that contains a row.
    pub(super) fn group_of(&self, row: usize) -> usize {
        self.groups.partition_point(|group| group.start <= row).saturating_sub(1)
    }

    /// Returns the position of a group's first row, or past the last group, the partition's end.
    pub(super) fn group_start(&self, group: usize) -> usize {
        self.groups.get(group).map_or(self.len(), |group| group.start)
    }

    /// Returns the positions of a row and its peers.
    pub(super) fn peers(&self, row: usize) -> Range<usize> {
        let group = self.group_of(row);
        self.group_start(group)..self.group_start(group + 1)
    }
}
