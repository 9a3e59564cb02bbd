//! The work that the operators of a statement have done, for EXPLAIN ANALYZE.

use std::collections::{HashMap, HashSet};

use super::query::Plan;
use super::scan::Scan;

/// An amount of I/O.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// The rows and index entries that the ranges have read, including those that a filter rejects.
    pub rows_read: u64,
    /// The batches of requests that were waited for.
    pub round_trips: u64,
    pub spilled_bytes: u64,
}

impl Work {
    pub fn add(&mut self, other: Self) {
        self.rows_read += other.rows_read;
        self.round_trips += other.round_trips;
        self.spilled_bytes += other.spilled_bytes;
    }
}

/// The rows and the work of each operator, by the address of its plan node.
#[derive(Debug, Default)]
pub struct Profile {
    pub(super) rows: HashMap<usize, u64>,
    pub(super) work: HashMap<usize, Work>,
    pub(super) total: Work,
    /// The full scans that a join has restricted to its keys.
    pub(super) narrowed: HashSet<usize>,
    /// The work of the innermost running operator.
    current: Work,
}

impl Profile {
    /// Counts returned rows for the plan node at `address`.
    pub fn add_rows(&mut self, address: usize, rows: usize) {
        *self.rows.entry(address).or_default() += rows as u64;
    }

    /// Records that a join has restricted a full scan to its keys.
    pub fn add_narrowed(&mut self, scan: &Scan) {
        self.narrowed.insert(scan.address());
    }

    /// Counts work of the running operator.
    pub fn add_work(&mut self, work: Work) {
        self.current.add(work);
        self.total.add(work);
    }

    /// Starts to count for an operator, and returns the count of its parent so far.
    pub fn enter(&mut self) -> Work {
        std::mem::take(&mut self.current)
    }

    /// Assigns the work since [`Self::enter`] to a plan node. Address 0 is an operator without a
    /// node, whose work goes to its parent.
    pub fn leave(&mut self, address: usize, parent: Work) {
        let own = std::mem::replace(&mut self.current, parent);
        match address {
            0 => self.current.add(own),
            _ => self.work.entry(address).or_default().add(own),
        }
    }
}

impl Plan {
    /// Returns the address that identifies the node in a [`Profile`].
    pub fn address(&self) -> usize {
        match self {
            Self::Scan(scan) => scan.address(),
            other => std::ptr::from_ref(other).addr(),
        }
    }
}

impl Scan {
    pub fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Returns the address for reading the entries of an index join.
    pub fn entries_address(&self) -> usize {
        self.address() + 1
    }
}
