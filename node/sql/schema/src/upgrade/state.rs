//! The stored state of an upgrade, and the rules for changing it.
//!
//! The phase and the nodes' reports are text under keys that old nodes never read.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{Key, NodeId, layout};
use crdb_liveness::{LivenessRecord, Membership};
use crdb_proto::kv::NodeDescriptor;
use crdb_settings::Version;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::{Result, SqlError, SqlState};
use prost::Message as _;

pub(super) const HOLD_SETTING: &str = "cluster.preserve_downgrade_option";
const REPORTS: &str = "version/";
const HELD: &str = "held";

fn phase_key() -> Key {
    layout::cluster_key("upgrade")
}

/// The key under which a node reports the version in its store.
pub(super) fn report_key(node: NodeId) -> Key {
    layout::cluster_key(&format!("{REPORTS}{}", node.get()))
}

/// The phase of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Idle,
    /// [`HOLD_SETTING`] is set. The two change in one write.
    Held,
    /// The version is being raised to this one.
    Finalizing(Version),
}

/// A node that is not decommissioned.
#[derive(Clone, Debug)]
struct Member {
    /// The stored descriptor, for the conditional put.
    descriptor: Option<Bytes>,
    /// The newest version that the binary of that descriptor supports.
    newest: Version,
    /// Whether the process of that descriptor is live, and not draining.
    is_running: bool,
    /// The version that the node has reported for its store.
    reported: Option<Version>,
}

/// The cluster version, the phase and the nodes, as stored.
#[derive(Debug)]
pub(super) struct UpgradeState {
    pub(super) active: Version,
    pub(super) phase: Phase,
    /// The raw version and phase, for the conditional puts.
    stored: (Option<Bytes>, Option<Bytes>),
    members: BTreeMap<NodeId, Member>,
}

fn refused(message: String) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
}

fn parse(text: &[u8], what: &str) -> Result<Version> {
    let version = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    version.ok_or_else(|| refused(format!("the stored {what} cannot be read")))
}

impl UpgradeState {
    pub(super) async fn read(node: &NodeRuntime) -> Result<Self> {
        let mut batch = Batch::new();
        batch.get(layout::setting_key("version"));
        batch.get(phase_key());
        batch.scan(&layout::node_descriptor_span(), 0, 0, false);
        batch.scan(&layout::prefix_span(&layout::cluster_key(REPORTS)), 0, 0, false);
        batch.scan(&layout::liveness_record_span(), 0, 0, false);
        let mut reply = sql(node.kv.send(batch, None, None).await)?;
        let stored = (reply.value(0)?, reply.value(1)?);
        let active = match &stored.0 {
            // A cluster created by version 0.1 has no stored version. Its nodes upgraded their
            // stores at startup.
            None => Version::OLDEST,
            Some(text) => parse(text, "version of the cluster")?,
        };
        let phase = match stored.1.as_deref() {
            None | Some([]) => Phase::Idle,
            Some(text) if text == HELD.as_bytes() => Phase::Held,
            Some(text) => Phase::Finalizing(parse(text, "target of the upgrade")?),
        };
        let (mut members, mut incarnations) = (BTreeMap::new(), BTreeMap::new());
        // A node without a descriptor has not reported the versions of its binary yet.
        let unknown =
            Member { descriptor: None, newest: Version::FIRST, is_running: false, reported: None };
        for row in reply.page(2)?.all_rows()? {
            let descriptor = NodeDescriptor::decode(row.value.clone())
                .map_err(|_| refused("the stored descriptor of a node cannot be read".into()))?;
            let (id, newest) =
                (NodeId(descriptor.node_id), Version::from_wire(descriptor.newest_version));
            members.insert(id, Member { descriptor: Some(row.value), newest, ..unknown.clone() });
            incarnations.insert(id, descriptor.incarnation);
        }
        let reports = reply.page(3)?.all_rows()?;
        let reports: BTreeMap<_, _> = reports.into_iter().map(|it| (it.key, it.value)).collect();
        for row in reply.page(4)?.all_rows()? {
            let record = LivenessRecord::decode(&row.value)
                .map_err(|_| refused("the liveness record of a node cannot be read".into()))?;
            if record.membership == Membership::Decommissioned {
                members.remove(&record.node);
                continue;
            }
            let member = members.entry(record.node).or_insert_with(|| unknown.clone());
            member.is_running = record.expiration > node.clock.now()
                && !record.draining
                && incarnations.get(&record.node) == Some(&record.incarnation);
            let report = reports.get(&report_key(record.node));
            member.reported = report.map(|text| parse(text, "version of a node")).transpose()?;
        }
        Ok(Self { active, phase, stored, members })
    }

