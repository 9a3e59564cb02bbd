//! Validation of zone configurations.

use crdb_allocator::{Conjunction, Constraint};

use crate::{ZoneConfig, ZoneError};

/// The cluster state that validation needs in addition to the configuration.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The smallest allowed `range_max_bytes`.
    pub range_max_bytes_min: i64,
    /// The localities of all nodes. A constraint that matches none is most likely misspelt.
    pub localities: Vec<Vec<(String, String)>>,
}

fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), ZoneError> {
    if holds { Ok(()) } else { Err(ZoneError::Invalid(message())) }
}

impl ZoneConfig {
    /// Whether any constraint has a replica count.
    fn has_per_replica_constraints(&self) -> bool {
        self.constraints.iter().flatten().any(|set| set.replicas.is_some())
    }

    /// Fills in the fields that must accompany those already set, from the effective configuration
    /// `applies`.
    pub(crate) fn fill_dependent_fields(&mut self, applies: &Self) {
        if self.range_min_bytes.is_some() != self.range_max_bytes.is_some() {
            self.range_min_bytes = self.range_min_bytes.or(applies.range_min_bytes);
            self.range_max_bytes = self.range_max_bytes.or(applies.range_max_bytes);
        }
        if self.has_per_replica_constraints() {
            self.num_replicas = self.num_replicas.or(applies.num_replicas);
        }
        if self.lease_preferences.is_some() && self.constraints.is_none() {
            self.constraints.clone_from(&applies.constraints);
        }
    }

    /// Checks the fields that an object sets itself: some can only be set together.
    pub(crate) fn check_own(&self) -> Result<(), ZoneError> {
        ensure(!self.has_per_replica_constraints() || self.num_replicas.is_some(), || {
            "when per-replica constraints are set, num_replicas must be set as well".to_owned()
        })?;
        let of_voters = self.voter_constraints.iter().flatten().next();
        ensure(of_voters.is_none() || self.num_voters.is_some(), || {
            "when voter_constraints are set, num_voters must be set as well".to_owned()
        })?;
        ensure(self.range_min_bytes.is_some() == self.range_max_bytes.is_some(), || {
            "range_min_bytes and range_max_bytes must be set together".to_owned()
        })?;
        ensure(self.lease_preferences.is_none() || self.constraints.is_some(), || {
            "lease preferences can not be set unless the constraints are explicitly set as well"
                .to_owned()
        })
    }

    /// Validates an effective configuration.
    pub(crate) fn check(&self, rules: &Rules) -> Result<(), ZoneError> {
        self.check_replicas()?;
        self.check_sizes(rules)?;
        let replicas = u64::try_from(self.num_replicas.unwrap_or(0)).unwrap_or(0);
        for sets in [&self.constraints, &self.voter_constraints].into_iter().flatten() {
            check_sets(sets, replicas)?;
        }
        self.lease_preferences.iter().flatten().try_for_each(check_compatible)?;
        let mut of_voters =
            self.voter_constraints.iter().flatten().flat_map(|set| &set.constraints);
        ensure(!of_voters.any(|constraint| constraint.prohibited), || {
            "voter_constraints cannot contain prohibitive constraints".to_owned()
        })?;
        self.check_voter_constraints()
    }

    /// Checks that the voter constraints fit the number of voters and the constraints on all
    /// replicas.
    fn check_voter_constraints(&self) -> Result<(), ZoneError> {
        let sets = self.voter_constraints.iter().flatten();
        let asked: i64 = sets.clone().filter_map(|set| set.replicas).map(i64::from).sum();
        let voters = self.num_voters.unwrap_or(i32::MAX);
        ensure(asked <= voters.into(), || {
            format!(
                "the number of replicas specified in voter_constraints ({asked}) cannot be greater \
                 than the number of voters configured for the zone ({voters})"
            )
        })?;
        let of_all = self.constraints.iter().flatten().filter(|set| set.replicas.is_none());
        sets.into_iter().try_for_each(|set| {
            let both = of_all.clone().chain([set]).flat_map(|set| set.constraints.clone());
            check_compatible(&Conjunction { replicas: None, constraints: both.collect() })
        })
    }

    fn check_replicas(&self) -> Result<(), ZoneError> {
        let (replicas, voters) = (self.num_replicas.unwrap_or(1), self.num_voters);
        ensure(replicas > 0, || "at least one replica is required".to_owned())?;
        ensure(replicas != 2 || voters.is_some(), || {
            "at least 3 replicas are required for multi-replica configurations".to_owned()
        })?;
        let Some(voters) = voters else { return Ok(()) };
        ensure(voters > 0, || "at least one voting replica is required".to_owned())?;
        ensure(voters != 2, || {
            "at least 3 voting replicas are required for multi-replica configurations".to_owned()
        })?;
        ensure(voters <= replicas, || "num_voters cannot be greater than num_replicas".to_owned())
    }

