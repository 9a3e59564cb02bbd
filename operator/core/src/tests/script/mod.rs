//! Runs the golden scripts in `testscripts/`. A script declares a cluster, sets up observations,
//! and prints what is planned, built and reported.
//!
//! Setup commands:
//! - Spec and status: `declare`, `spec` (sets a value at a JSON pointer), `forget-status`.
//! - Kubernetes: `pod`, `volume`, `no-volumes`, `external`, `marked` (writes the planned volume
//!   marks), `written` (writes the restart request to the StatefulSets).
//! - Database: `response`, `ranges`, `liveness`, `membership`, `draining`, `damaged`, `verdict` (of
//!   a preflight check), `progress` (of a decommission), `zone` (a stored zone configuration).
//! - Outcomes: `conflict`, `reject` (a rejected write), `fail` (a failed step), `zone-error` (a
//!   rejected zone configuration).
//! - Surroundings: `machine` (its zone), `restrict-egress`, `registry`, `assigned-user-ids`,
//!   `set-aside` (the slots of another cluster), `joint-refusal` (of a preflight check).
//! - Adoption of volumes: see [`adoption`].
//! - Allowed privileges: see [`allowlist`].
//! - Certificates: see [`tls`].
//! - Restores and backups: see [`restore`].
//! - Cluster settings: see [`settings`].
//! - Slow nodes and faulty links: see [`faults`].
//! - Time: `wait` (in seconds).
//!
//! Printing commands: `plan`; `reconcile` (the events of a whole reconcile); `broken` (the events
//! of one that fails at the API server); `status`, or its parts `conditions`, `rows`, `numbers` and
//! `running`; `objects`, `object`, or a `part` of it at a JSON pointer; `record` (the status
//! written before a step); `kstatus`.

mod adoption;
mod allowlist;
mod balancer;
mod databases;
mod faults;
mod print;
mod restore;
mod settings;
mod show;
mod tls;
mod zones;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use crdb_api::keys::LABEL_TOPOLOGY_ZONE;
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbCluster, CrdbClusterStatus, Liveness, Membership, Pool, Release, RemovalStatus,
    RemovalVerdict,
};
use goldenscript::Command;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use self::show::show;
use super::issuer::Issuer;
use crate::Limits;
use crate::allowlist::Allowlist;
use crate::build::{self, Object};
use crate::events::events;
use crate::observed::{
    ClaimTemplate, ClusterView, DecommissionProgress, JointPreflight, Kind, MemberView,
    NodeResponse, Observed, PodFailure, PodFailureKind, PodView, Preflight, RangeCounts,
    RestrictedEgress, SlotView, VolumeMark, VolumeView,
};
use crate::outcome::Outcome;
use crate::plan::Plan;
use crate::planner::plan;
use crate::status::{self, StatusInputs};
use crate::validate::Desired;

pub(super) fn run_script(path: &Path) {
    goldenscript::run(&mut Scenario::default(), path).expect("the script runs");
}

const FRESH_ID: &str = "fresh";

#[derive(Default)]
struct Scenario {
    object: Value,
    status: CrdbClusterStatus,
    observed: Observed,
    members: BTreeMap<u32, MemberView>,
    ranges: Option<RangeCounts>,
    active_version: Option<String>,
    outcome: Outcome,
    limits: Limits,
    seconds: i64,
    image_registry: String,
    assigned_user_ids: bool,
    issuer: Issuer,
    allowlist: Option<Allowlist>,
}

impl goldenscript::Runner for Scenario {
    type Command = Command;

