//! The releases between which a test upgrades a node.

use std::path::PathBuf;

use anyhow::Result;

use crate::process::{Node, binary};

const ACTING_VARIABLE: &str = "CRDB_TEST_NEWEST_VERSION";

/// A release of `crdb`.
#[derive(Clone, Debug, Default)]
pub enum Release {
    /// The binary under test.
    #[default]
    Current,
    /// The binary under test, acting as the release with this newest cluster version. It must be
    /// built with `test-clock`.
    Acting(String),
    /// The real binary of another release.
    Binary(PathBuf),
}

impl Release {
    /// Makes `node` run this release from its next start.
    pub fn install(&self, node: &mut Node) -> Result<()> {
        node.remove_env(ACTING_VARIABLE);
        node.set_program(binary()?);
        match self {
            Release::Current => {}
            Release::Acting(version) => node.push_env(ACTING_VARIABLE, version.clone()),
            Release::Binary(program) => node.set_program(program.clone()),
        }
        Ok(())
    }
}
