//! The transaction workload: random programs that run through a gateway and are logged as they go.
//!
//! A client runs as a task of the gateway's process. Like a session whose node crashes, it may be
//! dropped at any await, and the log then holds all that is known about it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::hlc::Clock;
use crdb_keys::{Key, Timestamp};
use crdb_kv::{
    AsOf, CommitInfo, CommitOutcome, ReadOptions, SavepointId, SendError, Txn, TxnClient, TxnError,
    TxnOptions,
};
use crdb_proto::kv::{
    BatchRequest, Isolation, LockStrength, PutRequest, Request, TxnPriority, request,
};
use futures::future::{Either, select};
use parking_lot::Mutex;

use super::log::{KeyId, Kind, Log, TxnOutcome};
use crate::exec::{Runtime, TaskReport, TaskRequest};
use crate::plan::WorkloadMix;
use crate::rng::Rng;
use crate::time::MS;

/// The initial balance of every account.
pub(crate) const OPENING_BALANCE: i64 = 100;
/// The maximum number of attempts at a transaction that gets retryable errors.
const ATTEMPTS_MAX: usize = 3;

/// The keys of the transaction workload: groups of adjacent keys, and bank accounts.
#[derive(Debug)]
pub(crate) struct Keys {
    /// All keys, with the accounts last.
    pub(crate) all: Vec<Key>,
    pub(crate) accounts: usize,
    /// For each group, a span that holds only its keys.
    pub(crate) groups: Vec<(Key, Key)>,
    pub(super) by_key: BTreeMap<Key, KeyId>,
}

impl Keys {
    /// Creates `count` keys spread over the groups of `prefixes`, and `accounts` accounts. The
    /// accounts are spread too if `across` is set.
    pub(crate) fn new(prefixes: &[&str], count: usize, accounts: usize, across: bool) -> Self {
        let prefix = |at: usize| prefixes.get(at % prefixes.len()).copied().unwrap_or_default();
        let general = (0..count).map(|at| Key::from(format!("{}zzt{at}", prefix(at))));
        let home = |at| if across { at } else { 0 };
        let accounts_of = (0..accounts).map(|at| Key::from(format!("{}zzu{at}", prefix(home(at)))));
        let all: Vec<Key> = general.chain(accounts_of).collect();
        let by_key = all.iter().enumerate().map(|(id, key)| (key.clone(), id)).collect();
        let groups = prefixes
            .iter()
            .map(|prefix| (Key::from(format!("{prefix}zzt")), Key::from(format!("{prefix}zzu"))))
            .collect();
        Self { all, accounts, groups, by_key }
    }

    pub(super) fn general(&self) -> usize {
        self.all.len() - self.accounts
    }

    pub(super) fn key(&self, id: KeyId) -> Key {
        self.all.get(id).cloned().unwrap_or_default()
    }

    pub(super) fn account(&self, at: usize) -> KeyId {
        self.general() + at
    }

    pub(super) fn within(&self, start: &Key, end: &Key) -> Vec<KeyId> {
        self.by_key.range(start.clone()..end.clone()).map(|(_, id)| *id).collect()
    }
}

/// One client's execution of a transaction, including its retries.
pub(crate) struct Job {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) log: Arc<Mutex<Log>>,
    pub(crate) keys: Arc<Keys>,
    pub(crate) mix: WorkloadMix,
    pub(crate) txns: TxnClient,
    pub(crate) clock: Clock,
    pub(crate) client: usize,
    pub(crate) gateway: usize,
    /// The job's id, by which its client recognizes the report of its end.
    pub(crate) op: u64,
}

/// The reason why an attempt stopped.
#[derive(Debug)]
pub(super) enum TxnFailure {
    Txn(TxnError),
    /// The database violated a guarantee.
    Violation(String),
}

impl From<TxnError> for TxnFailure {
    fn from(error: TxnError) -> Self {
        Self::Txn(error)
    }
}

