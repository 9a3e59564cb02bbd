//! Evaluation of admin requests: split, unsplit, merge, fence, lease transfer, enqueue and status.
//!
//! An admin request is alone in its batch and is evaluated like any other request, under the lease
//! and its latches. A split or unsplit latches the whole range, so nothing is served between the
//! timestamp T that it chooses and its application; requests that waited for the latch then check
//! the range's bounds again. A fence request latches its tables, and the others take no latches.
//!
//! Invariants:
//! 1. Admin requests are idempotent: one that asks for the current state proposes no command.
//! 2. A command that changes the descriptor names the generation it is based on, and has no effect
//!    on any other generation.

use std::ops::ControlFlow;

use crdb_concurrency::{LatchGuard, Latches};
use crdb_keys::pretty::Pretty;
use crdb_keys::{Access, Key, NodeId, RangeId, Span, StoreId, Timestamp, layout, nanos};
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::response::Kind as Response;
use crdb_proto::kv::{self, BatchRequest, RangeDescriptor, ReplicaType};
use crdb_storage::evaluate::kv_error;
use crdb_storage::mvcc::Direction;
use crdb_storage::{Engine, Reader, SpanCount, lock};

use crate::command::{Kind as CommandKind, Split};
use crate::config::{Mono, PlantedBug};
use crate::fence::CatalogFence;
use crate::handle::{ReplicaHandle, StoreHandle};
use crate::limits::Limits;
use crate::proposal::{Effect, EnqueueOptions, MergeSides};
use crate::range_stats::{self, SplitStats};
use crate::record::RecordError;
use crate::recount;

/// The result of evaluating an admin request.
#[derive(Debug)]
pub(crate) enum AdminOutcome {
    /// Propose the effect, and return the response once it is applied.
    Propose(Effect, Box<Response>),
    /// Return the result without proposing anything.
    Reply(Result<Box<Response>, Box<kv::Error>>),
}

/// Returns the admin request in `batch`, if that is the batch's only request.
pub(crate) fn of(batch: &BatchRequest) -> Option<&Kind> {
    let [request] = batch.requests.as_slice() else { return None };
    request.kind.as_ref().filter(|kind| {
        matches!(
            kind,
            Kind::Split(_)
                | Kind::Unsplit(_)
                | Kind::Merge(_)
                | Kind::Fence(_)
                | Kind::TransferLease(_)
                | Kind::Enqueue(_)
                | Kind::RangeStatus(_)
        )
    })
}

/// Requests the latches that `request` needs.
pub(crate) fn latch(request: &Kind, latches: &std::sync::Arc<Latches>) -> LatchGuard {
    match request {
        Kind::Split(_) | Kind::Unsplit(_) => latches.acquire_all(),
        Kind::Fence(request) => match fenced_span(request) {
            Some(span) => latches.acquire(&[(span, Access::Write)]),
            None => latches.acquire(&[]),
        },
        _ => latches.acquire(&[]),
    }
}

