//! A model of three sites with one node each. Operators run in a random order, their writes may
//! arrive late, and Kubernetes acts on a budget only after a while.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_api::names::{RPC_PORT, SlotName};
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus, Liveness, Membership, PeerSecurity};
use crdb_settings::Version;
use serde_json::{Value, json};

use crate::Limits;
use crate::observed::{
    ClusterView, ImageCheck, MemberView, NodeResponse, NodeSecurity, Observed, PodView,
    RangeCounts, Records, RemoteMember, SlotView, ZoneConfigsView, time_of,
};
use crate::outcome::Outcome;
use crate::plan::{Plan, Step};
use crate::planner::plan;
use crate::sites::{RawRecord, SiteIdentity};
use crate::status::{StatusInputs, status};
use crate::validate::{Desired, validate};

pub(super) const NAMES: [&str; 3] = ["us", "eu", "ap"];
/// The version whose node crashes.
pub(super) const BROKEN: &str = "v0.3.0-broken";
/// The cluster version of every release after the first.
const NEXT: Version = Version::new(0, 3, 0);
const FIRST_RELEASE: &str = "crdb-node:v0.2.0";
/// The seconds for which a pod is down, and for which the database still calls its node live.
const RESTART_SECONDS: i64 = 8;
const DETECTION_SECONDS: i64 = 5;

pub(super) fn object(site: &str, patch: &Value) -> CrdbCluster {
    let sites = NAMES.map(
        |it| json!({"name": it, "peerDomain": format!("{it}.example"), "cidrs": ["10.0.0.0/8"]}),
    );
    let mut spec = json!({
        "version": "v0.2.0", "profile": "Dev", "tls": {"mode": "OperatorCA"},
        "pools": [{"name": "a", "nodes": 1}],
        "multiCluster": {"site": site, "clusterID": "id", "coordinator": "us", "sites": sites},
    });
    k8s_openapi::DeepMerge::merge_from(&mut spec, patch.clone());
    serde_json::from_value(json!({"metadata": {"name": "prod", "uid": site}, "spec": spec}))
        .unwrap()
}

pub(super) struct Site {
    pub(super) name: &'static str,
    pub(super) patch: Value,
    pub(super) status: CrdbClusterStatus,
    pub(super) plan: Plan,
    /// The release of each pod after the first.
    pub(super) started: Vec<String>,
    /// The number of evictions that a machine upgrade still tries.
    pub(super) evictions: usize,
    /// Whether the operator runs.
    pub(super) is_managed: bool,
    template: SlotView,
    pod: PodView,
    is_budget_open: bool,
}

impl Site {
    fn new(name: &'static str) -> Site {
        let site = Some(SiteIdentity { name: name.to_owned(), domain: format!("{name}.example") });
        let security = NodeSecurity { peers: PeerSecurity::Tls, authenticates_clients: true };
        let release = FIRST_RELEASE.to_owned();
        let pod =
            PodView { release: release.clone(), site: site.clone(), security, ..<_>::default() };
        Site {
            name,
            patch: json!({}),
            status: CrdbClusterStatus::default(),
            plan: Plan::default(),
            started: Vec::new(),
            evictions: 0,
            is_managed: true,
            template: SlotView {
                release,
                site,
                security,
                claim: Some(<_>::default()),
                ..SlotView::default()
            },
            pod,
            is_budget_open: false,
        }
    }

    fn is_up(&self, now: i64) -> bool {
        now >= self.pod.created + RESTART_SECONDS && !self.pod.release.ends_with(BROKEN)
    }

    fn liveness(&self, now: i64) -> Liveness {
        let seems_up = self.is_up(now) || now < self.pod.created + DETECTION_SECONDS;
        if seems_up { Liveness::Live } else { Liveness::Suspect }
    }

    fn wants_open_budget(&self) -> bool {
        self.plan.has_budget() && self.plan.closed_budget.is_none()
    }

