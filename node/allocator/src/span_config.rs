//! Span configurations: zone configurations compiled to key spans.
//!
//! The layer that stores zone configurations compiles them to [`SpanConfigs`] and passes those to
//! every store. A range follows the configuration of its first key. A range that holds keys of two
//! different configurations is split at [`SpanConfigs::boundary`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{Key, Span};

use crate::StoreInfo;
use crate::survival::SharedDomains;

/// A condition on the stores that hold a replica, such as `+region=eu`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Constraint {
    /// Whether stores with this tier are excluded (`-`) rather than required (`+`).
    pub prohibited: bool,
    /// The key of a locality tier, such as `region`.
    pub key: String,
    /// The value of that tier, such as `eu`, or alternatives, such as `eu|us`.
    pub value: String,
}

impl Constraint {
    /// Whether `store` satisfies this constraint.
    #[must_use]
    pub fn allows(&self, store: &StoreInfo) -> bool {
        self.allows_tiers(store.locality.iter().map(|(key, value)| (&**key, &**value)))
    }

    /// Whether a node with these locality tiers satisfies this constraint.
    pub fn allows_tiers<'a>(&self, mut tiers: impl Iterator<Item = (&'a str, &'a str)>) -> bool {
        // The value of a tier may contain the separator.
        let names = |value| self.value == value || self.values().any(|it| it == value);
        tiers.any(|(key, value)| key == self.key && names(value)) != self.prohibited
    }

    /// Returns the alternatives of the value.
    pub fn values(&self) -> impl Iterator<Item = &str> + Clone {
        self.value.split('|')
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.prohibited { '-' } else { '+' };
        write!(f, "{sign}{}={}", self.key, self.value)
    }
}

/// Conditions that some replicas of a range must meet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conjunction {
    /// The number of replicas that must meet `constraints`; `None` means every replica.
    pub replicas: Option<u32>,
    /// The constraints that each of these replicas must meet.
    pub constraints: Vec<Constraint>,
}

impl Conjunction {
    /// Whether `store` meets all conditions.
    #[must_use]
    pub fn allows(&self, store: &StoreInfo) -> bool {
        self.constraints.iter().all(|constraint| constraint.allows(store))
    }

    /// Returns how many more replicas than those on `stores` must meet the constraints; 0 if they
    /// apply to all replicas.
    #[must_use]
    pub fn shortfall(&self, stores: &[&StoreInfo]) -> usize {
        let met = stores.iter().filter(|store| self.allows(store)).count();
        (self.replicas.unwrap_or(0) as usize).saturating_sub(met)
    }
}

impl fmt::Display for Conjunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<String> = self.constraints.iter().map(ToString::to_string).collect();
        f.write_str(&all.join(","))?;
        self.replicas.map_or(Ok(()), |count| write!(f, ":{count}"))
    }
}

/// Whether the constraints in `sets` allow one of `replicas` replicas on `store`.
fn constraints_allow(sets: &[Conjunction], replicas: usize, store: &StoreInfo) -> bool {
    let mut of_some = sets.iter().filter(|set| set.replicas.is_some());
    let asked: usize = sets.iter().filter_map(|set| set.replicas).map(|n| n as usize).sum();
    sets.iter().all(|set| set.replicas.is_some() || set.allows(store))
        && (asked < replicas || of_some.any(|set| set.allows(store)))
}

/// Returns how many replicas `sets` require beyond those on `stores`.
pub(crate) fn shortfall(sets: &[Conjunction], stores: &[&StoreInfo]) -> usize {
    sets.iter().map(|set| set.shortfall(stores)).sum()
}

/// The violations of a configuration by a set of voters, most important first; less is better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConstraintViolations {
    voter_constraints: usize,
    constraints: usize,
    lease_rank: usize,
    shared_domains: SharedDomains,
}

/// The replication, size and GC settings for a span of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpanConfig {
    /// The number of replicas, if there are enough nodes.
    pub replicas: u32,
    /// The number of those replicas that do not vote.
    pub non_voters: u32,
    /// The number of live voters below which a range is under-replicated. It is less than
    /// `replicas` for system ranges that get extra voters by default.
    pub live_voters_min: u32,
    /// Whether the whole cluster depends on the range, so that its voters must survive the loss of
    /// a locality if possible.
    pub is_system: bool,
    /// The constraints on all replicas.
    pub constraints: Vec<Conjunction>,
    /// Additional constraints on the voters.
    pub voter_constraints: Vec<Conjunction>,
    /// The preferred locations of the lease, best first.
    pub lease_preferences: Vec<Conjunction>,
    /// The size below which a range may be merged with a neighbour.
    pub range_min_bytes: u64,
    /// The size above which a range is split.
    pub range_max_bytes: u64,
    /// The time for which overwritten versions are kept.
    pub gc_ttl: Duration,
    /// Whether every replica serves current reads, at the cost of slow writes.
    pub global_reads: bool,
}

