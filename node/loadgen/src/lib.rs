//! The load generator of `crdb workload`.