    fn next_status(
        &self,
        desired: &Desired,
        observed: &Observed,
        plan: &Plan,
    ) -> CrdbClusterStatus {
        let (before, outcome, limits) = (&self.status, &Outcome::default(), &Limits::default());
        let inputs =
            StatusInputs { desired, policy: None, before, observed, plan, outcome, limits };
        status(&inputs, &time_of(observed.now))
    }

    fn replace_pod(&mut self, now: i64) {
        let SlotView { release, revision, restart, .. } = self.template.clone();
        self.started.push(release.clone());
        self.pod = PodView { release, revision, restart, created: now, ..self.pod.clone() };
    }
}

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) sites: [Site; 3],
    /// The site that has raised the cluster version.
    pub(super) finalized_by: Option<&'static str>,
    /// The records, each with the time of its write.
    pub(super) records: BTreeMap<String, (RawRecord, i64)>,
    /// The zone configurations in the database. No plan changes them.
    pub(super) zone_configs: ZoneConfigsView,
    /// The writes whose calls have timed out, and that may still arrive.
    late: Vec<RawRecord>,
    random: u64,
    now: i64,
}

impl World {
    /// Returns sites that have found each other.
    pub(super) fn new(seed: u64) -> World {
        let mut world = World {
            seed,
            sites: NAMES.map(Site::new),
            finalized_by: None,
            records: BTreeMap::new(),
            zone_configs: ZoneConfigsView::default(),
            late: Vec::new(),
            random: seed,
            now: 1000,
        };
        world.run(60);
        world
    }

