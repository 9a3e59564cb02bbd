//! Messages and services that cross process borders.
//!
//! The `.proto` files are the documentation of each field; this crate holds the generated types
//! and the conversions to the types of `crdb-keys`. Fields are only added, never renumbered.

// The generated code refers to other packages by their path from the common root.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
mod crdb {
    pub mod kv {
        pub mod v1 {
            tonic::include_proto!("crdb.kv.v1");
        }
    }
    pub mod peer {
        pub mod v1 {
            tonic::include_proto!("crdb.peer.v1");
        }
    }
    pub mod admin {
        pub mod v1 {
            tonic::include_proto!("crdb.admin.v1");
        }
    }
}

/// The contract between node, CLI, plugin and operator.
#[doc(inline)]
pub use crdb::admin::v1 as admin;
/// Requests to and answers of the leaseholder of a range.
#[doc(inline)]
pub use crdb::kv::v1 as kv;
/// What nodes say to each other.
#[doc(inline)]
pub use crdb::peer::v1 as peer;

pub mod abort;
mod convert;
mod known;
mod shape;

pub use known::{CheckKnown, UnknownValue};
pub use shape::{Effect, Place};

/// What a trusted proxy sends to a node's SQL port to have its sessions ended between transactions.
///
/// It is a PROXY v2 header with the command LOCAL and one TLV of type 0xE0, from the range that the
/// protocol reserves for applications. The node answers by closing the connection.
pub const RETIRE_HEADER: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\x0e\xe0\0\x0bcrdb-retire";