    fn run(
        &mut self,
        command: &Command,
        _: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let mut keys: BTreeMap<String, String> = BTreeMap::new();
        while let Some((key, value)) = args.next_key() {
            keys.insert(key.to_owned(), value.to_owned());
        }
        let words = Vec::from_iter(std::iter::from_fn(|| args.next_pos().map(str::to_owned)));
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match (command.name.as_str(), words.as_slice()) {
            ("declare", []) => self.declare(&keys),
            ("spec", [pointer, value]) => self.set(pointer, serde_json::from_str(value)?),
            ("pod", [slot, state]) => self.pod(slot, state, &keys)?,
            ("response", [slot, response]) => self.response(slot, response, &keys)?,
            ("volume", [slot]) => self.volume(slot, &keys)?,
            ("no-volumes", []) => self.observed.volumes.clear(),
            ("machine", [zone]) => {
                let labels = [(LABEL_TOPOLOGY_ZONE.to_owned(), (*zone).to_owned())].into();
                let labels = keys.get("error").cloned().map_or(Ok(labels), Err);
                self.observed.machines.insert("w1".to_owned(), labels);
            }
            ("restrict-egress", []) => {
                self.observed.restricted_egress = RestrictedEgress { nodes: true, proxies: true };
            }
            ("registry", [name]) => self.image_registry = (*name).to_owned(),
            ("assigned-user-ids", []) => self.assigned_user_ids = true,
            ("external", [address]) => self.observed.external_address = Some((*address).to_owned()),
            ("ranges", []) => {
                self.ranges = Some(ranges(&keys)?);
                self.observed.unavailable_for = Duration::from_secs(number(&keys, "for")?);
            }
            ("liveness", [node, state]) => self.liveness(node, state, &keys)?,
            ("membership", [node, state]) => self.membership(node, state)?,
            ("draining", [node, state]) => {
                let member = self.members.get_mut(&node.parse()?).ok_or("no such node")?;
                member.draining = *state == "yes";
            }
            ("damaged", [node]) => {
                self.members.get_mut(&node.parse()?).ok_or("no such node")?.damaged = true;
            }
            ("verdict", [node, verdict]) => self.verdict(node, verdict, &keys)?,
            ("joint-refusal", nodes) => {
                let nodes = nodes.iter().map(|node| node.parse()).collect::<Result<_, _>>()?;
                let messages = vec!["too few nodes".to_owned()];
                let status = Some(RemovalStatus { verdict: RemovalVerdict::Refused, messages });
                self.observed.joint_preflight = Some(JointPreflight { nodes, status });
            }
            ("progress", [node]) => self.progress(node, &keys)?,
            ("fault", words) => self.fault(words)?,
            ("lb", words) => return self.balancer(words, &keys),
            ("tls", words) => return self.tls(words, &keys),
            ("database", words) => return self.database(words, &keys),
            ("jobs", words) => return self.jobs(words, &keys),
            ("settings", words) => return self.settings(words),
            ("zone", [target]) => self.zone(target, &keys)?,
            ("dropped-zone", []) => {
                let view = self.observed.zone_configs.get_or_insert_default();
                view.dropped_under_replicated = number(&keys, "under")?;
            }
            ("zone-error", [target, message]) => self.zone_error(target, message)?,
            ("wait", [seconds]) => self.seconds += seconds.parse::<i64>()?,
            ("set-aside", []) => {
                self.share_view();
                self.observed.set_aside_foreign_slots(self.status.cluster_id.as_deref());
            }
            ("marked", []) => self.mark()?,
            ("written", []) => {
                let request = self.desired()?.spec.upgrade.restart_request;
                self.observed.slots.values_mut().for_each(|view| view.restart.clone_from(&request));
            }
            ("conflict", [text]) => self.outcome.applied.conflicts = vec![(*text).to_owned()],
            ("no-conflict", []) => self.outcome.applied.conflicts.clear(),
            ("reject", [text]) => self.outcome.applied.rejected = vec![(*text).to_owned()],
            ("no-reject", []) => self.outcome.applied.rejected.clear(),
            ("fail", [text]) => self.outcome.step_error = Some((*text).to_owned()),
            ("no-fail", []) => self.outcome.step_error = None,
            ("broken", [text]) => return self.fail_reconciles(text),
            ("forget-status", []) => self.status = CrdbClusterStatus::default(),
            (name, words) => return self.print(name, words),
        }
        Ok(String::new())
    }
}

