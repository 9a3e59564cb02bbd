//! What ranges should be like, by their keys: zone configurations, compiled to spans.
//!
//! The layer that keeps zone configurations compiles them to [`SpanConfigs`] and hands those to
//! every store; a range goes by the configuration of its first key. Where two neighbours differ,
//! the range that holds both is split at [`SpanConfigs::boundary`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{Key, Span};

use crate::StoreInfo;
use crate::survival::Crowding;

/// A condition on the stores that hold a replica, such as `+region=eu`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Constraint {
    /// Only other stores may hold one.
    pub prohibited: bool,
    /// A tier of the locality.
    pub key: String,
    /// Its value.
    pub value: String,
}

impl Constraint {
    /// Whether a replica may be on `store`, as far as this condition goes.
    #[must_use]
    pub fn allows(&self, store: &StoreInfo) -> bool {
        let there = store.locality.iter().any(|(key, value)| {
            (key.as_str(), value.as_str()) == (self.key.as_str(), self.value.as_str())
        });
        there != self.prohibited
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
    /// How many replicas must meet all of `constraints`; `None` for all of them.
    pub replicas: Option<u32>,
    /// What they must meet.
    pub constraints: Vec<Constraint>,
}

impl Conjunction {
    /// Whether `store` meets all conditions.
    #[must_use]
    pub fn allows(&self, store: &StoreInfo) -> bool {
        self.constraints.iter().all(|constraint| constraint.allows(store))
    }

    /// How many more of `stores` would have to meet it; 0 for conditions on all replicas.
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

/// Whether `sets` leave `store` a place among `replicas` replicas.
fn admit(sets: &[Conjunction], replicas: usize, store: &StoreInfo) -> bool {
    let mut of_some = sets.iter().filter(|set| set.replicas.is_some());
    let asked: usize = sets.iter().filter_map(|set| set.replicas).map(|n| n as usize).sum();
    sets.iter().all(|set| set.replicas.is_some() || set.allows(store))
        && (asked < replicas || of_some.any(|set| set.allows(store)))
}

/// How many replicas `sets` ask for beyond those on `stores`.
pub(crate) fn shortfall(sets: &[Conjunction], stores: &[&StoreInfo]) -> usize {
    sets.iter().map(|set| set.shortfall(stores)).sum()
}

/// How far a set of voters is from what a configuration asks, most important first; less is better.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Misfit {
    voter_constraints: usize,
    constraints: usize,
    lease_rank: usize,
    crowding: Crowding,
}

/// What a range should be like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpanConfig {
    /// Replicas it should have where there are enough nodes.
    pub replicas: u32,
    /// How many of them do not vote.
    pub non_voters: u32,
    /// With fewer live voters than this it counts as under-replicated. Less than `replicas` for
    /// ranges that get more voters than anybody asked for.
    pub lacks_below: u32,
    /// Whether the whole cluster depends on it, so that its voters must survive the loss of a
    /// locality where they can.
    pub is_system: bool,
    /// Where its replicas may be.
    pub constraints: Vec<Conjunction>,
    /// Where its voters may be, in addition.
    pub voter_constraints: Vec<Conjunction>,
    /// Where its lease should be, best place first.
    pub lease_preferences: Vec<Conjunction>,
    /// Bytes below which it may be merged with a neighbour.
    pub range_min_bytes: u64,
    /// Bytes above which it is split.
    pub range_max_bytes: u64,
    /// How long versions are kept after they were overwritten.
    pub gc_ttl: Duration,
}

impl Default for SpanConfig {
    fn default() -> Self {
        Self {
            replicas: 3,
            non_voters: 0,
            lacks_below: 3,
            is_system: false,
            constraints: Vec::new(),
            voter_constraints: Vec::new(),
            lease_preferences: Vec::new(),
            range_min_bytes: 128 << 20,
            range_max_bytes: 512 << 20,
            gc_ttl: Duration::from_secs(14_400),
        }
    }
}

impl SpanConfig {
    /// Whether any replica may be on `store`: it meets what all must meet, and, where each replica
    /// has conditions of its own, those of one of them.
    #[must_use]
    pub fn allows(&self, store: &StoreInfo) -> bool {
        admit(&self.constraints, self.replicas as usize, store)
    }

    /// Whether a voter may be on `store`.
    #[must_use]
    pub fn allows_voter(&self, store: &StoreInfo) -> bool {
        self.allows(store) && admit(&self.voter_constraints, self.voters(), store)
    }

    /// Whether there can be a store that [`Self::allows`] refuses.
    #[must_use]
    pub fn confines(&self) -> bool {
        let bound = self.constraints.iter().map(|set| set.replicas.unwrap_or(self.replicas));
        bound.map(u64::from).sum::<u64>() >= u64::from(self.replicas)
    }

    /// Voters that a range should have where there are enough nodes.
    #[must_use]
    pub fn voters(&self) -> usize {
        self.replicas.saturating_sub(self.non_voters) as usize
    }

    /// The index of the first lease preference that `store` meets, or their number.
    #[must_use]
    pub fn lease_rank(&self, store: &StoreInfo) -> usize {
        self.lease_preferences.iter().take_while(|set| !set.allows(store)).count()
    }

    /// Judges `voters` alone. Non-voters are placed afterwards, and each can fill one place that
    /// the constraints ask for.
    pub(crate) fn misfit(&self, voters: &[&StoreInfo]) -> Misfit {
        let ranks = voters.iter().map(|voter| self.lease_rank(voter));
        Misfit {
            voter_constraints: shortfall(&self.voter_constraints, voters),
            constraints: shortfall(&self.constraints, voters)
                .saturating_sub(self.non_voters as usize),
            lease_rank: ranks.min().unwrap_or(self.lease_preferences.len()),
            crowding: if self.is_system { Crowding::of(voters) } else { Crowding::default() },
        }
    }
}

/// The configuration of every key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpanConfigs {
    /// That of keys before the first in `starts`.
    first: Arc<SpanConfig>,
    /// By the first key from which on it holds.
    starts: BTreeMap<Key, Arc<SpanConfig>>,
}

impl SpanConfigs {
    /// `default` everywhere but in `spans`, which do not overlap. Neighbours of the same
    /// configuration become one.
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
        Self { first, starts }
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

    /// The first key inside of `span` that has another configuration than the key before it.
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
