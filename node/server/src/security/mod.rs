//! The options and certificates of a secure node.
//!
//! Invariants:
//! 1. A secure node accepts plain text only where a field of [`SecurityConfig`] allows it.
//! 2. The loaded certificates were valid for this node when they were loaded. Files that are not
//!    are reported, and change nothing.

mod config;
mod credentials;
#[cfg(test)]
pub(crate) mod fixture;
mod unnamed;

pub use config::{HttpRoutes, SecurityConfig};
pub(crate) use credentials::Credentials;
pub(crate) use unnamed::UnnamedConnection;
