//! Random histories of several writers on one collection, compared with a model of the rows.
//!
//! After each history:
//! 1. The bounds of every restorable interval, and each state within it, restore the model's rows.
//! 2. LATEST restores the newest backup that succeeded, or fails if that one is damaged.
//! 3. Every backup that succeeded is restorable, unless it is damaged or its own retention is over.
//! 4. Revision history has no gap, unless a notice or a fault explains it.
//!
//! `CRDB_BACKUP_HISTORIES` sets the number of histories. Their seeds are consecutive.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]
#![expect(clippy::print_stdout, reason = "the harness shows the history if it fails")]

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{Timestamp, layout};
use crdb_proto::admin::{
    BackupCollection, BackupInfo, BackupRequest, BackupTimesResponse, BackupsRequest,
    PruneBackupSeriesRequest,
};
use crdb_proto::kv::{GcRequest, request};
use crdb_sql::{ExecResult, SqlError};
use crdb_storage::{Durability, Engine as _, Family, Reader as _, WriteBatch, mvcc};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::export_fixture::{destination, execute, finish, flip_bit, sql};
use crate::backup_schedules::settle;
use crate::harness::{Cluster, block_on, run};

const SECOND: u64 = 1_000_000_000;
const STEPS: usize = 30;
/// The retention of every schedule that has one.
const RETENTION_SECONDS: u64 = 150;

/// The tables of the database `d`, each with the unique value of each key.
type Tables = BTreeMap<String, BTreeMap<u64, u64>>;

/// A time in which the database did not change.
struct Period {
    from: u64,
    /// `u64::MAX` for the current one.
    to: u64,
    tables: Tables,
}

