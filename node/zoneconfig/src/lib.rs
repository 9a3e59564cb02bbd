//! Zone configurations: how many replicas the data of an object has, where they are, at which size
//! ranges are split, and how long old versions are kept.
//!
//! What it is: the record with its optional fields, the rules it must obey, inheritance, the texts
//! it is read from and printed as (SQL and YAML), its stored form, and the compiler to the
//! [`SpanConfigs`](crdb_allocator::SpanConfigs) that stores go by. What it is not: it neither reads
//! nor writes the stored records (the SQL layer does, as part of the catalog), and it knows an
//! object only by its id.
//!
//! ```text
//! ALTER ... CONFIGURE ZONE ─▶ ZoneChange ─▶ ZoneConfigs::change ─▶ stored record of one object
//!                                                                        │ catalog
//! stores ◀─ SpanConfigs ◀─ ZoneConfigs::span_configs ◀─ ZoneConfigs ◀────┘
//! ```
//!
//! Each field of an object's configuration comes from the nearest object on its [`ZonePath`] that
//! sets it: the partition, those around it, its index, the table, its database, `RANGE default`.
//!
//! Invariants:
//! 1. `RANGE default` sets every field that has a default, so an inherited configuration is whole.
//! 2. A record is stored only if the configuration it leads to obeys all rules, and if stores can
//!    obey it: what they cannot do yet is refused by name.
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

/// Why a zone configuration is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZoneError {
    /// It breaks a rule.
    #[error("{0}")]
    Invalid(String),
    /// A field was given no value.
    #[error("unsupported NULL value for \"{0}\"")]
    Null(&'static str),
    /// Stores cannot obey it yet; says which configurations there are not.
    #[error("zone configurations {0} are not available")]
    Unsupported(&'static str),
}

impl ZoneError {
    fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid(message.into())
    }
}
