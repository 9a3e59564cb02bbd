//! LOCK TABLE.

use std::fmt::{self, Display, Formatter};

use super::ObjectName;

/// `LOCK TABLE names IN mode MODE [NOWAIT]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockTable {
    /// The tables, in the order in which they are locked.
    pub names: Vec<ObjectName>,
    /// The lock mode.
    pub mode: TableLockMode,
    /// Whether to fail instead of waiting.
    pub nowait: bool,
}

/// PostgreSQL's table lock modes, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the keywords")]
pub enum TableLockMode {
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl TableLockMode {
    pub(crate) const ALL: [Self; 8] = [
        Self::AccessShare,
        Self::RowShare,
        Self::RowExclusive,
        Self::ShareUpdateExclusive,
        Self::Share,
        Self::ShareRowExclusive,
        Self::Exclusive,
        Self::AccessExclusive,
    ];

    /// Returns the keywords that follow IN.
    pub(crate) fn keywords(self) -> &'static [&'static str] {
        match self {
            Self::AccessShare => &["ACCESS", "SHARE", "MODE"],
            Self::RowShare => &["ROW", "SHARE", "MODE"],
            Self::RowExclusive => &["ROW", "EXCLUSIVE", "MODE"],
            Self::ShareUpdateExclusive => &["SHARE", "UPDATE", "EXCLUSIVE", "MODE"],
            Self::Share => &["SHARE", "MODE"],
            Self::ShareRowExclusive => &["SHARE", "ROW", "EXCLUSIVE", "MODE"],
            Self::Exclusive => &["EXCLUSIVE", "MODE"],
            Self::AccessExclusive => &["ACCESS", "EXCLUSIVE", "MODE"],
        }
    }
}

impl Display for LockTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.names.iter().map(ToString::to_string).collect();
        write!(f, "LOCK TABLE {} IN {}", names.join(", "), self.mode.keywords().join(" "))?;
        f.write_str(if self.nowait { " NOWAIT" } else { "" })
    }
}
