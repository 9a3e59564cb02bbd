//! The binding of certificates to one cluster, for clusters that share a CA.
//!
//! A certificate names its cluster by a URI among its subject alternative names. Lines outside the
//! PEM blocks of `ca.crt` list the accepted names, so they change atomically with the CAs, and
//! other TLS libraries and older nodes skip them:
//!
//! ```text
//! crdb-cluster: crdb://example.com/shop
//! crdb-unnamed: users
//! ```

use std::collections::BTreeSet;
use std::fmt;

use crate::certificate::{CLUSTER_SCHEME, CertificateInfo, tidy};
use crate::error::Error;

const CLUSTER_KEY: &str = "crdb-cluster:";
const UNNAMED_KEY: &str = "crdb-unnamed:";

/// The accepted certificates among those without a cluster name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unnamed {
    /// All of them.
    #[default]
    All,
    /// Those of SQL users other than root.
    Users,
    /// None of them.
    Refused,
}

/// The cluster names that a CA bundle accepts. The default accepts every certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Binding {
    /// The accepted names. If there is none, no name is checked.
    pub clusters: BTreeSet<String>,
    /// The accepted certificates without a name.
    pub unnamed: Unnamed,
}

/// Whether a line is meant to name a cluster. One that is misspelt, quoted or joined to the line
/// before must not leave the cluster open.
fn resembles_binding(line: &str) -> bool {
    let key = line.split_once(CLUSTER_SCHEME).map(|(key, _)| key.to_ascii_lowercase());
    key.is_some_and(|it| {
        !it.starts_with('#')
            && (it.is_empty() || it.starts_with("crdb") || it.contains(CLUSTER_KEY))
    })
}

impl Binding {
    /// Reads the binding from the text of a CA bundle.
    pub fn parse(bundle: &str) -> Result<Self, Error> {
        let (mut clusters, mut unnamed) = (BTreeSet::new(), None);
        for line in tidy(bundle).lines() {
            let invalid = |remedy: &str| Error::Invalid(format!("bad line {line:?}; {remedy}"));
            if let Some(value) = line.strip_prefix(UNNAMED_KEY) {
                unnamed = Some(match (value.trim(), unnamed) {
                    ("all", None | Some(Unnamed::All)) => Unnamed::All,
                    ("users", None | Some(Unnamed::Users)) => Unnamed::Users,
                    _ => return Err(invalid("write either all or users")),
                });
            } else if line.starts_with(CLUSTER_KEY) || resembles_binding(line) {
                let name = line.strip_prefix(CLUSTER_KEY).map(str::trim).filter(|it| is_name(it));
                let name = name.ok_or_else(|| invalid("write crdb-cluster: crdb://DOMAIN/NAME"))?;
                clusters.insert(name.to_owned());
            }
        }
        match (clusters.is_empty(), unnamed) {
            (true, None) => Ok(Self::default()),
            (true, Some(_)) => {
                Err(Error::Invalid("the line crdb-unnamed needs a line crdb-cluster".to_owned()))
            }
            (false, _) => Ok(Self { clusters, unnamed: unnamed.unwrap_or(Unnamed::Refused) }),
        }
    }

    /// Checks the names of a certificate. The error completes a sentence about the certificate.
    pub fn check(&self, certificate: &CertificateInfo) -> Result<(), String> {
        let names = &certificate.clusters;
        let accepts_unnamed = match self.unnamed {
            Unnamed::All => true,
            Unnamed::Users => certificate.is_ordinary_user(),
            Unnamed::Refused => false,
        };
        if self.clusters.is_empty()
            || names.iter().any(|name| self.clusters.contains(name))
            || (names.is_empty() && accepts_unnamed)
        {
            return Ok(());
        }
        let wanted = Vec::from_iter(self.clusters.iter().map(String::as_str)).join(" or ");
        Err(match names.first() {
            Some(name) => format!("belongs to the cluster {name:?}, not to {wanted}"),
            None => format!("names no cluster; issue it again with the URI name {wanted}"),
        })
    }
}

/// Writes the lines that precede the CAs in a bundle.
impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for name in &self.clusters {
            writeln!(f, "{CLUSTER_KEY} {name}")?;
        }
        match self.unnamed {
            Unnamed::All if !self.clusters.is_empty() => writeln!(f, "{UNNAMED_KEY} all"),
            Unnamed::Users if !self.clusters.is_empty() => writeln!(f, "{UNNAMED_KEY} users"),
            _ => Ok(()),
        }
    }
}

/// Whether `name` is a cluster name: the scheme, and then characters that need no escape in a URI.
pub(crate) fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~/".contains(c);
    let rest = name.strip_prefix(CLUSTER_SCHEME);
    rest.is_some_and(|rest| !rest.is_empty() && rest.chars().all(is_allowed))
}
