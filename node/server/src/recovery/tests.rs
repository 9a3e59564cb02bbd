//! Golden scripts and property tests of the planner, and tests of its files.
//!
//! | command | effect |
//! |---|---|
//! | `store N [removed=N] [meta=RANGE-GENERATION]` | begins a survivor |
//! | `system REPLICAS [without=RANGE]` | gives it the first three ranges |
//! | `replica RANGE FROM TO REPLICAS [gen=] [applied=] [last=] [term=] [bad]` | gives it one |
//! | `pending RANGE FROM TO REPLICAS gen=` | adds a descriptor to the last replica's log tail |
//! | `destroyed RANGE` | gives it a tombstone |
//! | `plan` | prints the plan, and starts over |
//!
//! `FROM` and `TO` are table ids, `min` or `max`. `REPLICAS` has a digit for each node, which `l`,
//! `i` or `o` after it makes a learner, or an incoming or outgoing voter.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;

use crdb_keys::{Key, NodeId, Span, layout};
use crdb_proto::kv::ReplicaType;
use crdb_settings::Version;
use goldenscript::{Command, Context};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use test_each_file::test_each_path;

use super::info::{KnownNode, RangeInfo, ReplicaInfo, StoreState};
use super::plan::Origin;
use super::survivor::StoreChanges;
use super::{Journal, Plan, RecoveryError, Stage, SurvivorInfo, make_plan};

test_each_path! { in "node/server/src/recovery/testscripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Script::default(), path).expect("the script runs");
}

fn store(node_id: u32) -> SurvivorInfo {
    let names = [(104, "shop.public.users"), (105, "shop.public.orders"), (106, "a\nb.public.c")];
    SurvivorInfo {
        cluster_id: "c".to_owned(),
        cluster_version: Version::BACKUPS.to_string(),
        store: StoreState { node_id, ..StoreState::default() },
        relations: names.map(|(id, name)| (id, name.to_owned())).into(),
        ..SurvivorInfo::default()
    }
}

fn range(id: u64, span: Span, members: &str, generation: u64) -> RangeInfo {
    let mut replicas: Vec<(u32, u64, i32)> = Vec::new();
    for letter in members.chars() {
        let kind = match (letter, letter.to_digit(10)) {
            (_, Some(node)) => {
                replicas.push((node, node.into(), ReplicaType::Voter.into()));
                continue;
            }
            ('i', _) => ReplicaType::VoterIncoming,
            ('o', _) => ReplicaType::VoterOutgoing,
            _ => ReplicaType::Learner,
        };
        replicas.last_mut().unwrap().2 = kind.into();
    }
    let Span { start, end } = span;
    RangeInfo { id, start, end, replicas, generation, next_replica_id: 10, sticky_until: None }
}

fn replica(range: RangeInfo, applied_index: u64) -> ReplicaInfo {
    let closed_nanos = 1_700_000_000_000_000_000;
    let (last_index, last_term) = (applied_index, 6);
    ReplicaInfo { range, applied_index, last_index, last_term, closed_nanos, ..Default::default() }
}

fn first_ranges(members: &str) -> [ReplicaInfo; 4] {
    layout::bootstrap_ranges().map(|(id, span)| replica(range(id.get(), span, members, 1), 10))
}

fn one_survivor() -> SurvivorInfo {
    SurvivorInfo { replicas: first_ranges("123").into(), ..store(1) }
}

/// Returns the plan for a new cluster of three nodes, of which n1 is left.
pub(crate) fn plan_of_one_survivor() -> Plan {
    make_plan(&[one_survivor()], 5).unwrap()
}

