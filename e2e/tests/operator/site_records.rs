//! The site records of the fake database, and its check that nodes stop one at a time.

use std::collections::{BTreeMap, BTreeSet};

use crdb_proto::admin::{
    ProbeRequest, ProbeResponse, ProbeResult, ProbeStage, SiteRecord, UpdateSiteRecordRequest,
    UpdateSiteRecordResponse,
};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use tonic::Status;

/// The time for which a restarted node still counts as stopped. It is below the operator's
/// `min_ready`, because Kubernetes rounds its times down to seconds.
const CATCH_UP: SignedDuration = SignedDuration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct SiteRecords {
    /// Whether the database reports a cluster version that has sites.
    pub(crate) is_supported: bool,
    /// The sites whose names do not resolve, so that their nodes cannot join.
    pub(crate) unresolved: BTreeSet<String>,
    /// The pairs of pods that were stopped at the same time.
    pub(crate) overlaps: Vec<(String, String)>,
    /// The pods that were ever stopped, with the time of their restart.
    stopped: BTreeMap<String, Option<Timestamp>>,
    records: BTreeMap<String, SiteRecord>,
}

impl SiteRecords {
    pub(crate) fn note_start(&mut self, pod: &str) {
        self.stopped.entry(pod.to_owned()).and_modify(|time| *time = Some(Timestamp::now()));
    }

    pub(crate) fn note_stop(&mut self, pod: &str) {
        for (other, restarted) in &self.stopped {
            if other != pod && restarted.is_none_or(|time| Timestamp::now() < time + CATCH_UP) {
                self.overlaps.push((other.clone(), pod.to_owned()));
            }
        }
        self.stopped.insert(pod.to_owned(), None);
    }

    pub(crate) fn admits(&self, site: &str) -> bool {
        !self.unresolved.contains(site) && self.records.get(site).is_none_or(|it| !it.removed)
    }

    pub(crate) fn list(&self) -> Vec<SiteRecord> {
        self.records.values().cloned().collect()
    }

    /// Replaces a record. It checks no health, so that the operators' own rules must suffice.
    pub(crate) fn update(
        &mut self,
        request: UpdateSiteRecordRequest,
        now: u64,
    ) -> Result<UpdateSiteRecordResponse, Status> {
        let record = request.record.unwrap_or_default();
        if self.records.get(&record.site).map_or(0, |it| it.revision) != record.revision {
            return Err(Status::aborted("the site record has changed"));
        }
        let record = SiteRecord { revision: record.revision + 1, updated_at_nanos: now, ..record };
        self.records.insert(record.site.clone(), record);
        Ok(UpdateSiteRecordResponse {})
    }

    pub(crate) fn probe(&self, request: &ProbeRequest) -> ProbeResponse {
        let results = request.targets.iter().map(|target| {
            let fails =
                self.unresolved.iter().any(|it| target.address.contains(&format!(".{it}.")));
            let stage = if fails { ProbeStage::Dns } else { ProbeStage::Passed };
            ProbeResult { stage: stage.into(), message: String::new() }
        });
        ProbeResponse { results: results.collect(), ..ProbeResponse::default() }
    }
}
