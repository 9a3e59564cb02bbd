//! The identity check of peer connections: cluster, sender, recipient and versions.

use crdb_keys::NodeId;
use crdb_proto::peer::{Hello, SupportedVersions};
use crdb_settings::{Version, VersionError};
use tonic::Status;

use super::Identity;

/// The error for a peer whose hello is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HelloRefusal {
    /// The stream did not open with a hello.
    #[error("the stream does not open with a hello")]
    Missing,
    /// This node belongs to no cluster yet.
    #[error("this node is not initialized")]
    Uninitialized,
    /// The caller belongs to another cluster.
    #[error("this node belongs to cluster {own}, the caller to {theirs}")]
    OtherCluster {
        /// This node's cluster id.
        own: String,
        /// The caller's cluster id.
        theirs: String,
    },
    /// The stream was meant for another node.
    #[error(
        "this is {own}, the stream is meant for {meant}: check the advertised address of {meant}, and that no balancer listens there"
    )]
    WrongRecipient {
        /// This node's id.
        own: NodeId,
        /// The id of the intended recipient.
        meant: NodeId,
    },
    /// The stream was meant for another store with this node's id.
    #[error("the store of {own} is {uuid}, the stream is meant for store {meant}")]
    OtherStore {
        /// This node's id.
        own: NodeId,
        /// The UUID of this node's store.
        uuid: String,
        /// The UUID of the intended store.
        meant: String,
    },
    /// The caller claims this node's id, or id 0.
    #[error("the caller claims the invalid node id n{0}")]
    InvalidCaller(u32),
    /// The caller's node id belongs to another store.
    #[error("{from} belongs to store {known}, but the caller has store {theirs}")]
    CallerStoreMismatch {
        /// The node id that the caller claims.
        from: NodeId,
        /// The UUID of the store that owns this id.
        known: String,
        /// The UUID of the caller's store.
        theirs: String,
    },
    /// The caller's binary is too old for the cluster version.
    #[error("{from} is refused: {error}")]
    TooOld {
        /// The caller's node id.
        from: NodeId,
        /// The version mismatch.
        error: VersionError,
    },
    /// This node's binary is too old for the cluster version.
    #[error("this node's binary does not support the cluster version: {0}")]
    OwnTooOld(VersionError),
}

impl From<HelloRefusal> for Status {
    fn from(refusal: HelloRefusal) -> Self {
        let text = refusal.to_string();
        match refusal {
            HelloRefusal::Missing | HelloRefusal::InvalidCaller(_) => {
                Status::invalid_argument(text)
            }
            HelloRefusal::Uninitialized => Status::unavailable(text),
            HelloRefusal::OtherCluster { .. }
            | HelloRefusal::WrongRecipient { .. }
            | HelloRefusal::OtherStore { .. }
            | HelloRefusal::CallerStoreMismatch { .. }
            | HelloRefusal::TooOld { .. }
            | HelloRefusal::OwnTooOld(_) => Status::failed_precondition(text),
        }
    }
}

/// The hello that opens a stream from `own` to `to`.
#[must_use]
pub fn hello(own: &Identity, to: NodeId, to_store_uuid: &str) -> Hello {
    Hello {
        cluster_id: own.cluster_id.clone(),
        from_node: own.node_id.get(),
        to_node: to.get(),
        from_store_uuid: own.store_uuid.clone(),
        to_store_uuid: to_store_uuid.to_owned(),
        epoch: 0,
        from_incarnation: own.incarnation,
        active_version: own.version.get().bits(),
        newest_version: Version::newest().bits(),
        oldest_version: Version::OLDEST.bits(),
    }
}

/// Returns the versions for the answer to a stream's hello, if its sender negotiates.
pub(super) fn versions_for(hello: Option<&Hello>) -> Option<SupportedVersions> {
    let own =
        SupportedVersions { oldest: Version::OLDEST.bits(), newest: Version::newest().bits() };
    hello.filter(|hello| hello.oldest_version != 0).map(|_| own)
}

/// Returns the newest version that both ends of a stream support. Fails if the called node cannot
/// run at `active`. One that names no versions has only checked that it supports `active`.
pub(super) fn negotiate(
    active: Version,
    theirs: Option<SupportedVersions>,
) -> Result<Version, VersionError> {
    let Some(SupportedVersions { oldest, newest }) = theirs else { return Ok(active) };
    let (oldest, newest) = (Version::from_wire(oldest), Version::from_wire(newest));
    let common = newest.min(Version::newest());
    // `active` may lag behind the cluster's version, so it need not reach `oldest`.
    active.check(Version::FIRST, newest)?;
    common.check(oldest, newest).map(|()| common)
}

/// Validates a hello and returns the caller's node id. `known_store` looks up the store UUID of a
/// node.
pub fn check(
    hello: Option<&Hello>,
    own: Option<&Identity>,
    known_store: impl FnOnce(NodeId) -> Option<String>,
) -> Result<NodeId, HelloRefusal> {
    let hello = hello.ok_or(HelloRefusal::Missing)?;
    let own = own.ok_or(HelloRefusal::Uninitialized)?;
    if hello.cluster_id != own.cluster_id {
        let theirs = hello.cluster_id.clone();
        return Err(HelloRefusal::OtherCluster { own: own.cluster_id.clone(), theirs });
    }
    let (from, meant) = (NodeId(hello.from_node), NodeId(hello.to_node));
    if meant != own.node_id {
        return Err(HelloRefusal::WrongRecipient { own: own.node_id, meant });
    }
    if !hello.to_store_uuid.is_empty() && hello.to_store_uuid != own.store_uuid {
        return Err(HelloRefusal::OtherStore {
            own: own.node_id,
            uuid: own.store_uuid.clone(),
            meant: hello.to_store_uuid.clone(),
        });
    }
    if from.get() == 0 || from == own.node_id {
        return Err(HelloRefusal::InvalidCaller(from.get()));
    }
    if let Some(known) = known_store(from)
        && !known.is_empty()
        && known != hello.from_store_uuid
    {
        let theirs = hello.from_store_uuid.clone();
        return Err(HelloRefusal::CallerStoreMismatch { from, known, theirs });
    }
    let theirs = Version::from_wire(hello.newest_version);
    let fits = own.version.get().check(Version::FIRST, theirs);
    fits.map_err(|error| HelloRefusal::TooOld { from, error })?;
    let active = Version::from_wire(hello.active_version);
    active.check(Version::FIRST, Version::newest()).map_err(HelloRefusal::OwnTooOld)?;
    Ok(from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_has_the_newest_version_of_both_ends() {
        let (active, later) = (Version::CLEANUP, Version::new(99, 0, 0));
        let with = |oldest: Version, newest: Version| {
            negotiate(
                active,
                Some(SupportedVersions { oldest: oldest.bits(), newest: newest.bits() }),
            )
        };
        assert_eq!(negotiate(active, None), Ok(active));
        assert_eq!(with(Version::OLDEST, Version::INDEXES), Ok(Version::INDEXES));
        assert_eq!(with(Version::INDEXES, later), Ok(Version::NEWEST));
        with(Version::OLDEST, Version::PLACEMENT).unwrap_err();
        with(later, later).unwrap_err();
        assert_eq!(versions_for(Some(&Hello::default())), None);
    }
}