#[derive(Default)]
struct Script(Vec<SurvivorInfo>);

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let words: Vec<&str> = std::iter::from_fn(|| args.next_pos()).collect();
        let named = |key: &str| command.consume_args().take_key(key);
        let number = |key, default| named(key).map_or(default, |value| value.parse().unwrap());
        let key = |word: &str| match word {
            "min" => layout::tables_span().start,
            "max" => layout::KEY_MAX,
            table => Key::from(layout::table_prefix(table.parse().unwrap())),
        };
        let described = || {
            let span = Span::new(key(words[1]), key(words[2]));
            range(words[0].parse().unwrap(), span, words[3], number("gen", 1))
        };
        match (command.name.as_str(), self.0.last_mut()) {
            ("store", _) => {
                let mut info = store(words[0].parse()?);
                if let Some(node) = named("removed") {
                    let removed = KnownNode { removed: true, ..KnownNode::default() };
                    info.nodes.insert(node.parse()?, removed);
                }
                if let Some((id, generation)) = named("meta").and_then(|it| it.split_once('-')) {
                    info.meta_generations.insert(id.parse()?, generation.parse()?);
                }
                self.0.push(info);
            }
            ("system", Some(info)) => {
                let ranges = first_ranges(words[0]).into_iter().take(3);
                info.replicas.extend(ranges.filter(|it| it.range.id != number("without", 0)));
            }
            ("replica", Some(info)) => {
                let applied = number("applied", 10);
                let (last_index, last_term) = (number("last", applied), number("term", 6));
                let replica = replica(described(), applied);
                let quarantined = words.contains(&"bad");
                info.replicas.push(ReplicaInfo { last_index, last_term, quarantined, ..replica });
            }
            ("pending", Some(info)) => info.replicas.last_mut().unwrap().pending.push(described()),
            ("destroyed", Some(info)) => drop(info.min_replica_ids.insert(words[0].parse()?, 10)),
            ("plan", _) => {
                let plan = make_plan(&std::mem::take(&mut self.0), 0);
                return Ok(plan.map_or_else(|error| format!("refused: {error}"), |it| summary(&it)));
            }
            (other, _) => return Err(format!("unexpected command {other}").into()),
        }
        Ok(String::new())
    }
}

/// Returns the report without the lines that are the same for all plans.
fn summary(plan: &Plan) -> String {
    let report = plan.report();
    let lines: Vec<&str> = report.lines().filter(|line| !line.is_empty()).collect();
    lines[1..lines.len() - 3].join("\n")
}

/// The stores of a cluster whose table ranges split and move at random, while replicas fall behind.
/// All logs share one sequence of indexes, so the newest state of a key has the highest index.
fn random_survivors(random: &mut StdRng) -> Vec<SurvivorInfo> {
    let mut stores: Vec<SurvivorInfo> = (1..=5).map(store).collect();
    let mut ranges = vec![range(4, layout::tables_span(), "123", 1)];
    for index in 10..random.random_range(11..60) {
        let (at, id) = (random.random_range(0..ranges.len()), 4 + ranges.len() as u64);
        let mut changed = ranges[at].clone();
        changed.generation += 1;
        let split = Key::from(layout::table_prefix(random.random_range(100..120)));
        let mut right = None;
        if random.random() && changed.start < split && split < changed.end {
            right = Some(RangeInfo { id, start: split.clone(), ..changed.clone() });
            changed.end = split;
        } else {
            let mut nodes = [1, 2, 3, 4, 5];
            nodes.shuffle(random);
            changed.replicas = nodes[..3].iter().map(|node| (*node, index, 0)).collect();
            changed.next_replica_id = index + 1;
        }
        ranges[at] = changed.clone();
        ranges.extend(right.clone());
        for range in [changed].into_iter().chain(right) {
            for (node, ..) in range.replicas.iter().filter(|_| random.random_bool(0.7)) {
                let held = &mut stores[*node as usize - 1].replicas;
                let blocks = |it: &ReplicaInfo| it.range.span().overlaps(&range.span());
                if !held.iter().any(|it| it.range.id != range.id && blocks(it)) {
                    held.retain(|it| it.range.id != range.id);
                    held.push(replica(range.clone(), index));
                }
            }
        }
    }
    stores.shuffle(random);
    stores.truncate(random.random_range(1..=4));
    stores[0].replicas.extend(first_ranges("123").into_iter().take(3));
    stores
}

#[test]
fn a_plan_partitions_the_keys_and_takes_each_from_its_newest_survivor() {
    let mut random = StdRng::seed_from_u64(crdb_testkit::seed());
    for _ in 0..300 {
        let mut stores = random_survivors(&mut random);
        let plan = match make_plan(&stores, 0) {
            Err(RecoveryError::NoQuorumLost) => continue,
            plan => plan.unwrap(),
        };
        let ends = plan.ranges.iter().map(|it| it.range.end.clone());
        let starts = plan.ranges.iter().map(|it| it.range.start.clone());
        assert!([layout::KEY_MIN].into_iter().chain(ends).eq(starts.chain([layout::KEY_MAX])));
        let ids: BTreeSet<u64> = plan.ranges.iter().map(|it| it.range.id).collect();
        assert!(ids.len() == plan.ranges.len() && ids.last() <= Some(&plan.reserved.range));
        for table in 99..=120 {
            check_key(&plan, &stores, &layout::table_prefix(table));
        }
        stores.shuffle(&mut random);
        assert_eq!(make_plan(&stores, 0).unwrap(), plan);
        assert_eq!(Plan::decode(&plan.encode()).unwrap(), plan);
    }
}

