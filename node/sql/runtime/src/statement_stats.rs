//! Statement statistics: a node's executions by fingerprint, database and user.
//!
//! Invariants:
//! 1. Every execution is counted once, however it ends, unless its session is internal.
//! 2. The size is bounded, whatever clients send. The entries that ran least recently are evicted.
//! 3. Repeating a prepared statement costs one short lock and no allocation.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crdb_keys::hlc::Clock;
use crdb_proto::latency::Histogram;
use crdb_proto::peer;
use crdb_settings::{STATEMENT_STATS_ENABLED, Settings};
use crdb_sql_catalog::limits::Limits;
use crdb_sql_plan::physical::{Explainer, Fingerprint, Prepared, StatementPlan};
use parking_lot::Mutex;

/// The latencies of all statements of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latencies {
    /// The counts by bucket.
    pub histogram: Histogram,
    /// The sum in microseconds.
    pub total_micros: u64,
}

impl Latencies {
    fn record(&mut self, micros: u64) {
        self.histogram.record(micros);
        self.total_micros = self.total_micros.saturating_add(micros);
    }
}

/// The statement statistics of a node.
pub struct StatementStats {
    clock: Clock,
    settings: Arc<Settings>,
    limits: Limits,
    hasher: RandomState,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    all: Latencies,
    /// The key is the hash of the fingerprint combined with that of the scope.
    entries: HashMap<u64, Box<Entry>>,
}

#[derive(Clone)]
struct Entry {
    fingerprint: Arc<Fingerprint>,
    owner: Arc<Owner>,
    latencies: Latencies,
    failures: u64,
    retries: u64,
    rows: u64,
    max_micros: u64,
    last_nanos: u64,
    plan: Option<Arc<str>>,
    plan_expiry_nanos: u64,
}

/// The user and database that executions are attributed to.
#[derive(Hash)]
struct Owner {
    user: String,
    user_id: u64,
    database: String,
}

/// A session's handle on the statistics, valid while its database stays the same.
pub struct StatsScope {
    stats: Arc<StatementStats>,
    owner: Arc<Owner>,
    hash: u64,
    retries: AtomicU64,
}

impl StatementStats {
    pub fn new(clock: Clock, settings: Arc<Settings>, limits: Limits) -> Arc<Self> {
        let (hasher, state) = (RandomState::new(), Mutex::default());
        Arc::new(Self { clock, settings, limits, hasher, state })
    }

    pub fn scope(self: &Arc<Self>, user: &str, user_id: u64, database: &str) -> Arc<StatsScope> {
        let owner =
            Arc::new(Owner { user: user.to_owned(), user_id, database: database.to_owned() });
        let (hash, retries) = (self.hasher.hash_one(&owner), AtomicU64::new(0));
        Arc::new(StatsScope { stats: Arc::clone(self), owner, hash, retries })
    }

    /// Returns the fingerprint of a statement, which is computed only once.
    pub fn fingerprint<'a>(&self, prepared: &'a Prepared) -> &'a Arc<Fingerprint> {
        prepared.fingerprint.get_or_init(|| {
            let bytes_max = self.limits.statement_text_bytes;
            let text = crdb_sqlfront::fingerprint(&prepared.parsed.text, bytes_max);
            Arc::new(Fingerprint { hash: self.hasher.hash_one(&text), text })
        })
    }

    pub(crate) fn latencies(&self) -> Latencies {
        self.state.lock().all
    }

    pub fn list(&self) -> Vec<peer::StatementStats> {
        let entries: Vec<Entry> =
            self.state.lock().entries.values().map(|entry| (**entry).clone()).collect();
        entries.iter().map(Entry::to_wire).collect()
    }

    fn record(&self, run: &Measurement) {
        let now = self.clock.wall_nanos();
        let micros = now.saturating_sub(run.started_nanos) / 1000;
        if !self.settings.get(STATEMENT_STATS_ENABLED) {
            return self.state.lock().all.record(micros);
        }
        let fingerprint = self.fingerprint(&run.prepared);
        let key = fingerprint.hash ^ run.scope.hash;
        let mut state = self.state.lock();
        state.all.record(micros);
        if state.entries.len() >= self.limits.statement_stats && !state.entries.contains_key(&key) {
            state.evict();
        }
        let new = || Box::new(Entry::new(fingerprint, &run.scope.owner));
        let entry = state.entries.entry(key).or_insert_with(new);
        entry.add(run, micros, now);
        if now < entry.plan_expiry_nanos {
            return;
        }
        let interval = crdb_keys::nanos(self.limits.statement_plan_interval);
        entry.plan_expiry_nanos = now.saturating_add(interval);
        drop(state);
        let plan = self.describe_plan(&run.prepared);
        if let Some(entry) = self.state.lock().entries.get_mut(&key) {
            entry.plan = plan;
        }
    }

    /// Formats a plan as EXPLAIN does, without the text of a SHOW, which alone has constants.
    fn describe_plan(&self, prepared: &Prepared) -> Option<Arc<str>> {
        let plan = prepared.plan();
        if matches!(plan.statement, StatementPlan::Utility) {
            return None;
        }
        let mut text = String::new();
        let lines = Explainer::new(false, None).text(&plan.statement);
        let lines = lines.iter().skip_while(|line| !line.contains('•'));
        for line in lines.filter(|line| !line.trim_start().starts_with("statement: ")) {
            if text.len() + line.len() > self.limits.statement_plan_bytes {
                text.push('…');
                break;
            }
            text.extend([line, "\n"]);
        }
        Some(text.trim_end().into())
    }
}