    /// The newest version that all running nodes support, or the active one if that is higher.
    pub(super) fn supported(&self) -> Version {
        let running = self.members.values().filter(|member| member.is_running);
        running.map(|member| member.newest).min().unwrap_or(Version::NEWEST).max(self.active)
    }

    /// Lists the members that `describe` describes, if there are any.
    fn list(&self, describe: impl Fn(NodeId, &Member) -> Option<String>) -> Option<String> {
        let all: Vec<_> = self.members.iter().filter_map(|(id, it)| describe(*id, it)).collect();
        (!all.is_empty()).then(|| all.join(", "))
    }

    fn too_old_for(&self, version: Version) -> Option<String> {
        self.list(|id, it| (it.newest < version).then(|| format!("{id} ({})", it.newest)))
    }

    /// Returns the writes that start or extend a finalization, or `None` if `wanted` needs none.
    pub(super) fn request(&self, wanted: Version) -> Result<Option<Batch>> {
        let active = self.active;
        if wanted < active {
            return Err(refused(format!("the cluster is at version {active} and never goes back")));
        }
        let is_requested = matches!(self.phase, Phase::Finalizing(target) if wanted <= target);
        if wanted == active || is_requested {
            return Ok(None);
        }
        let cannot = |why: String| refused(format!("cannot raise the version to {wanted}: {why}"));
        if self.phase == Phase::Held {
            return Err(cannot(format!("{HOLD_SETTING} holds the cluster at {active}"))
                .with_hint(format!("Run RESET CLUSTER SETTING {HOLD_SETTING} first.")));
        }
        if let Some(nodes) = self.too_old_for(wanted) {
            let why =
                format!("these nodes last ran a binary that knows only an older one: {nodes}");
            return Err(cannot(why).with_hint(
                "Start every node with the newer binary, or decommission those that are gone.",
            ));
        }
        if let Some(nodes) = self.list(|id, it| (!it.is_running).then(|| id.to_string())) {
            let why = format!(
                "these nodes are down, starting or draining, and may return with an older binary: \
                 {nodes}"
            );
            return Err(cannot(why).with_hint("Start them, or decommission those that are gone."));
        }
        Ok(Some(match active.next().filter(|next| *next <= wanted) {
            // A finalization that is under way has to complete its current step first.
            Some(_) if self.phase != Phase::Idle => self.replace(active, Phase::Finalizing(wanted)),
            Some(next) => self.raise(next, wanted),
            None => return Err(cannot("there is no such version".to_owned())),
        }))
    }

    /// Describes the nodes that keep a finalization from going on from the active version.
    pub(super) fn step_blocker(&self) -> Option<String> {
        let active = self.active;
        if let Some(nodes) =
            self.list(|id, it| (it.reported < Some(active)).then(|| id.to_string()))
        {
            return Some(format!("{nodes} to reach version {active}"));
        }
        // A node may have restarted with a binary that knows this step, but not the rest.
        let Phase::Finalizing(target) = self.phase else { return None };
        let nodes = self.too_old_for(target)?;
        Some(format!("{nodes} to run a binary that knows version {target}"))
    }

    /// Returns the phase after [`HOLD_SETTING`] is set to `version`, or reset.
    pub(super) fn phase_after_hold(&self, version: Option<Version>) -> Result<Phase> {
        match (version, self.phase) {
            (None, Phase::Held) => Ok(Phase::Idle),
            (None, phase) => Ok(phase),
            (Some(_), Phase::Finalizing(target)) => Err(refused(format!(
                "cannot set {HOLD_SETTING}: the upgrade to version {target} is already being \
                 finalized"
            ))),
            (Some(version), _) if version == self.active => Ok(Phase::Held),
            (Some(version), _) => {
                let message = format!(
                    "cannot set {HOLD_SETTING} to {version}: it takes only the active version, {}",
                    self.active
                );
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
            }
        }
    }

    /// Returns the writes of a version and a phase, which fail if either has changed.
    pub(super) fn replace(&self, version: Version, phase: Phase) -> Batch {
        let phase = match phase {
            Phase::Idle => String::new(),
            Phase::Held => HELD.to_owned(),
            Phase::Finalizing(target) => target.to_string(),
        };
        let (mut batch, stored) = (Batch::new(), self.stored.clone());
        batch.conditional_put(layout::setting_key("version"), version.to_string().into(), stored.0);
        batch.conditional_put(phase_key(), phase.into(), stored.1);
        batch
    }

