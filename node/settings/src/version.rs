//! The cluster version, which determines the formats that nodes may write.
//!
//! It is not the version of a binary: different binaries that support the active cluster version
//! can run together.
//!
//! ```text
//! new binary on every node ─▶ finalization, step by step ─▶ replicated setting
//!                                                                 │ polled by every node
//!                      written to the STORE file ◀────────────────┘
//!                             │ then
//!                             ▼
//!                   ActiveVersion::raise ─▶ new commands and records may be written
//! ```
//!
//! Each release has one constant here. A command, replica type or record format that it adds is
//! written only if [`ActiveVersion::has`] that version. Every node can read it by then, because the
//! version is raised only after all nodes run a binary that supports it.
//!
//! Invariants:
//! 1. The active version never decreases.
//! 2. A node runs only if the cluster version is between [`Version::OLDEST`] and
//!    [`Version::NEWEST`] of its binary.
//! 3. A store of any earlier version opens. One below [`Version::OLDEST`] is raised to it when its
//!    node starts, which requires a full stop of the cluster.

use std::fmt;
use std::str::FromStr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::value::Value;

/// The newest version of the older release that a test makes this process act as.
static ACTING_NEWEST: OnceLock<Version> = OnceLock::new();

/// A cluster version, such as `0.1`, or `0.1-3` for the third format change after 0.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    major: u16,
    minor: u16,
    step: u32,
}

impl Version {
    /// The version of clusters that record no version.
    pub const FIRST: Self = Self::new(0, 1, 0);

    /// Ranges maintain MVCC statistics, and recount them where they are missing.
    pub const RANGE_STATS: Self = Self::new(0, 1, 1);

    /// Zone configurations are stored, and every node applies them.
    pub const ZONE_CONFIGS: Self = Self::new(0, 1, 2);

    /// Liveness records include the store, the incarnation and the membership generation.
    pub const MEMBERSHIP: Self = Self::new(0, 1, 3);

    /// Ranges may have non-voting replicas, an even number of voters and lease preferences; zone
    /// configurations have an owner and a history.
    pub const PLACEMENT: Self = Self::new(0, 1, 4);

    /// Rows that a schema change left behind keep their zone configuration until they are
    /// collected.
    pub const CLEANUP: Self = Self::new(0, 1, 5);
    /// Tables may have secondary indexes, constraints and statistics. There are sequences, jobs,
    /// shared advisory locks, and defaults of session variables for a database.
    pub const INDEXES: Self = Self::new(0, 1, 6);

    /// There are users and roles, and objects have owners and privileges.
    pub const ACCESS_CONTROL: Self = Self::new(0, 1, 7);

    /// There are schemas, views, enums, comments and temporary tables. Columns can be changed, and
    /// schema changes can be part of a transaction.
    pub const MIGRATIONS: Self = Self::new(0, 1, 8);

    /// There are backups, restores, their schedules and connections, and protected timestamps.
    /// Replicas compute checksums.
    pub const BACKUPS: Self = Self::new(0, 1, 9);

    /// Ranges merge, and split by load. Leaseholders evaluate parts of queries.
    pub const SCALE: Self = Self::new(0, 1, 10);

    /// Release 0.2.0. It gates every format that the release adds.
    pub const V0_2: Self = Self::new(0, 2, 0);

    /// The oldest version that this binary supports, and so the oldest for a rolling upgrade.
    pub const OLDEST: Self = Self::MEMBERSHIP;
    /// The newest version that this binary has code for. A node uses [`Self::newest`].
    pub const NEWEST: Self = Self::V0_2;

    /// The versions that a finalization passes through, in order.
    const STEPS: &[Self] = &[
        Self::MEMBERSHIP,
        Self::PLACEMENT,
        Self::CLEANUP,
        Self::INDEXES,
        Self::ACCESS_CONTROL,
        Self::MIGRATIONS,
        Self::BACKUPS,
        Self::SCALE,
        Self::V0_2,
    ];

    /// The newest version that this process supports. New clusters start at it.
    #[must_use]
    pub fn newest() -> Self {
        ACTING_NEWEST.get().copied().unwrap_or(Self::NEWEST)
    }

    /// Makes this process act as the release whose newest version is this one, for tests. Only the
    /// first call has an effect.
    pub fn act_as_newest(self) -> Result<(), VersionError> {
        self.check(Self::OLDEST, Self::NEWEST)?;
        ACTING_NEWEST.get_or_init(|| self);
        Ok(())
    }

    /// Returns the version that follows this one, if this binary knows it.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        Self::STEPS.iter().copied().find(|step| *step > self)
    }

    /// Creates the version `major.minor-step`.
    #[must_use]
    pub const fn new(major: u16, minor: u16, step: u32) -> Self {
        Self { major, minor, step }
    }

    /// Packs the version into one number, preserving order.
    #[must_use]
    pub fn bits(self) -> u64 {
        u64::from(self.major) << 48 | u64::from(self.minor) << 32 | u64::from(self.step)
    }

    /// Unpacks a version from a message or record. 0, which predates versions, means the first.
    #[must_use]
    pub fn from_wire(bits: u64) -> Self {
        if bits == 0 { Self::FIRST } else { Self::from_bits(bits) }
    }

    /// Checks that a binary that supports `oldest` to `newest` can run at this version.
    pub fn check(self, oldest: Self, newest: Self) -> Result<(), VersionError> {
        if self > newest {
            return Err(VersionError::BinaryTooOld { active: self, newest });
        }
        if self < oldest {
            return Err(VersionError::BinaryTooNew { active: self, oldest });
        }
        Ok(())
    }

    /// Checks that this binary can run at this version.
    pub fn check_own(self) -> Result<(), VersionError> {
        self.check(Self::OLDEST, Self::newest())
    }
}

