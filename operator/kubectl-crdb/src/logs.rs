//! `kubectl crdb logs`: prints the nodes' logs as they were written, with an optional prefix.
//!
//! `--follow` outlasts restarts and dropped connections. It asks for the kubelet's timestamps, and
//! reopens a log that has ended after the last line that it printed.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use crdb_api::keys;
use futures::stream::FuturesUnordered;
use futures::{AsyncBufReadExt as _, StreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt as _};

use crate::cluster;
use crate::failure::{Failure, causes};
use crate::flags::{GlobalFlags, duration};
use crate::nodes::{find_node, has_left, label};
use crate::output::warn;

/// The name of the container that the operator puts into each of its pods.
pub(crate) const CONTAINER: &str = "crdb";
/// The interval at which `--follow` looks for new pods, and reopens the logs that have ended.
const REOPEN_INTERVAL: Duration = Duration::from_secs(2);

/// Flags of `logs`.
#[derive(Debug, Clone, Args)]
pub(crate) struct LogsArgs {
    /// Nodes whose logs to print [default: all]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// Print new lines until interrupted, also after a node restarts
    #[arg(short = 'f', long, conflicts_with = "previous")]
    follow: bool,
    /// Print only this many of each node's last lines
    #[arg(long, value_name = "LINES")]
    tail: Option<u32>,
    /// Print only lines newer than this, such as 90s, 10m or 2h
    #[arg(long, value_parser = duration)]
    since: Option<Duration>,
    /// Print the log of the container's previous run, such as the one that crashed
    #[arg(short = 'p', long)]
    previous: bool,
    /// Begin each line with the name of its pod [default: unless one node is named]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    prefix: Option<bool>,
}

/// Returns the request for the end of a node's log.
pub(crate) fn params(tail: Option<u32>, since: Option<Duration>) -> LogParams {
    // The API server rejects 0 seconds.
    let seconds = |since: Duration| i64::from(u32::try_from(since.as_secs()).unwrap_or(u32::MAX));
    LogParams {
        container: Some(CONTAINER.to_owned()),
        tail_lines: tail.map(i64::from),
        since_seconds: since.map(|since| seconds(since).max(1)),
        ..LogParams::default()
    }
}

/// Formats labels as the selector of a list request.
pub(crate) fn selector(labels: &BTreeMap<String, String>) -> String {
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Runs `logs`.
pub(crate) async fn run(global: &GlobalFlags, args: &LogsArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let mut named = Vec::new();
    for name in &args.nodes {
        let row = find_node(&handle.cluster, name)?;
        // Another node may have the pod's name by now.
        if has_left(row) {
            return Err(Failure::new(format!("{} is decommissioned, and has no pod", label(row))));
        }
        if !named.contains(&row.pod) {
            named.push(row.pod.clone());
        }
    }
    let logs = Logs {
        pods: Api::namespaced(handle.client.clone(), &handle.namespace),
        selector: selector(&keys::node_selector(&handle.cluster.name_any())),
        named,
        args,
    };
    if args.follow { logs.follow().await } else { logs.print_once().await }
}

/// The reason why a log was not printed to its end.
#[derive(Debug)]
enum Interruption {
    Request(kube::Error),
    Read(std::io::Error),
    Write(std::io::Error),
}

/// The position in a followed log.
#[derive(Debug, Default)]
struct Cursor {
    /// The kubelet's timestamp of the last printed line.
    last: Option<Timestamp>,
    /// Whether the log was reopened, and has only repeated printed lines so far.
    is_replaying: bool,
    /// The last warning, which is not repeated.
    warning: Option<String>,
}

impl Cursor {
    /// Adjusts a request so that it continues at this position.
    fn reopen(&mut self, params: LogParams) -> LogParams {
        let params = LogParams { follow: true, timestamps: true, ..params };
        let Some(last) = self.last else { return params };
        self.is_replaying = true;
        // The API takes whole seconds.
        let since_time = Timestamp::from_second(last.as_second()).ok();
        LogParams { since_time, since_seconds: None, tail_lines: None, ..params }
    }

    /// Returns a line without its timestamp, or `None` if it has been printed.
    fn advance<'a>(&mut self, line: &'a [u8]) -> Option<&'a [u8]> {
        let mut parts = line.splitn(2, |byte| *byte == b' ');
        let time = parts.next().and_then(|time| str::from_utf8(time).ok()?.parse().ok());
        let (Some(time), Some(text)) = (time, parts.next()) else {
            // The kubelet's own remarks have no timestamp, and come again with each request.
            return (!self.is_replaying).then_some(line);
        };
        self.is_replaying &= Some(time) <= self.last;
        if self.is_replaying {
            return None;
        }
        self.last = self.last.max(Some(time));
        Some(text)
    }
}