impl State {
    /// Evicts the quarter of the entries that ran least recently.
    fn evict(&mut self) {
        let mut ages: Vec<_> = self.entries.iter().map(|(key, it)| (it.last_nanos, *key)).collect();
        ages.sort_unstable();
        for (_, key) in ages.iter().take(ages.len().div_ceil(4)) {
            self.entries.remove(key);
        }
    }
}

impl Entry {
    fn new(fingerprint: &Arc<Fingerprint>, owner: &Arc<Owner>) -> Self {
        Self {
            fingerprint: Arc::clone(fingerprint),
            owner: Arc::clone(owner),
            latencies: Latencies::default(),
            failures: 0,
            retries: 0,
            rows: 0,
            max_micros: 0,
            last_nanos: 0,
            plan: None,
            plan_expiry_nanos: 0,
        }
    }

    fn add(&mut self, run: &Measurement, micros: u64, now: u64) {
        self.latencies.record(micros);
        self.failures += u64::from(run.failed);
        self.retries += run.scope.retries.load(Ordering::Relaxed) - run.retries_before;
        self.rows = self.rows.saturating_add(run.rows);
        self.max_micros = self.max_micros.max(micros);
        self.last_nanos = now;
    }

    fn to_wire(&self) -> peer::StatementStats {
        peer::StatementStats {
            fingerprint: self.fingerprint.text.clone(),
            database: self.owner.database.clone(),
            user: self.owner.user.clone(),
            user_id: self.owner.user_id,
            count: self.latencies.histogram.buckets().iter().sum(),
            failures: self.failures,
            retries: self.retries,
            rows: self.rows,
            total_micros: self.latencies.total_micros,
            max_micros: self.max_micros,
            latency_buckets: self.latencies.histogram.to_wire(),
            last_micros: self.last_nanos / 1000,
            plan: self.plan.as_deref().unwrap_or_default().to_owned(),
        }
    }
}

impl StatsScope {
    pub fn database(&self) -> &str {
        &self.owner.database
    }

    pub fn count_retry(&self) {
        self.retries.fetch_add(1, Ordering::Relaxed);
    }

    /// Begins to measure an execution that started at `started_nanos`.
    pub fn measure(self: &Arc<Self>, prepared: &Arc<Prepared>, started_nanos: u64) -> Measurement {
        Measurement {
            scope: Arc::clone(self),
            prepared: Arc::clone(prepared),
            started_nanos,
            retries_before: self.retries.load(Ordering::Relaxed),
            rows: 0,
            failed: true,
        }
    }
}

/// A running execution, which is recorded when it is dropped.
pub struct Measurement {
    scope: Arc<StatsScope>,
    prepared: Arc<Prepared>,
    started_nanos: u64,
    retries_before: u64,
    /// The rows that it has returned or changed.
    pub rows: u64,
    /// True while it runs, so that a cancellation counts as a failure.
    pub failed: bool,
}

impl std::fmt::Debug for Measurement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Measurement").field("rows", &self.rows).finish_non_exhaustive()
    }
}

impl Drop for Measurement {
    fn drop(&mut self) {
        self.scope.stats.record(self);
    }
}
