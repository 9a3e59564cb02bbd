//! Certificates and TLS for nodes, their clients and the operator.
//!
//! ```text
//! Authority::issue ─▶ PEM files in a CertsDir ─▶ Server (a node's listeners)
//!                                            └─▶ Client (peers, commands, the operator)
//! ```
//!
//! The common name of a certificate is its role: [`NODE_NAME`] for a node, otherwise a SQL user.
//! Its issuer, and a [`Binding`] where the issuer is shared, tie it to one cluster.
//!
//! Invariants:
//! 1. No private key appears in an error or in `Debug` output.
//! 2. Sessions are never resumed, so every connection is verified against the current CAs.

mod authority;
mod binding;
mod certificate;
mod client;
mod error;
mod files;
mod handshake_error;
mod key_pair;
mod provider;
mod server;
#[cfg(test)]
mod tests;
mod verifier;

pub use authority::{Authority, Subject, Validity};
pub use binding::{Binding, Unnamed};
pub use certificate::{CertificateInfo, NODE_NAME, format_time, server_end_point};
pub use client::{Client, Protocol, Verification};
pub use error::Error;
pub use files::{CertsDir, FileRole, ListedFile, SKIP_PERMISSION_CHECK};
pub use files::{read_key_file, read_pem_file};
pub use handshake_error::HandshakeError;
pub use key_pair::KeyPair;
pub use server::{Accepted, Server};
pub use tokio_rustls::client::TlsStream as ClientStream;
pub use tokio_rustls::server::TlsStream as ServerStream;
pub use {rustls, tokio_rustls};
