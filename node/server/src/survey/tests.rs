//! Tests of surveys, on a cluster of five nodes whose tables 101, 102 and 103 each have a range.

use crdb_proto::admin::{RangeDetailsRequest, WhatIfRequest};
use crdb_proto::kv::{NodeDescriptor, ReplicaDescriptor, Tier};
use crdb_sql::{InventoryObject, ObjectKind};
use crdb_storage::{Durability, Engine as _, Family, MemoryEngine, WriteBatch, mvcc};

use super::*;

fn start(table: u64) -> Key {
    layout::table_span(table).start
}

fn range(range_id: u64, start_key: Key, end_key: Key, nodes: &[u32]) -> RangeDescriptor {
    let replica = |node: &u32| ReplicaDescriptor {
        node_id: *node,
        replica_id: (*node).into(),
        ..ReplicaDescriptor::default()
    };
    let replicas = nodes.iter().map(replica).collect();
    RangeDescriptor { range_id, start_key, end_key, replicas, generation: 5, ..<_>::default() }
}

fn ranges() -> Vec<RangeDescriptor> {
    vec![
        range(1, layout::KEY_MIN, start(101), &[1, 2, 3, 4, 5]),
        range(2, start(101), start(102), &[1, 2, 3]),
        range(3, start(102), start(103), &[3, 4, 5]),
        range(4, start(103), layout::KEY_MAX, &[5]),
    ]
}

/// The reports of the nodes `up`. The first replica of each range has its lease.
fn reports(up: &[u32]) -> Vec<(NodeId, ReplicaReport)> {
    let mut all = Vec::new();
    for range in ranges() {
        for (at, it) in range.replicas.iter().enumerate().filter(|it| up.contains(&it.1.node_id)) {
            let report = ReplicaReport {
                descriptor: Some(range.clone()),
                replica_id: it.replica_id,
                is_leader: at == 0,
                is_leaseholder: at == 0,
                bytes: range.range_id * 100,
                load: range.range_id - 1,
                ..ReplicaReport::default()
            };
            all.push((NodeId(it.node_id), report));
        }
    }
    all
}

