//! The protobuf form of a zone configuration, used in storage and in the admin API.

use crdb_allocator::{Conjunction, Constraint};
use crdb_proto::kv;
use prost::Message as _;

use crate::ZoneConfig;

/// The error for stored bytes that are not a valid zone configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(prost::DecodeError);

/// The field that the stored form has in addition to those of [`kv::ZoneConfig`].
#[derive(prost::Message)]
struct Ownership {
    #[prost(string, optional, tag = "15")]
    owner: Option<String>,
}

fn to_sets(sets: &[Conjunction]) -> kv::ConstraintSets {
    let one = |one: &Constraint| kv::Constraint {
        prohibited: one.prohibited,
        key: one.key.clone(),
        value: one.value.clone(),
    };
    let set = |set: &Conjunction| kv::ConstraintSet {
        replicas: set.replicas,
        constraints: set.constraints.iter().map(one).collect(),
    };
    kv::ConstraintSets { sets: sets.iter().map(set).collect() }
}

fn from_sets(sets: kv::ConstraintSets) -> Vec<Conjunction> {
    let one = |one: kv::Constraint| Constraint {
        prohibited: one.prohibited,
        key: one.key,
        value: one.value,
    };
    let set = |set: kv::ConstraintSet| Conjunction {
        replicas: set.replicas,
        constraints: set.constraints.into_iter().map(one).collect(),
    };
    sets.sets.into_iter().map(set).collect()
}

impl From<&ZoneConfig> for kv::ZoneConfig {
    fn from(config: &ZoneConfig) -> Self {
        Self {
            range_min_bytes: config.range_min_bytes,
            range_max_bytes: config.range_max_bytes,
            gc_ttl_seconds: config.gc_ttl_seconds,
            global_reads: config.global_reads,
            num_replicas: config.num_replicas,
            num_voters: config.num_voters,
            constraints: config.constraints.as_deref().map(to_sets),
            voter_constraints: config.voter_constraints.as_deref().map(to_sets),
            lease_preferences: config.lease_preferences.as_deref().map(to_sets),
        }
    }
}

impl From<kv::ZoneConfig> for ZoneConfig {
    fn from(record: kv::ZoneConfig) -> Self {
        Self {
            range_min_bytes: record.range_min_bytes,
            range_max_bytes: record.range_max_bytes,
            gc_ttl_seconds: record.gc_ttl_seconds,
            global_reads: record.global_reads,
            num_replicas: record.num_replicas,
            num_voters: record.num_voters,
            constraints: record.constraints.map(from_sets),
            voter_constraints: record.voter_constraints.map(from_sets),
            lease_preferences: record.lease_preferences.map(from_sets),
            owner: None,
        }
    }
}

impl ZoneConfig {
    /// Encodes the configuration for storage.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let ownership = Ownership { owner: self.owner.clone() };
        [kv::ZoneConfig::from(self).encode_to_vec(), ownership.encode_to_vec()].concat()
    }

    /// Decodes the stored form.
    ///
    /// # Errors
    /// If the bytes are corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let Ownership { owner } = Ownership::decode(bytes).map_err(DecodeError)?;
        Ok(Self { owner, ..kv::ZoneConfig::decode(bytes).map_err(DecodeError)?.into() })
    }
}