impl Scenario {
    /// `declare name=prod pools=a:2,b:1`
    fn declare(&mut self, keys: &BTreeMap<String, String>) {
        let name = keys.get("name").map_or("prod", String::as_str);
        let pools = keys.get("pools").map_or("a:1", String::as_str).split(',');
        let pools: Vec<Value> = pools
            .map(|pool| {
                let (name, nodes) = pool.split_once(':').unwrap_or((pool, "1"));
                let nodes: u32 = nodes.parse().unwrap_or(1);
                json!({"name": name, "nodes": nodes})
            })
            .collect();
        self.object = json!({
            "apiVersion": "crdb.dev/v1alpha1",
            "kind": "CrdbCluster",
            "metadata": {"name": name, "namespace": "db", "uid": "uid-1", "generation": 1},
            "spec": {
                "version": "v0.1.0",
                "profile": "Dev",
                "tls": {"mode": "Disabled"},
                "pools": pools,
            },
        });
    }

    fn set(&mut self, pointer: &str, value: Value) {
        let (parent, key) = pointer.rsplit_once('/').unwrap_or(("", pointer));
        if self.object.pointer(parent).is_none() {
            self.set(parent, json!({}));
        }
        match self.object.pointer_mut(parent) {
            Some(Value::Array(list)) => match key.parse::<usize>() {
                Ok(index) if index < list.len() => list[index] = value,
                _ => list.push(value),
            },
            Some(object) => object[key] = value,
            None => {}
        }
    }

    fn cluster(&self) -> Result<CrdbCluster, Box<dyn Error>> {
        let mut cluster: CrdbCluster = serde_json::from_value(self.object.clone())?;
        cluster.status = Some(self.status.clone());
        Ok(cluster)
    }

    fn desired(&self) -> Result<Desired, Box<dyn Error>> {
        self.admitted()?.map_err(|violations| violations.join("\n").into())
    }

    fn slot(&self, text: &str) -> Result<SlotName, Box<dyn Error>> {
        let (pool, number) = text.rsplit_once('-').ok_or("a slot is POOL-NUMBER")?;
        let name = self.object["metadata"]["name"].as_str().unwrap_or("prod");
        Ok(SlotName::new(name, pool, number.parse()?))
    }

    /// `pod a-1 ready|running|silent|pending|gone|image-pull|crash|memory|unschedulable|slotless
    /// [uid=..] [template=..] [made-from=..] [restart=REQUEST] [new=yes] [message=TEXT]`. A
    /// `unresponsive` pod has an unresponsive kubelet.
    fn pod(
        &mut self,
        slot: &str,
        state: &str,
        keys: &BTreeMap<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        let slot = self.slot(slot)?;
        if state == "slotless" {
            self.observed.slots.remove(&slot);
            return Ok(());
        }
        let desired = self.desired()?;
        let before = self.observed.slots.get(&slot).cloned();
        let security = self.security_of(&slot, &desired);
        let current = desired
            .pool(&slot.pool)
            .map(|pool| build::revision(&desired, pool, security, &Release::of(&desired.spec)));
        let kept = before.as_ref().map(|view| view.revision.clone());
        let pick = |key: &str, kept: Option<String>| match keys.get(key).map(String::as_str) {
            Some("declared") => current.clone().unwrap_or_default(),
            Some(other) => other.to_owned(),
            None => kept.or_else(|| current.clone()).unwrap_or_default(),
        };
        let pod_kept = before.as_ref().and_then(|v| v.pod.as_ref()).map(|p| p.revision.clone());
        let revision = pick("template", kept);
        let pod_revision = pick("made-from", pod_kept);
        let failure = pod_failure(state, keys)?;
        let running = matches!(state, "ready" | "running" | "silent");
        let uid = format!("set-{slot}");
        let restart = desired.spec.upgrade.restart_request.clone();
        let pod = (state != "gone").then(|| PodView {
            uid: keys.get("uid").cloned().unwrap_or_else(|| format!("pod-{slot}")),
            revision: pod_revision,
            restart: keys.get("restart").cloned().unwrap_or_default(),
            security,
            certificates_mark: String::new(),
            machine: running.then(|| "w1".to_owned()),
            ip: running.then(|| "10.0.0.1".to_owned()),
            running,
            ran: running || state == "crash",
            ready: state == "ready",
            stable: state == "ready" && !keys.contains_key("new"),
            terminating: keys.contains_key("terminating"),
            overdue: false,
            has_old_template: keys.contains_key("old-template"),
            kubelet_unresponsive: state == "silent",
            failure,
            ..PodView::default()
        });
        let claim = desired.pool(&slot.pool).and_then(|pool| {
            let storage = desired.spec.storage_of(pool);
            let template = ClaimTemplate {
                class: storage.data.storage_class_name.clone(),
                bytes: crate::quantity::bytes(&storage.data.size.0),
            };
            (!storage.ephemeral).then_some(template)
        });
        let declared = desired.pool(&slot.pool).map(Pool::locality).unwrap_or_default();
        let (locality, claim, created) = match before {
            Some(view) => (view.locality, view.claim, view.created),
            None => (declared, claim, 1),
        };
        let creation_error = keys.get("refused").cloned();
        let view = SlotView {
            uid,
            revision,
            restart,
            security,
            locality,
            claim,
            created,
            pod,
            creation_error,
            ..SlotView::default()
        };
        self.observed.slots.insert(slot, view);
        Ok(())
    }

