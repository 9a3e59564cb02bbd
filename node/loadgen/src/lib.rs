//! The load generator of `crdb workload`: TPC-C, key-value and bank workloads.
//!
//! It is a plain PostgreSQL client, and sends the same statements to crdb and to PostgreSQL.
//!
//! ```text
//! flags, URLs -> sessions                               (cluster, session)
//! init        -> tables -> batches of COPY, in parallel (load)
//! run         -> workers -> operations, with retries    (run, rate)
//!                latencies -> progress lines, summary   (stats, report)
//! check       -> conditions -> verdicts                 (check)
//! ```
//!
//! The modules `tpcc`, `kv` and `bank` supply the tables, operations and conditions.
//!
//! Invariants:
//! 1. Rows and the inputs of each worker are pure functions of the seed. Conflicts and the number
//!    of loading sessions do not change them.
//! 2. An operation is retried only if it certainly did not commit.
//! 3. No table is dropped without `--drop`, and no database ever.
//! 4. Memory does not grow with the size of the data or the duration of a run.
//! 5. Results are returned for standard output. Progress goes to standard error.

mod bank;
mod check;
mod cluster;
mod command;
mod error;
mod kv;
mod load;
mod random;
mod rate;
mod report;
mod run;
mod session;
mod stats;
mod tpcc;
mod value;

pub use command::Command;
pub use error::Error;
