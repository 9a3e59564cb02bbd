//! Runs the golden scripts of the allocator.

use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;

use crdb_keys::NodeId;
use test_each_file::test_each_path;

use super::*;
use crate::{Conformance, Conjunction, Constraint, Relocation, StoreStatus, Weight};

test_each_path! { in "node/allocator/testscripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut World::default(), path).expect("script failed");
}

/// One range and the stores around it.
#[derive(Default)]
struct World {
    stores: Vec<StoreInfo>,
    range: RangeDescriptor,
    state: RangeState,
    config: SpanConfig,
}

impl World {
    fn store(&mut self, id: &str) -> Result<&mut StoreInfo, Box<dyn Error>> {
        let id = parse_store(id)?;
        Ok(self.stores.iter_mut().find(|store| store.store_id == id).ok_or("no such store")?)
    }

    fn set_type(&mut self, store: StoreId, kind: ReplicaType) {
        for replica in &mut self.range.replicas {
            if replica.store_id == store.get() {
                replica.set_type(kind);
            }
        }
    }

    fn set_range(
        &mut self,
        args: &mut goldenscript::ArgumentConsumer<'_>,
    ) -> Result<(), Box<dyn Error>> {
        let leaseholder = parse_store(args.take_key("lease").unwrap_or("s1"))?;
        let local_load = args.take_key("local").map_or(Ok(0), str::parse)?;
        let weight = parse_weight(args)?;
        self.state = RangeState { leaseholder, weight, local_load, ..RangeState::default() };
        let mut others = Vec::new();
        for (key, kind) in [
            ("learner", ReplicaType::Learner),
            ("incoming", ReplicaType::VoterIncoming),
            ("outgoing", ReplicaType::VoterOutgoing),
        ] {
            others.extend(args.take_key(key).map(|store| (store, kind)));
        }
        let mut replicas = Vec::new();
        while let Some(store) = args.next_pos() {
            replicas.push((store, ReplicaType::Voter));
        }
        self.range = RangeDescriptor::default();
        for (store, kind) in replicas.into_iter().chain(others) {
            let store = parse_store(store)?;
            self.range.next_replica_id += 1;
            self.range.replicas.push(ReplicaDescriptor {
                node_id: store.get(),
                store_id: store.get(),
                replica_id: self.range.next_replica_id,
                r#type: kind.into(),
            });
        }
        Ok(())
    }

    fn relocate(
        &mut self,
        args: &mut goldenscript::ArgumentConsumer<'_>,
    ) -> Result<String, Box<dyn Error>> {
        let from = parse_store(args.next_pos().ok_or("from where?")?)?;
        let to = parse_store(args.next_pos().ok_or("to where?")?)?;
        let relocation = Relocation { from, to };
        self.state.relocation = Some(relocation);
        let refusal = relocation.check(&self.range, &self.stores, &self.config).err();
        Ok(refusal.map(|why| format!("refused: {why}\n")).unwrap_or_default())
    }

