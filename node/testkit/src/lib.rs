//! The seed and the polling loop that all tests share. No shipped binary depends on this crate.

mod poll;
mod seed;

pub use poll::{Poll, TimedOut, Timeout};
pub use seed::seed;
