//! `cargo xtask test`: builds all test binaries once, then runs the tiers.
//!
//! Invariants:
//! 1. No tier is skipped silently. One that cannot be set up, crashes or times out counts as one
//!    failed test, and the other tiers still run.
//! 2. The last line of output is `N passed, N failed`, and the exit status agrees with it.
//! 3. The summary names every test that failed or hung, because logs are often truncated.
//! 4. Every random choice derives from one seed, which by default derives from the commit.
//! 5. Every ignored test belongs to a [`suite`].

mod build;
mod kubernetes;
mod libtest;
mod pressure;
mod results;
mod run;
mod runner;
mod suite;
mod tiers;

pub(crate) use kubernetes::CLUSTER;
pub(crate) use run::{Options, run};
pub(crate) use suite::SUITES;
pub(crate) use tiers::Tier;