/// The logs that a command prints.
struct Logs<'a> {
    pods: Api<Pod>,
    /// The pods of the named nodes. If there are none, `selector` finds the pods.
    named: Vec<String>,
    selector: String,
    args: &'a LogsArgs,
}

impl Logs<'_> {
    async fn pod_names(&self) -> Result<Vec<String>, Failure> {
        if !self.named.is_empty() {
            return Ok(self.named.clone());
        }
        let list = self.pods.list_metadata(&ListParams::default().labels(&self.selector)).await;
        let list = list.map_err(|error| Failure::request("list the pods", &error))?;
        Ok(list.iter().map(kube::ResourceExt::name_any).collect())
    }

    /// Prints one log after the other. A log that cannot be read does not hide the others.
    async fn print_once(&self) -> Result<ExitCode, Failure> {
        let pods = self.pod_names().await?;
        if pods.is_empty() {
            return Err(Failure::new("the cluster has no pods")
                .hint("'kubectl crdb status' shows whether it is stopped"));
        }
        let mut failures = Vec::new();
        for pod in &pods {
            match self.copy(pod, None, std::io::stdout()).await {
                Ok(()) => {}
                Err(Interruption::Write(error)) => return write_failed(&error),
                Err(Interruption::Request(error)) => failures.push(request_failed(pod, &error)),
                Err(Interruption::Read(error)) => failures.push(read_failed(pod, &error)),
            }
        }
        // Usually only some nodes have a previous run.
        let is_enough = self.args.previous && failures.len() < pods.len();
        let last = if is_enough { None } else { failures.pop() };
        failures.iter().for_each(|failure| warn(&failure.to_string()));
        last.map_or(Ok(ExitCode::SUCCESS), Err)
    }

    /// Prints the lines of all logs as they arrive.
    async fn follow(&self) -> Result<ExitCode, Failure> {
        // The cursor of a log that is open is with its reader.
        let mut cursors: BTreeMap<String, Option<Cursor>> = BTreeMap::new();
        let mut readers = FuturesUnordered::new();
        let mut pods = self.pod_names().await?;
        if pods.is_empty() {
            warn("the cluster has no pods; waiting for them");
        }
        let mut ticks = tokio::time::interval(REOPEN_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    // If the API server is down, the readers of the known pods report that.
                    pods = self.pod_names().await.unwrap_or(pods);
                    for pod in &pods {
                        let slot = cursors.entry(pod.clone());
                        let cursor = slot.or_insert_with(|| Some(Cursor::default())).take();
                        readers.extend(cursor.map(|cursor| self.follow_pod(pod.clone(), cursor)));
                    }
                }
                Some((pod, cursor, end)) = readers.next() => match end {
                    Some(end) => return end,
                    None => drop(cursors.insert(pod, Some(cursor))),
                },
            }
        }
    }

    /// Follows a log until it ends. Also returns the command's result if the command must end.
    async fn follow_pod(
        &self,
        pod: String,
        mut cursor: Cursor,
    ) -> (String, Cursor, Option<Result<ExitCode, Failure>>) {
        let failure = match self.copy(&pod, Some(&mut cursor), std::io::stdout()).await {
            Ok(()) => None,
            Err(Interruption::Write(error)) => return (pod, cursor, Some(write_failed(&error))),
            Err(Interruption::Read(error)) => Some(read_failed(&pod, &error)),
            Err(Interruption::Request(error)) => {
                let failure = request_failed(&pod, &error);
                if matches!(&error, kube::Error::Api(status) if matches!(status.code, 401 | 403)) {
                    return (pod, cursor, Some(Err(failure)));
                }
                Some(failure)
            }
        };
        let warning = failure.map(|failure| failure.to_string());
        warning.iter().filter(|_| warning != cursor.warning).for_each(|text| warn(text));
        (pod, Cursor { warning, ..cursor }, None)
    }

    /// Copies a pod's log to `out` in whole lines. With a cursor, it follows the log from there.
    async fn copy(
        &self,
        pod: &str,
        mut cursor: Option<&mut Cursor>,
        mut out: impl Write,
    ) -> Result<(), Interruption> {
        let LogsArgs { tail, since, previous, prefix, .. } = *self.args;
        let mut params = LogParams { previous, ..params(tail, since) };
        if let Some(cursor) = &mut cursor {
            params = cursor.reopen(params);
        }
        let has_prefix = prefix.unwrap_or(self.named.len() != 1);
        let prefix = if has_prefix { format!("[{pod}] ") } else { String::new() };
        let log = self.pods.log_stream(pod, &params).await.map_err(Interruption::Request)?;
        let (mut log, mut line) = (pin!(log), Vec::new());
        while log.read_until(b'\n', &mut line).await.map_err(Interruption::Read)? > 0 {
            let text = line.strip_suffix(b"\n").unwrap_or(&line);
            if let Some(text) = cursor.as_mut().map_or(Some(text), |cursor| cursor.advance(text)) {
                let whole = [prefix.as_bytes(), text, b"\n"].concat();
                out.write_all(&whole).map_err(Interruption::Write)?;
            }
            line.clear();
        }
        Ok(())
    }
}

