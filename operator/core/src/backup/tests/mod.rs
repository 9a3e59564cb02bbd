//! Runs the golden scripts of jobs and schedules. A script starts at 00:00:00 on 1 March 2026, with
//! an available cluster `prod`, a CrdbBackup `one` and an hourly schedule `hourly`.
//!
//! - `cluster`, `scratch`, `backup` and `schedule` with `POINTER JSON` set a field of that object.
//!   `null` removes it, and the pointer `""` stands for the whole object. `wait SECONDS`.
//! - `job [REPORT] [start=REASON]` reconciles the CrdbBackup. The report is `missing`,
//!   `unreachable` or the status of the job, and `start` is the error of starting it.
//!   With `spec.databases`, the object is read as a CrdbRestore.
//! - `reconcile [REPORT] [start|list|prune=REASON] [pruned=CHAIN]` reconciles the schedule. The
//!   report is of the drill or the interval, whose backup `unlisted=yes` keeps out of the storage.
//!   `prune=damaged` is a failed verification.
//! - `end succeeded|failed [chain=NAME] [history=SECONDS] [notice=TEXT]` ends the schedule's newest
//!   backup, and `forget` loses the last write of the status. `limits TEXT` overrides limits.
//! - `volume SLOT [cluster=ID]` and `no-volumes` set the claims of the scratch cluster.
//! - `show scratch|schedule POINTER` prints a field.

mod storage;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    BackupInfo, CrdbBackup, CrdbBackupSchedule, CrdbCluster, JobPhase, JobStatus,
};
use goldenscript::Command;
use serde_json::{Value, from_value, json};
use test_each_file::test_each_path;

use self::storage::Storage;
use super::listing::FAILED_VERIFICATION;
use super::{
    DrillAction, IntervalAction, JobCall, JobInputs, JobReport, JobRequest, JobState, JobView,
    Listing, Problem, Reason, ScheduleObserved, SchedulePlanner, Scratch, advance, after_start,
    can_query, job_events, needs_finalizer, schedule_events, series_of, with_conditions,
};
use crate::Limits;
use crate::events::ClusterEvent;
use crate::observed::{VolumeMark, VolumeView, time_of};

type Result<T> = std::result::Result<T, Box<dyn Error>>;
type Keys = BTreeMap<String, String>;

const START: i64 = 1_772_323_200;

test_each_path! { in "operator/core/src/backup/testscripts" as scripts => run_script }

fn run_script(path: &Path) {
    let metadata = |name| json!({"name": name, "namespace": "db", "uid": name, "creationTimestamp": time_of(START)});
    let storage = json!({"url": "s3://bucket"});
    let spec = json!({
        "version": "v0.1.0", "tls": {"mode": "OperatorCA"}, "pools": [{"name": "a", "nodes": 3}],
    });
    let mut scenario = Scenario {
        cluster: json!({"metadata": metadata("prod"), "spec": spec, "status": ready("first")}),
        backup: json!({
            "metadata": metadata("one"),
            "spec": {"cluster": "prod", "storage": storage, "deadlineSeconds": 600},
        }),
        schedule: json!({
            "metadata": metadata("hourly"),
            "spec": {"cluster": "prod", "storage": storage, "schedule": "@hourly", "deadlineSeconds": 600},
        }),
        now: START,
        ..Scenario::default()
    };
    goldenscript::run(&mut scenario, path).expect("the script runs");
}

/// Returns the status of a healthy cluster.
fn ready(id: &str) -> Value {
    let conditions = ["Initialized", "Available", "Ready"].map(|type_| {
        let since = time_of(START);
        json!({"type": type_, "status": "True", "reason": "", "message": "", "lastTransitionTime": since})
    });
    json!({"clusterID": id, "conditions": conditions})
}

#[derive(Default)]
struct Scenario {
    cluster: Value,
    scratch: Value,
    backup: Value,
    schedule: Value,
    /// The status of the schedule before its last reconcile.
    previous: Value,
    backups: Vec<CrdbBackup>,
    storage: Storage,
    limits: Limits,
    volumes: BTreeMap<SlotName, VolumeView>,
    now: i64,
}

fn set(object: &mut Value, pointer: &str, value: Value) -> Result<()> {
    let Some((parent, key)) = pointer.rsplit_once('/') else {
        *object = value;
        return Ok(());
    };
    let parent = object.pointer_mut(parent).and_then(Value::as_object_mut).ok_or("no object")?;
    match value {
        Value::Null => parent.remove(key),
        value => parent.insert(key.to_owned(), value),
    };
    Ok(())
}

