//! `status.multiCluster`, and the conditions SitesConnected and SitesInSync.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crdb_api::conditions::{
    AVAILABLE, LOAD_BALANCER_READY, READY, SITES_CONNECTED, SITES_IN_SYNC, State,
};
use crdb_api::v1alpha1::{
    DisruptionLeaseStatus, LinkStage, Liveness, Membership, MultiCluster, MultiClusterStatus,
    Profile, SitePhase, SiteStatus,
};

use super::inputs::{ConditionUpdate, StatusInputs, count};
use crate::certificates::own_bundle;
use crate::observed::time_of;
use crate::plan::Halt;
use crate::production::DOMAINS_MIN;
use crate::reason::{Class, Reason};
use crate::sites::{LeaseState, SiteIdentity};

impl StatusInputs<'_> {
    pub(super) fn multi_cluster(&self) -> Option<MultiClusterStatus> {
        let (spec, before) =
            (self.desired.spec.multi_cluster.as_ref()?, &self.before.multi_cluster);
        // Until the status has this field, a refused spec.multiCluster can be taken back.
        if before.is_none() && self.plan.sites.node_site.is_none() {
            return None;
        }
        let mut status = before.clone().unwrap_or_default();
        let mut names = BTreeSet::from_iter(spec.sites.iter().map(|site| site.name.clone()));
        if let Some(records) = &self.observed.sites.records {
            let (shared, purpose) = (&records.shared.body, records.lease_purpose().to_owned());
            status.coordinator = Some(shared.coordinator.clone()).filter(|it| !it.is_empty());
            status.lease = (shared.lease.state != LeaseState::Free)
                .then(|| DisruptionLeaseStatus { site: shared.lease.site.clone(), purpose });
            let remote = self.observed.view().into_iter().flat_map(|view| &view.remote);
            names.extend(remote.map(|it| it.site.clone()).filter(|it| !it.is_empty()));
        } else {
            names.extend(status.sites.iter().map(|row| row.name.clone()));
        }
        let known = std::mem::take(&mut status.sites);
        for name in names {
            let row = known.iter().find(|row| row.name == name).cloned().unwrap_or_default();
            status.sites.push(self.site_row(spec, SiteStatus { name, ..row }));
        }
        status.ca_bundle = own_bundle(self.desired, self.observed).to_string();
        if self.plan.halt.is_none() {
            status.closed = self.plan.sites.is_closed;
            status.stop_deferred = self.plan.sites.is_stop_deferred && !self.plan.power.is_off;
        }
        Some(status)
    }

    /// Updates a row with whatever could be observed.
    fn site_row(&self, spec: &MultiCluster, mut row: SiteStatus) -> SiteStatus {
        let observed = self.observed;
        row.link = observed.sites.link(&row.name).cloned();
        if let Some(view) = observed.view() {
            let local = view
                .nodes
                .iter()
                .filter(|it| row.name == spec.site && it.membership != Membership::Decommissioned);
            let mut nodes = Vec::from_iter(local.map(|it| (it.node_id, it.liveness)));
            nodes.extend(observed.members_of(&row.name).map(|it| (it.node_id, it.liveness)));
            row.node_ids = nodes.iter().map(|(id, _)| *id).collect();
            row.live_nodes = count(nodes.iter().filter(|(_, it)| *it == Liveness::Live));
        }
        let Some(record) = observed.sites.records.as_ref().and_then(|it| it.sites.get(&row.name))
        else {
            return row;
        };
        let (body, age) = (record.body.clone(), i64::try_from(record.age.as_secs()).unwrap_or(0));
        SiteStatus {
            phase: match (record.removed, row.node_ids.is_empty()) {
                (true, true) => SitePhase::Removed,
                (true, false) => SitePhase::Removing,
                (false, _) if body.is_converted => SitePhase::Active,
                (false, _) => SitePhase::Joining,
            },
            heartbeat_time: (!body.operator_version.is_empty())
                .then(|| time_of(observed.now - age)),
            stopped: body.is_stopping && !body.is_stop_deferred && row.live_nodes == 0,
            regions: Vec::from_iter(body.regions),
            versions: Vec::from_iter(body.release.versions),
            operator_version: body.operator_version,
            cidrs: body.cidrs,
            ..row
        }
    }

    /// Whether the settings and databases of the spec are another site's to write and report.
    pub(super) fn is_delegated(&self, sites: Option<&MultiClusterStatus>) -> bool {
        let coordinator = sites.and_then(|it| it.coordinator.as_ref());
        coordinator.is_some_and(|it| *it != self.observed.sites.scope.site)
    }

    /// Computes both conditions, or none without `spec.multiCluster`.
    pub(super) fn site_conditions(
        &self,
        status: Option<&MultiClusterStatus>,
    ) -> Vec<ConditionUpdate> {
        let Some(spec) = &self.desired.spec.multi_cluster else { return Vec::new() };
        let rows = status.map_or(&[][..], |it| &it.sites);
        let all = [
            (SITES_CONNECTED, self.connection_problem(spec, rows), Reason::Connected),
            (SITES_IN_SYNC, self.sync_problem(), Reason::InSync),
        ];
        let update = |(type_, problem, good)| match (&self.plan.halt, problem) {
            (Some(halt), _) => (type_, State::False, halt.reason.into(), halt.message.clone()),
            (None, Some((Reason::Unknown, text))) => (type_, State::Unknown, Reason::Unknown, text),
            (None, Some((reason, text))) => (type_, State::False, reason, text),
            (None, None) => (type_, State::True, good, String::new()),
        };
        all.map(update).into()
    }

    fn unread(&self) -> Option<(Reason, String)> {
        let sites = &self.observed.sites;
        let why = sites.error.as_deref().unwrap_or("no node here is live");
        sites
            .records
            .is_none()
            .then(|| (Reason::Unknown, format!("cannot read the site records: {why}")))
    }

    fn connection_problem(
        &self,
        spec: &MultiCluster,
        rows: &[SiteStatus],
    ) -> Option<(Reason, String)> {
        let (observed, own) = (self.observed, &spec.site);
        let mut failures = Vec::new();
        for site in spec.active() {
            if rows.iter().any(|row| row.name == site.name && row.stopped) {
                failures.push(format!("site {} was stopped, and has not rejoined", site.name));
                continue;
            }
            let Some(link) = observed.sites.link(&site.name) else { continue };
            let Some(stage) = link.failed_stage else { continue };
            let text = format!("{}: {}", link.message, stage.remedy());
            if stage == LinkStage::Membership {
                return Some((Reason::SiteRemoved, text));
            }
            failures.push(format!("{own} to {} fails at {}: {text}", site.name, stage.as_str()));
        }
        if !failures.is_empty() {
            return Some((Reason::SiteUnreachable, failures.join("; ")));
        }
        if !self.plan.initialized {
            return Some((Reason::Joining, self.plan.waiting.clone().unwrap_or_default()));
        }
        if let Some(unread) = self.unread() {
            return Some(unread);
        }
        if observed.node_sites().any(|it| *it != SiteIdentity::of(spec)) {
            return Some((
                Reason::Joining,
                "the nodes have yet to restart with peerDomain".to_owned(),
            ));
        }
        for row in rows.iter().filter(|row| !spec.removes(&row.name)) {
            if row.phase != SitePhase::Active {
                return Some((Reason::Joining, format!("site {} has not joined", row.name)));
            }
            if row.live_nodes == 0 {
                return Some((
                    Reason::SiteUnreachable,
                    format!("site {} has no live node", row.name),
                ));
            }
        }
        let silence = self.limits.site_silence();
        if let Some((name, _)) = observed.peer_sites().find(|(_, it)| it.age >= silence) {
            let text = format!(
                "site {name} has no heartbeat: its operator is down, or its object is paused, \
                 invalid or deleted. Its disruption budget may be open"
            );
            return Some((Reason::OperatorSilent, text));
        }
        observed
            .sites
            .links
            .is_empty()
            .then(|| (Reason::Unknown, "no probe could be made".to_owned()))
    }

    fn sync_problem(&self) -> Option<(Reason, String)> {
        let (sites, mut findings) = (&self.plan.sites, self.plan.sites.findings.clone());
        let nodes = u32::try_from(self.plan.members + sites.remote_members).unwrap_or(u32::MAX);
        if self.desired.spec.profile == Profile::Production && nodes < DOMAINS_MIN {
            let text = format!("profile Production needs three nodes, and all sites have {nodes}");
            findings.push((Reason::TooFewNodes, text));
        }
        // A removal waits for the coordinator, so that comes first unless something is worse.
        findings.sort_by_key(|(reason, _)| Reverse(reason.class().max(Class::Working)));
        let texts = Vec::from_iter(findings.iter().map(|(_, text)| text.as_str()));
        self.unread().or_else(|| Some((findings.first()?.0, texts.join("; "))))
    }

    /// Names the remote nodes that are down, except the one that the lease's holder restarts.
    pub(super) fn down_remote_members(&self) -> Vec<String> {
        let remote = self.observed.view().into_iter().flat_map(|view| &view.remote);
        let down = Vec::from_iter(remote.filter(|node| !node.is_live()));
        if let ([node], Some(records)) = (down.as_slice(), &self.observed.sites.records)
            && records.shared.body.lease.site == node.site
            && records.lease_work().is_some()
            && node.downtime < self.limits.site_silence()
        {
            return Vec::new();
        }
        down.iter().map(|node| node.name()).collect()
    }
}

/// Replaces the conditions that would call a site ready while a halt keeps its Service closed.
pub(super) fn withhold(updates: &mut [ConditionUpdate], halt: &Halt) {
    for (type_, state, reason, message) in updates {
        if matches!(*type_, READY | AVAILABLE | LOAD_BALANCER_READY) && *state != State::False {
            (*state, *reason) = (State::False, halt.reason.into());
            *message = format!("the SQL Service is still closed: {}", halt.message);
        }
    }
}