fn request_failed(pod: &str, error: &kube::Error) -> Failure {
    Failure::request(&format!("read the log of pod {pod}"), error)
}

fn read_failed(pod: &str, error: &std::io::Error) -> Failure {
    Failure::new(format!("the log of pod {pod} broke off: {}", causes(error)))
}

/// Ends the command after a failed write. A reader such as `head` may close the pipe.
fn write_failed(error: &std::io::Error) -> Result<ExitCode, Failure> {
    match error.kind() {
        ErrorKind::BrokenPipe => Ok(ExitCode::SUCCESS),
        _ => Err(Failure::new(format!("cannot print: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::tests::parse;
    use crate::cli::Command;
    use crate::cluster::tests::mock_client;

    /// Runs `logs` with flags on a pod's log, and returns the output. The log must be requested
    /// with `query`.
    async fn copy(
        flags: &str,
        cursor: Option<&mut Cursor>,
        query: &'static str,
        log: &'static [u8],
    ) -> Vec<u8> {
        let Ok(Command::Logs(args)) = parse(&format!("logs {flags}")) else { panic!("{flags}") };
        let client = mock_client(move |uri| {
            assert_eq!(uri.query().unwrap().trim_start_matches('&'), query);
            (200, log.to_vec())
        });
        let (pods, named) = (Api::namespaced(client, "db"), args.nodes.clone());
        let logs = Logs { pods, named, selector: String::new(), args: &args };
        let mut out = Vec::new();
        logs.copy("p", cursor, &mut out).await.unwrap();
        out
    }

    #[tokio::test]
    async fn lines_are_unchanged_except_for_the_prefix() {
        let (all, log) = ("container=crdb", b"a {\"b\": 1}\n\n\xff end");
        assert_eq!(copy("n1", None, all, log).await, b"a {\"b\": 1}\n\n\xff end\n");
        assert_eq!(copy("n1 --prefix", None, all, b"a\n").await, b"[p] a\n");
        assert_eq!(copy("--prefix=false", None, all, b"a\n").await, b"a\n");
        let query = "container=crdb&previous=true&sinceSeconds=600&tailLines=5";
        assert_eq!(copy("-p --since 10m --tail 5", None, query, b"a\nb").await, b"[p] a\n[p] b\n");
    }

    #[tokio::test]
    async fn a_reopened_log_continues_after_the_last_line() {
        let mut cursor = Cursor::default();
        let query = "container=crdb&follow=true&tailLines=2&timestamps=true";
        let log = b"2026-01-01T00:00:01.8Z a\n2026-01-01T00:00:01.8Z b\n";
        assert_eq!(copy("n1 -f --tail 2", Some(&mut cursor), query, log).await, b"a\nb\n");
        let query = "container=crdb&follow=true&sinceTime=2026-01-01T00%3A00%3A01Z&timestamps=true";
        let log = b"2026-01-01T00:00:01.1Z old\n2026-01-01T00:00:01.8Z b\n\
                    2026-01-01T00:00:01.9Z c\n2026-01-01T00:00:01.9Z d\n";
        assert_eq!(copy("n1 -f --tail 2", Some(&mut cursor), query, log).await, b"c\nd\n");
    }
}