    /// `response a-1 uninitialized|unreachable|member store=.. [cluster=.. node=.. version=..]`
    fn response(
        &mut self,
        slot: &str,
        response: &str,
        keys: &BTreeMap<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        let slot = self.slot(slot)?;
        let store_uuid = keys.get("store").cloned().unwrap_or_else(|| format!("store-{slot}"));
        let response = match response {
            "unreachable" => NodeResponse::Unreachable("connection refused".to_owned()),
            "uninitialized" => NodeResponse::Uninitialized { store_uuid },
            "member" => {
                let node_id = keys.get("node").ok_or("node=")?.parse()?;
                let member = MemberView {
                    node_id,
                    address: format!("{}:26258", slot.host("db")),
                    store_uuid: store_uuid.clone(),
                    version: keys.get("version").map_or("v0.1.0", String::as_str).to_owned(),
                    liveness: Liveness::Live,
                    downtime: Duration::ZERO,
                    membership: Membership::Active,
                    draining: false,
                    replicas: 7,
                    leases: 2,
                    used_bytes: 1000,
                    damaged: false,
                    faults: Default::default(),
                };
                self.members.insert(node_id, member);
                let cluster_id = keys.get("cluster").cloned();
                let cluster_id = cluster_id.unwrap_or_else(|| FRESH_ID.to_owned());
                let view = ClusterView { cluster_id, ..ClusterView::default() };
                NodeResponse::Member { node_id, store_uuid, view: Box::new(view) }
            }
            other => return Err(format!("unknown response: {other}").into()),
        };
        self.observed.responses.insert(slot, response);
        Ok(())
    }

    /// Gives every member's response the same view of the cluster.
    fn share_view(&mut self) {
        for response in self.observed.responses.values_mut() {
            if let NodeResponse::Member { view, .. } = response {
                view.nodes = self.members.values().cloned().collect();
                view.ranges = self.ranges;
                view.active_version =
                    self.active_version.clone().unwrap_or_else(|| "v0.1".to_owned());
            }
        }
    }

    fn volume(
        &mut self,
        slot: &str,
        keys: &BTreeMap<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        let slot = self.slot(slot)?;
        let node_id = keys.get("node").map(|id| id.parse()).transpose()?;
        let mark = VolumeMark {
            cluster_id: keys.get("cluster").cloned(),
            node_id,
            store_uuid: keys.get("store").cloned(),
            membership: keys.get("membership").cloned(),
            labelled: keys.get("labelled").is_none_or(|value| value == "true"),
            awaits_restore: keys.contains_key("awaits-restore"),
            disposal: keys.get("disposal").is_some_and(|value| value == "true"),
            ..VolumeMark::default()
        };
        let uid = format!("volume-{slot}");
        let bound = keys.get("bound").is_none_or(|bound| bound == "true");
        let terminating = keys.get("terminating").is_some_and(|value| value == "true");
        let lost = keys.get("lost").is_some_and(|value| value == "true");
        let class = keys.get("class").cloned();
        let (never_bound, created) = (!bound && !lost, i64::try_from(number(keys, "created")?)?);
        let volume = VolumeView {
            uid,
            bound,
            never_bound,
            created: if keys.contains_key("created") { created } else { 1 },
            lost,
            provisioning_error: keys.get("error").cloned(),
            class,
            terminating,
            mark,
            ..VolumeView::default()
        };
        self.observed.volumes.insert(slot, volume);
        Ok(())
    }

