//! Zone configurations: the replica count, placement, range sizes and GC TTL of an object's data.
//!
//! The crate defines the configuration, its validation and inheritance, its SQL, YAML and stored
//! forms, and its compilation to the [`SpanConfigs`](crdb_allocator::SpanConfigs) that stores use.
//! It knows objects only by id and does no I/O; the SQL layer stores the records in the catalog.
//!
//! ```text
//! ALTER ... CONFIGURE ZONE ─▶ ZoneChange ─▶ ZoneConfigs::change ─▶ stored record of one object
//!                                                                     │ catalog
//! stores ◀─ SpanConfigs ◀─ ZoneConfigs::span_configs ◀─ ZoneConfigs ◀─┘
//! ```
//!
//! Each field of an object's effective configuration comes from the nearest object on its
//! [`ZonePath`] that sets it: the partition, its enclosing partitions, the index, the table, the
//! database, and finally `RANGE default`.
//!
//! Invariants:
//! 1. `RANGE default` sets every field that has a default, so an effective configuration is
//!    complete.
//! 2. A record is stored only if the resulting effective configuration is valid and the stores
//!    support it. An unsupported feature is rejected by name.
//! 3. A field that an object sets itself does not change with its parents.

mod builtin;
mod config;
mod constraint;
mod record;
mod report;
pub mod residency;
mod rules;
#[cfg(test)]
mod tests;
mod yaml;
mod zones;

pub use builtin::{NamedZone, SYSTEM_DATABASE};
pub use config::{Field, FieldKind, FieldValue, ZoneConfig};
pub use record::DecodeError;
pub use report::{NodeReplicas, Observation, ObservedRange, Zone};
pub use rules::Rules;
pub use zones::{
    ChangeOutcome, PRIMARY_INDEX_SUBZONE, ZoneChange, ZoneConfigs, ZonePath, split_zone_id,
};

/// The reason why a zone configuration is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZoneError {
    /// The configuration is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A field was given no value.
    #[error("unsupported NULL value for \"{0}\"")]
    Null(&'static str),
    /// The configuration uses a feature that the stores do not support yet. The text names the
    /// feature.
    #[error("zone configurations {0} are not available")]
    Unsupported(&'static str),
}

impl ZoneError {
    fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid(message.into())
    }
}