    fn apply(&mut self, action: &Action) {
        match action {
            Action::None | Action::Wait(_) => {}
            Action::MakeNonVoter(store) => self.set_type(*store, ReplicaType::NonVoter),
            Action::AddLearner(store)
                if self.range.replicas.iter().any(|it| it.store_id == store.get()) =>
            {
                self.set_type(*store, ReplicaType::Learner);
            }
            Action::AddLearner(store) => {
                self.range.next_replica_id += 1;
                self.range.replicas.push(ReplicaDescriptor {
                    node_id: store.get(),
                    store_id: store.get(),
                    replica_id: self.range.next_replica_id,
                    r#type: ReplicaType::Learner.into(),
                });
                self.state.caught_up.insert(*store);
            }
            Action::Promote { promote, demote } => {
                promote.iter().for_each(|s| self.set_type(*s, ReplicaType::VoterIncoming));
                demote.iter().for_each(|s| self.set_type(*s, ReplicaType::VoterOutgoing));
            }
            Action::LeaveJoint => {
                for replica in &mut self.range.replicas {
                    match replica.r#type() {
                        ReplicaType::VoterIncoming => replica.set_type(ReplicaType::Voter),
                        ReplicaType::VoterOutgoing => replica.set_type(ReplicaType::Learner),
                        ReplicaType::Voter | ReplicaType::Learner | ReplicaType::NonVoter => {}
                    }
                }
            }
            Action::RemoveLearner(store) | Action::RemoveNonVoter(store) => {
                self.range.replicas.retain(|replica| replica.store_id != store.get());
            }
            Action::TransferLease(store) => self.state.leaseholder = *store,
        }
    }

    fn conformance(&self) -> String {
        let found =
            Conformance::of(&self.range, self.state.leaseholder, &self.stores, &self.config);
        let voters = self.range.replicas.iter().filter(|it| it.votes()).count();
        let flags = [
            (found.is_under_replicated(voters), "under-replicated"),
            (found.over_replicated, "over-replicated"),
            (found.pending, "pending"),
        ];
        let mut all: Vec<_> = flags.iter().filter(|it| it.0).map(|it| it.1.to_owned()).collect();
        let sets = found.constraints.iter().chain(&found.voter_constraints);
        all.extend(sets.chain(&found.lease_preference).map(|set| format!("violates {set}")));
        all.extend(crate::unsatisfiable_reason(&self.stores, &self.config));
        format!("[{}]\n", all.join("; "))
    }

    fn describe(&self) -> String {
        let mut out = String::new();
        for replica in &self.range.replicas {
            let kind = match replica.r#type() {
                ReplicaType::Voter => "voter",
                ReplicaType::Learner => "learner",
                ReplicaType::NonVoter => "non-voter",
                ReplicaType::VoterIncoming => "incoming",
                ReplicaType::VoterOutgoing => "outgoing",
            };
            let lease =
                if replica.store_id == self.state.leaseholder.get() { " lease" } else { "" };
            write!(out, "s{}:{kind}{lease} ", replica.store_id).expect("strings take all");
        }
        out.trim_end().to_owned()
    }
}

fn parse_config(
    args: &mut goldenscript::ArgumentConsumer<'_>,
) -> Result<SpanConfig, Box<dyn Error>> {
    let mut config = SpanConfig::default();
    if let Some(replicas) = args.take_key("replicas") {
        config.replicas = replicas.parse()?;
    }
    config.non_voters = args.take_key("non_voters").map_or(Ok(0), str::parse)?;
    config.is_system = args.take_key("system").map_or(Ok(false), str::parse)?;
    config.live_voters_min =
        args.take_key("live_voters_min").map_or(Ok(config.replicas), str::parse)?;
    while let Some(set) = args.next_pos() {
        let (sets, set) = match set.split_once(' ') {
            Some(("voters", set)) => (&mut config.voter_constraints, set),
            Some(("lease", set)) => (&mut config.lease_preferences, set),
            _ => (&mut config.constraints, set),
        };
        let (count, conditions) = set.split_once('/').ok_or("all/+region:eu or 1/+region:eu")?;
        let constraint = |text: &str| {
            let (key, value) = text.get(1..)?.split_once(':')?;
            let prohibited = text.starts_with('-');
            Some(Constraint { prohibited, key: key.to_owned(), value: value.to_owned() })
        };
        let constraints: Option<Vec<_>> = conditions.split(',').map(constraint).collect();
        let replicas = if count == "all" { None } else { Some(count.parse()?) };
        let constraints = constraints.ok_or("conditions are written +region:eu")?;
        sets.push(Conjunction { replicas, constraints });
    }
    Ok(config)
}

fn parse_store_info(
    args: &mut goldenscript::ArgumentConsumer<'_>,
) -> Result<StoreInfo, Box<dyn Error>> {
    let id = parse_store(args.next_pos().ok_or("which store?")?)?;
    let tiers = args.take_key("locality").unwrap_or_default().split(',');
    let tiers = tiers.filter_map(|tier| tier.split_once(':'));
    Ok(StoreInfo {
        locality: tiers.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        replicas: args.take_key("replicas").map_or(Ok(0), str::parse)?,
        leases: args.take_key("leases").map_or(Ok(0), str::parse)?,
        used_bytes: args.take_key("used").map_or(Ok(0), str::parse)?,
        capacity_bytes: 1000,
        reserved_bytes: args.take_key("reserved").map_or(Ok(0), str::parse)?,
        weight: parse_weight(args)?,
        ..StoreInfo::empty(NodeId(id.get()))
    })
}

fn parse_weight(args: &mut goldenscript::ArgumentConsumer<'_>) -> Result<Weight, Box<dyn Error>> {
    let mut number = |key| args.take_key(key).map_or(Ok(0), str::parse::<u64>);
    Ok(Weight { load: number("load")?, bytes: number("mib")? << 20 })
}

