//! Changes of roles, privileges and owners, by SQL (`statement`) and by the admin API (`managed`).
//!
//! Invariants:
//! 1. A statement or call is one catalog version, which also holds its audit event.
//! 2. It is authorized at the version that it changes.
//! 3. It returns only when every live node knows that version. It waits for no transaction, because
//!    each statement is checked against the newest catalog, and for no lock (`catalog::merge`).
//! 4. Every owner and grantee is a role that exists.

mod edits;
mod grants;
mod managed;
mod owners;
mod renamed;
mod roles;
mod statement;

pub use edits::AccessNotice;
pub use managed::Login;
pub use roles::{RoleChange, VariableChange};
pub use statement::{resolve_grantee, resolve_role};
