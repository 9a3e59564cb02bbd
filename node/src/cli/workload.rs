//! `crdb workload`: the load generator.

use std::process::ExitCode;

use crdb_loadgen::{Command, Error};
use crdb_shell::process_environment;

use super::failure::Failure;
use super::output::print;

/// Runs `crdb workload`.
pub(crate) fn run(command: &Command) -> Result<ExitCode, Failure> {
    // Unlike the other clients, this one needs all cores to keep a cluster busy.
    let runtime = tokio::runtime::Runtime::new()
        .map_err(|error| Failure::new(format!("cannot start the runtime: {error}")))?;
    let mut results = String::new();
    let outcome = runtime.block_on(Box::pin(command.run(&process_environment, &mut results)));
    // A pending lookup of a host name must not hold up the exit.
    runtime.shutdown_background();
    let code = print(&results)?;
    outcome.map(|()| code).map_err(|error| match (&error, error.hint()) {
        (Error::InvalidFlags(text), _) => Failure::bad_flag(text),
        (_, Some(hint)) => Failure::new(error.to_string()).hint(hint),
        (_, None) => Failure::new(error.to_string()),
    })
}
