//! The effect that the failure of some nodes would have on tables.

use std::collections::BTreeSet;

use crdb_keys::{NodeId, Span, layout};
use crdb_proto::admin::{DatabaseImpact, RangeImpact, TableImpact, WhatIfRequest, WhatIfResponse};
use crdb_proto::kv::{NodeDescriptor, Tier};
use crdb_proto::what_if::node_list;
use crdb_sql::{InventoryObject, ObjectKind};

use super::{Survey, SurveyedRange, counted};

/// Resolves the nodes and localities of a request among the cluster's members.
pub(crate) fn select(
    request: &WhatIfRequest,
    members: &[NodeDescriptor],
) -> Result<BTreeSet<NodeId>, String> {
    let mut selected = BTreeSet::new();
    for id in &request.nodes {
        if !members.iter().any(|node| node.node_id == *id) {
            return Err(format!("node n{id} is not a member of this cluster"));
        }
        selected.insert(NodeId(*id));
    }
    for locality in &request.localities {
        let matches = |tier: &Tier, wanted: &str| match wanted.split_once('=') {
            Some((key, value)) => tier.key == key && tier.value == value,
            None => tier.value == wanted,
        };
        let is_inside = |node: &&NodeDescriptor| {
            locality.split(',').map(str::trim).all(|wanted| {
                let is_site =
                    !node.site.is_empty() && wanted.strip_prefix("site=") == Some(&node.site);
                is_site || node.locality.iter().any(|tier| matches(tier, wanted))
            })
        };
        if !members.iter().any(|node| is_inside(&node)) {
            return Err(unknown_locality(locality, members));
        }
        selected.extend(members.iter().filter(is_inside).map(|node| NodeId(node.node_id)));
    }
    Ok(selected)
}

fn unknown_locality(locality: &str, members: &[NodeDescriptor]) -> String {
    let tiers = members.iter().flat_map(|node| &node.locality);
    let mut known: BTreeSet<_> = tiers.map(|tier| format!("{}={}", tier.key, tier.value)).collect();
    known.extend(
        members.iter().filter(|it| !it.site.is_empty()).map(|it| format!("site={}", it.site)),
    );
    match Vec::from_iter(known).join(", ").as_str() {
        "" => format!("no node is in {locality:?}: the nodes were started without --locality"),
        known => format!("no node is in {locality:?}; the nodes are in {known}"),
    }
}