/// The value of each written key, or `None` if it was deleted.
type OwnWrites = BTreeMap<KeyId, Option<u64>>;

/// A transaction in progress, with the client's model of its writes.
pub(super) struct ActiveTxn {
    pub(super) txn: Txn,
    pub(super) attempt: usize,
    pub(super) kind: Kind,
    /// The transaction's writes that were not rolled back.
    pub(super) own: OwnWrites,
    /// Inserts over the transaction's own flushed writes, which must make the commit fail.
    pub(super) over: Vec<(KeyId, u64)>,
    /// The savepoints, each with `own` and the number of reads at its time.
    pub(super) saves: Vec<(SavepointId, OwnWrites, usize)>,
    /// The start time of the current statement. Versions known before it must be visible.
    pub(super) statement: u64,
}

impl Job {
    /// Runs one transaction, with retries, and reports its end.
    pub(crate) async fn run(self) {
        let mut committed = false;
        let mut outcome = Ok(());
        if self.draw(|rng, mix| rng.chance(mix.single)) {
            outcome = self.send_non_txn_batch().await;
            committed = outcome.is_ok();
        } else {
            for _ in 0..ATTEMPTS_MAX {
                match self.transaction().await {
                    Ok(()) => committed = true,
                    Err(TxnFailure::Txn(TxnError::Retry { .. })) => continue,
                    Err(TxnFailure::Txn(_)) => {}
                    Err(TxnFailure::Violation(why)) => outcome = Err(why),
                }
                break;
            }
        }
        let violation = outcome.err();
        self.report(TaskReport::TxnDone { client: self.client, op: self.op, committed, violation });
    }

    /// Locks and writes every key, so that all abandoned intents are found and resolved.
    pub(crate) async fn sweep(self) {
        let groups: Vec<Vec<KeyId>> = if self.mix.across {
            vec![(0..self.keys.all.len()).collect()]
        } else {
            (0..self.keys.all.len()).map(|key| vec![key]).collect()
        };
        for keys in groups {
            loop {
                match self.sweep_keys(&keys).await {
                    Ok(()) => break,
                    Err(TxnFailure::Violation(why)) => {
                        let violation = Some(why);
                        self.report(TaskReport::Swept { violation });
                        return;
                    }
                    Err(TxnFailure::Txn(error)) => {
                        self.report(TaskReport::SweepFailed(error.to_string()))
                    }
                }
                self.runtime.sleep(20 * MS).await;
            }
        }
        self.report(TaskReport::Swept { violation: None });
    }

    async fn sweep_keys(&self, keys: &[KeyId]) -> Result<(), TxnFailure> {
        let mut active = self.begin_as(Kind::Serializable, TxnOptions::default());
        let worked = self.sweep_steps(&mut active, keys).await;
        if let Err(stop) = worked {
            active.txn.rollback().await;
            self.end(&active, TxnOutcome::Failed(format!("{stop:?}")));
            return Err(stop);
        }
        self.commit(active).await
    }

    async fn sweep_steps(&self, active: &mut ActiveTxn, keys: &[KeyId]) -> Result<(), TxnFailure> {
        for key in keys {
            let lock = match self.mix.locking {
                0 => LockStrength::LockNone,
                _ => LockStrength::LockExclusive,
            };
            let values = self.read(active, &[*key], lock, true, ReadOptions::default()).await?;
            if *key < self.keys.general() {
                self.put(active, *key).await?;
                continue;
            }
            let left = values.first().map_or(Ok(OPENING_BALANCE), balance)?;
            self.set_balance(active, *key, left).await?;
        }
        Ok(())
    }

    fn report(&self, report: TaskReport) {
        self.runtime.submit(TaskRequest::Report(Box::new(report)));
    }

    pub(super) fn draw<T>(&self, draw: impl FnOnce(&mut Rng, &WorkloadMix) -> T) -> T {
        self.runtime.draw(|rng| draw(rng, &self.mix))
    }