/// The error for a binary that does not support the cluster version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionError {
    /// The cluster version is newer than the binary supports.
    BinaryTooOld {
        /// Version of the cluster.
        active: Version,
        /// The newest version that the binary supports.
        newest: Version,
    },
    /// The cluster runs at a version that the binary only upgrades from after a full stop.
    BinaryTooNew {
        /// Version of the cluster.
        active: Version,
        /// The oldest version that the binary supports.
        oldest: Version,
    },
}

impl fmt::Display for VersionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BinaryTooOld { active, newest } => write!(
                f,
                "the cluster is at version {active}, the binary is too old for it and knows \
                 versions up to {newest}: use a newer binary"
            ),
            Self::BinaryTooNew { active, oldest } => write!(
                f,
                "the cluster is running at version {active}, and a rolling upgrade to this binary \
                 needs version {oldest} at least: stop all nodes, then start each with this \
                 binary, which upgrades its store"
            ),
        }
    }
}

impl std::error::Error for VersionError {}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)?;
        if self.step > 0 { write!(f, "-{}", self.step) } else { Ok(()) }
    }
}

/// The error for text that is not a valid version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParseVersionError;

impl fmt::Display for ParseVersionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a version looks like 0.1 or 0.1-3")
    }
}

impl std::error::Error for ParseVersionError {}

impl FromStr for Version {
    type Err = ParseVersionError;

    fn from_str(text: &str) -> Result<Self, ParseVersionError> {
        let (release, step) = text.split_once('-').unwrap_or((text, "0"));
        let (major, minor) = release.split_once('.').ok_or(ParseVersionError)?;
        let version = Self {
            major: major.parse().map_err(|_| ParseVersionError)?,
            minor: minor.parse().map_err(|_| ParseVersionError)?,
            step: step.parse().map_err(|_| ParseVersionError)?,
        };
        if version >= Self::FIRST { Ok(version) } else { Err(ParseVersionError) }
    }
}

impl Value for Version {
    #[expect(clippy::cast_possible_truncation, reason = "truncation extracts each field")]
    fn from_bits(bits: u64) -> Self {
        Self { major: (bits >> 48) as u16, minor: (bits >> 32) as u16, step: bits as u32 }
    }
}

impl Value for Option<Version> {
    fn from_bits(bits: u64) -> Self {
        (bits != 0).then(|| Version::from_bits(bits))
    }
}

/// The active cluster version as known to this node. It never decreases.
#[derive(Debug)]
pub struct ActiveVersion(AtomicU64);

impl ActiveVersion {
    /// Starts at `version`.
    #[must_use]
    pub fn new(version: Version) -> Self {
        Self(AtomicU64::new(version.bits()))
    }

    /// The active version.
    #[must_use]
    pub fn get(&self) -> Version {
        Version::from_bits(self.0.load(Ordering::Acquire))
    }

    /// Whether the formats introduced with `version` may be written.
    #[must_use]
    pub fn has(&self, version: Version) -> bool {
        self.get() >= version
    }

    /// Raises the active version to `version` if it is lower.
    pub fn raise(&self, version: Version) {
        self.0.fetch_max(version.bits(), Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_keep_their_order_when_parsed_and_packed() {
        let texts = ["0.1", "0.1-1", "0.1-12", "0.2", "1.0", "12.3-4"];
        let versions: Vec<Version> = texts.iter().map(|text| text.parse().unwrap()).collect();
        assert!(versions.windows(2).all(|pair| pair[0] < pair[1]));
        assert!(versions.windows(2).all(|pair| pair[0].bits() < pair[1].bits()));
        for (text, version) in texts.iter().zip(versions) {
            assert_eq!(version.to_string(), *text);
            assert_eq!(Version::from_wire(version.bits()), version);
        }
        assert_eq!(Version::from_wire(0), Version::FIRST);
        for text in ["", "1", "0.0", "0.1-", "0.1-x", "-1.0", "1.2.3", "99999.0"] {
            assert_eq!(text.parse::<Version>(), Err(ParseVersionError), "{text}");
        }
    }

    #[test]
    fn a_binary_runs_a_cluster_between_its_oldest_and_its_newest_version() {
        let version = |minor| Version::new(1, minor, 0);
        let run = |active| version(active).check(version(2), version(3));
        assert_eq!((run(2), run(3)), (Ok(()), Ok(())));
        let old = run(4).unwrap_err().to_string();
        assert!(old.contains("at version 1.4") && old.contains("use a newer binary"), "{old}");
        let new = run(1).unwrap_err().to_string();
        assert!(new.contains("at version 1.1") && new.contains("needs version 1.2"), "{new}");
        assert!(new.contains("stop all nodes"), "{new}");
        assert!(Version::OLDEST <= Version::NEWEST);
    }

    #[test]
    fn the_steps_lead_from_the_oldest_version_to_the_newest() {
        let steps: Vec<_> = std::iter::successors(Some(Version::OLDEST), |it| it.next()).collect();
        assert_eq!(steps, Version::STEPS);
        assert_eq!(steps.last(), Some(&Version::NEWEST));
    }

    #[test]
    fn the_active_version_never_decreases() {
        let active = ActiveVersion::new(Version::new(1, 1, 0));
        active.raise(Version::new(1, 1, 2));
        active.raise(Version::new(1, 1, 1));
        assert_eq!(active.get(), Version::new(1, 1, 2));
        assert!(active.has(Version::new(1, 1, 2)) && !active.has(Version::new(1, 2, 0)));
    }
}
