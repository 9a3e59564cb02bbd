//! Watches a cluster and shows the progress of a change until it completes.
//!
//! On a terminal the lines are redrawn in place. Otherwise each line is printed when it changes.

use std::io::{IsTerminal as _, Write as _};
use std::pin::pin;
use std::time::Duration;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{DecommissionState, DecommissionStatus};
use futures::StreamExt as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use kube::runtime::watcher::{Config, Event};
use kube::runtime::{WatchStreamExt as _, watcher};

use crate::cluster::ClusterHandle;
use crate::failure::{Failure, causes};
use crate::flags::ChangeFlags;
use crate::output::Output;
use crate::style;

/// The width of a progress bar, in characters.
const BAR: u64 = 20;

/// The progress of a change, derived from one version of the cluster.
pub(crate) struct Progress {
    /// The lines to show.
    pub(crate) lines: Vec<String>,
    /// The final result, once the change has completed or failed.
    pub(crate) result: Option<Result<(), Failure>>,
}

impl Progress {
    pub(crate) fn waiting(line: &str) -> Self {
        Self { lines: vec![line.to_owned()], result: None }
    }

    pub(crate) fn done(line: &str) -> Self {
        Self { lines: vec![line.to_owned()], result: Some(Ok(())) }
    }

    pub(crate) fn failed(failure: Failure) -> Self {
        Self { lines: Vec::new(), result: Some(Err(failure)) }
    }

    /// Returns the progress towards the condition Ready. It fails if only the user can get there.
    pub(crate) fn of_ready(ready: &Condition, waiting: &str) -> Self {
        match (ready.status.as_str(), ready.reason.as_str()) {
            ("True", _) => Self::done(&ready.message),
            (_, "StoreDamaged" | "ZoneMismatch") => {
                let text =
                    format!("the nodes run, but the cluster is not Ready: {}", ready.message);
                Self::failed(Failure::new(text).hint("kubectl crdb replace NODE"))
            }
            _ => Self::waiting(&format!("{waiting}{}", ready.message)),
        }
    }
}

/// Watches a cluster until `check` returns a final result, or `--timeout` passes.
pub(crate) async fn watch(
    handle: &mut ClusterHandle,
    change_flags: &ChangeFlags,
    check: impl Fn(&CrdbCluster) -> Progress,
) -> Result<(), Failure> {
    let watching = watch_until_done(handle, change_flags.output, check);
    match change_flags.timeout {
        None => watching.await,
        Some(limit) => {
            tokio::time::timeout(limit, watching).await.unwrap_or_else(|_| Err(timed_out(limit)))
        }
    }
}

pub(crate) fn timed_out(limit: Duration) -> Failure {
    let seconds = i64::try_from(limit.as_secs()).unwrap_or(i64::MAX);
    Failure::timed_out(format!("timed out after {}; the operator continues", style::age(seconds)))
        .hint("follow the progress with 'kubectl crdb status --watch'")
}

