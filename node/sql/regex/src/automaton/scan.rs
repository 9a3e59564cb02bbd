//! The inputs that all engines share.

use std::cell::Cell;

use crdb_value::Result;

use crate::expr::Constraint;

/// The limit on the memory of one pattern's DFAs, with every cache counted as full.
const MAX_DFA_BYTES: usize = 48 << 20;
/// The limit on the memory of one pattern's NFAs. Further ones are built again for each scan.
const MAX_NFA_BYTES: usize = 16 << 20;

/// The way in which an automaton reads the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Forward, reporting the end of every match.
    Forward,
    /// Backward, reporting the start of every match.
    Backward,
    /// Forward and unanchored. The first report is the earliest end of any match, and the last one
    /// is some end of the leftmost match.
    Leftmost,
}

/// The text that a scan reads. A backward scan has `from` after `to`.
#[derive(Clone, Copy)]
pub(crate) struct Scan {
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// Whether matches must begin at `from`.
    pub(crate) anchored: bool,
}

impl Scan {
    pub(crate) fn anchored(from: usize, to: usize) -> Self {
        Self { from, to, anchored: true }
    }

    pub(crate) fn unanchored(from: usize, to: usize) -> Self {
        Self { from, to, anchored: false }
    }
}

/// The search that a scan belongs to.
pub(crate) trait Context {
    /// The whole text.
    fn text(&self) -> &str;
    /// The memory quota of the pattern.
    fn quota(&self) -> &Quota;
    /// Counts steps, and fails beyond the budget.
    fn spend(&mut self, steps: usize) -> Result<()>;
    /// Whether a constraint holds at a position.
    fn holds(&mut self, constraint: Constraint, at: usize) -> Result<bool>;
}

/// The memory that is left for a pattern's automata. Beyond it, scans are slower but correct.
pub(crate) struct Quota {
    dfa_bytes: Cell<usize>,
    nfa_bytes: Cell<usize>,
}

impl Quota {
    pub(crate) fn new() -> Self {
        Self { dfa_bytes: Cell::new(MAX_DFA_BYTES), nfa_bytes: Cell::new(MAX_NFA_BYTES) }
    }

    /// Reserves memory for a DFA, for the life of the pattern. Returns whether it was available.
    pub(super) fn reserve_dfa(&self, bytes: usize) -> bool {
        take(&self.dfa_bytes, bytes)
    }

    /// Reserves memory for an NFA, in the same way.
    pub(super) fn reserve_nfa(&self, bytes: usize) -> bool {
        take(&self.nfa_bytes, bytes)
    }
}

fn take(available: &Cell<usize>, bytes: usize) -> bool {
    available.get().checked_sub(bytes).map(|left| available.set(left)).is_some()
}
