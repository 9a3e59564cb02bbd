//! The world's side of the transaction clients: starting and cancelling transactions, and checking
//! the records and intents that they leave.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::pretty::{Escaped, Pretty};
use crdb_keys::{Key, Span, Timestamp, layout};
use crdb_kv::clean_up_abandoned;
use crdb_proto::kv::{Intent, TxnRecord, TxnStatus};
use crdb_storage::lock::{self, LockKey};
use crdb_storage::{Engine as _, Family, Reader as _, mvcc};
use prost::Message as _;

use super::check::{State, check};
use super::foreign_key::check_no_orphans;
use super::work::{Job, number};
use crate::client_state::{RunningTxn, TxnClientState};
use crate::event::Event;
use crate::node::Node;
use crate::time::MS;
use crate::world::{Phase, World};

impl World {
    fn txn_client(&mut self, index: usize) -> &mut TxnClientState {
        self.txn_clients.get_mut(index).expect("clients are numbered from zero")
    }

    pub(crate) fn invoke_txn(&mut self, index: usize) {
        if !matches!(self.phase, Phase::Faulty | Phase::Healing) {
            return;
        }
        let before = self.txn_client(index).gateway;
        let done = self.txn_client(index).done_since_heal >= 2;
        let Some(gateway) = self.pick_gateway(before).filter(|_| !done) else {
            self.schedule_after(50 * MS, Event::InvokeTxn { client: index });
            return;
        };
        let job = self.txn_job(index, gateway);
        let op = job.op;
        let task = self.spawn(gateway, None, Box::pin(job.run()));
        let client = self.txn_client(index);
        client.gateway = Some(gateway);
        client.current = Some(RunningTxn { op, task, gateway });
        let timeout = self.rng.within(self.plan.txn_timeout / 4..self.plan.txn_timeout);
        self.schedule_after(timeout, Event::CancelTxn { client: index, op });
    }

    pub(crate) fn txn_job(&mut self, client: usize, gateway: usize) -> Job {
        let of = self.node(gateway).gateway.as_ref().expect("the node is up");
        let (txns, clock) = (of.txns.clone(), of.clock.clone());
        Job {
            runtime: Arc::clone(&self.runtime),
            log: Arc::clone(&self.txn_log),
            keys: Arc::clone(&self.txn_keys),
            mix: self.plan.mix,
            txns,
            clock,
            client,
            gateway,
            op: self.runtime.unique_number(),
        }
    }

    /// Handles the end of a transaction, and schedules the client's next one.
    pub(crate) fn txn_done(
        &mut self,
        index: usize,
        op: u64,
        committed: bool,
        violation: Option<String>,
    ) -> Result<(), String> {
        if let Some(why) = violation {
            return Err(why);
        }
        let healed = self.phase == Phase::Healing;
        let client = self.txn_client(index);
        if client.current.as_ref().is_some_and(|current| current.op == op) {
            client.current = None;
            client.done_since_heal += u64::from(healed && committed);
            self.next_txn(index);
        }
        Ok(())
    }

    fn next_txn(&mut self, index: usize) {
        self.active_at = self.now;
        let think = self.rng.within(0..self.plan.think);
        self.schedule_after(think, Event::InvokeTxn { client: index });
    }

    /// Sometimes cancels a transaction, or crashes its gateway, just as it commits.
    pub(crate) fn maybe_interrupt_commit(&mut self, index: usize, op: u64, gateway: usize) {
        if !self.is_in_chaos() {
            return;
        }
        let soon = self.rng.within(0..12 * MS);
        match self.rng.index(100) {
            0..4 => self.schedule_after(soon, Event::CancelTxn { client: index, op }),
            4 => {
                let restart_after = self.rng.within(0..800 * MS);
                self.schedule_after(soon, Event::CrashNow { node: gateway, restart_after });
            }
            _ => {}
        }
    }

    /// Sometimes transfers the lease of a written key while its transaction pauses before the
    /// commit.
    pub(crate) fn on_commit_delayed(&mut self, key: Key) {
        if self.is_in_chaos() && !self.plan.steady && self.rng.chance(60) {
            self.transfer_lease_before_write(key);
        }
    }

    /// Abandons a transaction without a rollback, which leaves it without a coordinator.
    pub(crate) fn cancel_txn(&mut self, index: usize, op: u64) {
        let Some(current) = &self.txn_client(index).current else { return };
        if current.op == op {
            let task = current.task;
            self.tasks.cancel(task);
            self.txn_client(index).current = None;
            self.next_txn(index);
        }
    }

    /// Ends the transactions of all clients of a gateway that crashed. Its tasks are already
    /// dropped.
    pub(crate) fn disconnect_txns(&mut self, gateway: usize) {
        for index in 0..self.txn_clients.len() {
            let client = self.txn_client(index);
            if client.current.as_ref().is_some_and(|current| current.gateway == gateway) {
                client.current = None;
                self.next_txn(index);
            }
        }
    }

