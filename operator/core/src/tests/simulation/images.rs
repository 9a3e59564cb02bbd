//! The images of the simulation. The version in the spec chooses a behaviour.

use crdb_settings::Version;

use crate::observed::{ImageCheck, StatementCounts};

/// The behaviour of an image's binary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tests) enum Binary {
    Old,
    /// Supports a newer cluster version, as do the following.
    New,
    Crashing,
    Unready,
    /// Fails a third of all statements.
    Erring,
    /// Cannot be pulled.
    Missing,
}

impl Binary {
    const ALL: [Binary; 6] = [
        Binary::Old,
        Binary::New,
        Binary::Crashing,
        Binary::Unready,
        Binary::Erring,
        Binary::Missing,
    ];

    /// Returns the value of `spec.version` that names the binary.
    pub(super) fn version(self) -> String {
        format!("v0.{}.0", self as u8 + 1)
    }

    pub(super) fn of(release: &str) -> Binary {
        Binary::ALL.into_iter().find(|it| release.ends_with(&it.version())).expect("a known image")
    }

    pub(super) fn newest(self) -> Version {
        if self == Binary::Old { Version::PLACEMENT } else { Version::CLEANUP }
    }

    pub(super) fn runs_at(self, active: Version) -> bool {
        !matches!(self, Binary::Crashing | Binary::Missing) && active <= self.newest()
    }

    pub(super) fn check(self) -> ImageCheck {
        match self {
            Binary::Old => ImageCheck::from_report(""),
            Binary::Missing => ImageCheck::Failed("not found".to_owned()),
            _ => ImageCheck::from_report(&format!("{} {} v", Version::OLDEST, self.newest())),
        }
    }

    /// Returns counts in which the application's own errors exceed the canary's limit.
    pub(super) fn statements(self) -> StatementCounts {
        let failed = if self == Binary::Erring { 330 } else { 100 };
        StatementCounts { total: 1000, failed, server_errors: 0 }
    }
}
