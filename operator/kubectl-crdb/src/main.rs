//! `kubectl crdb`: inspects database clusters, opens SQL shells on them, adds and removes nodes,
//! and upgrades them.
//!
//! It reads custom resources and forwards ports with the caller's permissions, and runs no command
//! in any pod. It only creates a cluster, a backup or a restore, or changes a cluster's spec; the
//! operator does the work. Only [`recover`] runs pods of its own, on a stopped cluster's volumes.
//!
//! A command parses its flags ([`cli`]) and finds one cluster ([`cluster`]). Then it prints text
//! ([`status`], [`nodes`], [`why`]), opens a shell over a forwarded port ([`sql`]), or applies one
//! patch ([`edit`]) and watches the progress ([`decommission`], [`scale`], [`restart`],
//! [`maintenance`], [`upgrade`], [`resize`], [`power`]). Rendering is pure.
//!
//! Exit codes: 0 success, 1 failure, 2 usage error, 3 refused, 4 timed out.

mod backup;
mod balancer;
mod bundle;
mod cert;
mod change;
mod cli;
mod client;
mod cluster;
mod completion;
mod console;
mod contexts;
mod create;
mod credentials;
mod decommission;
mod doctor;
mod edit;
mod events;
mod failure;
mod flags;
mod infrastructure;
mod logs;
mod maintenance;
mod nodes;
mod output;
mod power;
mod preflight;
mod progress;
mod ranges;
mod recover;
#[cfg(test)]
mod reference;
mod regions;
mod resize;
mod restart;
mod scale;
mod site;
mod site_status;
mod sql;
mod staleness;
mod status;
mod style;
mod tunnel;
mod upgrade;
mod version;
mod watch;
mod what_if;
mod why;
mod zones;

use std::process::ExitCode;

use clap::Parser as _;
use crdb_api::v1alpha1::Power;

use crate::cli::{Cli, Command};
use crate::decommission::DecommissionArgs;
use crate::failure::Failure;
use crate::output::print;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::new(format!("cannot start the runtime: {error}")).report(),
    };
    let outcome = runtime.block_on(run(arguments));
    // A blocked read of the terminal must not hold up the exit.
    runtime.shutdown_background();
    outcome.unwrap_or_else(|failure| failure.report())
}

async fn run(arguments: Vec<String>) -> Result<ExitCode, Failure> {
    if completion::is_helper(&arguments) {
        return print(&completion::candidates(&arguments).await);
    }
    let cli = match Cli::try_parse_from(cli::without_separator(arguments)) {
        Ok(cli) => cli,
        Err(error) => {
            let help = !error.use_stderr();
            error.print().map_err(|error| Failure::new(error.to_string()))?;
            return Ok(if help { ExitCode::SUCCESS } else { ExitCode::from(failure::USAGE) });
        }
    };
    match &cli.command {
        Command::Create(args) => Box::pin(create::run(&cli.global, args)).await,
        Command::Doctor(args) => Box::pin(doctor::run(&cli.global, args)).await,
        Command::Status(args) => Box::pin(status::run(&cli.global, args)).await,
        Command::Nodes(args) => Box::pin(nodes::run(&cli.global, args)).await,
        Command::Ranges(args) => Box::pin(ranges::run(&cli.global, args)).await,
        Command::WhatIf(args) => Box::pin(what_if::run(&cli.global, args)).await,
        Command::Console(args) => Box::pin(console::run(&cli.global, args)).await,
        Command::Regions(listing) => Box::pin(regions::run(&cli.global, listing)).await,
        Command::Sites(printing) => Box::pin(site::list::run(&cli.global, printing)).await,
        Command::Site(command) => Box::pin(site::run(&cli.global, command)).await,
        Command::Zones(command) => Box::pin(zones::run(&cli.global, command)).await,
        Command::Events(args) => Box::pin(events::run(&cli.global, args)).await,
        Command::Decommission(args) => Box::pin(decommission::run(&cli.global, args)).await,
        Command::Replace(args) => {
            let args = DecommissionArgs { replace: true, ..args.clone() };
            Box::pin(decommission::run(&cli.global, &args)).await
        }
        Command::Recommission(args) => {
            Box::pin(decommission::recommission(&cli.global, args)).await
        }
        Command::FinalizeDecommission(args) => {
            Box::pin(decommission::finalize(&cli.global, args)).await
        }
        Command::Drain(args) => Box::pin(maintenance::run(&cli.global, args, true)).await,
        Command::Undrain(args) => Box::pin(maintenance::run(&cli.global, args, false)).await,
        Command::Restart(change_flags) => Box::pin(restart::run(&cli.global, change_flags)).await,
        Command::Upgrade(args) => Box::pin(upgrade::run(&cli.global, args)).await,
        Command::Resize(args) => Box::pin(resize::run(&cli.global, args)).await,
        Command::Stop(flags) => Box::pin(power::run(&cli.global, flags, Power::Stopped)).await,
        Command::Start(flags) => Box::pin(power::run(&cli.global, flags, Power::Running)).await,
        Command::Backup(args) => Box::pin(backup::backup(&cli.global, args)).await,
        Command::Backups(listing) => Box::pin(backup::list(&cli.global, listing)).await,
        Command::Restore(args) => Box::pin(backup::restore(&cli.global, args)).await,
        Command::Recover(args) => Box::pin(recover::run(&cli.global, args)).await,
        Command::Logs(args) => Box::pin(logs::run(&cli.global, args)).await,
        Command::DebugBundle(args) => Box::pin(bundle::run(&cli.global, args)).await,
        Command::Lb(command) => Box::pin(balancer::run(&cli.global, command)).await,
        Command::Cert(command) => Box::pin(cert::run(&cli.global, command)).await,
        Command::Scale(args) => Box::pin(scale::run(&cli.global, args)).await,
        Command::Why { node } => Box::pin(why::run(&cli.global, node.as_deref())).await,
        Command::Sql(args) => Box::pin(sql::run(&cli.global, args)).await,
        Command::Version(args) => print(&version::text(&cli.global, args).await?),
        Command::Completion { shell } => print(&completion::script(*shell)),
    }
}
