//! The transaction workload of the simulator, and its checker.

pub(crate) mod check;
pub(crate) mod drive;
pub(crate) mod foreign_key;
pub(crate) mod log;
pub(crate) mod steps;
pub(crate) mod work;
