//! The output formats.

use std::io::Write as _;
use std::process::ExitCode;

use crdb_api::CrdbCluster;
use serde::Serialize;

use crate::failure::Failure;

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

/// Prints text to standard output. A broken pipe is not an error.
pub(crate) fn write_stdout(text: &str) -> Result<(), Failure> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Failure::new(format!("cannot print: {error}")))
        }
        _ => Ok(()),
    }
}

/// Prints the last output of a command that has succeeded, and returns its exit code.
pub(crate) fn print(text: &str) -> Result<ExitCode, Failure> {
    write_stdout(text).map(|()| ExitCode::SUCCESS)
}

/// Prints a warning to standard error.
pub(crate) fn warn(text: &str) {
    note(&format!("warning: {text}"));
}

/// Prints a line to standard error, where it does not disturb a program that reads the output.
pub(crate) fn note(line: &str) {
    // A failure to write to stderr cannot be reported.
    drop(std::io::stderr().write_all(format!("{line}\n").as_bytes()));
}