fn nodes(ids: &[u32]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn survey(up: &[u32], hints: &[RangeDescriptor]) -> Survey {
    Survey::new(reports(up), hints, nodes(up), Vec::new())
}

fn table(table_id: u64) -> InventoryObject {
    InventoryObject {
        survival_goal: None,
        other_spans: Vec::new(),
        kind: ObjectKind::Table,
        database: "d".to_owned(),
        schema: "public".to_owned(),
        table_id,
        name: format!("t{table_id}"),
        spans: vec![layout::table_span(table_id)],
        zones: Vec::new(),
    }
}

fn ids(ranges: Vec<&SurveyedRange>) -> Vec<u64> {
    ranges.iter().map(|range| range.descriptor.range_id).collect()
}

const ALL: &[u32] = &[1, 2, 3, 4, 5];

#[test]
fn a_range_without_a_report_comes_from_a_hint_or_is_unknown() {
    assert!(Survey::is_complete(&reports(ALL)) && !Survey::is_complete(&reports(&[1, 2, 3, 4])));
    let unknown = survey(&[1, 2, 3, 4], &[]);
    assert_eq!(
        (ids(unknown.ranges.iter().collect()), unknown.unknown_spans()),
        (vec![1, 2, 3, 0], 1)
    );
    assert!(unknown.is_unavailable(&unknown.ranges[3]));
    assert_eq!(ids(survey(&[1, 2, 3, 4], &ranges()).ranges.iter().collect()), [1, 2, 3, 4]);
}

#[test]
fn a_replica_that_missed_a_split_or_its_removal_is_outvoted() {
    let stale = RangeDescriptor { generation: 4, ..range(2, start(101), layout::KEY_MAX, &[1, 9]) };
    let report = ReplicaReport { descriptor: Some(stale), replica_id: 9, ..<_>::default() };
    let all = [vec![(NodeId(9), report)], reports(ALL)].concat();
    let survey = Survey::new(all, &[], nodes(ALL), Vec::new());
    assert_eq!(ids(survey.ranges.iter().collect()), [1, 2, 3, 4]);
    assert_eq!(survey.ranges[1].reports.len(), 3);
}

#[test]
fn what_if_names_the_tables_that_lose_their_quorum_or_their_spare() {
    let predict = |up: &[u32], failed: &[u32]| {
        let (tables, hidden) = (vec![table(101), table(102)], [layout::table_span(103)]);
        let it = what_if::predict(&survey(up, &ranges()), &nodes(failed), tables, &hidden);
        let rows = it.rows().into_iter().map(|row| format!("{} {}", row[2], row[3]));
        [it.summary.clone()].into_iter().chain(rows).chain(it.notes()).collect::<Vec<_>>()
    };
    let none = "all data would stay available, and no table would lose its spare replica.";
    assert_eq!(predict(ALL, &[]), [format!("With the nodes that are up now, {none}")]);
    assert_eq!(
        predict(ALL, &[1]),
        [
            "If n1 fails, all data would stay available, but 1 table would have no spare replica.",
            "t101 loses spare"
        ]
    );
    assert_eq!(
        predict(&[1, 2, 3, 4], &[3]),
        [
            "If n3 fails, 2 tables would be unavailable, and 1 table would have no spare replica.",
            "t102 loses quorum",
            "t101 loses spare",
            "Down already, and counted: n5.",
            "Affected tables on which you have no privilege: 1.",
        ]
    );
    assert!(predict(ALL, &[1, 2, 4])[0].starts_with("If n1, n2 and n4 fail, system ranges would"));
}

#[test]
fn localities_select_by_all_their_tiers_or_by_a_bare_value() {
    let node = |node_id, region: &str, zone: &str| {
        let tiers = [("region", region), ("zone", zone)];
        let locality = tiers.map(|(key, value)| Tier { key: key.into(), value: value.into() });
        NodeDescriptor { node_id, locality: locality.into(), ..NodeDescriptor::default() }
    };
    let members = [node(1, "eu", "a"), node(2, "eu", "b"), node(3, "us", "a")];
    let select = |nodes: &[u32], locality: &str| {
        let request = WhatIfRequest { nodes: nodes.to_vec(), localities: vec![locality.into()] };
        what_if::select(&request, &members)
    };
    assert_eq!(select(&[], "region=eu,zone=a"), Ok(nodes(&[1])));
    assert_eq!(select(&[2], "a"), Ok(nodes(&[1, 2, 3])));
    assert!(select(&[], "zone=eu").unwrap_err().ends_with("region=eu, region=us, zone=a, zone=b"));
    assert!(select(&[], "").is_err() && select(&[4], "eu").is_err());
}

#[test]
fn ranges_are_selected_by_problems_load_and_table() {
    let survey = survey(&[1, 2, 3, 4], &ranges());
    let select = |request| ids(details::select(&survey, &request));
    assert_eq!(select(RangeDetailsRequest { problems: true, ..<_>::default() }), [4, 1, 3]);
    assert_eq!(select(RangeDetailsRequest { hot: true, ..<_>::default() }), [3, 2]);
    assert_eq!(select(RangeDetailsRequest { table_id: 102, ..<_>::default() }), [3]);
    let last = details::describe(&survey, &survey.ranges[3], &[102, 103, 104].map(table), 1);
    assert_eq!((last.contents, last.more_contents), (vec!["d.public.t103".to_owned()], 1));
    assert_eq!(last.problems, ["unavailable", "under_replicated"]);
}

#[test]
fn tables_that_share_a_range_get_their_pieces_of_it() {
    let tables = [102, 103, 104].map(table).to_vec();
    let (mut reports, cuts) = (reports(ALL), distribution::cuts_of(&tables));
    reports.last_mut().unwrap().1.piece_bytes = vec![70, 30, 0];
    let survey = Survey::new(reports, &[], nodes(ALL), cuts);
    let described = distribution::describe(&survey, tables, ALL);
    assert_eq!(described.iter().map(|it| it.bytes).collect::<Vec<_>>(), [300, 70, 30]);
    assert_eq!(described[0].replicas, [0, 0, 1, 1, 1]);
    assert_eq!(described[0].leases, [0, 0, 1, 0, 0]);
}

#[test]
fn small_pieces_are_measured_and_large_ones_share_the_rest() {
    let (engine, mut batch, mut sizes) = (MemoryEngine::new(), WriteBatch::default(), Vec::new());
    for (table, rows) in [(101, 2_u32), (102, 0), (103, 1_000), (104, 3_000)] {
        let (prefix, _) = mvcc::engine_span(&layout::table_span(table));
        for row in 0..rows {
            batch.put(Family::State, [&prefix, &row.to_be_bytes()[..]].concat(), vec![0; 100]);
        }
        sizes.push(u64::from(rows) * (prefix.len() as u64 + 104));
    }
    engine.write(&batch, Durability::Buffered).unwrap();
    let (span, cuts) = (Span::new(start(101), start(105)), [102, 103, 104].map(start));
    for budget in [10_000, 1 << 30] {
        let divided = sizes::divide(&engine, &span, &cuts, sizes.iter().sum(), budget).unwrap();
        assert_eq!(divided, sizes, "with a budget of {budget}");
    }
}

#[test]
fn what_if_counts_a_leaderless_range_and_notes_a_lagging_one() {
    let mut survey = survey(ALL, &[]);
    survey.ranges[1].reports[0].1.under_replicated = true;
    survey.ranges[2].reports.iter_mut().for_each(|(_, report)| report.unavailable = true);
    let answer = what_if::predict(&survey, &nodes(&[2]), vec![table(101), table(102)], &[]);
    assert!(answer.summary.starts_with("If n2 fails, 1 table would be unavailable"), "{answer:?}");
    assert_eq!(answer.notes(), ["Ranges that may stall until a replica has caught up: 1."]);
}

#[test]
fn what_if_counts_the_quorums_that_need_a_relay() {
    let statuses = crate::connectivity::tests::nodes("aaaaa", &[(1, 2), (1, 4), (2, 5)]);
    let survey = Survey { connectivity: Connectivity::new(&statuses, true), ..survey(ALL, &[]) };
    let effect = |failed| {
        let answer = what_if::predict(&survey, &nodes(&[failed]), vec![table(101)], &[]);
        answer.rows()[0][3].clone()
    };
    assert_eq!([1, 3].map(effect), ["loses spare", "loses quorum"]);
}

#[test]
fn what_if_counts_a_stalled_disk_as_down() {
    let survey = Survey { stalled: nodes(&[2]), ..survey(ALL, &[]) };
    let answer = what_if::predict(&survey, &nodes(&[3]), vec![table(101)], &[]);
    assert_eq!((answer.rows()[0][3].as_str(), &answer.down_nodes[..]), ("loses quorum", &[2][..]));
}

#[test]
fn what_if_answers_for_each_database_with_a_survival_goal() {
    let notes = |failed: &[u32]| {
        let database = |survival_goal| InventoryObject {
            kind: ObjectKind::Database,
            survival_goal,
            spans: Vec::new(),
            other_spans: table(101).spans,
            ..table(101)
        };
        let objects = vec![database(Some("zone")), database(None)];
        what_if::predict(&survey(ALL, &ranges()), &nodes(failed), objects, &[]).notes()
    };
    assert_eq!(notes(&[1]), ["Database \"t101\", with zone survival, would stay available."]);
    let lost = notes(ALL).concat();
    assert!(lost.contains("would lose 2 of the 2 ranges that it needs"), "{lost}");
}