    pub(super) fn edit_all(&mut self, patch: &Value) {
        self.sites.iter_mut().for_each(|site| site.patch = patch.clone());
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33).is_multiple_of(count)
    }

    /// Advances the clock, and checks that at most one node is ever down.
    pub(super) fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.now += 1;
            if self.one_in(10)
                && let Some(record) = self.late.pop()
            {
                self.write(record);
            }
            for at in 0..NAMES.len() {
                if self.one_in(3) && self.sites[at].is_managed {
                    self.reconcile(at);
                }
                let (syncs, evicts) = (self.one_in(4), self.one_in(8));
                let site = &mut self.sites[at];
                if syncs {
                    site.is_budget_open = site.wants_open_budget();
                }
                if evicts && site.evictions > 0 && site.is_budget_open && site.is_up(self.now) {
                    site.evictions -= 1;
                    site.replace_pod(self.now);
                }
            }
            let down = self.sites.iter().filter(|site| !site.is_up(self.now)).count();
            assert!(down <= 1, "seed {}: {down} nodes are down", self.seed);
        }
    }

    fn write(&mut self, mut record: RawRecord) -> bool {
        let stored = self.records.get(&record.site).map_or(0, |(it, _)| it.revision);
        let is_current = stored == record.revision;
        record.revision += 1;
        self.records.extend(is_current.then(|| (record.site.clone(), (record, self.now))));
        is_current
    }

    fn reconcile(&mut self, at: usize) {
        let (observed, limits, now) = (self.observe(at), Limits::default(), self.now);
        let site = &mut self.sites[at];
        let desired = validate(&object(site.name, &site.patch)).unwrap();
        let plan = plan(&desired, &site.status, &observed, "fresh", &limits);
        if let Some(planned) = plan.slots.first() {
            site.template.release = planned.release.to_string();
            site.template.revision.clone_from(&planned.revision);
            site.template.restart.clone_from(&desired.spec.upgrade.restart_request);
        }
        match &plan.step {
            Step::RestartPod { .. } if site.is_budget_open => site.replace_pod(now),
            Step::ReplacePod { .. } => site.replace_pod(now),
            Step::RestartPod { .. } | Step::None => {}
            other => panic!("seed {}: {other:?}", self.seed),
        }
        self.finalized_by = self.finalized_by.or(plan.upgrade.finalizes.then_some(site.name));
        site.status = site.next_status(&desired, &observed, &plan);
        site.plan = plan.clone();
        for write in plan.sites.writes {
            if self.one_in(6) {
                return self.late.push(write.record);
            }
            if !self.write(write.record) {
                return;
            }
        }
    }

    /// Returns the status that a site would have if its node reported an edited view.
    pub(super) fn status_with(
        &self,
        at: usize,
        edit: impl FnOnce(&mut ClusterView),
    ) -> CrdbClusterStatus {
        let (site, mut observed) = (&self.sites[at], self.observe(at));
        let Some(NodeResponse::Member { view, .. }) = observed.responses.values_mut().next() else {
            panic!("the node of {} is down", site.name)
        };
        edit(view);
        let desired = validate(&object(site.name, &site.patch)).unwrap();
        let plan = plan(&desired, &site.status, &observed, "fresh", &Limits::default());
        site.next_status(&desired, &observed, &plan)
    }

    pub(super) fn observe(&self, at: usize) -> Observed {
        let (site, now, slot) = (&self.sites[at], self.now, SlotName::new("prod", "a", 1));
        let (ready, ready_changed) = (site.is_up(now), site.pod.created + RESTART_SECONDS);
        let (stable, restarts) =
            (ready && now >= ready_changed + 10, site.pod.release.ends_with(BROKEN).into());
        let pod =
            PodView { running: ready, ready, stable, ready_changed, restarts, ..site.pod.clone() };
        let mut observed = Observed { now, ..Observed::default() };
        observed.slots.insert(slot.clone(), SlotView { pod: Some(pod), ..site.template.clone() });
        observed.sites.scope = observed.scope_of(site.name, None);
        observed.sites.closed_budget =
            (!site.is_budget_open && !site.wants_open_budget()).then_some(1);
        observed.sites.stop_check = Some(Err("a range would lose its quorum".to_owned()));
        let passed = ImageCheck::Passed { oldest: Version::V0_2, newest: NEXT };
        observed
            .image_checks
            .extend(site.plan.upgrade.preflight.clone().map(|it| (it.name, passed)));
        if ready {
            let aged = |(raw, time): &(RawRecord, i64)| {
                (raw.clone(), Duration::from_secs(now.abs_diff(*time)))
            };
            observed.sites.records = Records::decode(self.records.values().map(aged)).ok();
            observed.responses.insert(slot.clone(), self.response(site, &slot));
            observed.zone_configs = Some(self.zone_configs.clone());
        }
        observed
    }

    fn response(&self, own: &Site, slot: &SlotName) -> NodeResponse {
        let address = format!("{}:{RPC_PORT}", slot.host("db"));
        let all = self.sites.iter().zip(1..).map(|(site, node_id)| RemoteMember {
            site: site.name.to_owned(),
            node_id,
            address: address.clone(),
            liveness: site.liveness(self.now),
            downtime: Duration::ZERO,
            membership: Membership::Active,
            draining: false,
            faults: <_>::default(),
        });
        let (mut local, remote): (Vec<_>, _) = all.partition(|it| it.site == own.name);
        let RemoteMember { site, node_id, liveness, downtime, membership, faults, .. } =
            local.remove(0);
        let member = MemberView {
            node_id,
            address,
            liveness,
            downtime,
            membership,
            faults,
            store_uuid: site.clone(),
            version: String::new(),
            draining: false,
            replicas: 1,
            leases: 0,
            used_bytes: 0,
            damaged: false,
        };
        let view = ClusterView {
            cluster_id: "id".to_owned(),
            active_version: self.finalized_by.map_or(Version::V0_2, |_| NEXT).to_string(),
            newest_version: Some(if own.pod.release == FIRST_RELEASE {
                Version::V0_2
            } else {
                NEXT
            }),
            nodes: vec![member],
            remote,
            ranges: Some(RangeCounts { total: 1, ..RangeCounts::default() }),
            ..ClusterView::default()
        };
        NodeResponse::Member { node_id, store_uuid: site, view: Box::new(view) }
    }
}
