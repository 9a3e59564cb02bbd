//! The evidence by which an upgrade is judged.

use crdb_settings::Version;

/// The cluster versions of the last release whose image writes no report.
const UNREPORTED: ImageCheck =
    ImageCheck::Passed { oldest: Version::MEMBERSHIP, newest: Version::PLACEMENT };

/// The state of the pod that runs `crdb version` in the image of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageCheck {
    /// The command has not ended.
    Pending {
        /// The pod's creation time in Unix seconds.
        created: i64,
        /// The reason why the pod does not run, if Kubernetes gives one.
        reason: Option<String>,
    },
    /// The image cannot be pulled, or the command failed.
    Failed(String),
    /// The binary supports these cluster versions.
    Passed {
        /// The oldest version from which it upgrades.
        oldest: Version,
        /// The newest version that it can run.
        newest: Version,
    },
}

impl ImageCheck {
    /// Parses the termination message of a successful command: `OLDEST NEWEST BUILD_TAG`.
    pub fn from_report(report: &str) -> ImageCheck {
        let mut versions = report.split_whitespace().map(str::parse);
        match (versions.next(), versions.next()) {
            (None, _) => UNREPORTED,
            (Some(Ok(oldest)), Some(Ok(newest))) => ImageCheck::Passed { oldest, newest },
            _ => ImageCheck::Failed("it does not report the versions of a crdb node".to_owned()),
        }
    }
}

/// The statements that a node has run since its process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatementCounts {
    /// All statements.
    pub total: u64,
    /// Those that failed, except for contention, cancellation or shutdown.
    pub failed: u64,
    /// The failed statements whose error blames the server.
    pub server_errors: u64,
}
