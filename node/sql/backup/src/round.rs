//! The coordinator's side of the export: rounds of tasks until the checkpoints cover all spans.
//!
//! A round assigns the remaining keys by the ranges, leases, zones and live nodes of the moment.
//! Splits and lease moves cost a task only speed, since it reads through the KV layer. The keys of
//! a failed task, and those that wait for the same worker, are left to the next round.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::{NodeId, Span};
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_runtime::jobs::{ClaimedJob, is_transient};
use crdb_sql_runtime::ranges::{self, RangeInfo};
use crdb_value::{Result, SqlError, SqlState};
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::Backups;
use super::counters::Counter;
use super::export::{ExportSpan, ExportTask};
use super::plan::{Checkpoint, Plan, Progress};
use super::queue::{Piece, Queue};
use super::residency::{Residency, Route};
use super::retry::Retry;
use super::spans::SpanSet;
use super::task::TaskKind;

const EXPORTING: &str = "exporting rows";

/// The pieces of a round by worker, in key order.
type Assignment = BTreeMap<NodeId, Vec<Piece>>;

/// The export of a backup's rows.
pub(super) struct Rounds<'a> {
    pub(super) backups: &'a Backups,
    pub(super) plan: &'a Plan,
    /// All keys of the backup.
    pub(super) spans: &'a SpanSet,
    /// The keys of which only the changes are needed.
    pub(super) continued: &'a SpanSet,
    /// The counters of the backup's sequences, in key order.
    pub(super) counters: &'a [Counter],
}

/// The failures of a round.
#[derive(Default)]
struct Failures {
    /// The workers whose tasks failed, which the next round avoids.
    workers: BTreeSet<NodeId>,
    error: Option<SqlError>,
    /// Whether a task met the writes of an open transaction.
    is_blocked: bool,
}

