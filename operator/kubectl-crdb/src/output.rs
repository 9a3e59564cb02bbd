//! Output formats, and printing a cluster once or on every change.

use std::io::{IsTerminal as _, Write as _};
use std::pin::pin;
use std::process::ExitCode;

use crdb_api::CrdbCluster;
use futures::StreamExt as _;
use kube::runtime::watcher::{Config, Event};
use kube::runtime::{WatchStreamExt as _, watcher};
use serde::Serialize;

use crate::cluster::ClusterHandle;
use crate::failure::{Failure, causes};

/// An output format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Output {
    /// Human-readable text.
    #[default]
    Table,
    /// Human-readable text with more columns.
    Wide,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
    /// Object names, one per line.
    Name,
}

/// The output flags of commands that print a list.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ListFlags {
    /// Output format
    #[arg(short = 'o', long, value_enum, default_value_t)]
    pub(crate) output: Output,
    /// Do not print table headers
    #[arg(long)]
    pub(crate) no_headers: bool,
}

impl ListFlags {
    /// Formats the items in the selected format. The first cell of an item is its name.
    pub(crate) fn render<T: Serialize>(
        &self,
        items: &[T],
        header: &[&str],
        cells: impl Fn(&T) -> Vec<String>,
    ) -> Result<String, Failure> {
        let rows: Vec<Vec<String>> = items.iter().map(cells).collect();
        match self.output {
            Output::Json => json(&items),
            Output::Yaml => yaml(&items),
            Output::Name => {
                Ok(rows.iter().filter_map(|row| Some(format!("{}\n", row.first()?))).collect())
            }
            Output::Table | Output::Wide => {
                Ok(crate::style::table((!self.no_headers).then_some(header), &rows))
            }
        }
    }
}

/// Returns the object without `managedFields`, as kubectl prints it.
pub(crate) fn without_managed_fields(cluster: &CrdbCluster) -> CrdbCluster {
    let mut cluster = cluster.clone();
    cluster.metadata.managed_fields = None;
    cluster
}

/// Formats a value as indented JSON.
pub(crate) fn json(value: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string_pretty(value)
        .map(|text| text + "\n")
        .map_err(|error| Failure::new(format!("cannot print as JSON: {error}")))
}

/// Formats a value as YAML.
pub(crate) fn yaml(value: &impl Serialize) -> Result<String, Failure> {
    serde_yaml::to_string(value)
        .map_err(|error| Failure::new(format!("cannot print as YAML: {error}")))
}

/// Prints a cluster once, or with `watch` after every change until interrupted.
pub(crate) async fn print_cluster(
    handle: &ClusterHandle,
    watch: bool,
    render: impl Fn(&CrdbCluster) -> Result<String, Failure>,
) -> Result<ExitCode, Failure> {
    if !watch {
        return crate::print(&render(&handle.cluster)?);
    }
    let name = handle.cluster.metadata.name.clone().unwrap_or_default();
    let config = Config::default().fields(&format!("metadata.name={name}"));
    let mut changes = pin!(watcher(handle.api.clone(), config).default_backoff());
    let terminal = std::io::stdout().is_terminal();
    let mut last = String::new();
    while let Some(change) = changes.next().await {
        let text = match change {
            Ok(Event::Apply(cluster) | Event::InitApply(cluster)) => render(&cluster)?,
            Ok(Event::Delete(_)) => {
                return Err(Failure::new(format!("CrdbCluster {name:?} was deleted")));
            }
            Ok(Event::Init | Event::InitDone) => continue,
            // The watcher retries by itself. Warn, so that the user knows why nothing changes.
            Err(error) => {
                let text = format!("warning: {}\n", causes(&error));
                drop(std::io::stderr().write_all(text.as_bytes()));
                continue;
            }
        };
        if text == last {
            continue;
        }
        let before = match (terminal, last.is_empty()) {
            // Clear the screen and move to its first line.
            (true, _) => "\u{1b}[2J\u{1b}[H",
            (false, true) => "",
            (false, false) => "\n",
        };
        if std::io::stdout().write_all(format!("{before}{text}").as_bytes()).is_err() {
            return Ok(ExitCode::SUCCESS);
        }
        last = text;
    }
    Err(Failure::new("the watch ended"))
}
