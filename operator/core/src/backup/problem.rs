//! The reasons of backups, restores and schedules. Users match on them, so none is renamed or
//! removed.

use crate::kstatus::Class;

/// The reason of a phase or a condition. `docs/operate/operator-backup.md` explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the manual explains the variants, and a test checks that")]
pub enum Reason {
    BackupDamaged,
    BackupFailed,
    BackupMissing,
    Cancelled,
    Cancelling,
    ClusterGone,
    ClusterNotFound,
    ClusterNotReady,
    ClusterPaused,
    ClusterStopped,
    DeadlineExceeded,
    DrillFailed,
    DrillStuck,
    ForeignBackups,
    HistoryLost,
    JobFailed,
    JobLost,
    JobPaused,
    NameConflict,
    NoBackup,
    NoDrill,
    NodesTooOld,
    NotCoordinator,
    NotInEffect,
    Overdue,
    ReconcileError,
    RegionsMissing,
    Rejected,
    Running,
    SecretInvalid,
    SecretNotAllowed,
    SecretNotFound,
    SpecInvalid,
    Starting,
    Succeeded,
    Superseded,
    Suspended,
    Unreachable,
}

/// A reason with its details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The reason of the phase or condition.
    pub reason: Reason,
    /// The details, with the remedy.
    pub message: String,
}

impl Reason {
    /// Every reason.
    pub const ALL: &[Reason] = &[
        Reason::BackupDamaged,
        Reason::BackupFailed,
        Reason::BackupMissing,
        Reason::Cancelled,
        Reason::Cancelling,
        Reason::ClusterGone,
        Reason::ClusterNotFound,
        Reason::ClusterNotReady,
        Reason::ClusterPaused,
        Reason::ClusterStopped,
        Reason::DeadlineExceeded,
        Reason::DrillFailed,
        Reason::DrillStuck,
        Reason::ForeignBackups,
        Reason::HistoryLost,
        Reason::JobFailed,
        Reason::JobLost,
        Reason::JobPaused,
        Reason::NameConflict,
        Reason::NoBackup,
        Reason::NoDrill,
        Reason::NodesTooOld,
        Reason::NotCoordinator,
        Reason::NotInEffect,
        Reason::Overdue,
        Reason::ReconcileError,
        Reason::RegionsMissing,
        Reason::Rejected,
        Reason::Running,
        Reason::SecretInvalid,
        Reason::SecretNotAllowed,
        Reason::SecretNotFound,
        Reason::SpecInvalid,
        Reason::Starting,
        Reason::Succeeded,
        Reason::Superseded,
        Reason::Suspended,
        Reason::Unreachable,
    ];

    /// Returns the meaning of the reason for a deployer.
    pub fn class(self) -> Class {
        match self {
            Reason::NotCoordinator | Reason::Succeeded => Class::Current,
            Reason::Cancelling
            | Reason::NoBackup
            | Reason::NoDrill
            | Reason::Running
            | Reason::Starting => Class::Working,
            Reason::ClusterNotFound
            | Reason::ClusterNotReady
            | Reason::ClusterPaused
            | Reason::ClusterStopped
            | Reason::JobPaused
            | Reason::NameConflict
            | Reason::NodesTooOld
            | Reason::NotInEffect
            | Reason::ReconcileError
            | Reason::SecretNotFound
            | Reason::Suspended
            | Reason::Unreachable => Class::Waiting,
            Reason::BackupDamaged
            | Reason::BackupFailed
            | Reason::BackupMissing
            | Reason::Cancelled
            | Reason::ClusterGone
            | Reason::DeadlineExceeded
            | Reason::DrillFailed
            | Reason::DrillStuck
            | Reason::ForeignBackups
            | Reason::HistoryLost
            | Reason::JobFailed
            | Reason::JobLost
            | Reason::Overdue
            | Reason::RegionsMissing
            | Reason::Rejected
            | Reason::SecretInvalid
            | Reason::SecretNotAllowed
            | Reason::SpecInvalid
            | Reason::Superseded => Class::Failed,
        }
    }

    /// Returns a problem with this reason.
    pub fn with(self, message: impl Into<String>) -> Problem {
        Problem { reason: self, message: message.into() }
    }

    /// Returns the reason that has this name in the API.
    pub(super) fn parse(name: &str) -> Option<Reason> {
        Reason::ALL.iter().copied().find(|reason| reason.name() == name)
    }

    /// Returns the reason as it appears in the API.
    pub(super) fn name(self) -> String {
        format!("{self:?}")
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_explains_exactly_the_reasons_that_exist() {
        let manual = include_str!("../../../../docs/operate/operator-backup.md");
        let (_, table) = manual.split_once("| reason |").unwrap();
        let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
        let cells = rows.filter_map(|row| row.split('|').nth(1));
        let mut listed: Vec<_> = cells.flat_map(|it| it.split('`').skip(1).step_by(2)).collect();
        listed.sort_unstable();
        let (_, variants) = include_str!("problem.rs").split_once("pub enum Reason {").unwrap();
        let (variants, _) = variants.split_once(",\n}").unwrap();
        assert_eq!(listed, variants.split(',').map(str::trim).collect::<Vec<_>>());
        assert_eq!(listed, Vec::from_iter(super::Reason::ALL.iter().map(|it| format!("{it:?}"))));
    }
}
