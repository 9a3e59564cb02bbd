//! The store-local keys, which are never replicated.

use super::{LOCAL_PREFIX, join, prefix_span};
use crate::{Key, RangeId, Span};

const STORE_LOCAL: u8 = 0x01;
const RANGE_ID_LOCAL: u8 = 0x02;

/// The kinds of per-range state that a store keeps under the range id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RangeLocal {
    /// The raft log entry at an index.
    RaftLog(u64),
    /// Term, vote and commit index.
    HardState,
    /// Index and term up to which the log was truncated.
    TruncatedState,
    /// Applied index, lease, last applied lease index, configuration.
    AppliedState,
    /// The range's descriptor.
    Descriptor,
    /// The id of this store's replica of the range.
    Replica,
    /// The tombstone of a removed replica: the smallest replica id that may be created here again.
    Tombstone,
    /// The marker that a snapshot is being applied over the replica's state.
    Applying,
    /// The oldest catalog versions that may use the range's tables; since `Version::V0_2`.
    CatalogFence,
}

impl RangeLocal {
    const RAFT_LOG: u8 = 0x01;

    fn tag(self) -> u8 {
        match self {
            Self::RaftLog(_) => Self::RAFT_LOG,
            Self::HardState => 0x02,
            Self::TruncatedState => 0x03,
            Self::AppliedState => 0x04,
            Self::Descriptor => 0x05,
            Self::Replica => 0x06,
            Self::Tombstone => 0x07,
            Self::Applying => 0x08,
            Self::CatalogFence => 0x09,
        }
    }

    fn from_parts(tag: u8, suffix: &[u8]) -> Option<Self> {
        if tag == Self::RAFT_LOG {
            return Some(Self::RaftLog(u64::from_be_bytes(suffix.try_into().ok()?)));
        }
        let all = [
            Self::HardState,
            Self::TruncatedState,
            Self::AppliedState,
            Self::Descriptor,
            Self::Replica,
            Self::Tombstone,
            Self::Applying,
            Self::CatalogFence,
        ];
        all.into_iter().find(|kind| kind.tag() == tag && suffix.is_empty())
    }
}

/// The key of one kind of a store's state for `range`.
#[must_use]
pub fn range_local_key(range: RangeId, what: RangeLocal) -> Key {
    let mut key = Vec::with_capacity(19);
    key.extend_from_slice(&[LOCAL_PREFIX, RANGE_ID_LOCAL]);
    key.extend_from_slice(&range.get().to_be_bytes());
    key.push(what.tag());
    if let RangeLocal::RaftLog(index) = what {
        key.extend_from_slice(&index.to_be_bytes());
    }
    key.into()
}

/// The raft log of `range` from index `from` up to, not including, `to`.
#[must_use]
pub fn raft_log_span(range: RangeId, from: u64, to: u64) -> Span {
    Span::new(
        range_local_key(range, RangeLocal::RaftLog(from)),
        range_local_key(range, RangeLocal::RaftLog(to)),
    )
}

/// All of a store's range-local keys for `range`.
#[must_use]
pub fn range_local_span(range: RangeId) -> Span {
    prefix_span(&join(&[&[LOCAL_PREFIX, RANGE_ID_LOCAL], &range.get().to_be_bytes()]))
}

/// All of a store's range-local keys.
#[must_use]
pub fn all_range_local_span() -> Span {
    prefix_span(&[LOCAL_PREFIX, RANGE_ID_LOCAL])
}

/// Parses a key built by [`range_local_key`].
#[must_use]
pub fn parse_range_local_key(key: &[u8]) -> Option<(RangeId, RangeLocal)> {
    let rest = key.strip_prefix(&[LOCAL_PREFIX, RANGE_ID_LOCAL])?;
    let (range, rest) = rest.split_first_chunk::<8>()?;
    let (&tag, suffix) = rest.split_first()?;
    Some((RangeId(u64::from_be_bytes(*range)), RangeLocal::from_parts(tag, suffix)?))
}

/// The key of the store's identity: cluster id, node id and UUID.
#[must_use]
pub fn store_ident_key() -> Key {
    join(&[&[LOCAL_PREFIX, STORE_LOCAL], b"ident"])
}

/// The key of the wall stamp, from which a restarted store derives an upper bound on the leader
/// support that it granted earlier.
#[must_use]
pub fn store_wall_stamp_key() -> Key {
    join(&[&[LOCAL_PREFIX, STORE_LOCAL], b"wall"])
}

/// The key of any other store-local value.
#[must_use]
pub fn store_local_key(name: &str) -> Key {
    join(&[&[LOCAL_PREFIX, STORE_LOCAL], name.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_local_keys_parse_back() {
        let range = RangeId(0x1_0203);
        for what in [
            RangeLocal::RaftLog(7),
            RangeLocal::HardState,
            RangeLocal::TruncatedState,
            RangeLocal::AppliedState,
            RangeLocal::Descriptor,
            RangeLocal::Replica,
            RangeLocal::Tombstone,
            RangeLocal::Applying,
            RangeLocal::CatalogFence,
        ] {
            let key = range_local_key(range, what);
            assert_eq!(parse_range_local_key(&key), Some((range, what)));
            assert!(range_local_span(range).contains_key(&key));
            assert!(!range_local_span(RangeId(0x1_0202)).contains_key(&key));
            assert_eq!(parse_range_local_key(&key[..key.len() - 1]), None);
        }
        assert_eq!(parse_range_local_key(&store_ident_key()), None);
        let log = raft_log_span(range, 5, u64::MAX);
        assert!(!log.contains_key(&range_local_key(range, RangeLocal::HardState)));
    }
}