fn info(chain: &str, second: i64, incremental: bool) -> BackupInfo {
    let (chain, end_time) = (chain.to_owned(), time_of(second).0.to_string());
    BackupInfo { chain, end_time, incremental, bytes: 100, rows: 7, ..BackupInfo::default() }
}

/// Adds the nanoseconds that a job reports and a listing cuts off.
fn as_job_result(backup: BackupInfo) -> BackupInfo {
    BackupInfo { end_time: backup.end_time.replace('Z', ".000000123Z"), ..backup }
}

fn report(word: Option<&&str>) -> JobReport {
    let (state, text) = match word.copied().unwrap_or("missing") {
        "missing" => return JobReport::NotFound,
        "unreachable" => return JobReport::Unreachable("no node is ready".to_owned()),
        "running" => (JobState::Running, "copying"),
        "paused" => (JobState::Paused, ""),
        "reverting" => (JobState::Reverting, ""),
        "succeeded" => (JobState::Succeeded, ""),
        "failed" => (JobState::Failed, "data/1.sst is damaged"),
        "canceled" => (JobState::Canceled, ""),
        other => panic!("unknown report: {other}"),
    };
    let backup = (state == JobState::Succeeded).then(|| info("A", START, false));
    JobReport::Found(JobView { state, percent: 40, text: text.to_owned(), backup })
}

fn result(keys: &Keys, key: &str) -> std::result::Result<(), Problem> {
    let reasons =
        [Reason::Rejected, Reason::Unreachable, Reason::SecretNotAllowed, Reason::ForeignBackups];
    let Some(name) = keys.get(key) else { return Ok(()) };
    if name == "damaged" {
        return Err(Reason::Rejected.with(format!("the newer backup {FAILED_VERIFICATION}")));
    }
    Err(reasons.iter().find(|it| it.name() == *name).expect("a reason").with("the error"))
}

fn show_job(status: &JobStatus) -> String {
    let active = if status.active { ", active" } else { "" };
    let line = format!("{:?}{active}: {} {}", status.phase, status.reason, status.message);
    format!("{}\n", line.trim_end())
}

fn show_events(events: Vec<ClusterEvent>) -> String {
    let type_ = |event: &ClusterEvent| if event.warning { "warning" } else { "normal" };
    events.iter().map(|event| format!("{} event {}\n", type_(event), event.reason)).collect()
}

impl goldenscript::Runner for Scenario {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &goldenscript::Context) -> Result<String> {
        let mut args = command.consume_args();
        let mut keys = Keys::new();
        while let Some((key, value)) = args.next_key() {
            keys.insert(key.to_owned(), value.to_owned());
        }
        let mut words = Vec::new();
        while let Some(word) = args.next_pos() {
            words.push(word.to_owned());
        }
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match (command.name.as_str(), words.as_slice()) {
            ("scratch", ["ready"]) => self.scratch["status"] = ready("scratch"),
            ("job", words) => return self.job(words.first(), &keys),
            ("reconcile", words) => return self.reconcile(words.first(), &keys),
            ("wait", [seconds]) => self.now += seconds.parse::<i64>()?,
            ("end", [phase]) => self.end(phase, &keys)?,
            ("delete-last-backup", []) => drop(self.backups.pop()),
            ("storage", words) => return self.storage.run(words, &keys),
            ("limits", [text]) => self.limits = text.parse()?,
            ("forget", []) => self.schedule["status"] = self.previous.clone(),
            ("volume", [number]) => {
                let cluster_id = keys.get("cluster").cloned();
                let mark = VolumeMark { cluster_id, ..VolumeMark::default() };
                let slot = SlotName::new("hourly-drill", "a", number.parse()?);
                self.volumes.insert(slot, VolumeView { mark, ..VolumeView::default() });
            }
            ("no-volumes", []) => self.volumes.clear(),
            ("show", [name, pointer]) => {
                return Ok(serde_yaml::to_string(&self.object(name)?.pointer(pointer))?);
            }
            (name, [pointer, it]) => set(self.object(name)?, pointer, serde_json::from_str(it)?)?,
            (name, words) => return Err(format!("unknown: {name} {words:?}").into()),
        }
        Ok(String::new())
    }
}