struct History {
    rng: StdRng,
    name: String,
    cluster: Arc<Cluster>,
    tables: Tables,
    periods: Vec<Period>,
    /// The backups that succeeded, by their ends.
    backups: BTreeMap<u64, BackupInfo>,
    /// The chains that no retention may delete.
    permanent: BTreeSet<String>,
    damaged: BTreeSet<String>,
    /// The chains with a flipped bit, which only reading their files shows.
    flipped: BTreeSet<String>,
    /// Whether a fault may have left a gap in the history of a schedule.
    has_had_fault: bool,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut history = Self {
            rng: StdRng::seed_from_u64(seed),
            name: format!("h{seed}"),
            cluster: Cluster::new(1).upgraded(),
            tables: Tables::new(),
            periods: Vec::new(),
            backups: BTreeMap::new(),
            permanent: BTreeSet::new(),
            damaged: BTreeSet::new(),
            flipped: BTreeSet::new(),
            has_had_fault: false,
        };
        history.change("CREATE DATABASE d");
        history.create_schedules();
        history
    }

    fn now(&self) -> u64 {
        self.cluster.local.clock().wall_nanos()
    }

    fn uri(&self) -> String {
        format!("'memory://{}'", self.name)
    }

    fn collection(&self) -> Option<BackupCollection> {
        let uris = vec![format!("memory://{}", self.name)];
        Some(BackupCollection { uris, passphrase: String::new() })
    }

    fn try_sql(&self, statement: &str) -> Result<ExecResult, SqlError> {
        println!("{} {statement}", self.now());
        block_on(self.cluster.heartbeat());
        block_on(run(&mut self.cluster.session(0), statement))
    }

    fn create_schedules(&mut self) {
        // One schedule's protection also covers for the other, so some histories have only one.
        for full in ["ALWAYS", "'*/5 * * * *'"].into_iter().take(self.rng.random_range(1..=3)) {
            let history = self.rng.random_bool(0.7);
            let minutes = if full == "ALWAYS" { "*/2" } else { "*" };
            let create = format!(
                "CREATE SCHEDULE FOR BACKUP INTO {} WITH revision_history = {history} \
                 RECURRING '{minutes} * * * *' FULL BACKUP {full} \
                 WITH SCHEDULE OPTIONS retention = '{RETENTION_SECONDS}s'",
                self.uri()
            );
            self.try_sql(&create).unwrap();
        }
    }

    fn end_period(&mut self) {
        let now = self.now();
        self.periods.iter_mut().for_each(|it| it.to = it.to.min(now));
        self.cluster.advance(Duration::from_millis(10));
    }

    fn begin_period(&mut self) {
        self.cluster.advance(Duration::from_secs(1));
        let from = self.now() / 1000 * 1000;
        self.periods.push(Period { from, to: u64::MAX, tables: self.tables.clone() });
    }

    /// Runs a statement whose effect is already in `tables`.
    fn change(&mut self, statement: &str) {
        self.end_period();
        self.try_sql(statement).unwrap();
        self.begin_period();
    }

    fn write(&mut self) {
        let nth = self.rng.random_range(0..self.tables.len().max(1));
        let (key, value) = (self.rng.random_range(0..4), self.now());
        let Some((name, rows)) = self.tables.iter_mut().nth(nth) else { return };
        let statement = if self.rng.random_bool(0.3) && rows.remove(&key).is_some() {
            format!("DELETE FROM d.{name} WHERE k = {key}")
        } else {
            rows.insert(key, value);
            format!("UPSERT INTO d.{name} (k, v) VALUES ({key}, {value})")
        };
        self.change(&statement);
    }

    fn change_schema(&mut self) {
        let name = format!("t{}", self.rng.random_range(0..2));
        let statement = match (self.tables.get_mut(&name), self.rng.random_range(0..4)) {
            (None, _) => {
                self.tables.insert(name.clone(), BTreeMap::new());
                format!("CREATE TABLE d.{name} (k INT8 PRIMARY KEY, v INT8 UNIQUE)")
            }
            (Some(_), 0) => {
                self.tables.remove(&name);
                format!("DROP TABLE d.{name}")
            }
            (Some(rows), 1) => {
                rows.clear();
                format!("TRUNCATE d.{name}")
            }
            (Some(_), 2) => format!("CREATE INDEX ON d.{name} (v, k)"),
            (Some(_), _) => format!("ALTER TABLE d.{name} ADD c{} INT DEFAULT 1", self.now()),
        };
        self.change(&statement);
    }

    /// Records the backups that have succeeded, and returns the newest.
    fn observe(&mut self) -> Option<BackupInfo> {
        let jobs = block_on(self.cluster.nodes[0].runtime.jobs.jobs(None)).unwrap().into_iter();
        let done = jobs.filter(|it| (it.kind, it.status) == ("BACKUP", "succeeded"));
        self.backups.extend(done.filter_map(|it| it.backup).map(|it| (it.end_nanos, it)));
        self.backups.values().next_back().cloned()
    }

    fn wait(&mut self) {
        println!("{} a minute passes", self.now());
        settle(&self.cluster, Duration::from_secs(60));
        self.observe();
        // Retention may delete the evidence before the history ends.
        self.checked_times();
    }

    /// Takes a backup by hand, and returns whether it succeeded. An incremental one may be refused.
    fn back_up(&mut self, into: &str) -> bool {
        let history = self.rng.random_bool(0.7);
        let backup = format!("BACKUP INTO {into} {} WITH revision_history = {history}", self.uri());
        let notices = match self.try_sql(&backup) {
            Ok(result) => result.notices,
            Err(error) if !into.is_empty() && error.code.0 != "XX000" => return false,
            Err(error) => panic!("{error}"),
        };
        let new = self.observe().unwrap();
        match self.backups.values().rev().skip(1).find(|it| it.chain == new.chain) {
            Some(base) if new.history_from_nanos > base.end_nanos + 1 => {
                assert!(!notices.is_empty(), "a silent gap before {new:?}");
            }
            Some(_) => {}
            None => drop(self.permanent.insert(new.chain)),
        }
        true
    }

    fn continue_a_manual_chain(&mut self) {
        let into = self.permanent.last().map(|chain| format!("'{chain}' IN"));
        self.back_up(&into.unwrap_or_default());
    }

    /// Runs one of two schedules of the operator, of which one has a retention.
    fn run_series(&mut self) {
        let (node, job_id) = (Arc::clone(&self.cluster.nodes[0]), self.now().cast_signed());
        let series = if self.rng.random_bool(0.7) { "short" } else { "yearly" }.to_owned();
        println!("{} a backup of the series {series}", self.now());
        let request = BackupRequest {
            job_id,
            collection: self.collection(),
            incremental: self.rng.random(),
            series: series.clone(),
            ..BackupRequest::default()
        };
        block_on(node.backups.admin_backup("root", request)).unwrap();
        let chain = finish(&self.cluster, job_id).backup.unwrap().chain;
        self.observe();
        if series == "yearly" {
            self.permanent.insert(chain);
            return;
        }
        let request = PruneBackupSeriesRequest {
            collection: self.collection(),
            keep_from_nanos: self.now() - RETENTION_SECONDS * SECOND,
            series,
            adopted_chains: Vec::new(),
        };
        if let Err(error) = block_on(node.backups.admin_prune_backup_series(request)) {
            assert!(self.flipped.iter().any(|it| error.message.contains(it)), "{error}");
        }
        block_on(node.backups.run_queued_verification());
    }

    /// Collects the garbage of the catalog, or of the rows too, as far as protections allow.
    fn collect_garbage(&mut self) {
        let expired = Timestamp::new(self.now(), 0);
        self.cluster.advance(Duration::from_secs(40));
        block_on(self.cluster.heartbeat());
        let protections = block_on(self.cluster.nodes[0].backups.protections()).unwrap();
        let spans = [layout::system_span(), layout::tables_span()];
        for mut span in spans.into_iter().take(self.rng.random_range(1..=2)) {
            let threshold = expired.min(protections.threshold_limit(&span));
            println!("{} GC of {span:?} up to {threshold}", self.now());
            while span.start < span.end {
                let range = self.cluster.local.store().descriptor_of(&span.start).unwrap();
                let end = range.end_key.clone().min(span.end.clone());
                let start = std::mem::replace(&mut span.start, end.clone());
                let threshold = Some(threshold.into());
                let gc = GcRequest { start, end, threshold, ..GcRequest::default() };
                execute(&self.cluster, None, request::Kind::Gc(gc));
            }
        }
    }

    fn damage_a_file(&mut self) {
        let files = destination(&self.name);
        let paths = Vec::from_iter(files.files().into_iter().filter(|it| it.contains('/')));
        let Some(path) = paths.get(self.rng.random_range(0..paths.len().max(1))) else { return };
        println!("{} damage to {path}", self.now());
        if path.ends_with(".done") {
            return files.write(path, "damaged");
        }
        if self.rng.random() {
            files.remove(path);
        } else if path.ends_with(".data") && paths.len() % 2 == 0 {
            flip_bit(&files, path);
            self.flipped.extend(path.split('/').next().map(str::to_owned));
        } else {
            files.write(path, "damaged");
        }
        self.damaged.extend(path.split('/').next().map(str::to_owned));
        self.has_had_fault = true;
    }

    /// Backs up writes and then takes them back without tombstones: by a recovery, which spares the
    /// system range, or by stores that are put back from a copy.
    fn lose_writes(&mut self, is_recovery: bool) {
        self.wait();
        let (engine, mut undo) = (self.cluster.local.engine().clone(), WriteBatch::new());
        let spans = [layout::tables_span(), layout::backup_receipt_span()];
        for span in spans.into_iter().take(if is_recovery { 1 } else { 2 }) {
            let (start, end) = mvcc::engine_span(&span);
            undo.delete_range(Family::State, start.clone(), end.clone());
            let mut keep = |key: &[u8], value: &[u8]| {
                undo.put(Family::State, key.to_vec(), value.to_vec());
                Ok(ControlFlow::Continue(()))
            };
            engine.scan(Family::State, &start, &end, &mut keep).unwrap();
        }
        let tables = self.tables.clone();
        self.write();
        self.wait();
        // An older copy shows only by a backup that it does not know.
        if !self.back_up("LATEST IN") {
            self.back_up("");
        }
        self.end_period();
        println!("{} writes are lost; recovery: {is_recovery}", self.now());
        engine.write(&undo, Durability::Synced).unwrap();
        (self.tables, self.has_had_fault) = (tables, true);
        if is_recovery {
            block_on(self.cluster.nodes[0].backups.fence_backups(self.now())).unwrap();
            self.try_sql("RESUME SCHEDULES SELECT id FROM [SHOW SCHEDULES]").unwrap();
        }
        self.begin_period();
        self.back_up("LATEST IN");
        self.try_sql("RESUME SCHEDULES SELECT id FROM [SHOW SCHEDULES]").unwrap();
        self.wait();
    }

    /// Loses the cluster, and declares an empty one, which is restored or takes over.
    fn lose_cluster(&mut self) {
        self.back_up("");
        self.end_period();
        self.cluster = self.cluster.successor();
        let refused = self.try_sql(&format!("BACKUP INTO {}", self.uri())).map(drop);
        assert!(refused.is_err_and(|it| it.message.contains("unrelated")), "an empty successor");
        if self.rng.random() {
            self.change(&format!("RESTORE FROM LATEST IN {}", self.uri()));
            self.try_sql("RESUME SCHEDULES SELECT id FROM [SHOW SCHEDULES]").unwrap();
        } else {
            self.tables.clear();
            self.change("CREATE DATABASE d");
            self.try_sql(&format!("BACKUP INTO {} WITH take_over", self.uri())).unwrap();
            self.observe();
            self.create_schedules();
        }
    }

    fn step(&mut self) {
        match self.rng.random_range(0..100) {
            _ if self.tables.is_empty() => self.change_schema(),
            0..22 => self.write(),
            22..30 => self.change_schema(),
            30..50 => self.wait(),
            50..56 => drop(self.back_up("")),
            56..59 => drop(self.back_up("LATEST IN")),
            59..68 => self.continue_a_manual_chain(),
            68..77 => self.run_series(),
            77..92 => self.collect_garbage(),
            92..95 => self.damage_a_file(),
            95..97 => self.lose_writes(true),
            97 => self.lose_writes(false),
            _ => self.lose_cluster(),
        }
    }

    fn model_at(&self, time: u64) -> Option<&Tables> {
        self.periods.iter().find(|it| (it.from..=it.to).contains(&time)).map(|it| &it.tables)
    }

    /// Restores `d` into a new cluster, and returns the time that the job reports and the rows.
    fn restore(&self, chain: &str, time: Option<u64>) -> Result<(u64, Tables), SqlError> {
        let (target, uri) = (self.cluster.successor(), self.uri());
        let as_of = time.map(|it| format!("AS OF SYSTEM TIME {it}")).unwrap_or_default();
        let restore = format!("RESTORE DATABASE d FROM '{chain}' IN {uri} {as_of} WITH verify");
        block_on(run(&mut target.session(0), &restore))?;
        let row = |text: String| {
            let (key, value) = text.split_once(' ').unwrap();
            (key.parse().unwrap(), value.parse().unwrap())
        };
        let table = |name: String| {
            let rows = sql(&target, &format!("SELECT k, v FROM d.{name}"));
            (name, rows.into_iter().map(row).collect())
        };
        let names = sql(&target, "SELECT table_name FROM [SHOW TABLES FROM d]");
        let mut jobs = block_on(target.nodes[0].runtime.jobs.jobs(None))?.into_iter();
        let restored = jobs.find_map(|it| it.backup).unwrap().end_nanos;
        Ok((restored, names.into_iter().map(table).collect()))
    }

    /// Lists the restorable times, and checks them against the backups that succeeded.
    fn checked_times(&self) -> BackupTimesResponse {
        let request = BackupsRequest { collection: self.collection(), chain: String::new() };
        let times = block_on(self.cluster.nodes[0].backups.admin_backup_times(request)).unwrap();
        let retained_from = self.now() - RETENTION_SECONDS * SECOND;
        for (end, backup) in self.backups.iter().filter(|it| !self.damaged.contains(&it.1.chain)) {
            let mut own = times.restorable.iter().filter(|it| it.chain == backup.chain);
            let is_listed = own.any(|it| (it.from_nanos..=it.to_nanos).contains(end));
            let has_expired = *end < retained_from && !self.permanent.contains(&backup.chain);
            assert!(is_listed || has_expired, "a backup is lost: {backup:?}");
        }
        for gap in &times.gaps {
            assert!(!gap.damaged || self.damaged.contains(&gap.chain), "false damage: {gap:?}");
        }
        if !self.has_had_fault {
            let list =
                "SELECT 'schedule ' || id FROM [SHOW SCHEDULES] WHERE command LIKE '%history%'";
            let continuous = sql(&self.cluster, list);
            let gap = times.gaps.iter().find(|it| continuous.contains(&it.series));
            assert_eq!(gap, None, "a schedule has lost history");
        }
        times
    }

    /// Returns the number of times that it has restored.
    fn check(&mut self) -> usize {
        self.end_period();
        for chain in &self.flipped {
            drop(
                self.try_sql(&format!("SHOW BACKUP '{chain}' IN {} WITH check_files", self.uri())),
            );
        }
        let times = self.checked_times();
        let (newest, mut count) = (self.observe().unwrap(), 0);
        match self.restore("LATEST", None) {
            Ok((at, _)) => assert_eq!(at, newest.end_nanos, "LATEST is not the newest"),
            Err(error) => assert!(self.damaged.contains(&newest.chain), "{error}"),
        }
        for interval in &times.restorable {
            let (from, to) = (interval.from_nanos, interval.to_nanos);
            let within = self.periods.iter().map(|it| it.from).filter(|it| (from..to).contains(it));
            for time in BTreeSet::from_iter(within.chain([from, to])) {
                let chain = if self.rng.random_bool(0.2) { "LATEST" } else { &interval.chain };
                match (self.restore(chain, Some(time)), self.model_at(time)) {
                    (Ok((_, rows)), Some(model)) => {
                        assert_eq!(&rows, model, "wrong rows at {time} in {chain}");
                    }
                    // The time is within a statement, or before the database existed.
                    (Ok(_), None) => {}
                    (Err(error), None) if error.code.0 == "3D000" => {}
                    (Err(error), _) => panic!("cannot restore {time} of {interval:?}: {error}"),
                }
                count += 1;
            }
        }
        count
    }
}

fn run_histories(default: u64) {
    let count = std::env::var("CRDB_BACKUP_HISTORIES").map_or(default, |it| it.parse().unwrap());
    run_histories_from(crdb_testkit::seed(), count);
}

fn run_histories_from(first: u64, count: u64) {
    for seed in (0..count).map(|nth| first.wrapping_add(nth)) {
        println!("the history of CRDB_SEED={seed}");
        let mut history = History::new(seed);
        (0..STEPS).for_each(|_| history.step());
        (0..2).for_each(|_| history.wait());
        println!("{} times are restored", history.check());
    }
}

#[test]
fn every_restorable_time_equals_the_model() {
    run_histories(4);
}

#[test]
fn a_chain_that_was_idle_while_writes_were_lost_does_not_claim_that_time() {
    run_histories_from(118_625_003, 1);
}

#[test]
#[ignore = "takes minutes: cargo xtask soak backup"]
fn many_histories_equal_the_model() {
    run_histories(300);
}
