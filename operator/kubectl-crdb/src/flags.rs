//! The flags that several commands share.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::output::Output;
use crate::style::Color;

/// The flags of every command.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct GlobalFlags {
    /// Namespace of the cluster [default: that of the context]
    #[arg(short = 'n', long, global = true)]
    pub(crate) namespace: Option<String>,
    /// Path of the kubeconfig file [default: $KUBECONFIG or ~/.kube/config]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Name of the kubeconfig context to use
    #[arg(long, global = true)]
    pub(crate) context: Option<String>,
    /// Name of the cluster; optional if the namespace has only one
    #[arg(short = 'c', long, global = true)]
    pub(crate) cluster: Option<String>,
    /// Whether to colour the output
    #[arg(long, global = true, value_enum, default_value_t)]
    pub(crate) color: Color,
}

/// The output flags of commands that can watch a cluster.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct PrintFlags {
    /// Output format
    #[arg(short = 'o', long, value_enum, default_value_t)]
    pub(crate) output: Output,
    /// Print again after every change, until interrupted
    #[arg(short = 'w', long)]
    pub(crate) watch: bool,
    /// Do not print table headers
    #[arg(long)]
    pub(crate) no_headers: bool,
}

/// The flags of commands that change a cluster.
#[derive(Debug, Clone, Args)]
pub(crate) struct ChangeFlags {
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    pub(crate) yes: bool,
    /// Wait until the change is complete; --wait=false returns at once
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", action = clap::ArgAction::Set)]
    pub(crate) wait: bool,
    /// Maximum time to wait, such as 90s, 10m or 2h [default: no limit]
    #[arg(long, value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    /// Validate the change on the API server without applying it
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Change a field even if a tool such as Argo CD, Flux or Helm manages it
    #[arg(long)]
    pub(crate) force: bool,
    /// Output format of the result; table shows live progress
    #[arg(short = 'o', long, value_enum, default_value_t)]
    pub(crate) output: Output,
}

impl ChangeFlags {
    /// Whether every flag has its default value.
    pub(crate) fn is_default(&self) -> bool {
        let Self { yes, wait, timeout, dry_run, force, output } = *self;
        wait && !(yes || dry_run || force) && timeout.is_none() && output == Output::default()
    }
}

/// The arguments of commands that change specific nodes.
#[derive(Debug, Clone, Args)]
pub(crate) struct NodesToChange {
    /// Nodes to change
    #[arg(value_name = "NODE", required = true)]
    pub(crate) nodes: Vec<String>,
    #[command(flatten)]
    pub(crate) change_flags: ChangeFlags,
}

/// Parses a duration such as `90s`, `10m` or `2h`. A bare number means seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let (number, unit) = match text.strip_suffix(['s', 'm', 'h']) {
        Some(number) => (number, text.chars().next_back()),
        None => (text, None),
    };
    let number: u64 =
        number.parse().map_err(|_| "expected a duration such as 90s, 10m or 2h".to_owned())?;
    let seconds = match unit {
        Some('m') => number.saturating_mul(60),
        Some('h') => number.saturating_mul(3600),
        _ => number,
    };
    Ok(Duration::from_secs(seconds))
}