impl Rounds<'_> {
    /// Exports the keys of `wanted` that have no checkpoint yet.
    pub(super) async fn export(
        &self,
        job: &mut ClaimedJob<'_>,
        wanted: &SpanSet,
        progress: &mut Progress,
    ) -> Result<()> {
        let (node, mut retry, mut failures) =
            (&self.backups.node, Retry::default(), Failures::default());
        EXPORTING.clone_into(&mut job.record.running_status);
        loop {
            let remaining = progress.remaining(wanted);
            let Some(hull) = remaining.hull() else { return Ok(()) };
            let ranges = match job.while_renewing(ranges::load(node, &hull, false)).await? {
                Ok(ranges) => ranges,
                Err(error) => {
                    retry.pause(node, job, error).await?;
                    continue;
                }
            };
            let catalog = job.while_renewing(self.backups.current_catalog()).await??;
            let residency = Residency::new(node, &catalog, self.plan.localities());
            let notice = residency.check(node, &catalog, self.spans)?;
            let notices = &mut job.record.notices;
            notices.extend(notice.filter(|it| !notices.contains(it)));

            let avoided = std::mem::take(&mut failures).workers;
            let (pieces, error) = self.assign(&remaining, &ranges, &residency, &avoided);
            failures.error = error;
            let checkpoints = job.record.passes;
            let zones = (catalog.version(), &residency);
            self.run(job, pieces, zones, progress, &mut failures).await?;
            if job.record.passes > checkpoints || failures.error.is_none() {
                retry = Retry::default();
            }
            if let Some(error) = failures.error.take() {
                retry.pause(node, job, error).await?;
            } else if failures.is_blocked {
                "waiting for a transaction that was open when the backup began"
                    .clone_into(&mut job.record.running_status);
                job.while_renewing(node.timer.sleep(node.limits.backup_retry_pause)).await?;
            }
        }
    }

    /// Cuts the remaining keys into pieces. Also returns an error if some have no live worker.
    fn assign(
        &self,
        remaining: &SpanSet,
        ranges: &[RangeInfo],
        residency: &Residency,
        avoided: &BTreeSet<NodeId>,
    ) -> (Assignment, Option<SqlError>) {
        let (limits, mut pieces, mut error) = (&self.backups.node.limits, Assignment::new(), None);
        // An older worker ignores `begins_file`.
        let can_batch = self.backups.node.settings.get(CLUSTER_VERSION) >= Version::V0_2;
        let introduced = remaining.without(self.continued);
        let continued = remaining.without(&introduced);
        for (turn, range) in ranges.iter().enumerate() {
            let bounds = Span::new(range.start().clone(), range.end().clone());
            let leaseholder = range.leaseholder().map(NodeId);
            let mut spans: Vec<(Span, bool)> =
                introduced.within(&bounds).map(|it| (it, false)).collect();
            spans.extend(continued.within(&bounds).map(|it| (it, true)));
            spans.sort_by(|a, b| a.0.start.cmp(&b.0.start));
            let bytes = range.status.as_ref().map_or(0, |it| it.approximate_bytes);
            let mut weight = 1 + bytes / limits.backup_task_bytes;
            // The files of a large range overlap no others, so that a restore opens few of them.
            let is_batchable = can_batch && (weight == 1 || !introduced.overlaps(&bounds));
            let mut previous = None;
            for (span, is_continued) in spans {
                for (span, config) in residency.cut(span) {
                    let route = residency.route(config, leaseholder);
                    let locality =
                        if let Route::Regional(tier) = route { Some(tier) } else { None };
                    let Some(worker) =
                        residency.worker((route, config), leaseholder, avoided, turn)
                    else {
                        error = Some(no_worker_error(locality));
                        continue;
                    };
                    // A restore reads a file wherever it places some keys of the file's span, so
                    // a regional piece ends with its zone.
                    let rest = Span::new(span.start.clone(), bounds.end.clone());
                    let zone_end = locality.and_then(|_| residency.configs.boundary(&rest));
                    let place = (worker, locality, zone_end);
                    let continues = previous.replace(place) == Some(place);
                    let span = ExportSpan { span: span.into(), is_continued, begins_file: false };
                    let pieces = pieces.entry(worker).or_default();
                    match pieces.last_mut() {
                        Some(open) if continues && open.spans.len() < limits.backup_task_spans => {
                            open.spans.push(span);
                        }
                        _ => {
                            let begins_file = can_batch && locality.is_some();
                            pieces.push(Piece {
                                locality: locality.map(str::to_owned),
                                spans: vec![ExportSpan { begins_file, ..span }],
                                weight: std::mem::replace(&mut weight, 1),
                                is_batchable,
                            });
                        }
                    }
                }
            }
        }
        (pieces, error)
    }

    /// Runs the tasks of a round. It starts no more once the zone configurations differ from those
    /// of the catalog version that the pieces were assigned by.
    async fn run(
        &self,
        job: &mut ClaimedJob<'_>,
        pieces: Assignment,
        (mut version, residency): (u64, &Residency),
        progress: &mut Progress,
        failures: &mut Failures,
    ) -> Result<()> {
        let weights = pieces.values().flatten().map(|it| it.weight);
        job.record.total = job.record.done + weights.sum::<u64>();
        let mut queues: BTreeMap<NodeId, Queue> =
            pieces.into_iter().map(|(worker, pieces)| (worker, Queue::new(pieces))).collect();
        let (mut running, mut is_outdated) = (FuturesUnordered::new(), false);
        loop {
            for (worker, queue) in &mut queues {
                while !is_outdated
                    && !failures.workers.contains(worker)
                    && let Some(batch) = queue.start(&self.backups.node.limits)
                {
                    running.push(self.run_batch(*worker, batch));
                }
            }
            let Some((worker, batch, outcome)) = job.while_renewing(running.next()).await? else {
                return Ok(());
            };
            let queue = queues.get_mut(&worker);
            let queue = queue.ok_or_else(|| SqlError::internal("a worker has no queue"))?;
            match outcome {
                Ok(checkpoint) => {
                    let end = checkpoint.spans.last().map(|it| it.end.clone()).unwrap_or_default();
                    job.record.done += queue.finish(batch, &end);
                    if failures.error.is_none() {
                        EXPORTING.clone_into(&mut job.record.running_status);
                    }
                    progress.store(job, checkpoint).await?;
                }
                Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                    failures.is_blocked |= queue.finish_blocked(batch);
                }
                Err(error) if is_transient(&error) => {
                    failures.workers.insert(worker);
                    failures.error = Some(error);
                }
                Err(error) => return Err(error),
            }
            if let Some(catalog) =
                self.backups.node.catalog().latest().filter(|it| it.version() > version)
            {
                version = catalog.version();
                is_outdated |= catalog.span_configs() != residency.configs;
            }
        }
    }

    async fn run_batch(
        &self,
        worker: NodeId,
        batch: Vec<Piece>,
    ) -> (NodeId, Vec<Piece>, Result<Checkpoint>) {
        let spans: Vec<ExportSpan> = batch.iter().flat_map(|it| &it.spans).cloned().collect();
        let counters = spans.iter().flat_map(|ExportSpan { span, .. }| {
            let first = self.counters.partition_point(|it| it.key < span.start);
            self.counters.iter().skip(first).take_while(|it| it.key < span.end)
        });
        let task = ExportTask {
            collection: self.plan.collection.encode(),
            pending: self.plan.pending.encode(),
            revision_history: self.plan.revision_history,
            locality: batch.first().and_then(|it| it.locality.clone()),
            counters: counters.cloned().collect(),
            spans,
        };
        let outcome = self.backups.run_task(worker, TaskKind::Export, &task).await;
        (worker, batch, outcome)
    }
}

fn no_worker_error(locality: Option<&str>) -> SqlError {
    let message = match locality {
        Some(tier) => format!("no node with {tier} is live to export the rows that belong there"),
        None => "no node is live".to_owned(),
    };
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
}
