//! The seed and the polling loop that all tests share, the check of released interfaces, and the
//! helpers that generate the manual's references. No shipped binary depends on this crate.

pub mod interface;
mod poll;
#[cfg(feature = "reference")]
pub mod reference;
mod seed;

pub use poll::{Poll, TimedOut, Timeout};
pub use seed::seed;
