//! The protection of a cluster's data, as its volume claims record it.

use super::tls::NodeSecurity;

/// The use of TLS by a node, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecurityLevel {
    /// The node has no certificates.
    Disabled,
    /// The node has certificates, and also accepts clients without authentication.
    Optional,
    /// Every client must use TLS and authenticate.
    Required,
}

impl SecurityLevel {
    /// Returns the value of the annotation.
    pub fn as_str(self) -> &'static str {
        match self {
            SecurityLevel::Disabled => "Disabled",
            SecurityLevel::Optional => "Optional",
            SecurityLevel::Required => "Required",
        }
    }

    /// Parses the annotation. An unknown value counts as the strongest, so a typo opens nothing.
    pub fn parse(text: &str) -> SecurityLevel {
        let mut weaker = [SecurityLevel::Disabled, SecurityLevel::Optional].into_iter();
        weaker.find(|level| level.as_str() == text).unwrap_or(SecurityLevel::Required)
    }
}

impl NodeSecurity {
    /// Returns the level that these flags give.
    pub(crate) fn level(self) -> SecurityLevel {
        match (self.has_certificates(), self.authenticates_clients) {
            (false, _) => SecurityLevel::Disabled,
            (true, false) => SecurityLevel::Optional,
            (true, true) => SecurityLevel::Required,
        }
    }
}
