//! The main runtime of a node, on which statements and batches are evaluated.

use tokio::runtime::{Builder, Runtime};

use super::failure::Failure;

/// The stack of a worker. Only the touched pages take memory. The derived `Clone` and `Drop` of
/// expressions and plans recurse without growing it.
const STACK_BYTES: usize = 32 << 20;

pub(super) fn main_runtime() -> Result<Runtime, Failure> {
    Builder::new_multi_thread()
        .enable_all()
        .thread_stack_size(STACK_BYTES)
        .build()
        .map_err(|error| Failure::new(format!("cannot start the runtime: {error}")))
}