/// Predicts the failure of `failed`, in addition to the nodes that are down or stalled. `hidden`
/// are the spans of the tables that the caller may not see.
pub(crate) fn predict(
    survey: &Survey,
    failed: &BTreeSet<NodeId>,
    objects: Vec<InventoryObject>,
    hidden: &[Span],
) -> WhatIfResponse {
    let working = &survey.up - &survey.stalled;
    let up = &working - failed;
    let impact_on = |spans: &[Span]| impact(survey, survey.within(spans), &up);
    let is_affected = |impact: &RangeImpact| impact.unavailable + impact.without_spare > 0;
    let system = Span::new(layout::KEY_MIN, layout::tables_span().start);
    let databases = objects.iter().filter_map(|it| {
        let survival_goal = it.survival_goal?.to_owned();
        let mut spans = [std::slice::from_ref(&system), &it.spans, &it.other_spans].concat();
        spans.sort();
        let impact = Some(impact_on(&spans));
        Some(DatabaseImpact { name: it.name.clone(), survival_goal, impact })
    });
    let databases = databases.collect();
    let tables = objects.into_iter().filter(|object| object.kind == ObjectKind::Table);
    let tables = tables.filter_map(|table| {
        let impact = Some(Some(impact_on(&table.spans)).filter(is_affected)?);
        let InventoryObject { table_id, database, schema, name, .. } = table;
        Some(TableImpact { table_id, database, schema, name, impact })
    });
    let mut tables: Vec<_> = tables.collect();
    tables.sort_by_key(|table| table.impact.is_some_and(|it| it.unavailable == 0));
    let hidden: Vec<_> = hidden.chunks(1).map(impact_on).filter(is_affected).collect();
    let affected = tables.iter().filter_map(|table| table.impact).chain(hidden.iter().copied());
    let lost = affected.filter(|impact| impact.unavailable > 0).count() as u64;
    let outcome = Outcome {
        system: impact_on(&[system]),
        all: impact(survey, survey.ranges.iter(), &up),
        lost,
        without_spare: (tables.len() + hidden.len()) as u64 - lost,
    };
    let voters: BTreeSet<NodeId> = survey.ranges.iter().flat_map(SurveyedRange::voters).collect();
    let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|it| it.get()).collect::<Vec<_>>();
    // The leader counts a voter that lags like one that is down.
    let lagging = survey.ranges.iter().filter(|range| {
        range.leader().is_some_and(|leader| leader.under_replicated)
            && range.voters().all(|node| working.contains(&node))
    });
    WhatIfResponse {
        summary: outcome.summary(&ids(failed)),
        nodes: ids(failed),
        down_nodes: ids(&(&(&voters - &working) - failed)),
        cluster_unavailable: outcome.system.unavailable > 0,
        impact: Some(outcome.all),
        tables,
        hidden_tables: hidden.len() as u64,
        survey: None,
        databases,
        lagging_ranges: lagging.map(|it| impact(survey, [it].into_iter(), &up).without_spare).sum(),
    }
}

fn impact<'a>(
    survey: &Survey,
    ranges: impl Iterator<Item = &'a SurveyedRange>,
    up: &BTreeSet<NodeId>,
) -> RangeImpact {
    let mut impact = RangeImpact::default();
    for range in ranges {
        let survives = |also: Option<NodeId>| {
            let is_up = |node| up.contains(&node) && Some(node) != also;
            survey.connectivity.has_quorum(&range.descriptor, is_up)
        };
        impact.ranges += 1;
        if !survives(None) || survey.is_unavailable(range) {
            impact.unavailable += 1;
        } else if range.voters().any(|node| !up.contains(&node)) {
            impact.without_spare += u64::from(range.voters().any(|node| !survives(Some(node))));
        }
    }
    impact
}

/// The figures behind a summary.
struct Outcome {
    system: RangeImpact,
    all: RangeImpact,
    /// The numbers of tables that lose their quorum, and of the others that lose their spare.
    lost: u64,
    without_spare: u64,
}

impl Outcome {
    fn summary(&self, failed: &[u32]) -> String {
        let condition = match failed {
            [] => "With the nodes that are up now".to_owned(),
            [_] => format!("If {} fails", node_list(failed)),
            _ => format!("If {} fail", node_list(failed)),
        };
        let (lost, weakened) = (counted(self.lost, "table"), counted(self.without_spare, "table"));
        let effect = match self {
            _ if self.system.unavailable > 0 => {
                "system ranges would lose their quorum, so statements on any table could fail"
                    .to_owned()
            }
            Self { lost: 1.., without_spare: 0, .. } => format!("{lost} would be unavailable"),
            Self { lost: 1.., .. } => {
                format!("{lost} would be unavailable, and {weakened} would have no spare replica")
            }
            _ if self.all.unavailable > 0 => {
                let ranges = counted(self.all.unavailable, "range");
                format!("{ranges} without tables would be unavailable; new tables may need them")
            }
            Self { without_spare: 1.., .. } => {
                format!("all data would stay available, but {weakened} would have no spare replica")
            }
            _ if self.all.without_spare > 0 => {
                let ranges = counted(self.all.without_spare, "range");
                format!("all data would stay available, but {ranges} would have no spare replica")
            }
            _ => "all data would stay available, and no table would lose its spare replica".into(),
        };
        format!("{condition}, {effect}.")
    }
}
