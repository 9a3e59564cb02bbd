//! The admin calls that are served from a survey of all ranges.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{Key, NodeId};
use crdb_proto::admin::{
    DistributionRequest, DistributionResponse, Membership, RangeDetail, RangeDetailsRequest,
    RangeDetailsResponse, SilentNode, SurveyInfo, WhatIfRequest, WhatIfResponse,
};
use crdb_proto::kv::{NodeDescriptor, RangeDescriptor};
use crdb_proto::peer::InspectQuery;
use crdb_settings::RELAY_OUTSIDE_REGION;
use crdb_sql::{Inventory, ObjectKind};
use tokio::sync::Mutex;
use tonic::{Code, Status};

use crate::clock::elapsed;
use crate::connectivity::Connectivity;
use crate::node::member::Member;
use crate::status_detail::{UNKNOWN_NODE, UNKNOWN_OBJECT, UNKNOWN_RANGE, status};
use crate::survey::{Survey, details, distribution, what_if};

/// The node's latest survey. Only one is taken at a time, and callers that wait for it share it.
#[derive(Default)]
pub(super) struct Surveys(Mutex<Option<Arc<TimedSurvey>>>);

/// A survey with its time and the nodes that are missing from it.
pub(super) struct TimedSurvey {
    pub(super) survey: Survey,
    began: Duration,
    silent_nodes: Vec<SilentNode>,
}

impl TimedSurvey {
    fn info(&self) -> Option<SurveyInfo> {
        let age = elapsed().saturating_sub(self.began);
        Some(SurveyInfo {
            age_millis: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
            silent_nodes: self.silent_nodes.clone(),
            unknown_spans: self.survey.unknown_spans(),
        })
    }
}

impl Surveys {
    /// Returns a recent survey, with any cuts.
    pub(super) async fn recent(&self, member: &Member) -> Arc<TimedSurvey> {
        self.get(member, member.process.limits().survey_ttl, Vec::new()).await
    }

    /// Returns a survey that began at most `age_max` before this call, and has these `cuts` if
    /// there are any.
    async fn get(&self, member: &Member, age_max: Duration, cuts: Vec<Key>) -> Arc<TimedSurvey> {
        let since = elapsed().saturating_sub(age_max);
        let mut latest = self.0.lock().await;
        let fits = |it: &&Arc<TimedSurvey>| {
            it.began >= since && (cuts.is_empty() || it.survey.cuts == cuts)
        };
        if let Some(found) = latest.as_ref().filter(fits) {
            return Arc::clone(found);
        }
        let taken = Box::pin(take(member, cuts, latest.as_deref())).await;
        Arc::clone(latest.insert(Arc::new(taken)))
    }
}

async fn take(member: &Member, cuts: Vec<Key>, previous: Option<&TimedSurvey>) -> TimedSurvey {
    let began = elapsed();
    let query = InspectQuery { replicas: true, cuts, ..InspectQuery::default() };
    let (mut reports, mut up, mut silent_nodes) = (Vec::new(), BTreeSet::new(), Vec::new());
    for (node, outcome) in member.inspector.inspect_all(&query).await {
        up.extend(outcome.as_ref().err().is_none_or(|error| error.is_node_up()).then_some(node));
        match outcome {
            Ok(it) => reports.extend(it.replicas.into_iter().map(|report| (node, report))),
            Err(error) => {
                silent_nodes.push(SilentNode { node_id: node.get(), reason: error.to_string() });
            }
        }
    }
    let mut hints = Vec::new();
    if !Survey::is_complete(&reports) {
        hints = read_meta(member, &up).await.unwrap_or_default();
        hints.extend(member.process.range_cache.descriptors());
        let earlier = previous.iter().flat_map(|it| &it.survey.ranges);
        hints.extend(earlier.map(|range| range.descriptor.clone()));
    }
    let connectivity = connectivity(member);
    let stats = member.process.view.stats();
    let stalled = stats.iter().filter(|it| it.ails).map(|it| NodeId(it.node_id)).collect();
    let survey = Survey { connectivity, stalled, ..Survey::new(reports, &hints, up, query.cuts) };
    TimedSurvey { survey, began, silent_nodes }
}

/// Returns the broken links that the nodes have reported.
pub(super) fn connectivity(member: &Member) -> Connectivity {
    let process = &member.process;
    let nodes = process.view.status(process.clock.now(), elapsed(), 0).nodes;
    Connectivity::new(&nodes, process.settings.get(RELAY_OUTSIDE_REGION))
}

