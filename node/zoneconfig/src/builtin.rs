//! The built-in zones and their default configurations.

use crdb_keys::{Span, layout};

use crate::{ZoneConfig, ZoneError};

/// The id of the database `system`, which has a zone configuration from the start.
pub const SYSTEM_DATABASE: u64 = 1;

/// The number of live voters below which a system range with the default replica count is
/// under-replicated. The default is five, but a three-node cluster is healthy.
const SYSTEM_MIN_LIVE_VOTERS: u32 = 3;

/// A built-in zone, which is addressed by name instead of by database or table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NamedZone {
    /// The root zone, from which all others inherit.
    Default,
    /// The meta range, which locates all other ranges.
    Meta,
    /// The node liveness records.
    Liveness,
    /// Counters, settings and the catalog.
    System,
    /// Time series data, which no cluster stores yet.
    Timeseries,
    /// Tenant ranges, which do not exist yet.
    Tenants,
}

impl NamedZone {
    /// All named zones.
    pub const ALL: [Self; 6] =
        [Self::Default, Self::Meta, Self::Liveness, Self::System, Self::Timeseries, Self::Tenants];

    /// The zone's name in `ALTER RANGE <name>`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Meta => "meta",
            Self::Liveness => "liveness",
            Self::System => "system",
            Self::Timeseries => "timeseries",
            Self::Tenants => "tenants",
        }
    }

    /// Looks up a zone by name.
    ///
    /// # Errors
    /// If no built-in zone has that name.
    pub fn find(name: &str) -> Result<Self, ZoneError> {
        let found = Self::ALL.into_iter().find(|zone| zone.name() == name);
        found.ok_or_else(|| ZoneError::Invalid(format!("\"{name}\" is not a built-in zone")))
    }

    /// The id under which its record is stored; no database or table has it.
    #[must_use]
    pub fn id(self) -> u64 {
        match self {
            Self::Default => 0,
            Self::Meta => 16,
            Self::System => 17,
            Self::Timeseries => 18,
            Self::Liveness => 22,
            Self::Tenants => 45,
        }
    }

    /// The key span that belongs to this zone alone, if it has one.
    #[must_use]
    pub fn span(self) -> Option<Span> {
        match self {
            Self::Meta => Some(layout::meta_span()),
            Self::Liveness => Some(layout::liveness_span()),
            Self::System => Some(layout::system_span()),
            Self::Default | Self::Timeseries | Self::Tenants => None,
        }
    }
}

/// Returns the built-in configuration of the object `id`, if it has one.
pub(crate) fn built_in(id: u64) -> Option<ZoneConfig> {
    let (replicas, ttl) = match id {
        SYSTEM_DATABASE => (5, 14_400),
        id => match NamedZone::ALL.into_iter().find(|zone| zone.id() == id)? {
            NamedZone::Default => (3, 14_400),
            NamedZone::Meta => (5, 3_600),
            NamedZone::Liveness => (5, 600),
            NamedZone::System => (5, 14_400),
            NamedZone::Timeseries | NamedZone::Tenants => return None,
        },
    };
    Some(ZoneConfig {
        range_min_bytes: Some(128 << 20),
        range_max_bytes: Some(512 << 20),
        gc_ttl_seconds: Some(ttl),
        num_replicas: Some(replicas),
        constraints: Some(Vec::new()),
        lease_preferences: Some(Vec::new()),
        ..ZoneConfig::default()
    })
}

/// Returns the under-replication threshold of the object `id`, if it differs from its replica
/// count.
pub(crate) fn live_voters_min(id: u64) -> Option<u32> {
    is_system(id).then_some(SYSTEM_MIN_LIVE_VOTERS)
}

/// Whether the whole cluster depends on the ranges of the object `id`.
pub(crate) fn is_system(id: u64) -> bool {
    built_in(id).is_some() && id != NamedZone::Default.id()
}
