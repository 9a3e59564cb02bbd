//! The command line: parses the arguments and dispatches to a command.

mod admin_channel;
mod background;
mod cert;
mod client;
mod debug;
mod debug_consistency;
mod debug_keys;
mod debug_recover;
mod debug_redact;
mod debug_zip;
mod decommission;
mod decommission_progress;
mod demo;
mod disk_full;
mod drain;
mod failure;
mod file_modes;
mod finalize_upgrade;
mod generate;
mod init;
mod limits;
mod machine;
mod node;
mod node_name;
mod node_status;
mod output;
#[cfg(test)]
mod reference;
mod running;
mod runtime;
mod signals;
mod sql;
mod start;
mod start_security;
mod values;
mod version;
mod what_if;
mod workload;
mod zone;

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};

use self::failure::{EXIT_BAD_FLAGS, Failure};
use self::output::{print, print_error};

/// A distributed SQL database.
#[derive(Debug, Parser)]
#[command(name = "crdb", disable_version_flag = true, subcommand_required = true)]
#[command(arg_required_else_help = true, infer_subcommands = false)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a node of a multi-node cluster
    Start(Box<start::StartArgs>),
    /// Start a single-node cluster
    StartSingleNode(Box<start::NodeArgs>),
    /// Initialize a new cluster from nodes that have been started
    Init(init::InitArgs),
    /// Create and list the certificates of a secure cluster
    #[command(subcommand, after_help = cert::EXAMPLES)]
    Cert(cert::CertCommand),
    /// List, inspect, drain, decommission or recommission nodes
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Show and change zone configurations; ALTER ... CONFIGURE ZONE does the same in SQL
    #[command(subcommand)]
    Zone(zone::ZoneCommand),
    /// Troubleshoot ranges and stores
    #[command(subcommand)]
    Debug(debug::DebugCommand),
    /// Generate a load balancer configuration for a cluster
    #[command(subcommand)]
    Gen(generate::GenCommand),
    /// Open a SQL shell, or run statements
    Sql(Box<sql::SqlArgs>),
    /// Run a temporary cluster with a SQL shell; its data is deleted on exit
    Demo(Box<demo::DemoArgs>),
    /// Load, run and check benchmark workloads, against crdb or PostgreSQL
    Workload(Box<crdb_loadgen::Command>),
    /// Print the version
    Version(version::VersionArgs),
    /// List a node's internal limits, or draw random ones for a test
    #[command(hide = true)]
    Limits(limits::LimitsArgs),
    /// Print a completion script for a shell
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
}

/// Parses the arguments and runs the command.
pub(crate) fn main() -> ExitCode {
    background::leave_session();
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return report_usage_error(&error),
    };
    #[cfg(feature = "test-clock")]
    if let Err(failure) = version::act_as_older_release() {
        return failure.report("crdb");
    }
    // These write to stores, or save the keys in them. `start` does the same once it has forked.
    if matches!(cli.command, Command::Debug(_) | Command::Demo(_)) {
        file_modes::deny_others();
    }
    let (name, outcome) = match cli.command {
        Command::Start(args) => ("start", start::run_start(*args)),
        Command::StartSingleNode(args) => ("start-single-node", start::run_single(*args)),
        Command::Init(args) => ("init", init::run(&args)),
        Command::Cert(command) => (command.name(), cert::run(&command)),
        Command::Node(command) => (command.name(), node::run(&command)),
        Command::Zone(command) => (command.name(), zone::run(&command)),
        Command::Debug(command) => (command.name(), debug::run(&command)),
        Command::Gen(command) => (command.name(), generate::run(&command)),
        Command::Sql(args) => ("sql", sql::run(&args)),
        Command::Demo(args) => ("demo", demo::run(&args)),
        Command::Workload(command) => (command.name(), workload::run(&command)),
        Command::Version(args) => ("version", version::run(&args)),
        Command::Limits(args) => ("limits", limits::run(&args)),
        Command::Completion { shell } => ("completion", print_completion(shell)),
    };
    outcome.unwrap_or_else(|failure| failure.report(name))
}

/// Prints the requested help, or the usage error.
fn report_usage_error(error: &clap::Error) -> ExitCode {
    use clap::error::ErrorKind;
    let help = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    drop(error.print());
    if help {
        return ExitCode::SUCCESS;
    }
    let mut words = std::env::args().skip(1).take_while(|word| !word.starts_with('-'));
    let command = match words.next() {
        // These commands have subcommands.
        Some(group)
            if matches!(
                group.as_str(),
                "cert" | "node" | "zone" | "debug" | "gen" | "workload"
            ) =>
        {
            words.next().map_or_else(|| group.clone(), |word| format!("{group} {word}"))
        }
        Some(command) => command,
        None => "crdb".to_owned(),
    };
    print_error(&format!("Failed running \"{command}\"\n"));
    ExitCode::from(EXIT_BAD_FLAGS)
}

fn print_completion(shell: clap_complete::Shell) -> Result<ExitCode, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "crdb", &mut script);
    print(&String::from_utf8_lossy(&script))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