    /// Checks the history of all transactions against the final state.
    pub(crate) fn check_txns(&mut self) -> Result<(), String> {
        let names = self.txn_keys.all.iter().map(|key| Pretty(key).to_string()).collect();
        let mut state = State { names, keys: Vec::new() };
        for key in &self.txn_keys.all {
            let engine = self.serving_engine(key)?;
            let mut versions = BTreeMap::new();
            let (start, end) = mvcc::engine_span(&Span::point(key.clone()));
            engine
                .snapshot()
                .scan(Family::State, &start, &end, &mut |key, value| {
                    let (_, at) = mvcc::decode_version_key(key)?;
                    versions.insert(at, Bytes::copy_from_slice(value));
                    Ok(ControlFlow::Continue(()))
                })
                .map_err(|error| error.to_string())?;
            let mut numbers = BTreeMap::new();
            for (at, value) in versions {
                let value = match value.split_first() {
                    Some((0, _)) => None,
                    Some((_, value)) => Some(number(&Bytes::copy_from_slice(value))?),
                    None => return Err("a version without a value".into()),
                };
                numbers.insert(at, value);
            }
            state.keys.push(numbers);
        }
        let log = self.txn_log.lock();
        let (committed, failed, unknown) = log.counts();
        self.stats.txns_committed = committed;
        self.stats.txns_failed = failed;
        self.stats.txns_unknown = unknown;
        check(&log, &state, !self.skewed)?;
        if self.plan.mix.foreign_key { check_no_orphans(&state) } else { Ok(()) }
    }

    /// Checks that no store has an intent left.
    pub(crate) fn check_intents(&self) -> Result<(), String> {
        for node in &self.nodes {
            for (key, _) in locks(node)? {
                if let LockKey::Intent(key) = key {
                    let (store, key) = (node.index + 1, Pretty(&key));
                    return Err(format!("s{store} still has an intent at {key}"));
                }
            }
        }
        Ok(())
    }

    /// Cleans up committed and staging transaction records, as a node does once they are two hours
    /// old. A coordinator abandons a cleanup that keeps failing, and if the keys are not read
    /// again, only the record leads to the intents. Failed transactions have no record, and the
    /// sweep has resolved their intents.
    pub(crate) fn collect_abandoned(&mut self) -> Result<(), String> {
        let mut abandoned = Vec::new();
        for node in &self.nodes {
            for (key, value) in locks(node)? {
                if let LockKey::Record { anchor, .. } = key
                    && self.node_holds_lease(node.index, &anchor)
                {
                    let record = TxnRecord::decode(value).map_err(|error| error.to_string())?;
                    if matches!(record.status(), TxnStatus::Committed | TxnStatus::Staging) {
                        abandoned.push((node.index, record));
                    }
                }
            }
        }
        for (node, record) in abandoned {
            let Some(gateway) = &self.node(node).gateway else { continue };
            let sender = Arc::clone(&gateway.sender);
            let limits = self.plan.kv;
            self.trace(|| format!("s{} cleans up after {record:?}", node + 1));
            let work = async move {
                // A failed cleanup is retried by the next collection.
                clean_up_abandoned(&*sender, &record, limits).await.ok();
            };
            self.spawn(node, None, Box::pin(work));
        }
        Ok(())
    }

    /// Checks that a transaction's record never shows two different outcomes. The exception is a
    /// committed transaction without intents: its record is removed, and a later push finds it
    /// aborted, which is harmless.
    pub(crate) fn check_records(&mut self) -> Result<(), String> {
        let (mut intents, mut ends) = (Vec::new(), Vec::new());
        for node in &self.nodes {
            for (key, value) in locks(node)? {
                match key {
                    LockKey::Intent(key) => intents.push((node.index, key, value)),
                    LockKey::Record { anchor, txn_id } => {
                        ends.extend(
                            decode_outcome(value)?.map(|end| (node.index, anchor, txn_id, end)),
                        );
                    }
                }
            }
        }
        // Process commits first: a lagging replica may still have a committed record that another
        // has removed.
        ends.sort_by_key(|(_, _, _, end)| end.is_none());
        let mut late = BTreeSet::new();
        for (node, anchor, txn_id, end) in ends {
            let known = *self.txn_ends.entry(txn_id.clone()).or_insert(end);
            if known.is_some() && end.is_none() {
                late.insert(txn_id);
            } else if known != end && (known.is_some() || self.node_holds_lease(node, &anchor)) {
                let (store, id) = (node + 1, Escaped(&txn_id));
                return Err(format!(
                    "s{store} records transaction {id} as {end:?}, but it was {known:?} earlier"
                ));
            }
        }
        if late.is_empty() {
            return Ok(());
        }
        for (store, key, value) in intents {
            let intent = Intent::decode(value).map_err(|error| error.to_string())?;
            let id = intent.txn.unwrap_or_default().id;
            if late.contains(&id) && self.node_holds_lease(store, &key) {
                let (id, key) = (Escaped(&id), Pretty(&key));
                return Err(format!(
                    "transaction {id} is committed with an intent at {key}, but reported as aborted"
                ));
            }
        }
        Ok(())
    }
}

/// Decodes the outcome in a record: `None` if the transaction has not ended, otherwise its commit
/// timestamp, which is `None` for an abort.
fn decode_outcome(record: Bytes) -> Result<Option<Option<Timestamp>>, String> {
    let record = TxnRecord::decode(record).map_err(|error| error.to_string())?;
    Ok(match record.status() {
        TxnStatus::Pending | TxnStatus::Staging => None,
        TxnStatus::Aborted => Some(None),
        TxnStatus::Committed => {
            let meta = record.meta.unwrap_or_default();
            Some(meta.write_timestamp.map(Timestamp::from))
        }
    })
}

/// Returns all intents and transaction records on a node's disk.
fn locks(node: &Node) -> Result<Vec<(LockKey, Bytes)>, String> {
    let all = Span::new(layout::KEY_MIN, layout::tables_span().end);
    let (start, end) = mvcc::engine_span(&all);
    let mut found = Vec::new();
    node.engine
        .snapshot()
        .scan(Family::Lock, &start, &end, &mut |key, value| {
            found.push((lock::decode_key(key)?, Bytes::copy_from_slice(value)));
            Ok(ControlFlow::Continue(()))
        })
        .map_err(|error| error.to_string())?;
    Ok(found)
}