impl Scenario {
    fn object(&mut self, name: &str) -> Result<&mut Value> {
        match name {
            "cluster" => Ok(&mut self.cluster),
            "scratch" => Ok(&mut self.scratch),
            "backup" => Ok(&mut self.backup),
            "schedule" => Ok(&mut self.schedule),
            _ => Err(format!("unknown: {name}").into()),
        }
    }

    fn job(&mut self, word: Option<&&str>, keys: &Keys) -> Result<String> {
        let backup: CrdbBackup = from_value(self.backup.clone())?;
        let cluster: Option<CrdbCluster> = from_value(self.cluster.clone())?;
        let request = match self.backup.pointer("/spec/databases") {
            Some(_) => JobRequest::of_restore(&from_value(self.backup.clone())?),
            None => JobRequest::of_backup(&backup),
        };
        let (request, cluster) = (&request, cluster.as_ref());
        let (before, limits, now) = (backup.status.unwrap_or_default(), &self.limits, self.now);
        let report = can_query(&before, cluster).then(|| report(word));
        let inputs = JobInputs { request, cluster, report, fresh_id: now - START + 1, now, limits };
        let (mut status, call) = advance(inputs, &before);
        let mut text = String::new();
        if let Some(call) = call {
            assert_eq!(status.job_id, before.job_id, "the id is stored before any call");
            writeln!(text, "{call:?} job {}", status.job_id.as_deref().unwrap_or_default())?;
        }
        if call == Some(JobCall::Start) {
            after_start(&mut status, result(keys, "start"), now);
        }
        let status = with_conditions(status, None, now, limits);
        text += &(show_job(&status) + &show_events(job_events(&before, &status)));
        if request.deleted_at.is_some() && !needs_finalizer(request, &status, now, limits) {
            text.push_str("the object is released\n");
        }
        self.backup["status"] = json!(status);
        Ok(text)
    }

    fn end(&mut self, phase: &str, keys: &Keys) -> Result<()> {
        let backup = self.backups.last_mut().ok_or("no backup")?;
        let mut status = JobStatus {
            phase: JobPhase::Failed,
            message: "the error".to_owned(),
            collection: JobRequest::of_backup(backup).collection,
            cluster_id: self.cluster["status"]["clusterID"].as_str().map(str::to_owned),
            start_time: backup.metadata.creation_timestamp.clone(),
            ..JobStatus::default()
        };
        if phase == "succeeded" {
            let chain = keys.get("chain").map_or("A", String::as_str);
            status.phase = JobPhase::Succeeded;
            let mut info = info(chain, self.now, backup.spec.incremental);
            info.notices.extend(keys.get("notice").cloned());
            if let Some(seconds) = keys.get("history") {
                info.history_start_time =
                    Some(time_of(self.now - seconds.parse::<i64>()?).0.to_string());
            }
            let cluster = status.cluster_id.as_deref().unwrap_or_default();
            self.storage.add(info.clone(), cluster, &series_of(backup));
            status.backup = Some(as_job_result(info));
        }
        backup.status = Some(status);
        Ok(())
    }

    fn reconcile(&mut self, word: Option<&&str>, keys: &Keys) -> Result<String> {
        let schedule: CrdbBackupSchedule = from_value(self.schedule.clone())?;
        let (cluster, mut backups) = (from_value(self.cluster.clone())?, self.backups.clone());
        backups.push(from_value(self.backup.clone())?);
        let (observed, limits) = (
            ScheduleObserved {
                cluster,
                backups,
                coordinator_objects: None,
                coordinator_error: None,
                now: self.now,
            },
            self.limits,
        );
        let mut planner = SchedulePlanner::new(&schedule, &observed, &limits);
        let mut text = self.interval(&mut planner, word, keys);
        text += &self.list(&mut planner, keys)?;
        planner.begin_intervals(self.now - START + 1);
        for old in planner.expired_objects() {
            writeln!(text, "delete {}", old.metadata.name.as_deref().unwrap())?;
            self.backups.retain(|backup| backup != old);
        }
        if let Some(mut backup) = planner.due_backup() {
            let (name, spec) = (backup.metadata.name.as_deref().unwrap(), &backup.spec);
            let type_ = if spec.incremental { "incremental" } else { "full" };
            let take_over = if spec.take_over { ", take over" } else { "" };
            writeln!(
                text,
                "create {name}: {type_}{take_over}, protect {} s",
                spec.protect_seconds
            )?;
            backup.metadata.creation_timestamp = Some(time_of(self.now));
            backup.metadata.namespace = Some("db".to_owned());
            self.backups.push(backup);
            planner.created();
        }
        text += &self.drill(&mut planner, word, keys)?;
        let (before, (status, _)) = (schedule.status.clone().unwrap_or_default(), planner.finish());
        match &status.drill {
            _ if status.drill == before.drill => {}
            Some(drill) => {
                write!(text, "drill {}", show_job(&drill.restore).replace(": \n", "\n"))?
            }
            None => writeln!(text, "the drill is over")?,
        }
        text += &show_events(schedule_events(&before, &status));
        for new in status.conditions.iter().filter(|new| !before.conditions.contains(new)) {
            let repeats = new.type_ != "Ready" && new.message == status.conditions[0].message;
            let message = if repeats { "" } else { &new.message };
            let line = format!("{}={} {} {message}", new.type_, new.status, new.reason);
            writeln!(text, "{}", line.trim_end())?;
        }
        self.previous = std::mem::replace(&mut self.schedule["status"], json!(status));
        Ok(text)
    }