    /// Sends a non-transactional batch of writes to keys of one group.
    async fn send_non_txn_batch(&self) -> Result<(), String> {
        let (group, count) = self.draw(|rng, _| (rng.bits(), 1 + rng.index(2)));
        let (start, end) = self.group(group);
        let keys = self.keys.within(&start, &end);
        let attempt =
            self.log.lock().begin(self.client, self.gateway, Kind::Single, self.runtime.now());
        let mut requests = Vec::new();
        for _ in 0..count {
            let Some(key) = self.draw(|rng, _| rng.pick(&keys)) else { return Ok(()) };
            let value = self.unique_value(attempt);
            self.log.lock().with(attempt, |attempt| attempt.writes.insert(key, Some(value)));
            let put = PutRequest { key: self.keys.key(key), value: self.value(value, None) };
            requests.push(Request { kind: Some(request::Kind::Put(put)) });
        }
        self.log.lock().with(attempt, |attempt| attempt.ending = TxnOutcome::Unknown);
        let result = self.txns.send_non_txn(BatchRequest { header: None, requests }).await;
        let ending = match result {
            Ok(response) => TxnOutcome::Committed(response.write_timestamp.map(Timestamp::from)),
            Err(SendError::Ambiguous { .. }) => TxnOutcome::Unknown,
            Err(error) => TxnOutcome::Failed(error.to_string()),
        };
        self.log.lock().end(attempt, ending, self.runtime.now());
        Ok(())
    }

    pub(super) fn group(&self, bits: u64) -> (Key, Key) {
        let count = self.keys.groups.len().max(1) as u64;
        let at = usize::try_from(bits % count).unwrap_or_default();
        self.keys.groups.get(at).cloned().unwrap_or_default()
    }

    /// Returns a unique value to write, and logs it for `attempt`.
    pub(super) fn unique_value(&self, attempt: usize) -> u64 {
        let value = self.runtime.unique_number();
        self.log.lock().with(attempt, |attempt| attempt.tried.insert(value));
        value
    }

    /// One attempt from begin to end.
    async fn transaction(&self) -> Result<(), TxnFailure> {
        let bank = self.draw(|rng, mix| rng.chance(mix.bank));
        let mut active = self.begin(bank);
        let worked =
            if bank { self.bank(&mut active).await } else { self.steps(&mut active).await };
        let gives_up = self.draw(|rng, mix| rng.chance(mix.rollback));
        match worked {
            Ok(()) if gives_up => {
                active.txn.rollback().await;
                self.end(&active, TxnOutcome::Failed("rolled back".into()));
                Ok(())
            }
            Ok(()) => self.commit(active).await,
            Err(stop) => {
                active.txn.rollback().await;
                self.end(&active, TxnOutcome::Failed(format!("{stop:?}")));
                Err(stop)
            }
        }
    }

    fn begin(&self, bank: bool) -> ActiveTxn {
        let as_of = self.draw(|rng, mix| {
            (!bank && rng.chance(mix.as_of)).then(|| (rng.within(0..mix.as_of_age), rng.chance(70)))
        });
        let options = self.draw(|rng, mix| TxnOptions {
            isolation: if !bank && rng.chance(mix.read_committed) {
                Isolation::ReadCommitted
            } else {
                Isolation::Serializable
            },
            priority: match rng.index(12) {
                0 => TxnPriority::PriorityLow,
                1 => TxnPriority::PriorityHigh,
                _ => TxnPriority::PriorityNormal,
            },
            read_only: !bank && rng.chance(mix.read_only),
            as_of: as_of.map(|(ago, nearest)| AsOf {
                timestamp: Timestamp::new(self.clock.wall_nanos().saturating_sub(ago), 0),
                nearest,
            }),
            implicit: false,
        });
        let kind = match (options.as_of, options.isolation) {
            (Some(_), _) => Kind::AsOf,
            (None, Isolation::Serializable) => Kind::Serializable,
            (None, Isolation::ReadCommitted) => Kind::ReadCommitted,
        };
        self.begin_as(kind, options)
    }

