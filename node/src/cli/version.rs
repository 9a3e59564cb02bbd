//! `crdb version`.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use crdb_server::Version;

use super::failure::Failure;
use super::output::print;

/// Flags of `version`.
#[derive(Debug, Clone, Args)]
pub(crate) struct VersionArgs {
    /// Print only the build tag
    #[arg(long)]
    build_tag: bool,
    /// Also write the oldest and newest supported cluster version and the build tag to this file
    #[arg(long, value_name = "PATH", env = "CRDB_VERSION_REPORT_FILE")]
    report_file: Option<PathBuf>,
}

/// Runs `crdb version`.
pub(crate) fn run(args: &VersionArgs) -> Result<ExitCode, Failure> {
    if let Some(path) = &args.report_file {
        let report = format!("{} {} {}\n", Version::OLDEST, Version::newest(), build_tag());
        // Written in place: a container's termination log is a mount, and cannot be replaced.
        std::fs::write(path, report).map_err(|error| {
            Failure::new(format!("cannot write the report to {}: {error}", path.display()))
        })?;
    }
    print(&if args.build_tag { format!("{}\n", build_tag()) } else { text() })
}

/// Makes the process act as an older release, if a test asks for that.
#[cfg(feature = "test-clock")]
pub(crate) fn act_as_older_release() -> Result<(), Failure> {
    const VARIABLE: &str = "CRDB_TEST_NEWEST_VERSION";
    let Some(text) = std::env::var_os(VARIABLE) else { return Ok(()) };
    let version = text.to_string_lossy().parse::<Version>().ok();
    version.and_then(|version| version.act_as_newest().ok()).ok_or_else(|| {
        let (oldest, newest) = (Version::OLDEST, Version::NEWEST);
        Failure::bad_flag(format!("{VARIABLE} must be a version from {oldest} to {newest}"))
    })
}

/// The version of the binary, as reported in the node descriptor.
pub(crate) fn build_tag() -> String {
    format!("v{}", env!("CARGO_PKG_VERSION"))
}

/// A one-line description of the build.
pub(crate) fn build_line() -> String {
    let kind = if cfg!(debug_assertions) { "debug" } else { "release" };
    format!("crdb {} ({}-{}, {kind})", build_tag(), std::env::consts::ARCH, std::env::consts::OS)
}

/// The text `crdb version` prints.
pub(crate) fn text() -> String {
    let kind = if cfg!(debug_assertions) { "development" } else { "release" };
    let mut text = format!(
        "Build Tag:        {}\nDistribution:     crdb\nPlatform:         {} {}\nBuild Type:       {kind}\n",
        build_tag(),
        std::env::consts::OS,
        std::env::consts::ARCH,
    );
    text.push_str(&format!("Cluster Versions: {} to {}\n", Version::OLDEST, Version::newest()));
    // Flag test builds, which must not be used in production.
    let features = [
        ("test-clock", cfg!(feature = "test-clock")),
        ("planted-bugs", cfg!(feature = "planted-bugs")),
    ];
    let features: Vec<&str> =
        features.into_iter().filter(|(_, on)| *on).map(|(name, _)| name).collect();
    if !features.is_empty() {
        text.push_str(&format!("Test features:    {}\n", features.join(" ")));
    }
    text
}