async fn watch_until_done(
    handle: &mut ClusterHandle,
    output: Output,
    check: impl Fn(&CrdbCluster) -> Progress,
) -> Result<(), Failure> {
    let name = handle.cluster.name_any();
    let config = Config::default().fields(&format!("metadata.name={name}"));
    let mut changes = pin!(watcher(handle.api.clone(), config).default_backoff());
    let shows = matches!(output, Output::Table | Output::Wide);
    let terminal = std::io::stdout().is_terminal();
    let mut shown: Vec<String> = Vec::new();
    while let Some(change) = changes.next().await {
        let cluster = match change {
            Ok(Event::Apply(cluster) | Event::InitApply(cluster)) => cluster,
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
        let progress = check(&cluster);
        handle.cluster = cluster;
        if shows {
            let text = redraw_output(&shown, &progress.lines, terminal);
            // A closed output pipe must not end the wait.
            drop(std::io::stdout().write_all(text.as_bytes()));
            shown = progress.lines;
        }
        if let Some(result) = progress.result {
            return result;
        }
    }
    Err(Failure::new("the watch ended"))
}

/// Returns the output that updates the display from `shown` to `lines`.
pub(crate) fn redraw_output(shown: &[String], lines: &[String], terminal: bool) -> String {
    if terminal && !shown.is_empty() && shown != lines {
        // Move the cursor up to the first line, and clear the screen from there.
        let lines: String = lines.iter().map(|line| format!("{line}\n")).collect();
        return format!("\u{1b}[{}A\u{1b}[J{lines}", shown.len());
    }
    let new = lines.iter().filter(|line| !shown.contains(line));
    new.map(|line| format!("{line}\n")).collect()
}

/// Formats a progress bar with its percentage.
pub(crate) fn percent_bar(percent: u64) -> String {
    let bar: String = (0..BAR).map(|at| if at < percent * BAR / 100 { '#' } else { '-' }).collect();
    format!("[{bar}]  {percent}%")
}

/// Formats a progress bar with its percentage and the bytes that are left.
pub(crate) fn bar(percent: u64, left: u64) -> String {
    format!("{}  {} left", percent_bar(percent), style::bytes(left))
}

/// Formats the progress line of a decommissioning node.
pub(crate) fn line(name: &str, status: &DecommissionStatus) -> String {
    let state = status.state.as_str();
    let Some(percent) = percent_moved(status) else {
        return format!("{name}  {state}  {}", status.message);
    };
    let mut text = format!("{name}  {state}  {}", bar(percent, status.remaining_bytes));
    if status.bytes_per_second > 0 {
        text.push_str(&format!("  {}/s", style::bytes(status.bytes_per_second)));
    }
    if status.eta_seconds > 0 {
        let eta = i64::try_from(status.eta_seconds).unwrap_or(i64::MAX);
        text.push_str(&format!("  eta {}", style::age(eta)));
    }
    text
}

/// Formats a node's decommission progress as a percentage or a state.
pub(crate) fn short(status: &DecommissionStatus) -> String {
    percent_moved(status).map_or_else(|| status.state.as_str().to_owned(), |it| format!("{it}%"))
}

/// Returns the share of a node's bytes that have moved, or `None` if none are moving or the node is
/// too old to report them. A count of replicas is no substitute, because most ranges may be empty.
fn percent_moved(status: &DecommissionStatus) -> Option<u64> {
    let moves = matches!(
        status.state,
        DecommissionState::MovingReplicas | DecommissionState::DrainingLeases
    );
    let moved = status.start_bytes.saturating_sub(status.remaining_bytes);
    let percent = moved.saturating_mul(100).checked_div(status.start_bytes).filter(|_| moves)?;
    Some(percent.min(if status.remaining_replicas > 0 { 99 } else { 100 }))
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn status(state: DecommissionState, start: u64, left: u64) -> DecommissionStatus {
        DecommissionStatus {
            state,
            message: "words".to_owned(),
            declared: true,
            start_replicas: 1000,
            remaining_replicas: 990,
            start_bytes: start << 20,
            remaining_bytes: left << 20,
            bytes_per_second: 30 << 20,
            eta_seconds: 900,
            stalled_since: None,
            blockers: Vec::new(),
            lost: false,
        }
    }

    #[test]
    fn a_line_shows_the_decommission_progress() {
        let moving = status(DecommissionState::MovingReplicas, 180, 61);
        assert_eq!(
            line("n2", &moving),
            "n2  MovingReplicas  [#############-------]  66%  61.0MiB left  30.0MiB/s  eta 15m"
        );
        assert_eq!(line("n2", &status(DecommissionState::Blocked, 0, 0)), "n2  Blocked  words");
        assert_eq!(short(&status(DecommissionState::Stalled, 9, 3)), "Stalled");
    }

    #[test]
    fn only_bytes_give_a_percentage_or_an_estimate() {
        let moving = |start, left| status(DecommissionState::MovingReplicas, start, left);
        assert_eq!(line("n2", &moving(0, 0)), "n2  MovingReplicas  words");
        assert_eq!(short(&moving(0, 0)), "MovingReplicas");
        assert_eq!(short(&moving(10, 12)), "0%");
        assert_eq!(short(&moving(10, 0)), "99%");
        assert_eq!(short(&DecommissionStatus { remaining_replicas: 0, ..moving(10, 0) }), "100%");
    }

    #[test]
    fn lines_are_written_in_place_on_a_terminal() {
        let lines = |text: &str| text.split(' ').map(ToOwned::to_owned).collect::<Vec<_>>();
        assert_eq!(redraw_output(&[], &lines("a b"), true), "a\nb\n");
        assert_eq!(redraw_output(&lines("a b"), &lines("a c"), true), "\u{1b}[2A\u{1b}[Ja\nc\n");
        assert_eq!(redraw_output(&lines("a b"), &lines("a c"), false), "c\n");
        assert_eq!(redraw_output(&lines("a b"), &lines("a b"), true), "");
    }
}
