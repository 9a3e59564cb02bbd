//! Freezes the stores of a cluster of `CRDB_BIN`; `cargo xtask freeze store` calls it.
#![expect(clippy::print_stdout, reason = "it names the file that it wrote")]

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use crdb_workload::frozen_store::freeze;

/// Writes stores/VERSION.tar.xz with the stores of three new nodes and their expected answers.
#[derive(Debug, Parser)]
struct Args {
    /// The directory `compat` of the repository
    compat: PathBuf,
}

#[tokio::main]
async fn main() -> Result<()> {
    let Args { compat } = Args::parse();
    let released = std::fs::read_to_string(compat.join("RELEASED"))?;
    let is_released = |name: &str| released.contains(&format!("  stores/{name}\n"));
    println!("{}", Box::pin(freeze(&compat.join("stores"), is_released)).await?.display());
    Ok(())
}
