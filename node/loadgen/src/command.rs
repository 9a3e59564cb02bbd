//! The subcommands of `crdb workload`.

use clap::Subcommand;
use crdb_shell::Environment;

use crate::check::CheckArgs;
use crate::error::Error;
use crate::{bank, kv, tpcc};

/// The arguments of `crdb workload`.
#[derive(Clone, Debug, clap::Args)]
pub struct Command {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Create and load the tables of a workload, and its database if that does not exist
    #[command(subcommand)]
    Init(Init),
    /// Run a workload, and print its throughput and latencies
    #[command(subcommand)]
    Run(Run),
    /// Check that the data of a workload is consistent, during or after a run
    #[command(subcommand)]
    Check(Check),
}

#[derive(Clone, Debug, Subcommand)]
enum Init {
    /// Load the nine tables of a wholesale supplier, derived from TPC-C
    Tpcc(tpcc::InitFlags),
    /// Load a table of keys and random values
    Kv(kv::InitFlags),
    /// Load a table of accounts
    Bank(bank::InitFlags),
}

#[derive(Clone, Debug, Subcommand)]
enum Run {
    /// Run the five transactions of a wholesale supplier, derived from TPC-C
    Tpcc(tpcc::RunFlags),
    /// Read and write keys, each operation in one statement
    Kv(kv::RunFlags),
    /// Transfer money between random accounts
    Bank(bank::RunFlags),
}

#[derive(Clone, Debug, Subcommand)]
enum Check {
    /// Check the twelve consistency conditions of TPC-C
    Tpcc(CheckArgs),
    /// Check the checksum of every value
    Kv(CheckArgs),
    /// Check that no account is missing or overdrawn, and that the total is unchanged
    Bank(CheckArgs),
}

impl Command {
    /// The name of the command in messages.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self.action {
            Action::Init(_) => "workload init",
            Action::Run(_) => "workload run",
            Action::Check(_) => "workload check",
        }
    }

    /// Runs the command, and appends its results to `out`. A failed command may have results too.
    ///
    /// # Errors
    ///
    /// The flags are invalid, a login or statement fails, or a condition is violated.
    pub async fn run(&self, environment: Environment<'_>, out: &mut String) -> Result<(), Error> {
        match &self.action {
            Action::Init(Init::Tpcc(flags)) => tpcc::init(flags, environment, out).await,
            Action::Init(Init::Kv(flags)) => kv::init(flags, environment, out).await,
            Action::Init(Init::Bank(flags)) => bank::init(flags, environment, out).await,
            Action::Run(Run::Tpcc(flags)) => tpcc::run(flags, environment, out).await,
            Action::Run(Run::Kv(flags)) => kv::run(flags, environment, out).await,
            Action::Run(Run::Bank(flags)) => bank::run(flags, environment, out).await,
            Action::Check(Check::Tpcc(args)) => tpcc::check(args, environment, out).await,
            Action::Check(Check::Kv(args)) => kv::check(args, environment, out).await,
            Action::Check(Check::Bank(args)) => bank::check(args, environment, out).await,
        }
    }
}
