//! The inconsistencies that the verification of a table finds.

/// The kind of an inconsistency.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    MissingEntry,
    WrongEntry,
    DanglingEntry,
    UnindexableRow,
    DuplicateKey,
    DuplicatePrimaryKey,
    Null,
    WrongType,
    MissingGeneratedValue,
    WrongGeneratedValue,
    Check,
    ForeignKey,
    NoPartition,
    UndecodableRow,
}

impl ProblemKind {
    /// Returns the value of INSPECT's column `problem`.
    pub fn name(self) -> &'static str {
        match self {
            Self::MissingEntry => "missing_index_entry",
            Self::WrongEntry => "wrong_index_entry",
            Self::DanglingEntry => "dangling_index_entry",
            Self::UnindexableRow => "unindexable_row",
            Self::DuplicateKey | Self::DuplicatePrimaryKey => "duplicate_key",
            Self::Null => "not_null_violation",
            Self::MissingGeneratedValue => "missing_generated_value",
            Self::WrongGeneratedValue => "wrong_generated_value",
            Self::WrongType => "type_violation",
            Self::Check => "check_violation",
            Self::ForeignKey => "foreign_key_violation",
            Self::NoPartition => "partition_violation",
            Self::UndecodableRow => "undecodable_row",
        }
    }
}

/// One inconsistency of a table.
pub struct Problem {
    pub kind: ProblemKind,
    /// The name of the index, constraint or column.
    pub object: String,
    /// The row's primary key as an SQL condition, unless it is unknown.
    pub row: Option<String>,
    /// The values concerned, or empty.
    pub values: String,
}

impl Problem {
    /// Whether it fails the verification of a restore. Earlier releases have written generated
    /// values that their expressions do not give, and their backups must still pass.
    pub fn fails_restore(&self) -> bool {
        !matches!(self.kind, ProblemKind::WrongGeneratedValue)
    }

    /// Describes the problem without quoting the row, which may have to stay in its region.
    pub fn summary(&self) -> String {
        use ProblemKind as K;
        let name = &self.object;
        match self.kind {
            K::MissingEntry => format!("index \"{name}\" lacks the entry of a row"),
            K::WrongEntry => format!("index \"{name}\" has an entry that differs from its row"),
            K::DanglingEntry => format!("index \"{name}\" has an entry that belongs to no row"),
            K::UnindexableRow => format!("index \"{name}\" cannot hold a row"),
            K::DuplicateKey => format!("index \"{name}\" has a duplicate key"),
            K::DuplicatePrimaryKey => format!("primary key \"{name}\" has a duplicate"),
            K::Null => format!("NOT NULL column \"{name}\" has a NULL"),
            K::MissingGeneratedValue => format!("generated column \"{name}\" lacks a value"),
            K::WrongGeneratedValue => {
                format!("generated column \"{name}\" differs from its expression")
            }
            K::WrongType => format!("column \"{name}\" has a value that is not of its type"),
            K::Check => format!("a row violates check constraint \"{name}\""),
            K::ForeignKey => format!("a row violates foreign key \"{name}\""),
            K::NoPartition => format!("no partition of \"{name}\" accepts a row"),
            K::UndecodableRow => format!("a row of \"{name}\" cannot be decoded"),
        }
    }
}