    fn check_sizes(&self, rules: &Rules) -> Result<(), ZoneError> {
        let (min, max) = (self.range_min_bytes.unwrap_or(0), self.range_max_bytes);
        let least = rules.range_max_bytes_min;
        let max = max.unwrap_or(i64::MAX);
        ensure(max >= least, || format!("RangeMaxBytes {max} less than minimum allowed {least}"))?;
        ensure(min >= 0, || format!("RangeMinBytes {min} less than minimum allowed 0"))?;
        ensure(min < max, || {
            format!("RangeMinBytes {min} is greater than or equal to RangeMaxBytes {max}")
        })?;
        let ttl = self.gc_ttl_seconds.unwrap_or(1);
        ensure(ttl >= 1, || format!("GC.TTLSeconds {ttl} less than minimum allowed 1"))
    }

    /// Whether it sets a field that decides where replicas and leases are.
    #[must_use]
    pub fn sets_placement(&self) -> bool {
        let lists = [&self.constraints, &self.voter_constraints, &self.lease_preferences];
        lists.into_iter().any(Option::is_some)
            || self.num_replicas.or(self.num_voters).is_some()
            || self.global_reads.is_some()
    }

    /// Whether an effective configuration needs more than older cluster versions support, which is
    /// an odd number of replicas, all voting, with plain constraints.
    #[must_use]
    pub fn needs_placement_version(&self) -> bool {
        let replicas = self.num_replicas.unwrap_or(1);
        let set = |sets: &Option<Vec<Conjunction>>| sets.iter().flatten().next().is_some();
        self.num_voters.is_some_and(|voters| voters != replicas)
            || replicas % 2 == 0
            || self.owner.is_some()
            || set(&self.voter_constraints)
            || set(&self.lease_preferences)
    }

    /// Whether a constraint has alternatives, which nodes before version 0.2 take for one value.
    #[must_use]
    pub fn has_alternatives(&self) -> bool {
        let lists = [&self.constraints, &self.voter_constraints, &self.lease_preferences];
        let mut all = lists.into_iter().flatten().flatten().flat_map(|set| &set.constraints);
        all.any(|it| it.values().count() > 1)
    }

    /// Checks that some node meets each required constraint that was not there `before`.
    pub(crate) fn check_matches(&self, before: &Self, rules: &Rules) -> Result<(), ZoneError> {
        let pairs = [
            (&self.constraints, &before.constraints),
            (&self.voter_constraints, &before.voter_constraints),
            (&self.lease_preferences, &before.lease_preferences),
        ];
        let changed = pairs.into_iter().filter(|(now, before)| now != before);
        let constraints =
            changed.flat_map(|(now, _)| now).flatten().flat_map(|set| &set.constraints);
        for constraint in constraints.filter(|constraint| !constraint.prohibited) {
            let tiers = rules.localities.iter().flatten().map(|(key, value)| (&**key, &**value));
            let met = constraint.allows_tiers(tiers);
            ensure(met, || {
                format!(
                    "constraint \"{constraint}\" matches no existing nodes within the cluster - did \
                     you enter it correctly?"
                )
            })?;
        }
        Ok(())
    }
}

fn check_sets(sets: &[Conjunction], replicas: u64) -> Result<(), ZoneError> {
    sets.iter().try_for_each(check_compatible)?;
    let mut of_some = sets.iter().filter(|set| set.replicas.is_some());
    ensure(of_some.all(|set| set.constraints.iter().all(|one| !one.prohibited)), || {
        "only required constraints (prefixed with a '+') can be applied to a subset of replicas"
            .to_owned()
    })?;
    let asked: u64 = sets.iter().filter_map(|set| set.replicas).map(u64::from).sum();
    ensure(asked <= replicas, || {
        format!(
            "the number of replicas specified in constraints ({asked}) cannot be greater than the \
             number of replicas configured for the zone ({replicas})"
        )
    })
}

/// Rejects contradictory constraints, such as two different regions, or a region both required and
/// prohibited.
fn check_compatible(set: &Conjunction) -> Result<(), ZoneError> {
    let clash = |a: &Constraint, b: &Constraint| {
        let names = |it: &Constraint, value: &str| it.values().any(|own| own == value);
        a.key == b.key
            && match (a.prohibited, b.prohibited) {
                (false, false) => !a.values().any(|it| names(b, it)),
                (false, true) => a.values().all(|it| names(b, it)),
                (true, false) => b.values().all(|it| names(a, it)),
                (true, true) => false,
            }
    };
    for (at, first) in set.constraints.iter().enumerate() {
        let second = set.constraints.iter().skip(at + 1).find(|other| clash(first, other));
        if let Some(second) = second {
            let message = format!("incompatible zone constraints: \"{first}\" and \"{second}\"");
            return Err(ZoneError::Invalid(message));
        }
    }
    Ok(())
}