    /// Returns the writes of the step to `next`, which also fail if a node has restarted.
    pub(super) fn raise(&self, next: Version, target: Version) -> Batch {
        let mut batch = self.replace(next, Phase::Finalizing(target));
        for (id, member) in &self.members {
            if let Some(stored) = &member.descriptor {
                let key = layout::node_descriptor_key(*id);
                batch.conditional_put(key, stored.clone(), Some(stored.clone()));
            }
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::request::Kind;

    use super::*;

    fn version(step: u32) -> Version {
        Version::new(0, 1, step)
    }

    /// A cluster at 0.1-4 whose nodes run binaries with these newest steps.
    fn cluster(phase: Phase, newest: &[u32]) -> UpgradeState {
        let member = |step: &u32| Member {
            descriptor: Some("node".into()),
            newest: version(*step),
            is_running: true,
            reported: Some(version(4)),
        };
        let members = (1..).map(NodeId).zip(newest.iter().map(member)).collect();
        UpgradeState { active: version(4), phase, stored: (None, None), members }
    }

    /// Returns the values of a request's conditional puts, or its error.
    fn request(state: &UpgradeState, step: u32) -> String {
        let value = |request: crdb_proto::kv::Request| match request.kind {
            Some(Kind::ConditionalPut(put)) => String::from_utf8(put.value.to_vec()).unwrap(),
            other => panic!("{other:?} is not conditional"),
        };
        match state.request(version(step)) {
            Ok(batch) => {
                let requests = batch.into_iter().flat_map(Batch::into_requests);
                requests.map(value).collect::<Vec<_>>().join(" ")
            }
            Err(error) => error.message.clone(),
        }
    }

    #[test]
    fn a_request_takes_one_step_unless_a_node_has_restarted() {
        let state = cluster(Phase::Idle, &[7, 6]);
        assert_eq!(state.supported(), version(6));
        assert_eq!(request(&state, 6), "0.1-5 0.1-6 node node");
        assert_eq!(request(&state, 4), "");
        assert!(request(&state, 7).ends_with("an older one: n2 (0.1-6)"));
        assert!(request(&state, 3).contains("never goes back"));
    }

    #[test]
    fn a_hold_or_a_node_that_is_down_refuses_a_request() {
        assert!(request(&cluster(Phase::Held, &[7]), 7).contains("holds the cluster at 0.1-4"));
        let mut state = cluster(Phase::Idle, &[7, 7]);
        state.members.get_mut(&NodeId(2)).unwrap().is_running = false;
        assert!(request(&state, 7).ends_with("may return with an older binary: n2"));
        state.phase = Phase::Finalizing(version(7));
        assert_eq!(request(&state, 7), "");
    }

    #[test]
    fn a_later_request_skips_no_step() {
        assert_eq!(request(&cluster(Phase::Finalizing(version(5)), &[7]), 7), "0.1-4 0.1-7");
    }

    #[test]
    fn a_step_waits_for_every_store_and_binary() {
        let mut state = cluster(Phase::Finalizing(version(7)), &[7, 7, 5]);
        let blocker = state.step_blocker().unwrap();
        assert_eq!(blocker, "n3 (0.1-5) to run a binary that knows version 0.1-7");
        state.members.remove(&NodeId(3));
        assert_eq!(state.step_blocker(), None);
        state.active = version(5);
        assert_eq!(state.step_blocker().unwrap(), "n1, n2 to reach version 0.1-5");
    }

    #[test]
    fn only_the_active_version_is_held_and_only_before_finalization() {
        let hold = |phase, step: Option<u32>| {
            cluster(phase, &[7]).phase_after_hold(step.map(version)).map_err(|it| it.code.0)
        };
        let finalizing = Phase::Finalizing(version(7));
        assert_eq!(hold(Phase::Idle, Some(4)), Ok(Phase::Held));
        assert_eq!(hold(Phase::Idle, Some(5)), Err("22023"));
        assert_eq!(hold(finalizing, Some(4)), Err("55000"));
        assert_eq!(hold(finalizing, None), Ok(finalizing));
        assert_eq!(hold(Phase::Held, None), Ok(Phase::Idle));
    }
}