fn parse_store(text: &str) -> Result<StoreId, Box<dyn Error>> {
    Ok(StoreId(text.strip_prefix('s').ok_or("stores are written s1")?.parse()?))
}

impl goldenscript::Runner for World {
    type Command = goldenscript::Command;

    fn run(
        &mut self,
        command: &goldenscript::Command,
        _context: &goldenscript::Context,
    ) -> Result<String, Box<dyn Error>> {
        let mut out = String::new();
        let mut args = command.consume_args();
        match command.name.as_str() {
            // store s1 locality=region:eu,zone:a replicas=3
            "store" => self.stores.push(parse_store_info(&mut args)?),
            // range s1 s2 s3 learner=s4 incoming=s5 outgoing=s6 lease=s1
            "range" => self.set_range(&mut args)?,
            "status" => {
                let id = args.next_pos().ok_or("which store?")?;
                let status = args.next_pos().ok_or("which status?")?;
                let store = self.store(id)?;
                match status {
                    "live" => store.status = StoreStatus::Live,
                    "suspect" => store.status = StoreStatus::Suspect,
                    "dead" => store.status = StoreStatus::Dead,
                    "slow" => store.slow = true,
                    "draining" => store.draining = true,
                    "decommissioning" => store.decommissioning = true,
                    _ => return Err("unknown status".into()),
                }
            }
            // caught-up s1 s2
            "caught-up" => {
                while let Some(store) = args.next_pos() {
                    self.state.caught_up.insert(parse_store(store)?);
                }
            }
            // late s1
            "late" => {
                self.state.late.insert(parse_store(args.next_pos().ok_or("no store")?)?);
            }
            // config replicas=5 all/+region:eu,-zone:a 1/+zone:b "voters 2/+zone:c" "lease
            // all/+zone:c"
            "config" => self.config = parse_config(&mut args)?,
            // balance: allows optional moves
            "balance" => self.state.may_balance = true,
            // relocate s1 s4: requests a move of the replica on s1 to s4
            "relocate" => {
                out.push_str(&self.relocate(&mut args)?);
            }
            "conformance" => out = self.conformance(),
            "critical" => {
                let found = crate::critical_localities([&self.range], &self.stores);
                let names: Vec<_> = found.into_iter().map(|it| it.locality).collect();
                writeln!(out, "critical: [{}]", names.join("; "))?;
            }
            "priority" => {
                let priority = crate::priority(&self.range, &self.stores, &self.config);
                writeln!(out, "{priority:?}")?;
            }
            "action" => {
                let action = next_action(&self.range, &self.state, &self.stores, &self.config);
                writeln!(out, "{action}")?;
            }
            "plan" => {
                for _ in 0..20 {
                    let action = next_action(&self.range, &self.state, &self.stores, &self.config);
                    writeln!(out, "{action}")?;
                    if matches!(action, Action::None | Action::Wait(_)) {
                        break;
                    }
                    self.apply(&action);
                }
                writeln!(out, "{}", self.describe())?;
            }
            other => return Err(format!("unknown command {other}").into()),
        }
        args.reject_next()?;
        Ok(out)
    }
}

/// Configurations that three zones of three stores can satisfy.
fn satisfiable_configs() -> Vec<SpanConfig> {
    let zone = |name: &str, replicas| {
        let only = Constraint { prohibited: false, key: "zone".into(), value: name.into() };
        Conjunction { replicas, constraints: vec![only] }
    };
    let mut all = Vec::new();
    for counts in [[1, 1, 1], [2, 2, 1], [1, 1, 3], [0, 3, 0], [2, 0, 2], [0, 0, 1], [3, 1, 0]] {
        let used = ["0", "1", "2"].into_iter().zip(counts).filter(|(_, count)| *count > 0);
        let constraints: Vec<_> = used.clone().map(|(name, n)| zone(name, Some(n))).collect();
        let replicas = counts.iter().sum();
        for ((name, count), voters) in used.flat_map(|it| [(it, 1), (it, 3), (it, replicas)]) {
            let base = SpanConfig {
                replicas,
                non_voters: replicas.saturating_sub(voters),
                ..SpanConfig::default()
            };
            let pinned = SpanConfig { constraints: constraints.clone(), ..base.clone() };
            let voter_constraints = vec![zone(name, Some(count.min(voters)))];
            all.push(SpanConfig { voter_constraints, ..pinned });
            all.push(SpanConfig { lease_preferences: vec![zone(name, None)], ..base });
        }
    }
    all
}

