//! The decisions for a CrdbUser: one SQL user, and the Secret from which applications connect.
//!
//! ```text
//! observe (I/O) -> plan -> record the grants, ApplyUser, write the Secret (I/O) -> status, events
//! ```
//!
//! Invariants:
//! 1. A SQL user is changed or dropped only under the namespace and name of the CrdbUser, which the
//!    database stores with it. Only `takeOver` replaces another marker.
//! 2. The Secret gets a password only after the database has accepted it, and a certificate only
//!    while this CrdbUser manages the SQL user, or once its namesake at the coordinator does.
//! 3. A role or privilege is recorded in the database by the transaction that grants it, so that a
//!    backup has both, and before that in the status, for old nodes. No other is revoked.
//! 4. A password is read only from a Secret that names the CrdbUser. A Secret is written only if it
//!    is new or was written for a CrdbUser of this name.
//! 5. No password or key appears in a status, an event or `Debug` output.

mod access;
mod credential;
mod follower;
mod observed;
mod plan;
mod problem;
pub mod secret;
mod status;
#[cfg(test)]
mod tests;
mod validate;

pub use self::access::Access;
pub use self::credential::{Credential, Login, Password};
pub use self::follower::{SecretUpdate, login_digest};
pub use self::observed::{ClusterAccess, Observed, SourceSecret, StoredSecret};
pub use self::plan::{AccessCall, Change, Plan, Update, has_finalizer, plan, wants_finalizer};
pub use self::problem::{Problem, Reason};
pub use self::status::{
    Applied, Outcome, events, record, requeue_after, secret_only, status, waiting,
};