    fn interval(
        &mut self,
        planner: &mut SchedulePlanner<'_>,
        word: Option<&&str>,
        keys: &Keys,
    ) -> String {
        let Some(id) = planner.interval_job() else { return String::new() };
        let mut report = report(word);
        if let JobReport::Found(JobView { backup: Some(backup), .. }) = &mut report {
            let previous = self.storage.list().backups.pop().expect("a chain");
            *backup = info(&previous.chain, self.now, true);
            backup.history_start_time = Some(previous.end_time);
            if !keys.contains_key("unlisted") {
                self.storage.add(backup.clone(), "first", &planner.series());
            }
            *backup = as_job_result(backup.clone());
        }
        match planner.plan_interval(report, self.now - START + 1) {
            None => format!("poll job {id}\n"),
            Some(IntervalAction::Cancel) => format!("cancel job {id}\n"),
            Some(IntervalAction::Start(spec)) => {
                assert!(spec.incremental && spec.protect_seconds > 0);
                planner.interval_started(result(keys, "start"));
                format!("start job {id}\n")
            }
        }
    }

    fn list(&mut self, planner: &mut SchedulePlanner<'_>, keys: &Keys) -> Result<String> {
        let mut text = String::new();
        match planner.listing() {
            None => {}
            Some(Listing::Chain(chain)) => {
                writeln!(text, "list chain {chain}")?;
                planner.chain_listed(result(keys, "list").map(|()| self.storage.list()));
            }
            Some(Listing::Collection(prune)) => {
                let pruned = Vec::from_iter(keys.get("pruned").cloned());
                pruned.iter().for_each(|chain| self.storage.remove(chain));
                if let Some(prune) = prune {
                    let what = [vec![prune.series], prune.adopted_chains].concat().join(" and ");
                    write!(text, "prune {what} up to {}, and ", time_of(prune.keep_from).0)?;
                }
                writeln!(text, "list")?;
                let inventory = result(keys, "list").map(|()| self.storage.list());
                planner.listed(result(keys, "prune").map(|()| pruned), inventory);
            }
        }
        Ok(text + &show_events(planner.take_events()))
    }

    fn drill(
        &mut self,
        planner: &mut SchedulePlanner<'_>,
        word: Option<&&str>,
        keys: &Keys,
    ) -> Result<String> {
        let (cluster, volumes) = (from_value(self.scratch.clone())?, self.volumes.clone());
        let scratch = Scratch { cluster, volumes, report: Some(report(word)) };
        Ok(match planner.plan_drill(&scratch, 1) {
            None => String::new(),
            Some(DrillAction::Create(mut cluster)) => {
                cluster.metadata.uid = Some("scratch".to_owned());
                crate::validate::validate(&cluster).map_err(|errors| errors.join("; "))?;
                self.scratch = json!(cluster);
                "create the scratch cluster\n".to_owned()
            }
            Some(DrillAction::Restore(source)) => {
                planner.drill_started(result(keys, "start"));
                format!(
                    "restore {} as of {}, verify {}, skip zones {}\n",
                    source.chain.unwrap(),
                    source.as_of.unwrap(),
                    source.verify,
                    source.skip_zone_configs
                )
            }
            Some(DrillAction::DeleteCluster(uid)) => format!("delete the cluster with UID {uid}\n"),
            Some(DrillAction::DeleteVolumes(claims)) => {
                self.volumes.retain(|slot, _| claims.iter().all(|(deleted, _)| deleted != slot));
                claims.iter().map(|(slot, _)| format!("delete {}\n", slot.volume_claim())).collect()
            }
        })
    }
}
