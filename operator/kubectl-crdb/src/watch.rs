//! Prints a cluster once, or with `--watch` after every change.

use std::io::{IsTerminal as _, Write as _};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use crdb_api::CrdbCluster;
use futures::StreamExt as _;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, Event, watcher};

use crate::cluster::ClusterHandle;
use crate::failure::{Failure, causes};
use crate::output::{print, warn};
use crate::staleness;

/// The interval at which a watch checks that the operator is running.
const STALENESS_INTERVAL: Duration = Duration::from_secs(5);

/// Prints a cluster once, or with `watch` after every change until interrupted.
pub(crate) async fn print_cluster(
    handle: &ClusterHandle,
    watch: bool,
    render: impl Fn(&CrdbCluster) -> Result<String, Failure>,
) -> Result<ExitCode, Failure> {
    if !watch {
        return print(&render(&handle.cluster)?);
    }
    let name = handle.cluster.metadata.name.clone().unwrap_or_default();
    let config = Config::default().fields(&format!("metadata.name={name}"));
    let mut changes = pin!(watcher(handle.api.clone(), config).default_backoff());
    let terminal = std::io::stdout().is_terminal();
    let mut last = String::new();
    let (mut checks, mut was_stale) =
        (tokio::time::interval(STALENESS_INTERVAL), handle.stale.is_some());
    let mut latest = handle.cluster.clone();
    loop {
        let change = tokio::select! {
            change = changes.next() => change.ok_or_else(|| Failure::new("the watch ended"))?,
            // A stopped operator causes no change, so the display would just stay green.
            _ = checks.tick() => {
                let stale = staleness::warning(&handle.client, &latest).await;
                stale.iter().filter(|_| !was_stale).for_each(|text| warn(text));
                was_stale = stale.is_some();
                continue;
            }
        };
        let text = match change {
            Ok(Event::Apply(cluster) | Event::InitApply(cluster)) => {
                latest = cluster;
                render(&latest)?
            }
            Ok(Event::Delete(_)) => {
                return Err(Failure::new(format!("CrdbCluster {name:?} was deleted")));
            }
            Ok(Event::Init | Event::InitDone) => continue,
            // The watcher retries by itself. Warn, so that the user knows why nothing changes.
            Err(error) => {
                warn(&causes(&error));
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
}
