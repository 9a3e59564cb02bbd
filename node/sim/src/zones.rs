//! Zone configurations that change during the fault phase, in every eighth run.
//!
//! Each store is a zone of its own. A run keeps three voters, so that it survives a lost disk, and
//! draws non-voters, a voter constraint and a lease preference. Stores learn of a change at
//! different times, as they do through the catalog.
//! Some more runs also have global reads.

use std::sync::Arc;

use crdb_allocator::{Conformance, Conjunction, Constraint, SpanConfig, SpanConfigs};
use crdb_proto::kv::RangeDescriptor;
use crdb_raftstore::Input;

use crate::ids::store_id;
use crate::world::{Phase, World};

/// The locality tier of the store `index`.
pub(crate) fn tier(index: usize) -> (String, String) {
    ("zone".to_owned(), index.to_string())
}

impl World {
    /// Sends the current configuration to some stores, and occasionally draws a new one.
    pub(crate) fn reconfigure(&mut self) {
        let Some(mut config) = self.zone.clone() else { return };
        // The sweep has too many transactions for each to wait.
        config.global_reads &= self.phase != Phase::Sweeping;
        let configs = Arc::new(SpanConfigs::new(config, []));
        let faulty = self.phase == Phase::Faulty;
        for index in 0..self.nodes.len() {
            if !faulty || self.rng.chance(70) {
                self.queue_input(index, Input::SpanConfigs(Arc::clone(&configs)));
            }
        }
        if faulty && self.rng.chance(15) {
            let non_voters = self.rng.pick(&[0, 1, 1, 2]).unwrap_or_default();
            let config = SpanConfig {
                replicas: 3 + non_voters,
                non_voters,
                voter_constraints: self.random_zone_constraint(Some(1)),
                lease_preferences: self.random_zone_constraint(None),
                global_reads: self.plan.global_reads && self.rng.chance(85),
                ..SpanConfig::default()
            };
            self.trace(|| format!("the zone is now {config:?}"));
            self.zone = Some(config);
        }
    }

    /// Draws a constraint for one random zone, or no constraint.
    fn random_zone_constraint(&mut self, replicas: Option<u32>) -> Vec<Conjunction> {
        if self.rng.chance(30) {
            return Vec::new();
        }
        let (key, value) = tier(self.rng.index(self.nodes.len()));
        vec![Conjunction {
            replicas,
            constraints: vec![Constraint { prohibited: false, key, value }],
        }]
    }

    /// Whether a range with its lease on the store `leader` conforms to the zone configuration, as
    /// far as the remaining stores allow.
    pub(crate) fn is_placed(&self, range: &RangeDescriptor, leader: usize) -> bool {
        let Some(config) = &self.zone else { return range.replicas.len() == 3 };
        let left = self.nodes.iter().filter(|node| !node.lost).count();
        let found = Conformance::of(range, store_id(leader), &self.stores(), config);
        let obeys = !found.violates_constraints() && found.lease_preference.is_none();
        range.replicas.len() == left.min(config.replicas as usize)
            && (obeys || left < self.nodes.len())
    }
}