/// Evaluates `request` at `replica`, which holds the lease `lease_sequence`. The timestamp `at` is
/// above every timestamp that the replica has served.
pub(crate) fn evaluate<E: Engine>(
    store: &StoreHandle<E>,
    replica: &ReplicaHandle,
    snapshot: &E::Snapshot,
    request: &Kind,
    (at, lease_sequence): (Timestamp, u64),
    now: Mono,
) -> AdminOutcome {
    let descriptor = replica.descriptor();
    match request {
        Kind::Split(request) if store.find(RangeId(request.new_range_id)).is_some() => {
            // If the existing range is this one, the request is a retry of a split that succeeded.
            if request.key == descriptor.start_key {
                return extend_sticky(&descriptor, request);
            }
            let message = format!("{} exists already", RangeId(request.new_range_id));
            AdminOutcome::Reply(Err(invalid(message)))
        }
        Kind::Split(request) => split(store, replica, snapshot, request, (at, now)),
        Kind::Unsplit(request) => unsplit(&descriptor, request),
        Kind::Merge(request) => merge(store, &descriptor, request),
        Kind::Fence(request) => fence(replica, snapshot, request, &store.config().limits),
        Kind::TransferLease(request) => transfer(store, &descriptor, request),
        Kind::Enqueue(request) => {
            let nodes = |it: kv::ReplicaMove| (NodeId(it.from_node), NodeId(it.to_node));
            let options =
                EnqueueOptions { relocation: request.r#move.map(nodes), rebalance: request.level };
            AdminOutcome::Propose(
                Effect::Enqueue(options),
                Box::new(Response::Enqueue(kv::EnqueueResponse {})),
            )
        }
        Kind::RangeStatus(request) => AdminOutcome::Reply(
            status(store, replica, snapshot, request, (lease_sequence, now))
                .map(|status| Box::new(Response::RangeStatus(status)))
                .map_err(|error| unavailable(error.to_string())),
        ),
        _ => AdminOutcome::Reply(Err(invalid("the request is not an admin request"))),
    }
}

fn split<E: Engine>(
    store: &StoreHandle<E>,
    replica: &ReplicaHandle,
    snapshot: &E::Snapshot,
    request: &kv::SplitRequest,
    (at, now): (Timestamp, Mono),
) -> AdminOutcome {
    let (descriptor, limits) = (&*replica.descriptor(), &store.config().limits);
    if request.key == descriptor.start_key {
        return extend_sticky(descriptor, request);
    }
    if let Err(error) = check_split(descriptor, request, limits) {
        return AdminOutcome::Reply(Err(error));
    }
    let generation = descriptor.generation + 1;
    let left = RangeDescriptor {
        generation,
        end_key: request.key.clone(),
        // Only a range that has merged can recreate a boundary. Older versions never see the field.
        end_generation: if descriptor.end_generation > 0 { generation } else { 0 },
        ..descriptor.clone()
    };
    let right = RangeDescriptor {
        range_id: request.new_range_id,
        generation,
        start_key: request.key.clone(),
        sticky_until: request.sticky_until,
        ..descriptor.clone()
    };
    let response = Box::new(Response::Split(kv::SplitResponse { right: Some(right.clone()) }));
    let span = Span::new(right.start_key.clone(), right.end_key.clone());
    let handover = replica.build_handover(Some(&span), limits, now);
    let mut stats = match recount::split_stats(store.engine(), snapshot, (&left, &right), limits) {
        Ok(stats) => stats,
        Err(error) => return AdminOutcome::Reply(Err(unavailable(error.to_string()))),
    };
    if store.config().has(PlantedBug::SplitForgetsStats) {
        stats = SplitStats::default();
    }
    let split = Split { left, right, at: at.into(), handover, stats: Some(stats) };
    AdminOutcome::Propose(command(CommandKind::Split(Box::new(split))), response)
}

/// Extends the sticky expiration of an existing split.
fn extend_sticky(descriptor: &RangeDescriptor, request: &kv::SplitRequest) -> AdminOutcome {
    let until = |timestamp: Option<kv::Timestamp>| timestamp.map(Timestamp::from);
    if until(request.sticky_until) <= until(descriptor.sticky_until) {
        let right = Some(descriptor.clone());
        return AdminOutcome::Reply(Ok(Box::new(Response::Split(kv::SplitResponse { right }))));
    }
    let next = RangeDescriptor {
        generation: descriptor.generation + 1,
        sticky_until: request.sticky_until,
        ..descriptor.clone()
    };
    let response = Box::new(Response::Split(kv::SplitResponse { right: Some(next.clone()) }));
    AdminOutcome::Propose(command(CommandKind::Describe(next)), response)
}

/// Builds the effect of a command that leaves the MVCC statistics unchanged.
fn command(kind: CommandKind) -> Effect {
    Effect::Command(kind, Box::default())
}

fn check_split(
    descriptor: &RangeDescriptor,
    request: &kv::SplitRequest,
    limits: &Limits,
) -> Result<(), Box<kv::Error>> {
    let key: &Key = &request.key;
    // Range lookups read the meta range, so its bounds must be known without a lookup.
    if *key < layout::meta_span().end {
        return Err(invalid("the meta range cannot be split"));
    }
    let max = limits.split_key_bytes_max;
    if key.len() > max {
        return Err(invalid(format!("a split key has at most {max} bytes")));
    }
    let reserved =
        layout::bootstrap_ranges().iter().any(|(id, _)| id.get() == request.new_range_id);
    if request.new_range_id == 0 || reserved || request.new_range_id == descriptor.range_id {
        return Err(invalid(format!("{} is not a valid id for a new range", request.new_range_id)));
    }
    if descriptor.is_changing() {
        let range = RangeId(descriptor.range_id);
        return Err(unavailable(format!("the replicas of {range} are being changed, try again")));
    }
    Ok(())
}

fn unsplit(descriptor: &RangeDescriptor, request: &kv::UnsplitRequest) -> AdminOutcome {
    if request.key != descriptor.start_key {
        let message = format!("no range starts at {}", Pretty(&request.key));
        return AdminOutcome::Reply(Err(invalid(message)));
    }
    let response = Box::new(Response::Unsplit(kv::UnsplitResponse {}));
    if descriptor.sticky_until.is_none() {
        return AdminOutcome::Reply(Ok(response));
    }
    let next = RangeDescriptor {
        generation: descriptor.generation + 1,
        sticky_until: None,
        ..descriptor.clone()
    };
    AdminOutcome::Propose(command(CommandKind::Describe(next)), response)
}

/// Finds the two ranges of a merge. The scheduler checks all other conditions.
fn merge<E: Engine>(
    store: &StoreHandle<E>,
    right: &RangeDescriptor,
    request: &kv::MergeRequest,
) -> AdminOutcome {
    let is_expected = |left: &RangeDescriptor| {
        (left.generation, right.generation) == (request.left_generation, request.right_generation)
    };
    let left = store.descriptor_before(&request.key).filter(|left| is_expected(left));
    let Some(left) = left.filter(|_| request.key == right.start_key) else {
        let key = Pretty(&request.key);
        let message =
            format!("the ranges around {key} have changed, or are not on the same stores");
        return AdminOutcome::Reply(Err(invalid(message)));
    };
    let sides = Box::new(MergeSides { left: (*left).clone(), right: right.clone() });
    AdminOutcome::Propose(Effect::Freeze(sides), Box::new(Response::Merge(kv::MergeResponse {})))
}

/// Returns the span from the first table of `request` to its last, or `None` if it is malformed.
fn fenced_span(request: &kv::FenceRequest) -> Option<Span> {
    let (first, last) = (*request.tables.first()?, *request.tables.last()?);
    let span = Span::new(layout::table_span(first).start, layout::table_span(last).end);
    (request.tables.is_sorted() && span.contains_key(&request.key)).then_some(span)
}

/// Raises the catalog version fence, and reports the transactions that wrote before it.
fn fence(
    replica: &ReplicaHandle,
    snapshot: &impl Reader,
    request: &kv::FenceRequest,
    limits: &Limits,
) -> AdminOutcome {
    let Some(span) = fenced_span(request) else {
        return AdminOutcome::Reply(Err(invalid("a fence needs ascending tables around its key")));
    };
    let range = replica.descriptor();
    let span = Span::new(request.key.clone(), span.end.min(range.end_key.clone()));
    let mut found = kv::FenceResponse { end: span.end.clone(), outdated: Vec::new() };
    let mut examined = 0;
    let scan = lock::scan_intents(snapshot, &span, Direction::Forward, &mut |key, intent| {
        if examined >= limits.fence_intents_max || found.outdated.len() >= limits.fence_txns_max {
            found.end = key;
            return ControlFlow::Break(());
        }
        examined += 1;
        if (1..request.version).contains(&intent.catalog_version)
            && layout::table_of(&key).is_some_and(|it| request.tables.binary_search(&it).is_ok())
            && let Some(txn) = intent.txn.filter(|txn| txn.id != request.exempt_txn)
            && found.outdated.iter().all(|known| known.id != txn.id)
        {
            found.outdated.push(txn);
        }
        ControlFlow::Continue(())
    });
    if let Err(error) = scan {
        replica.health.record_error(replica.range_id, &error);
        return AdminOutcome::Reply(Err(unavailable(error.to_string())));
    }
    let raise = CatalogFence::of(request, &range, limits.fence_tables_max);
    let (current, response) = (replica.fence.get(), Box::new(Response::Fence(found)));
    if current.joined(&raise) == current {
        return AdminOutcome::Reply(Ok(response));
    }
    AdminOutcome::Propose(command(CommandKind::Fence(raise)), response)
}

fn transfer<E: Engine>(
    store: &StoreHandle<E>,
    descriptor: &RangeDescriptor,
    request: &kv::TransferLeaseRequest,
) -> AdminOutcome {
    let response = Box::new(Response::TransferLease(kv::TransferLeaseResponse {}));
    let target = descriptor.replicas.iter().find(|replica| {
        replica.node_id == request.to_node
            && matches!(replica.r#type(), ReplicaType::Voter | ReplicaType::VoterIncoming)
    });
    match target {
        None => AdminOutcome::Reply(Err(invalid(format!(
            "n{} has no voter of {}, so it cannot take the lease",
            request.to_node,
            RangeId(descriptor.range_id)
        )))),
        Some(target) if target.store_id == store.config().store_id.get() => {
            AdminOutcome::Reply(Ok(response))
        }
        Some(target) => {
            AdminOutcome::Propose(Effect::TransferLease(StoreId(target.store_id)), response)
        }
    }
}

/// Adds this store's descriptors for the keys in `spans` to a range mismatch error, so that the
/// caller can reroute its request.
pub(crate) fn add_known_descriptors<E: Engine>(
    store: &StoreHandle<E>,
    spans: impl Iterator<Item = Key>,
    error: &mut kv::Error,
) {
    let Some(ErrorKind::RangeMismatch(mismatch)) = &mut error.kind else { return };
    for key in spans {
        let Some(known) = store.descriptor_of(&key) else { continue };
        if !mismatch.descriptors.iter().any(|other| other.range_id == known.range_id) {
            mismatch.descriptors.push((*known).clone());
        }
    }
}

fn invalid(message: impl Into<String>) -> Box<kv::Error> {
    Box::new(kv_error(ErrorKind::Invalid(kv::Invalid {}), message))
}

fn unavailable(message: impl Into<String>) -> Box<kv::Error> {
    Box::new(kv_error(ErrorKind::Unavailable(kv::Unavailable {}), message))
}

/// Builds the response to a range status request.
fn status<E: Engine>(
    store: &StoreHandle<E>,
    replica: &ReplicaHandle,
    snapshot: &E::Snapshot,
    request: &kv::RangeStatusRequest,
    (lease_sequence, now): (u64, Mono),
) -> Result<kv::RangeStatusResponse, RecordError> {
    let descriptor = &*replica.descriptor();
    let own = store.config().store_id.get();
    let stats = request
        .with_stats
        .then(|| recount::stored_stats(snapshot, replica.range_id))
        .transpose()?;
    let (waits, live_voters) = replica.queue_status();
    let waiting = waits.map(|(_, since)| now.since(since));
    let reason = waits.map(|(reason, _)| reason.to_string());
    let waits_for = match (replica.is_inconsistent() || replica.health.is_suspect(), reason) {
        (true, Some(reason)) => format!("a replica differs or is damaged, and {reason}"),
        (true, None) => "a replica differs or is damaged".to_owned(),
        (false, reason) => reason.unwrap_or_default(),
    };
    let probe_end = (&request.probe_end).min(&descriptor.end_key);
    // A count with a budget of zero entries finishes only if the span is empty.
    let probe =
        || SpanCount::new(&Span::new(request.key.clone(), probe_end.clone())).advance(snapshot, 0);
    let probe_empty = request.key < *probe_end && probe()?.is_some();
    Ok(kv::RangeStatusResponse {
        probe_empty,
        descriptor: Some(descriptor.clone()),
        leaseholder: descriptor.replicas.iter().find(|replica| replica.store_id == own).copied(),
        approximate_bytes: range_stats::approximate_bytes(store.engine(), descriptor)?,
        stats: stats.map(|stats| stats.sums.to_wire(!stats.exact)),
        closed_timestamp: Some(
            replica.writes.closed().max(replica.closed_timestamps.closed()).into(),
        ),
        gc_threshold: Some(replica.closed_timestamps.threshold().into()),
        lease_sequence,
        waits_for,
        load: store.range(replica.range_id).and_then(|it| it.has_load.then_some(it.load)),
        waiting_nanos: waiting.map_or(0, nanos),
        live_voters: u32::try_from(live_voters).unwrap_or(u32::MAX),
    })
}