impl Default for SpanConfig {
    fn default() -> Self {
        Self {
            replicas: 3,
            non_voters: 0,
            live_voters_min: 3,
            is_system: false,
            constraints: Vec::new(),
            voter_constraints: Vec::new(),
            lease_preferences: Vec::new(),
            range_min_bytes: 128 << 20,
            range_max_bytes: 512 << 20,
            gc_ttl: Duration::from_secs(14_400),
            global_reads: false,
        }
    }
}

impl SpanConfig {
    /// Whether a replica of any type may be on `store`. This defines the places that data is bound
    /// to, for placement, the residency history and backups alike.
    #[must_use]
    pub fn allows(&self, store: &StoreInfo) -> bool {
        self.binding_constraints()
            .all(|sets| constraints_allow(sets, self.replicas as usize, store))
    }

    /// Whether `constraints` alone allow a replica on `store`. The store must meet those on all
    /// replicas and, if per-replica constraints account for every replica, one of those too.
    pub(crate) fn meets_constraints(&self, store: &StoreInfo) -> bool {
        constraints_allow(&self.constraints, self.replicas as usize, store)
    }

    /// Whether a voter may be on `store`.
    #[must_use]
    pub fn allows_voter(&self, store: &StoreInfo) -> bool {
        self.meets_constraints(store)
            && constraints_allow(&self.voter_constraints, self.voters(), store)
    }

    /// Returns the lists of constraints that account for every replica. The voter constraints can
    /// do so only if there are no non-voters.
    pub fn binding_constraints(&self) -> impl Iterator<Item = &[Conjunction]> {
        let of_voters = (self.non_voters == 0).then_some(self.voter_constraints.as_slice());
        [self.constraints.as_slice()].into_iter().chain(of_voters).filter(|sets| {
            let bound = sets.iter().map(|set| set.replicas.unwrap_or(self.replicas));
            bound.map(u64::from).sum::<u64>() >= u64::from(self.replicas)
        })
    }

    /// Whether the constraints can exclude a store entirely; see [`Self::allows`].
    #[must_use]
    pub fn excludes_stores(&self) -> bool {
        self.binding_constraints().next().is_some()
    }

    /// Voters that a range should have where there are enough nodes.
    #[must_use]
    pub fn voters(&self) -> usize {
        self.replicas.saturating_sub(self.non_voters) as usize
    }

    /// Returns the index of the first lease preference that `store` meets, or the number of
    /// preferences if it meets none.
    #[must_use]
    pub fn lease_rank(&self, store: &StoreInfo) -> usize {
        self.lease_preferences.iter().take_while(|set| !set.allows(store)).count()
    }

    /// Returns the violations of `voters`. Non-voters are placed afterwards, so each of them is
    /// assumed to make up for one replica that the constraints require.
    pub(crate) fn violations(&self, voters: &[&StoreInfo]) -> ConstraintViolations {
        let ranks = voters.iter().map(|voter| self.lease_rank(voter));
        ConstraintViolations {
            voter_constraints: shortfall(&self.voter_constraints, voters),
            constraints: shortfall(&self.constraints, voters)
                .saturating_sub(self.non_voters as usize),
            lease_rank: ranks.min().unwrap_or(self.lease_preferences.len()),
            shared_domains: if self.is_system {
                SharedDomains::of(voters)
            } else {
                SharedDomains::default()
            },
        }
    }
}

/// The configuration of every key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpanConfigs {
    /// The configuration of the keys before the first entry of `starts`.
    first: Arc<SpanConfig>,
    /// The other configurations, each under the first key it applies to.
    starts: BTreeMap<Key, Arc<SpanConfig>>,
    /// Whether any configuration has global reads.
    has_global_reads: bool,
    /// Whether any configuration but the first excludes stores.
    has_confinement: bool,
}

impl SpanConfigs {
    /// Builds a map with `default` everywhere except in `spans`, which must not overlap. Adjacent
    /// spans with equal configurations are merged.
    #[must_use]
    pub fn new(default: SpanConfig, spans: impl IntoIterator<Item = (Span, SpanConfig)>) -> Self {
        let first = Arc::new(default);
        let mut starts: BTreeMap<Key, Arc<SpanConfig>> = BTreeMap::new();
        for (span, config) in spans {
            starts.insert(span.start, Arc::new(config));
            starts.entry(span.end).or_insert_with(|| Arc::clone(&first));
        }
        let mut before = Arc::clone(&first);
        starts.retain(|_, config| {
            let differs = **config != *before;
            before = Arc::clone(config);
            differs
        });
        let has_global_reads = starts.values().chain([&first]).any(|it| it.global_reads);
        let has_confinement = starts.values().any(|it| Self::confines(&first, it));
        Self { first, starts, has_global_reads, has_confinement }
    }

    /// Whether `key` has global reads. Most clusters have none, and need no lookup.
    #[must_use]
    pub fn has_global_reads(&self, key: &[u8]) -> bool {
        self.has_global_reads && self.at(key).global_reads
    }