    fn begin_as(&self, kind: Kind, options: TxnOptions) -> ActiveTxn {
        let now = self.runtime.now();
        let attempt = self.log.lock().begin(self.client, self.gateway, kind, now);
        let txn = self.txns.begin(options);
        self.runtime.trace(|| {
            let id: String = txn.meta().id.iter().map(|byte| format!("{byte:02x}")).collect();
            let (client, gateway) = (self.client, self.gateway + 1);
            format!("transaction {attempt}: c{client} at s{gateway} begins {id}: {options:?}")
        });
        ActiveTxn {
            txn,
            attempt,
            kind,
            own: BTreeMap::new(),
            over: Vec::new(),
            saves: Vec::new(),
            statement: now,
        }
    }

    fn end(&self, active: &ActiveTxn, ending: TxnOutcome) {
        self.runtime.trace(|| format!("transaction {}: {ending:?}", active.attempt));
        self.log.lock().end(active.attempt, ending, self.runtime.now());
    }

    async fn commit(&self, mut active: ActiveTxn) -> Result<(), TxnFailure> {
        // An insert over the transaction's own value must fail the commit, unless it was rolled
        // back.
        let stays = |(key, value): &&(KeyId, u64)| active.own.get(key) == Some(&Some(*value));
        if let Some((_, value)) = active.over.iter().find(stays) {
            let lost = format!("its insert of {value} over its own value succeeded");
            self.log.lock().with(active.attempt, |attempt| attempt.lost_own = Some(lost));
        }
        // Add a put, because the checker cannot infer an ambiguous outcome from deletions alone.
        let writes = !active.own.is_empty();
        if writes && active.own.values().all(Option::is_none) {
            let key = self.draw(|rng, _| rng.index(self.keys.general()));
            let key = if self.mix.across { Some(key) } else { active.own.keys().next().copied() };
            self.put(&mut active, key.unwrap_or_default()).await?;
        }
        if let Some(key) = active.own.keys().next()
            && self.draw(|rng, mix| rng.chance(mix.delay_commit))
        {
            self.report(TaskReport::CommitDelayed { key: self.keys.key(*key) });
            let pause = self.draw(|rng, _| rng.within(0..400 * MS));
            self.runtime.sleep(pause).await;
        }
        self.log.lock().with(active.attempt, |attempt| attempt.writes.clone_from(&active.own));
        self.report(TaskReport::Committing {
            client: self.client,
            op: self.op,
            gateway: self.gateway,
        });
        match self.commit_unless_stopped(&mut active).await {
            Ok(info) => {
                self.end(&active, TxnOutcome::Committed(info.timestamp));
                Ok(())
            }
            Err(error @ TxnError::Ambiguous { .. }) => {
                self.end(&active, TxnOutcome::Unknown);
                Err(error.into())
            }
            Err(error) => {
                active.txn.rollback().await;
                self.end(&active, TxnOutcome::Failed(error.to_string()));
                Err(error.into())
            }
        }
    }

    /// Commits, and keeps the logged outcome current in case the task is dropped: ambiguous while
    /// the commit is in flight, and without effect while it waits for locks first.
    async fn commit_unless_stopped(&self, active: &mut ActiveTxn) -> Result<CommitInfo, TxnError> {
        let log = |ending| self.log.lock().with(active.attempt, |attempt| attempt.ending = ending);
        loop {
            log(TxnOutcome::Unknown);
            if let CommitOutcome::Committed(info) = active.txn.try_commit().await? {
                return Ok(info);
            }
            log(TxnOutcome::Open);
            let locked = self.unless_cancelled(active.txn.lock_writes()).await?;
            locked.ok_or(TxnError::Cancelled { what: "a wait for locks" })?;
        }
    }

