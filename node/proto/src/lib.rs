//! The protobuf messages and gRPC services that processes exchange.
//!
//! The `.proto` files document each field. This crate holds the generated types and their
//! conversions to the types of `crdb-keys`. Fields are only added, never renumbered.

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

/// The admin API, used by the CLI, the kubectl plugin and the operator.
#[doc(inline)]
pub use crdb::admin::v1 as admin;
/// The key-value requests to a range's leaseholder, and their responses.
#[doc(inline)]
pub use crdb::kv::v1 as kv;
/// The internal protocol between nodes.
#[doc(inline)]
pub use crdb::peer::v1 as peer;

pub mod abort;
mod convert;
pub mod faults;
mod known;
pub mod latency;
mod shape;
pub mod what_if;

pub use known::{CheckKnown, UnknownValue};
pub use shape::{Effect, RoutingKeys};

/// The header that a trusted proxy sends to a node's SQL port to have its sessions closed between
/// transactions.
///
/// It is a PROXY v2 header with the command LOCAL and one TLV of type 0xE0, from the range that the
/// protocol reserves for applications. The node responds by closing the connection.
pub const RETIRE_HEADER: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\x0e\xe0\0\x0bcrdb-retire";
