//! The load of a batch, and the sample of batches from which a load-based split key is chosen.
//!
//! A batch counts as one unit of load, and as one more for each `load_unit_bytes` that it reads or
//! writes and each `load_unit_requests` requests. A range is sampled only on demand, so that a cold
//! one pays a single atomic load per batch.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use crdb_allocator::SampledBatch;
use crdb_keys::encoding::next_key;
use crdb_keys::{Access, RangeId, Span};
use crdb_proto::Effect;
use crdb_proto::kv::{BatchRequest, response};
use crdb_storage::evaluate::Evaluated;
use parking_lot::Mutex;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::config::{Mono, StoreConfig};
use crate::limits::Limits;

/// The batches that a range served while it was sampled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadSample {
    /// The load per second during that time.
    pub load: u64,
    /// The sampled batches, oldest first.
    pub batches: Vec<SampledBatch>,
}

/// Returns the load of an evaluated batch; 0 if it touches no rows.
pub(crate) fn load_of(request: &BatchRequest, evaluated: &Evaluated, limits: &Limits) -> u64 {
    let writes = request.has(Effect::WritesRows);
    if !writes && !request.has(Effect::ReadsRows) {
        return 0;
    }
    // The bytes of an export are left out: a backup must not split ranges or move leases.
    let read = evaluated.responses.iter().map(|response| match &response.kind {
        Some(response::Kind::Get(get)) => get.encoded_len(),
        Some(response::Kind::Scan(scan)) => {
            // A program returns little, however much it has read.
            let scanned = scan.program.as_ref().map_or(0, |program| program.bytes_read);
            scan.encoded_len().max(usize::try_from(scanned).unwrap_or(usize::MAX))
        }
        _ => 0,
    });
    let bytes = read.sum::<usize>() + if writes { request.encoded_len() } else { 0 };
    (1 + bytes / limits.load_unit_bytes + request.requests.len() / limits.load_unit_requests) as u64
}

/// The sampler of one range.
#[derive(Debug, Default)]
pub(crate) struct LoadSampler {
    is_active: AtomicBool,
    reservoir: Mutex<Option<Box<Reservoir>>>,
}

impl LoadSampler {
    /// Starts a new sample.
    pub(crate) fn start(&self, range: RangeId, config: &StoreConfig, now: Mono) {
        let reservoir = Reservoir {
            since: now,
            capacity: config.limits.load_samples_max,
            total: 0,
            slots: Vec::new(),
            rng: StdRng::seed_from_u64(config.seed ^ range.get() ^ now.0),
        };
        *self.reservoir.lock() = Some(Box::new(reservoir));
        self.is_active.store(true, Relaxed);
    }

    /// Offers a batch with `load` to the sample, if one is being taken. `latched` are the spans
    /// that the batch declared.
    pub(crate) fn record(&self, load: u64, latched: &[(Span, Access)], evaluated: &Evaluated) {
        if !self.is_active.load(Relaxed) {
            return;
        }
        let writes = !evaluated.batch.is_empty();
        // A scan with a limit reads only the start of the span that it declares.
        let batch = || match writes {
            true => hull(latched.iter().map(|(span, _)| span), writes),
            false => hull(evaluated.reads.iter().map(|read| &read.span), writes),
        };
        if let Some(reservoir) = &mut *self.reservoir.lock() {
            reservoir.offer(load, batch);
        }
    }

    /// Ends the sample and returns it.
    pub(crate) fn finish(&self, now: Mono) -> Option<LoadSample> {
        self.is_active.store(false, Relaxed);
        let Reservoir { since, total, mut slots, .. } = *self.reservoir.lock().take()?;
        slots.sort_by_key(|(position, _)| *position);
        let millis = now.since(since).max(Duration::from_millis(1)).as_millis();
        Some(LoadSample {
            load: u64::try_from(u128::from(total) * 1_000 / millis).unwrap_or(u64::MAX),
            batches: slots.into_iter().map(|(_, batch)| batch).collect(),
        })
    }
}

/// Returns the smallest span around `spans`, which has an end even for a single key. Its keys are
/// copies, which pin no request buffer.
fn hull<'a>(spans: impl Iterator<Item = &'a Span> + Clone, writes: bool) -> Option<SampledBatch> {
    let start = spans.clone().map(|span| &span.start).min()?;
    let end_of =
        |span: &Span| if span.is_point() { next_key(&span.start) } else { span.end.to_vec() };
    let span = Span::new(Bytes::copy_from_slice(start), spans.map(end_of).max()?);
    Some(SampledBatch { span, writes })
}

/// A reservoir sample of units of load.
#[derive(Debug)]
struct Reservoir {
    since: Mono,
    capacity: usize,
    /// The units offered so far.
    total: u64,
    /// The sampled batches, each with the value of `total` at its time.
    slots: Vec<(u64, SampledBatch)>,
    rng: StdRng,
}

impl Reservoir {
    fn offer(&mut self, load: u64, batch: impl Fn() -> Option<SampledBatch>) {
        for _ in 0..load {
            self.total += 1;
            let drawn = usize::try_from(self.rng.random_range(0..self.total)).unwrap_or(usize::MAX);
            if self.slots.len() < self.capacity {
                self.slots.extend(batch().map(|batch| (self.total, batch)));
            } else if let Some(slot) = self.slots.get_mut(drawn)
                && let Some(batch) = batch()
            {
                *slot = (self.total, batch);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::{ProgramResult, Request, Response, ScanRequest, ScanResponse, request};

    use super::*;

    #[test]
    fn a_scan_with_a_program_counts_the_bytes_that_it_read() {
        let limits = Limits::default();
        let scan = Request { kind: Some(request::Kind::Scan(ScanRequest::default())) };
        let request = BatchRequest { header: None, requests: vec![scan] };
        let bytes_read = 7 * limits.load_unit_bytes as u64;
        let program = Some(ProgramResult { bytes_read, ..ProgramResult::default() });
        let scan = response::Kind::Scan(ScanResponse { program, ..ScanResponse::default() });
        let evaluated =
            Evaluated { responses: vec![Response { kind: Some(scan) }], ..Evaluated::default() };
        assert_eq!(load_of(&request, &evaluated, &limits), 8);
    }
}
