//! Checks of the dependencies with cargo-deny, and of the minimum supported Rust version.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use crdb_kind::cache::Key;
use crdb_kind::tools::in_path;
use crdb_kind::{Cmd, Timeout, conda};

use crate::machine;
use crate::profile::Profile;
use crate::workspace::{Workspace, run_interactive};

const CARGO_DENY: &str = "0.19.0";
/// The minimum supported Rust version.
const MSRV: &str = concat!(env!("CARGO_PKG_RUST_VERSION"), ".0");

fn cargo_deny_key() -> Key {
    Key::of([CARGO_DENY.as_bytes()])
}

/// Returns a command of the installed cargo-deny.
pub(crate) fn cargo_deny(workspace: &Workspace, line: &str) -> Cmd {
    let binary = workspace.cache().path("cargo-deny", &cargo_deny_key()).join("cargo-deny");
    Cmd::new(binary).words(line).dir(workspace.root()).with_timeout(Timeout::BUILD)
}

/// Installs cargo-deny unless it is cached.
pub(crate) fn install_cargo_deny(workspace: &Workspace) -> Result<PathBuf> {
    let progress = workspace.progress();
    workspace.cache().get("cargo-deny", &cargo_deny_key(), progress, |out| {
        if conda::install(&[format!("cargo-deny={CARGO_DENY}")], &["cargo-deny"], out, progress) {
            return Ok(());
        }
        // It runs for a second, so optimising it would only cost time.
        let root = tempfile::tempdir()?;
        let install = Cmd::new("cargo").words("install --quiet --locked --debug --root");
        let install = install.path(root.path()).arg(format_args!("cargo-deny@{CARGO_DENY}"));
        let install = install.env("CARGO_PROFILE_DEV_DEBUG", false).with_timeout(Timeout::BUILD);
        install.unset("CARGO_TARGET_DIR").run_with_retries(progress)?;
        Ok(std::fs::copy(root.path().join("bin/cargo-deny"), out.join("cargo-deny")).map(drop)?)
    })
}

/// Checks the dependencies against the RustSec advisory database, which it fetches.
pub(crate) fn advisories(workspace: &Workspace) -> Result<()> {
    install_cargo_deny(workspace)?;
    run_interactive(cargo_deny(workspace, "--locked check advisories"))
}

/// Type-checks the product with the minimum supported Rust version.
pub(crate) fn msrv(workspace: &Workspace) -> Result<()> {
    let progress = workspace.progress();
    machine::ready_to_build(progress)?;
    let workspace = workspace.with_libraries(Profile::Dev)?;
    let check = |rustc: PathBuf| {
        let target = workspace.target().join("msrv");
        let cargo = workspace.cargo("check --locked").env("RUSTC", rustc.display());
        run_interactive(cargo.env("CARGO_TARGET_DIR", target.display()))
    };
    if conda::client().is_some() {
        let standard = format!("rust-std-{}-unknown-linux-gnu={MSRV}", std::env::consts::ARCH);
        let packages = [format!("rust={MSRV}"), standard];
        let environment = conda::Environment::create(&packages, progress)?;
        return check(environment.prefix().join("bin/rustc"));
    }
    let rustup = in_path("rustup").context("the check needs rustup or a conda client")?;
    let install = Cmd::new(&rustup).words("toolchain install --no-self-update --profile minimal");
    install.arg(MSRV).with_timeout(Timeout::BUILD).run_with_retries(progress)?;
    let rustc = Cmd::new(rustup).words("which rustc --toolchain").arg(MSRV).output()?;
    check(rustc.trim().into())
}