    /// Whether `config` excludes stores that `default` may allow.
    fn confines(default: &SpanConfig, config: &SpanConfig) -> bool {
        config.excludes_stores() && !config.binding_constraints().eq(default.binding_constraints())
    }

    /// Returns the keys of its table that share the configuration of `key`, if that confines it.
    #[must_use]
    pub fn confined_span(&self, key: &[u8]) -> Option<Span> {
        if !self.has_confinement || !Self::confines(&self.first, self.at(key)) {
            return None;
        }
        let table = crdb_keys::layout::table_span(crdb_keys::layout::table_of(key)?);
        let below = (std::ops::Bound::Unbounded, std::ops::Bound::Included(key));
        let start = self.starts.range::<[u8], _>(below).next_back()?.0.clone().max(table.start);
        let end = self.boundary(&Span::new(start.clone(), table.end.clone())).cloned();
        Some(Span::new(start, end.unwrap_or(table.end)))
    }

    /// Whether some key of `span` is confined.
    #[must_use]
    pub fn confines_any(&self, span: &Span) -> bool {
        self.has_confinement && self.within(span).any(|it| Self::confines(&self.first, it))
    }

    /// Whether `key` is not confined, or to the same stores as `place`.
    #[must_use]
    pub fn may_store_at(&self, place: &[u8], key: &[u8]) -> bool {
        !self.has_confinement
            || !Self::confines(&self.first, self.at(key))
            || self.at(key).binding_constraints().eq(self.at(place).binding_constraints())
    }

    /// The configuration of `key`.
    #[must_use]
    pub fn at(&self, key: &[u8]) -> &Arc<SpanConfig> {
        let below = self
            .starts
            .range::<[u8], _>((std::ops::Bound::Unbounded, std::ops::Bound::Included(key)));
        below.last().map_or(&self.first, |(_, config)| config)
    }

    /// The configurations of the keys of `span`, in their order.
    pub fn within(&self, span: &Span) -> impl Iterator<Item = &Arc<SpanConfig>> {
        let inside = self.starts.range::<[u8], _>((
            std::ops::Bound::Excluded(&span.start[..]),
            std::ops::Bound::Excluded(&span.end[..]),
        ));
        std::iter::once(self.at(&span.start)).chain(inside.map(|(_, config)| config))
    }

    /// Returns the first key inside `span` at which the configuration changes.
    #[must_use]
    pub fn boundary(&self, span: &Span) -> Option<&Key> {
        let inside = self.starts.range::<[u8], _>((
            std::ops::Bound::Excluded(&span.start[..]),
            std::ops::Bound::Excluded(&span.end[..]),
        ));
        inside.map(|(start, _)| start).next()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(replicas: u32) -> SpanConfig {
        SpanConfig { replicas, ..SpanConfig::default() }
    }

    fn span(start: &'static str, end: &'static str) -> Span {
        Span::new(start, end)
    }

    #[test]
    fn voter_constraints_bind_data_if_they_account_for_every_replica() {
        let elsewhere = StoreInfo::empty(crdb_keys::NodeId(1));
        for (replicas, non_voters, is_bound) in
            [(None, 0, true), (Some(3), 0, true), (Some(2), 0, false), (None, 1, false)]
        {
            let eu = Constraint { prohibited: false, key: "region".into(), value: "eu".into() };
            let voter_constraints = vec![Conjunction { replicas, constraints: vec![eu] }];
            let config = SpanConfig { non_voters, voter_constraints, ..config(3 + non_voters) };
            assert_eq!(config.excludes_stores(), is_bound, "{config:?}");
            assert_eq!(config.allows(&elsewhere), !is_bound, "{config:?}");
        }
    }

    #[test]
    fn each_key_has_the_configuration_of_its_span() {
        let spans = [
            (span("c", "e"), config(5)),
            (span("b", "c"), config(7)),
            (span("e", "f"), config(5)),
            (span("g", "h"), config(3)),
        ];
        let configs = SpanConfigs::new(config(3), spans);
        let replicas = ["", "a", "b", "bz", "c", "d", "e", "f", "g", "h"]
            .map(|key| configs.at(key.as_bytes()).replicas);
        assert_eq!(replicas, [3, 3, 7, 7, 5, 5, 5, 3, 3, 3]);
        let boundary = |start, end| configs.boundary(&span(start, end)).map(|key| key.as_ref());
        assert_eq!(boundary("a", "z"), Some(&b"b"[..]));
        assert_eq!(boundary("b", "c"), None);
        assert_eq!(boundary("c", "f"), None);
        assert_eq!(boundary("c", "g"), Some(&b"f"[..]));
        assert_eq!(boundary("f", "z"), None);
        let within = |start, end| -> Vec<u32> {
            configs.within(&span(start, end)).map(|config| config.replicas).collect()
        };
        assert_eq!(within("a", "z"), [3, 7, 5, 3]);
        assert_eq!(within("b", "c"), [7]);
        assert_eq!(within("bz", "f"), [7, 5]);
    }
}
