//! `crdb limits` and `CRDB_LIMITS`, with which tests override a node's internal limits.

use std::process::ExitCode;

use clap::Args;
use crdb_server::AllLimits;

use super::failure::Failure;
use super::output::print;

/// The environment variable that overrides limits, as `crate.name=number,...`.
const VARIABLE: &str = "CRDB_LIMITS";

/// Flags of `limits`.
#[derive(Debug, Clone, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct LimitsArgs {
    /// Print each limit's name, production value and minimum; durations are in milliseconds
    #[arg(long)]
    list: bool,
    /// Print a random value for CRDB_LIMITS, derived from this seed
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
}

/// Runs `crdb limits`.
pub(crate) fn run(args: &LimitsArgs) -> Result<ExitCode, Failure> {
    match args.seed {
        Some(seed) => print(&format!("{}\n", AllLimits::from_seed(seed).changed())),
        None => print(&table()),
    }
}

fn table() -> String {
    let list = AllLimits::list();
    let width = list.iter().map(|(name, ..)| name.len()).max().unwrap_or(0);
    let mut text = format!("{:width$} {:>12} {:>12}\n", "name", "production", "least");
    for (name, production, least) in list {
        text.push_str(&format!("{name:width$} {production:>12} {least:>12}\n"));
    }
    text
}

/// Returns the limits with the overrides from `CRDB_LIMITS`.
pub(crate) fn from_env() -> Result<AllLimits, Failure> {
    let Some(text) = std::env::var_os(VARIABLE) else { return Ok(AllLimits::default()) };
    let bad = |why: String| {
        Failure::bad_flag(format!("invalid {VARIABLE}: {why}"))
            .hint("'crdb limits --list' lists the valid limits")
    };
    let text = text.into_string().map_err(|_| bad("it is not UTF-8".to_owned()))?;
    AllLimits::parse(&text).map_err(|error| bad(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_a_line_for_each_limit() {
        let text = table();
        assert_eq!(text.lines().count(), AllLimits::list().len() + 1, "{text}");
        let line = text.lines().find(|line| line.contains("server.batches_max")).unwrap();
        assert_eq!(
            line.split_whitespace().collect::<Vec<_>>(),
            ["server.batches_max", "4096", "16"]
        );
    }
}
