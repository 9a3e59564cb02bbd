//! The reasons of a CrdbUser's conditions. Users match on them, so none is renamed or removed.

use crate::kstatus::Class;

/// The reason of a condition. `docs/operate/operator-users.md` explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the manual explains the variants, and a test checks that")]
pub enum Reason {
    Applied,
    CannotIssue,
    ClusterNotFound,
    ClusterNotReady,
    ClusterPaused,
    ClusterStopped,
    DropRefused,
    DuplicateUser,
    Insecure,
    NameConflict,
    NotCoordinator,
    NotInEffect,
    ObjectMissing,
    PasswordInvalid,
    PasswordNotAllowed,
    PasswordNotFound,
    ReconcileError,
    Rejected,
    ReservedName,
    SpecInvalid,
    UserExists,
}

/// An obstacle that a condition reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The reason of the condition.
    pub reason: Reason,
    /// The details, with the remedy.
    pub message: String,
}

impl Reason {
    /// Every reason.
    pub const ALL: &[Reason] = &[
        Reason::Applied,
        Reason::CannotIssue,
        Reason::ClusterNotFound,
        Reason::ClusterNotReady,
        Reason::ClusterPaused,
        Reason::ClusterStopped,
        Reason::DropRefused,
        Reason::DuplicateUser,
        Reason::Insecure,
        Reason::NameConflict,
        Reason::NotCoordinator,
        Reason::NotInEffect,
        Reason::ObjectMissing,
        Reason::PasswordInvalid,
        Reason::PasswordNotAllowed,
        Reason::PasswordNotFound,
        Reason::ReconcileError,
        Reason::Rejected,
        Reason::ReservedName,
        Reason::SpecInvalid,
        Reason::UserExists,
    ];

    /// Returns the meaning of the reason for a deployer.
    pub fn class(self) -> Class {
        match self {
            Reason::Applied | Reason::Insecure | Reason::NotCoordinator => Class::Current,
            Reason::ClusterNotFound
            | Reason::ClusterNotReady
            | Reason::ClusterPaused
            | Reason::ClusterStopped
            | Reason::NotInEffect
            | Reason::ObjectMissing
            | Reason::PasswordNotFound
            | Reason::ReconcileError => Class::Waiting,
            Reason::CannotIssue
            | Reason::DropRefused
            | Reason::DuplicateUser
            | Reason::NameConflict
            | Reason::PasswordInvalid
            | Reason::PasswordNotAllowed
            | Reason::Rejected
            | Reason::ReservedName
            | Reason::SpecInvalid
            | Reason::UserExists => Class::Failed,
        }
    }

    /// Returns a problem with this reason.
    pub fn with(self, message: impl Into<String>) -> Problem {
        Problem { reason: self, message: message.into() }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_explains_exactly_the_reasons_that_exist() {
        let manual = include_str!("../../../../docs/operate/operator-users.md");
        let (_, table) = manual.split_once("| reason |").unwrap();
        let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
        let mut listed: Vec<&str> = rows.filter_map(|row| row.split('`').nth(1)).collect();
        listed.sort_unstable();
        let (_, variants) = include_str!("problem.rs").split_once("pub enum Reason {").unwrap();
        let (variants, _) = variants.split_once(",\n}").unwrap();
        assert_eq!(listed, variants.split(',').map(str::trim).collect::<Vec<_>>());
        assert_eq!(listed, Vec::from_iter(super::Reason::ALL.iter().map(|it| format!("{it:?}"))));
    }
}
