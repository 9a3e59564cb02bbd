//! Decides how a cluster's certificates are issued, renewed and moved to another CA.
//!
//! In every mode the nodes mount a Secret that only the operator writes. Certificates of
//! cert-manager or of the user are checked and copied there. So a change of the CA, whatever its
//! cause, is the same rotation:
//!
//! ```text
//! TrustBoth  the new CA joins the bundle       until all nodes have loaded it, plus the overlap
//! Reissue    certificates of the new CA        until all nodes have loaded them, plus the overlap
//! DropOld    the old CA leaves the bundle      until all nodes have loaded that
//! ```
//!
//! An overlap starts only when the Secrets of the CrdbUsers are up to date too. The bundle
//! includes the intermediate CAs that issue, because nodes refuse the others under the same root.
//! The module `binding` keeps apart the clusters that share an issuer.
//!
//! This runs apart from [`crate::planner`], also for a cluster that is paused, halted or invalid.
//! The operator calls [`next_write`] and writes one Secret until nothing is left to write.
//!
//! Invariants:
//! 1. The Secret of the CA holds the whole state of a rotation, and the other Secrets follow from
//!    it. The operator may therefore stop after any write.
//! 2. A certificate is handed out only if every node has reported that it trusts its CA.
//! 3. A CA is dropped only if every node has reported a certificate of another one, or if it has
//!    expired.
//! 4. The exception to 2: nothing waits for the nodes once a certificate in use has expired or is
//!    lost and its CA cannot replace it. The nodes cannot report then.

mod binding;
mod policy;
mod progress;
mod sites;
mod source;
mod writes;

pub(crate) use self::binding::BindingState;
pub use self::policy::{DEFAULT_TRUST_DOMAIN, Policy, validity};
pub(crate) use self::progress::{overlap_end, pending_slots, pending_users};
pub use self::progress::{refreshes, requeue_after};
pub(crate) use self::sites::{loaded_bundles, own_bundle, pending_sites};
pub use self::source::{check_external, check_imported};
pub use self::writes::{NewCertificate, Write, next_write};
