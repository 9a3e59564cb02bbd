//! The identity of the client of an RPC connection.

use std::net::SocketAddr;
use std::sync::Arc;

use crdb_tls::NODE_NAME;
use crdb_tls::rustls::pki_types::CertificateDer;

use super::stream::NetStream;

/// The client of a connection, as its handshake has established.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) principal: Principal,
    pub(crate) address: SocketAddr,
    /// The client's verified certificate and its intermediate CAs; empty if it presented none.
    pub(crate) chain: Arc<[CertificateDer<'static>]>,
}

/// The role of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Principal {
    /// A client in plain text, which has all rights wherever plain text is accepted.
    Plaintext,
    /// A client on TLS without a certificate.
    Anonymous,
    /// A holder of a node certificate.
    Node,
    /// A holder of a SQL user's certificate.
    User(String),
}

impl Principal {
    pub(crate) fn of(stream: &NetStream) -> Self {
        match stream.tls().map(|session| session.client_name.as_deref()) {
            None => Self::Plaintext,
            Some(None) => Self::Anonymous,
            Some(Some(NODE_NAME)) => Self::Node,
            Some(Some(user)) => Self::User(user.to_owned()),
        }
    }

    /// Whether it may act as a node: replicate, read and write any key, and join.
    pub(crate) fn is_peer(&self) -> bool {
        matches!(self, Self::Plaintext | Self::Node)
    }

    /// The user that audit records name.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Plaintext => "root",
            Self::Anonymous => "",
            Self::Node => NODE_NAME,
            Self::User(user) => user,
        }
    }
}