    /// `liveness 2 live|suspect|dead [downtime=SECONDS]`
    fn liveness(
        &mut self,
        node: &str,
        state: &str,
        keys: &BTreeMap<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        let member = self.members.get_mut(&node.parse()?).ok_or("no such node")?;
        member.liveness = match state {
            "live" => Liveness::Live,
            "suspect" => Liveness::Suspect,
            "dead" => Liveness::Dead,
            other => return Err(format!("unknown liveness: {other}").into()),
        };
        member.downtime = Duration::from_secs(number(keys, "away")?);
        Ok(())
    }

    fn membership(&mut self, node: &str, state: &str) -> Result<(), Box<dyn Error>> {
        let member = self.members.get_mut(&node.parse()?).ok_or("no such node")?;
        member.membership = match state {
            "active" => Membership::Active,
            "decommissioning" => Membership::Decommissioning,
            "decommissioned" => Membership::Decommissioned,
            other => return Err(format!("unknown membership: {other}").into()),
        };
        Ok(())
    }

    /// `verdict 2 ready|degraded|refused [message=..] [repair=N] [generation=N]`
    fn verdict(
        &mut self,
        node: &str,
        verdict: &str,
        keys: &BTreeMap<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        let verdict = match verdict {
            "ready" => RemovalVerdict::Ready,
            "degraded" => RemovalVerdict::Degraded,
            "refused" => RemovalVerdict::Refused,
            other => return Err(format!("unknown verdict: {other}").into()),
        };
        let status =
            RemovalStatus { verdict, messages: keys.get("message").cloned().into_iter().collect() };
        let (generation, in_repair) = (number(keys, "generation")?, number(keys, "repair")?);
        self.observed.preflights.insert(node.parse()?, Preflight { status, generation, in_repair });
        Ok(())
    }

    /// `progress 2 left=N [of=N] [leases=N] [rate=N] [eta=N] [stalled=SECONDS] [blocker=..]`
    fn progress(
        &mut self,
        node: &str,
        keys: &BTreeMap<String, String>,
    ) -> Result<(), Box<dyn Error>> {
        let progress = DecommissionProgress {
            replicas: number(keys, "left")?,
            leases: number(keys, "leases")?,
            start_replicas: number(keys, "of")?,
            bytes_per_second: number(keys, "rate")?,
            eta_seconds: number(keys, "eta")?,
            stalled_since: keys.get("stalled").map(|text| text.parse()).transpose()?,
            blockers: keys.get("blocker").cloned().into_iter().collect(),
            ..DecommissionProgress::default()
        };
        self.observed.progress.insert(node.parse()?, progress);
        Ok(())
    }

    /// Writes the planned volume marks, as a reconcile does before its step.
    fn mark(&mut self) -> Result<(), Box<dyn Error>> {
        for (slot, mark) in self.compute_plan()?.1.marks {
            let foreign = self.observed.foreign.get_mut(&slot).and_then(|(_, it)| it.as_mut());
            foreign.or(self.observed.volumes.get_mut(&slot)).ok_or("no such volume")?.mark = mark;
        }
        Ok(())
    }

    fn compute_plan(&mut self) -> Result<(Desired, Plan), String> {
        self.share_view();
        self.observed.recognize_slow_pods(&self.limits);
        let desired = self.desired().map_err(|error| format!("invalid: {error}\n"))?;
        let plan = plan(&desired, &self.status, &self.observed, FRESH_ID, &self.limits);
        Ok((desired, plan))
    }

    fn plan(&mut self) -> String {
        match self.compute_plan() {
            Ok((_, plan)) => show(&plan, &self.observed),
            Err(error) => error,
        }
    }

