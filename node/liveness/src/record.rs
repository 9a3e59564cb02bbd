//! The liveness record and its encoding.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{NodeId, Timestamp};
use prost::Message;

/// The membership state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Membership {
    /// A full member.
    #[default]
    Active,
    /// Its replicas are being moved away; it may become active again.
    Decommissioning,
    /// It has been removed and holds no replicas.
    Decommissioned,
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Decommissioning => "decommissioning",
            Self::Decommissioned => "decommissioned",
        })
    }
}

/// The replicated record that a node renews with each heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LivenessRecord {
    /// The node.
    pub node: NodeId,
    /// Incremented by each new process of the node.
    pub epoch: u64,
    /// The time until which the node counts as live; each heartbeat extends it.
    pub expiration: Timestamp,
    /// Whether the node is transferring its leases away and refusing new clients.
    pub draining: bool,
    /// The oldest catalog version that a statement of the node still uses.
    pub min_catalog_version_in_use: u64,
    /// The node's membership state.
    pub membership: Membership,
    /// The cluster-wide generation of the node's last membership change; 0 if there was none.
    pub membership_generation: u64,
    /// The time of the last membership change, in nanoseconds since the Unix epoch; 0 if there was
    /// none.
    pub membership_since_nanos: u64,
    /// The UUID of the store that owns this node id.
    pub store_uuid: String,
    /// The random number that identifies the process that renews the record.
    pub incarnation: u64,
    /// Incremented by each write of the record.
    pub revision: u64,
    /// Whether a recovery from a loss of quorum decommissioned the node. It may still have
    /// replicas, so it must not be contacted at all.
    pub fenced: bool,
    /// The time after `expiration` for which the node may go on serving, if its region is cut off.
    pub isolation: Duration,
}

/// The error for a stored record that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The record has a format that this binary does not know.
    #[error(
        "liveness record has format {0}, this version reads formats up to {FORMAT}; run this node \
         with the same binary as the other nodes"
    )]
    Format(u8),
    /// The bytes are not a valid record.
    #[error("liveness record is damaged: {0}")]
    Damaged(String),
}

/// First byte of an encoded record.
const FORMAT: u8 = 2;
/// The format of version 0.1, which has only fields 1 to 7. It must stay readable, because the
/// record of a node that never returns is not rewritten.
const FIRST_FORMAT: u8 = 1;

#[derive(Clone, PartialEq, Message)]
struct Wire {
    #[prost(uint32, tag = "1")]
    node: u32,
    #[prost(uint64, tag = "2")]
    epoch: u64,
    #[prost(uint64, tag = "3")]
    expiration_wall_nanos: u64,
    #[prost(uint32, tag = "4")]
    expiration_logical: u32,
    #[prost(bool, tag = "5")]
    draining: bool,
    #[prost(uint64, tag = "6")]
    min_catalog_version_in_use: u64,
    #[prost(uint32, tag = "7")]
    membership: u32,
    #[prost(uint64, tag = "8")]
    membership_generation: u64,
    #[prost(uint64, tag = "9")]
    membership_since_nanos: u64,
    #[prost(string, tag = "10")]
    store_uuid: String,
    #[prost(fixed64, tag = "11")]
    incarnation: u64,
    #[prost(uint64, tag = "12")]
    revision: u64,
    /// Written from `Version::BACKUPS` on.
    #[prost(bool, tag = "13")]
    fenced: bool,
    /// Written from `Version::V0_2` on.
    #[prost(uint64, tag = "14")]
    isolation_nanos: u64,
}

impl LivenessRecord {
    /// Returns the time until which the node may run statements without renewing the record.
    #[must_use]
    pub fn serves_until(&self) -> Timestamp {
        self.expiration.add_nanos(crdb_keys::nanos(self.isolation))
    }