#[test]
fn every_configuration_is_reached_from_others_without_a_replica_outside() {
    let store = |id: u32| StoreInfo {
        locality: vec![("zone".into(), (id % 3).to_string())],
        replicas: u64::from(id * 7 % 10),
        leases: u64::from(id * 3 % 10),
        ..StoreInfo::empty(NodeId(id))
    };
    let mut world = World { stores: (1..=9).map(store).collect(), ..World::default() };
    world.apply(&Action::AddLearner(StoreId(1)));
    world.set_type(StoreId(1), ReplicaType::Voter);
    world.state.leaseholder = StoreId(1);
    let configs = satisfiable_configs();
    let pairs = configs.iter().flat_map(|from| configs.iter().map(move |to| [from, to]));
    for (turn, config) in pairs.step_by(13).flatten().enumerate() {
        world.config = config.clone();
        world.state.may_balance = turn % 3 == 0;
        for steps in 0.. {
            let action = next_action(&world.range, &world.state, &world.stores, config);
            assert!(steps < 60, "{action} without end at {} for {config:?}", world.describe());
            match &action {
                // Only a move for diversity is left, which needs permission to rebalance.
                Action::None
                    if !world.state.may_balance && world.conformance() == "[pending]\n" =>
                {
                    world.state.may_balance = true;
                }
                Action::None => break,
                Action::AddLearner(id) => assert!(config.allows(&store(id.get()))),
                Action::Promote { demote, .. } => {
                    assert!(!demote.contains(&world.state.leaseholder))
                }
                _ => {}
            }
            world.apply(&action);
        }
        assert_eq!(world.conformance(), "[]\n", "{} for {config:?}", world.describe());
        assert_eq!(world.range.replicas.len(), config.replicas as usize);
    }
}

/// Returns the depth of the broadest tier at which `voters` survive the loss of any one failure
/// domain.
fn survived_depth(voters: &[&StoreInfo]) -> Option<usize> {
    (1..=2).find(|depth| {
        voters.iter().all(|lost| {
            let with_it =
                voters.iter().filter(|it| it.locality[..*depth] == lost.locality[..*depth]);
            2 * with_it.count() < voters.len()
        })
    })
}

#[test]
fn system_ranges_reach_the_best_voters_in_every_small_topology() {
    let zones = [("a", "1"), ("a", "2"), ("a", "3"), ("b", "1"), ("b", "2"), ("c", "1")];
    let config =
        SpanConfig { replicas: 5, live_voters_min: 3, is_system: true, ..SpanConfig::default() };
    // Each digit of `topology` in base 4 is the number of nodes in one zone.
    for topology in 0..4usize.pow(6) {
        let nodes = (0..).zip(zones).flat_map(|(at, it)| vec![it; topology >> (2 * at) & 3]);
        let store = |(id, (region, zone)): (u32, (&str, &str))| StoreInfo {
            locality: vec![("region".into(), region.into()), ("zone".into(), zone.into())],
            ..StoreInfo::empty(NodeId(id))
        };
        let stores: Vec<_> = (1..).zip(nodes).map(store).collect();
        if !(3..=7).contains(&stores.len()) {
            continue;
        }
        let rank = |voters: &[&StoreInfo]| (survived_depth(voters).map(Reverse), voters.len());
        let subsets = (0..1u32 << stores.len()).filter(|set| matches!(set.count_ones(), 3 | 5));
        let best = subsets.map(|set| {
            rank(&Vec::from_iter(stores.iter().filter(|it| set >> (it.node_id.get() - 1) & 1 == 1)))
        });
        let best = best.max();
        for placed in [1, 3, 5] {
            let mut world = World { stores: stores.clone(), ..World::default() };
            world.state.leaseholder = StoreId(1);
            for store in stores.iter().take(placed) {
                world.apply(&Action::AddLearner(store.store_id));
                world.set_type(store.store_id, ReplicaType::Voter);
            }
            for steps in 0.. {
                assert!(steps < 60, "topology {topology} does not settle: {}", world.describe());
                match next_action(&world.range, &world.state, &stores, &config) {
                    Action::None => break,
                    action => world.apply(&action),
                }
            }
            let voters = crate::store::holders(&world.range, &stores, |_| true);
            assert_eq!(Some(rank(&voters)), best, "topology {topology}: {}", world.describe());
        }
    }
}