    /// Awaits `work`, but sometimes cancels it after a short timeout and returns `None`. Requests
    /// already sent continue.
    pub(super) async fn unless_cancelled<T>(
        &self,
        work: impl Future<Output = Result<T, TxnError>>,
    ) -> Result<Option<T>, TxnError> {
        let timeout = self.draw(|rng, mix| {
            (mix.cancel > 0 && rng.chance(mix.cancel)).then(|| rng.within(0..100 * MS))
        });
        let Some(timeout) = timeout else { return work.await.map(Some) };
        match select(pin!(work), self.runtime.sleep(timeout)).await {
            Either::Left((done, _)) => done.map(Some),
            Either::Right(_) => Ok(None),
        }
    }

    /// Transfers money between two accounts, or audits the total.
    async fn bank(&self, active: &mut ActiveTxn) -> Result<(), TxnFailure> {
        active.txn.begin_statement();
        let accounts = self.keys.accounts;
        let (audit, from, by, lock) = self.draw(|rng, mix| {
            (
                rng.chance(30),
                rng.index(accounts),
                1 + rng.index(accounts.max(2) - 1),
                rng.chance(mix.locking),
            )
        });
        let lock = if lock { LockStrength::LockExclusive } else { LockStrength::LockNone };
        if audit || active.txn.options().read_only {
            let all: Vec<KeyId> = (0..accounts).map(|at| self.keys.account(at)).collect();
            let values = self.get(active, &all, LockStrength::LockNone).await?;
            let total = values
                .iter()
                .try_fold(0, |sum, value| Ok::<_, TxnFailure>(sum + balance(value)?))?;
            let expected = OPENING_BALANCE * i64::try_from(accounts).unwrap_or(0);
            if total != expected {
                let attempt = active.attempt;
                return Err(TxnFailure::Violation(format!(
                    "transaction {attempt} counts {total} instead of {expected}: {values:?}"
                )));
            }
            return Ok(());
        }
        let pair = [self.keys.account(from), self.keys.account((from + by) % accounts)];
        let values = self.get(active, &pair, lock).await?;
        let amount = self.draw(|rng, _| 1 + i64::try_from(rng.index(20)).unwrap_or(0));
        for ((account, value), change) in pair.iter().zip(&values).zip([-amount, amount]) {
            self.set_balance(active, *account, balance(value)? + change).await?;
        }
        Ok(())
    }

    async fn set_balance(
        &self,
        active: &mut ActiveTxn,
        account: KeyId,
        left: i64,
    ) -> Result<(), TxnFailure> {
        let id = self.unique_value(active.attempt);
        self.log.lock().balances.insert(id, left);
        self.write(active, account, id, Some(left)).await
    }

    /// Builds a value of random size that holds `number` and, for an account, its balance.
    pub(super) fn value(&self, number: u64, balance: Option<i64>) -> Bytes {
        let balance = balance.map_or(String::new(), |balance| balance.to_string());
        let padding = self.draw(|rng, mix| match rng.chance(mix.large) {
            false => 0,
            true if rng.chance(20) => rng.index(5_000),
            true => rng.index(300),
        });
        format!("{number}:{balance}:{}", "x".repeat(padding)).into()
    }
}

/// Parses the unique number in a value.
pub(crate) fn number(value: &Bytes) -> Result<u64, String> {
    let text = std::str::from_utf8(value).map_err(|error| error.to_string())?;
    let text = text.split(':').next().unwrap_or_default();
    text.parse().map_err(|_| format!("no client wrote the value {text:?}"))
}

fn balance(value: &Option<Bytes>) -> Result<i64, String> {
    let Some(value) = value else { return Ok(OPENING_BALANCE) };
    let text = std::str::from_utf8(value).map_err(|error| error.to_string())?;
    let text = text.split(':').nth(1).unwrap_or_default();
    text.parse().map_err(|_| format!("{text:?} is not a balance"))
}

impl From<String> for TxnFailure {
    fn from(why: String) -> Self {
        Self::Violation(why)
    }
}