fn check_key(plan: &Plan, stores: &[SurvivorInfo], key: &[u8]) {
    let planned = plan.ranges.iter().find(|it| it.range.span().contains_key(key)).unwrap();
    let all = stores.iter().flat_map(|it| it.replicas.iter().map(|of| (it.store.node_id, of)));
    let holders: Vec<_> = all.filter(|(_, it)| it.range.span().contains_key(key)).collect();
    let newest = holders.iter().map(|(_, it)| it.applied_index).max();
    let source = match planned.origin {
        Origin::Empty => return assert_eq!(newest, None),
        Origin::Kept => {
            let survives = |it: &&(u32, u64, i32)| plan.survivors().any(|node| node.get() == it.0);
            assert!(planned.range.replicas.iter().filter(survives).count() >= 2);
            let changes = plan.survivors().map(|node| StoreChanges::of(plan, node));
            assert!(changes.into_iter().all(|it| !it.replaced.contains_key(&planned.range.id)));
            holders.iter().find(|(_, it)| it.range == planned.range)
        }
        Origin::Replica { range_id, .. } => {
            assert!(holders.iter().all(|(_, it)| it.range.generation < planned.range.generation));
            holders
                .iter()
                .find(|(node, it)| (Some(*node), it.range.id) == (planned.node(), range_id))
        }
    };
    assert_eq!(source.map(|(_, it)| it.applied_index), newest, "{planned:?}");
}

#[test]
fn stores_that_do_not_belong_together_are_refused() {
    let refusal = |other: SurvivorInfo| make_plan(&[one_survivor(), other], 0).unwrap_err();
    let foreign = SurvivorInfo { cluster_id: "d".to_owned(), ..store(2) };
    assert!(refusal(foreign).to_string().ends_with("they belong to clusters c and d"));
    assert!(refusal(store(1)).to_string().ends_with("n1 is given twice"));
    let backwards = replica(range(9, Span::new(layout::KEY_MAX, layout::KEY_MIN), "2", 1), 10);
    let broken = SurvivorInfo { replicas: vec![backwards], ..store(2) };
    assert!(refusal(broken).to_string().ends_with("r9 on n2 has an impossible span"));
    let huge = SurvivorInfo { min_replica_ids: [(u64::MAX, 1)].into(), ..store(4) };
    assert!(refusal(huge).to_string().ends_with("an id is impossibly high"));
    let old = SurvivorInfo { cluster_version: Version::MIGRATIONS.to_string(), ..one_survivor() };
    assert!(matches!(make_plan(&[old], 0), Err(RecoveryError::TooOld(_))));
}

#[test]
fn a_file_may_be_reformatted_but_not_edited() {
    let text = plan_of_one_survivor().encode();
    let indented = format!("{:#}", serde_json::from_str::<serde_json::Value>(&text).unwrap());
    assert_eq!(Plan::decode(&indented.replace('\n', "\r\n")).unwrap(), plan_of_one_survivor());
    let refusal = |text: &str| Plan::decode(text).unwrap_err().to_string();
    assert!(refusal(&text.replace("users", "Users")).starts_with("its checksum does not match"));
    assert!(refusal(&text.replace("_version\":1", "_version\":2")).contains("format version 2"));
    assert!(refusal(text.split_at(200).0).starts_with("it is not valid JSON"));
    assert!(
        refusal(&SurvivorInfo::encode_all(&[])).starts_with("its kind is \"crdb-recovery-info")
    );
}

/// The journal stays in a store, so every later release must read this one.
#[test]
fn the_first_format_of_the_journal_is_read() {
    let store = tempfile::tempdir().unwrap();
    std::fs::write(store.path().join("RECOVERY"), include_str!("journal-1.json")).unwrap();
    let mut journal = Journal::load(store.path()).unwrap();
    journal.check_not_interrupted(store.path()).unwrap_err();
    let plan = journal.unfinished().next().unwrap().clone();
    journal.record(store.path(), &plan, Stage::Finished).unwrap();
    let journal = Journal::load(store.path()).unwrap();
    assert_eq!(journal.unfinished().count(), 0);
    let is_fenced = |node| journal.fence().removed(NodeId(node)).is_some();
    assert_eq!([1, 2, 4, 100, 101].map(is_fenced), [false, true, true, true, false]);
}
