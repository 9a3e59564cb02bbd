//! Deliberate bugs, which prove that the tests can find them. Only the feature `planted-bugs` can
//! turn one on.

/// A deliberate bug in the SQL layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedSqlBug {
    /// A new index starts in the write-only state.
    SkipDeleteOnly,
    /// A backfill writes its entries in another transaction than the one that read the rows.
    BackfillRevivesRows,
    /// The reads of foreign key checks take no locks and are not validated under READ COMMITTED.
    UnvalidatedForeignKeys,
}
