//! The Kubernetes operator, which runs database clusters as CrdbCluster objects declare them.
//!
//! This crate does the I/O; the decisions are in `crdb-operator-core`. It has three subcommands:
//! - `run` is the operator. Every process serves health and metrics, and only the leader
//!   reconciles.
//! - `smoke-test` checks an installation by creating a cluster. The Helm test runs it.
//! - `proxy` is the main process of the pods that run Envoy or HAProxy.

mod admin;
mod args;
mod backup;
mod cluster;
mod fault;
mod http;
mod leader;
mod proxy;
mod run;
mod smoke_test;
mod telemetry;
mod user;

use std::process::ExitCode;

use args::{Args, Command};
use clap::Parser as _;

fn main() -> ExitCode {
    let args = Args::parse();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&anyhow::Error::from(error)),
    };
    let result = telemetry::start_logs(&args.log, args.log_json).and_then(|()| {
        runtime.block_on(async {
            match args.command {
                Command::Run(options) => run::run(*options, &args.limits).await,
                Command::Proxy(options) => proxy::run(options, &args.limits).await,
                Command::SmokeTest(options) => smoke_test::run(options, &args.limits).await,
            }
        })
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn fail(error: &anyhow::Error) -> ExitCode {
    tracing::error!("{error:#}");
    ExitCode::FAILURE
}