    /// Encodes the record for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let wire = Wire {
            node: self.node.get(),
            epoch: self.epoch,
            expiration_wall_nanos: self.expiration.wall_nanos,
            expiration_logical: self.expiration.logical,
            draining: self.draining,
            min_catalog_version_in_use: self.min_catalog_version_in_use,
            membership: match self.membership {
                Membership::Active => 0,
                Membership::Decommissioning => 1,
                Membership::Decommissioned => 2,
            },
            membership_generation: self.membership_generation,
            membership_since_nanos: self.membership_since_nanos,
            store_uuid: self.store_uuid.clone(),
            incarnation: self.incarnation,
            revision: self.revision,
            fenced: self.fenced,
            isolation_nanos: crdb_keys::nanos(self.isolation),
        };
        let mut bytes = Vec::with_capacity(1 + wire.encoded_len());
        bytes.push(FORMAT);
        bytes.extend(wire.encode_to_vec());
        bytes.into()
    }

    /// Decodes a stored record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (&format, rest) =
            bytes.split_first().ok_or_else(|| DecodeError::Damaged("it is empty".into()))?;
        if !(FIRST_FORMAT..=FORMAT).contains(&format) {
            return Err(DecodeError::Format(format));
        }
        let wire = Wire::decode(rest).map_err(|error| DecodeError::Damaged(error.to_string()))?;
        let membership = match wire.membership {
            0 => Membership::Active,
            1 => Membership::Decommissioning,
            2 => Membership::Decommissioned,
            other => return Err(DecodeError::Damaged(format!("unknown membership {other}"))),
        };
        Ok(Self {
            node: NodeId(wire.node),
            epoch: wire.epoch,
            expiration: Timestamp::new(wire.expiration_wall_nanos, wire.expiration_logical),
            draining: wire.draining,
            min_catalog_version_in_use: wire.min_catalog_version_in_use,
            membership,
            membership_generation: wire.membership_generation,
            membership_since_nanos: wire.membership_since_nanos,
            store_uuid: wire.store_uuid,
            incarnation: wire.incarnation,
            revision: wire.revision,
            fenced: wire.fenced,
            isolation: Duration::from_nanos(wire.isolation_nanos),
        })
    }
}

impl fmt::Display for LivenessRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} epoch {} until {} {} catalog {}{}",
            self.node,
            self.epoch,
            self.expiration,
            self.membership,
            self.min_catalog_version_in_use,
            if self.draining { " draining" } else { "" }
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_read_back_as_written() {
        for membership in
            [Membership::Active, Membership::Decommissioning, Membership::Decommissioned]
        {
            let record = LivenessRecord {
                node: NodeId(3),
                epoch: 7,
                expiration: Timestamp::new(12, 5),
                draining: true,
                min_catalog_version_in_use: 99,
                membership,
                membership_generation: 3,
                membership_since_nanos: 11,
                store_uuid: "5c0e".to_owned(),
                incarnation: u64::MAX,
                revision: 12,
                fenced: true,
                isolation: Duration::from_secs(600),
            };
            assert_eq!(LivenessRecord::decode(&record.encode()), Ok(record));
        }
    }

    #[test]
    fn a_record_of_version_0_1_is_read() {
        let stored = [1, 0x08, 3, 0x10, 7, 0x18, 12, 0x20, 5, 0x28, 1, 0x30, 99, 0x38, 1];
        let expected = LivenessRecord {
            node: NodeId(3),
            epoch: 7,
            expiration: Timestamp::new(12, 5),
            draining: true,
            min_catalog_version_in_use: 99,
            membership: Membership::Decommissioning,
            ..LivenessRecord::default()
        };
        assert_eq!(LivenessRecord::decode(&stored), Ok(expected));
    }

    #[test]
    fn unknown_formats_and_damaged_bytes_are_refused() {
        assert_eq!(LivenessRecord::decode(&[3, 0]), Err(DecodeError::Format(3)));
        assert!(matches!(LivenessRecord::decode(&[]), Err(DecodeError::Damaged(_))));
        assert!(matches!(LivenessRecord::decode(&[2, 0xff]), Err(DecodeError::Damaged(_))));
        // Membership 3 does not exist.
        assert!(matches!(LivenessRecord::decode(&[2, 0x38, 3]), Err(DecodeError::Damaged(_))));
    }
}
