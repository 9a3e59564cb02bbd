//! The locks that a query takes on its rows.

use crdb_sqlfront::ast::LockStrength;

use super::scan::Scan;

/// A table whose rows are locked after the joins, filters and sort of its query.
#[derive(Clone, Debug)]
pub struct LockTarget {
    /// The read of the primary index that takes the lock.
    pub scan: Scan,
    /// For each column of the table that `scan` needs, its position in the input. The key columns
    /// are among them.
    pub positions: Vec<Option<usize>>,
    /// The position of `tableoid`, if the table is a partition that has only some of the rows.
    pub tableoid: Option<usize>,
}

/// The lock that a scan takes on each row that it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLock {
    /// The strength as written. The session's dialect decides which strengths differ.
    pub strength: LockStrength,
    pub wait: LockWait,
}

/// The wait policy for a row that another transaction has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockWait {
    /// Wait for the lock.
    Block,
    /// Fail the statement.
    Fail,
    /// Skip the row.
    Skip,
}

impl RowLock {
    /// The lock that a statement takes on the rows that it is about to change.
    pub const WRITE: Self = Self { strength: LockStrength::NoKeyUpdate, wait: LockWait::Block };

    /// Combines two locks into the stronger mode and the stricter wait policy.
    pub fn and(self, other: Option<Self>) -> Self {
        let Some(other) = other else { return self };
        let wait = match (self.wait, other.wait) {
            (LockWait::Fail, _) | (_, LockWait::Fail) => LockWait::Fail,
            (LockWait::Skip, _) | (_, LockWait::Skip) => LockWait::Skip,
            _ => LockWait::Block,
        };
        Self { strength: self.strength.max(other.strength), wait }
    }
}
