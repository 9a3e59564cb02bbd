//! The start-up of a node, from listening to serving SQL. [`sequence`] lists the steps.

mod announce;
mod assemble;
pub(super) mod blocked;
mod duplicate_node;
mod formation_driver;
pub(super) mod log_check;
mod loops;
pub(super) mod recovery;
mod sampler;
pub(super) mod sequence;
mod upgrade;