/// Reads the meta entries, unless their range has no quorum or is slow.
async fn read_meta(member: &Member, up: &BTreeSet<NodeId>) -> Option<Vec<RangeDescriptor>> {
    let meta = member.process.range_cache.lookup(&crdb_keys::layout::meta_span().start)?;
    crate::quorum::has_quorum(&meta.descriptor, |node| up.contains(&node)).then_some(())?;
    let timeout = member.process.limits().inspect_timeout;
    tokio::time::timeout(timeout, member.sql.runtime.range_descriptors()).await.ok()?.ok()
}

fn inventory(member: &Member, user: &str) -> Result<Inventory, Status> {
    let inventory = member.sql.runtime.inventory(user);
    inventory.ok_or_else(|| Status::unavailable("this node has not read the catalog yet"))
}

/// Returns the nodes that are not decommissioned, ordered by id.
fn members(member: &Member) -> Vec<NodeDescriptor> {
    let process = &member.process;
    let nodes = process.view.status(process.clock.now(), elapsed(), 0).nodes.into_iter();
    let members = nodes.filter(|node| node.membership() != Membership::Decommissioned);
    members.filter_map(|node| node.descriptor).collect()
}

fn unknown_table(id: u64) -> Status {
    let text = format!("table {id} does not exist, or you have no privilege on it");
    status(Code::NotFound, UNKNOWN_OBJECT, &text, "")
}

/// Serves `WhatIf`, from a new survey, because a maintenance decision may rest on it.
pub(super) async fn what_if(
    member: &Member,
    surveys: &Surveys,
    user: &str,
    request: WhatIfRequest,
) -> Result<WhatIfResponse, Status> {
    let failed = what_if::select(&request, &members(member));
    let failed = failed.map_err(|text| status(Code::NotFound, UNKNOWN_NODE, &text, ""))?;
    let mut inventory = inventory(member, user)?;
    let timed = surveys.get(member, Duration::ZERO, Vec::new()).await;
    let (objects, hidden) = (inventory.databases(), inventory.hidden_spans());
    let response = what_if::predict(&timed.survey, &failed, objects, &hidden);
    Ok(WhatIfResponse { survey: timed.info(), ..response })
}

/// Serves `Distribution`.
pub(super) async fn distribution(
    member: &Member,
    surveys: &Surveys,
    user: &str,
    request: DistributionRequest,
) -> Result<DistributionResponse, Status> {
    let mut inventory = inventory(member, user)?;
    let objects = match request.table_id {
        0 => inventory.databases(),
        id => inventory.table_with_parts(id).ok_or_else(|| unknown_table(id))?,
    };
    let age_max = member.process.limits().survey_ttl;
    let timed = surveys.get(member, age_max, distribution::cuts_of(&objects)).await;
    let nodes: Vec<u32> = members(member).iter().map(|node| node.node_id).collect();
    Ok(DistributionResponse {
        objects: distribution::describe(&timed.survey, objects, &nodes),
        zones: inventory.into_zones(),
        nodes,
        survey: timed.info(),
    })
}

/// Serves `RangeDetails`.
pub(super) async fn range_details(
    member: &Member,
    surveys: &Surveys,
    user: &str,
    request: RangeDetailsRequest,
) -> Result<RangeDetailsResponse, Status> {
    let mut inventory = inventory(member, user)?;
    if request.table_id != 0 && inventory.table(request.table_id).is_none() {
        return Err(unknown_table(request.table_id));
    }
    let timed = surveys.recent(member).await;
    let (survey, id) = (&timed.survey, request.range_id);
    if id != 0 && !survey.ranges.iter().any(|range| range.descriptor.range_id == id) {
        let text = format!("no reachable node knows a range r{id}");
        return Err(status(Code::NotFound, UNKNOWN_RANGE, &text, ""));
    }
    let selected = details::select(survey, &request);
    let mut tables = if selected.is_empty() { Vec::new() } else { inventory.databases() };
    tables.retain(|object| object.kind == ObjectKind::Table);
    tables.sort_by_key(|table| table.table_id);
    let limit = usize::try_from(request.limit).ok().filter(|it| *it > 0).unwrap_or(usize::MAX);
    let ranges = selected.iter().take(limit).map(|range| RangeDetail {
        start_key: inventory.format_key(&range.descriptor.start_key),
        end_key: inventory.format_key(&range.descriptor.end_key),
        ..details::describe(survey, range, &tables, member.process.limits().survey_names_max)
    });
    let (ranges, matched) = (ranges.collect(), selected.len() as u64);
    Ok(RangeDetailsResponse { ranges, matched, survey: timed.info() })
}
