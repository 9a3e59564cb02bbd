//! `crdb debug keys`: lists the rows in a store's data files.

use std::io::{BufWriter, ErrorKind, Write as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use crdb_keys::pretty::Pretty;
use crdb_server::store_keys::{StoredVersion, visit_versions};

use super::failure::Failure;

/// Flags of `debug keys`.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Prints one line for each committed version of a row: key, timestamp, and size.
The store is only read, and its node may be running.

Examples:
  crdb debug keys node1 | grep '\"eu-central\"'   list the rows of one partition
  crdb debug keys node1 --values                also print the bytes of each row"
)]
pub(crate) struct KeysArgs {
    /// Data directory of a node: DIR or path=DIR
    store: PathBuf,
    /// Print each row's stored bytes instead of its size
    #[arg(long)]
    values: bool,
}

/// Runs `debug keys`.
pub(super) fn run(args: &KeysArgs) -> Result<ExitCode, Failure> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut written = Ok(());
    let spec = args.store.to_str().and_then(|text| text.strip_prefix("path="));
    let store = spec.filter(|_| !args.store.exists()).map_or(args.store.as_path(), Path::new);
    visit_versions(store, |StoredVersion { key, timestamp, value }| {
        let value = match value {
            None => "deleted".to_owned(),
            Some(value) if args.values => value.escape_ascii().to_string(),
            Some(value) => format!("{} bytes", value.len()),
        };
        written = writeln!(out, "{}\t{timestamp}\t{value}", Pretty(&key));
        if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
    .map_err(|error| {
        Failure::new(error.to_string())
            .hint("pass the --store directory of a node; if that node is running, try again")
    })?;
    match written.and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::new(format!("cannot write to stdout: {error}")))
        }
        _ => Ok(ExitCode::SUCCESS),
    }
}