    fn now(&mut self) -> k8s_openapi::apimachinery::pkg::apis::meta::v1::Time {
        self.seconds += 1;
        let now = Timestamp::from_second(self.seconds).expect("the timestamp is in range");
        k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now)
    }

    fn record(&mut self) -> Result<String, Box<dyn Error>> {
        let (_, plan) = self.compute_plan()?;
        let now = self.now();
        let Some(recorded) = status::record(&self.status, &plan, &now) else {
            return Ok("nothing to record\n".to_owned());
        };
        self.status = recorded;
        Ok(serde_yaml::to_string(&json!({
            "clusterID": self.status.cluster_id,
            "operation": self.status.operation,
        }))?)
    }

    /// Runs a reconcile. Its step is recorded but does not change the observations.
    fn reconcile(&mut self) -> Result<String, Box<dyn Error>> {
        let now = self.now();
        let Ok((desired, plan)) = self.compute_plan() else {
            let cluster = self.cluster()?;
            let violations = self.admitted()?.err().unwrap_or_default();
            let new = status::invalid(&cluster, &self.observed, &violations, &self.limits, &now);
            return Ok(self.publish(new));
        };
        let repair = self.observed.repair.clone();
        self.observed.repair = self.observed.track_repair(repair, &now, &self.limits);
        self.outcome.applied.stateful_sets.clear();
        let acts = !plan.read_only && self.outcome.applied.conflicts.is_empty();
        if acts && self.outcome.applied.rejected.is_empty() {
            let sets = self.build_objects()?.apply;
            let sets = sets.iter().map(Object::id).filter(|(kind, _)| *kind == Kind::StatefulSet);
            self.outcome.applied.stateful_sets = sets.map(|(_, name)| name).collect();
        }
        let recorded = status::record(&self.status, &plan, &now).filter(|_| acts);
        let policy = self.policy()?;
        let inputs = StatusInputs {
            desired: &desired,
            policy: policy.as_ref(),
            before: recorded.as_ref().unwrap_or(&self.status),
            observed: &self.observed,
            plan: &plan,
            outcome: &self.outcome,
            limits: &self.limits,
        };
        let new = status::status(&inputs, &now);
        Ok(self.publish(new))
    }

    /// Reports reconciles that fail repeatedly at the API server.
    fn fail_reconciles(&mut self, text: &str) -> Result<String, Box<dyn Error>> {
        let now = self.now();
        let new = status::failed(&self.cluster()?, text, &self.limits, &now);
        Ok(self.publish(new))
    }

    fn publish(&mut self, new: CrdbClusterStatus) -> String {
        let mut text = String::new();
        let soon = std::time::Duration::from_secs(20);
        if !status::should_write(&self.status, &new, soon, &self.limits) {
            writeln!(text, "nothing worth writing").expect("writing to a String cannot fail");
            return text;
        }
        for event in events(&self.status, &new, &self.limits) {
            let type_ = if event.warning { "Warning" } else { "Normal" };
            writeln!(text, "{type_} {} {}: {}", event.reason, event.action, event.note)
                .expect("writing to a String cannot fail");
        }
        self.status = new;
        text
    }
}

fn pod_failure(
    state: &str,
    keys: &BTreeMap<String, String>,
) -> Result<Option<PodFailure>, Box<dyn Error>> {
    let failure = |kind, message: &str| Some(PodFailure { kind, message: message.to_owned() });
    Ok(match state {
        "image-pull" => failure(PodFailureKind::ImagePull, "ErrImagePull: not found"),
        "crash" => failure(PodFailureKind::CrashLoop, "CrashLoopBackOff: back-off 10s"),
        "memory" => failure(PodFailureKind::OutOfMemory, "it is killed"),
        "unschedulable" => {
            let message = keys.get("message").map_or("0/3 nodes are available", String::as_str);
            failure(PodFailureKind::Unschedulable, message)
        }
        "ready" | "running" | "silent" | "pending" | "gone" => None,
        other => return Err(format!("unknown state of a pod: {other}").into()),
    })
}

fn number(keys: &BTreeMap<String, String>, key: &str) -> Result<u64, Box<dyn Error>> {
    Ok(keys.get(key).map_or(Ok(0), |text| text.parse())?)
}

fn ranges(keys: &BTreeMap<String, String>) -> Result<RangeCounts, Box<dyn Error>> {
    Ok(RangeCounts {
        total: number(keys, "total")?,
        unavailable: number(keys, "unavailable")?,
        under_replicated: number(keys, "under")?,
        constraint_violations: number(keys, "violations")?,
    })
}
