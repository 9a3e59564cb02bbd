//! The zone configurations of a cluster: who inherits from whom, how one is changed, and what
//! stores make of all.

use std::collections::BTreeMap;

use crdb_allocator::{SpanConfig, SpanConfigs};
use crdb_keys::Span;

use crate::builtin::{built_in, is_system, lacks_below};
use crate::{Field, FieldValue, NamedZone, Rules, ZoneConfig, ZoneError};

/// The number of the primary index among the subzones of a table; partitions have the higher ones.
pub const PRIMARY_INDEX_SUBZONE: u32 = 1;

/// The id of a subzone holds the id of its table in this many low bits, and its number above them.
const TABLE_BITS: u32 = 32;

/// Splits the id of a zone into the id of its descriptor and its number as a subzone, or 0.
#[must_use]
pub fn split_zone_id(id: u64) -> (u64, u64) {
    (id % (1 << TABLE_BITS), id >> TABLE_BITS)
}

/// An object and those it inherits from, by id: itself first, `RANGE default` last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZonePath(Vec<u64>);

impl ZonePath {
    /// Of a zone with a name.
    #[must_use]
    pub fn named(zone: NamedZone) -> Self {
        let default = NamedZone::Default.id();
        Self(if zone.id() == default { vec![default] } else { vec![zone.id(), default] })
    }

    /// Of a database.
    #[must_use]
    pub fn database(id: u64) -> Self {
        Self(vec![id, NamedZone::Default.id()])
    }

    /// Of a table of a database.
    #[must_use]
    pub fn table(database: u64, id: u64) -> Self {
        Self(vec![id, database, NamedZone::Default.id()])
    }

    /// Of a subzone of a table: a partition and those around it, by their numbers from the
    /// innermost. Without any it is the primary index.
    #[must_use]
    pub fn subzone(database: u64, table: u64, partitions: impl IntoIterator<Item = u32>) -> Self {
        let id = |number: u32| u64::from(number) << TABLE_BITS | table;
        let subzones = partitions.into_iter().chain([PRIMARY_INDEX_SUBZONE]).map(id);
        Self(subzones.chain(Self::table(database, table).0).collect())
    }

    /// Of the object that this one inherits from; `RANGE default` is its own parent.
    #[must_use]
    pub fn parent(&self) -> Self {
        if self.parents().is_empty() { self.clone() } else { Self(self.parents().to_vec()) }
    }

    /// The object itself.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.0.first().copied().unwrap_or(NamedZone::Default.id())
    }

    /// The ids of the objects that it inherits from.
    #[must_use]
    pub fn parents(&self) -> &[u64] {
        self.0.get(1..).unwrap_or_default()
    }
}

/// What a statement does to the configuration of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZoneChange {
    /// Sets fields; without a value to what the parent has now.
    Set(Vec<(Field, Option<FieldValue>)>),
    /// Sets these fields, and has the object inherit all others.
    Replace(Vec<(Field, FieldValue)>),
    /// Sets the fields that a YAML document names. It changes what applies now, so that it may name
    /// one of two fields that are set together only.
    Yaml(String),
    /// Has the object inherit every field, or takes a built-in zone back to its first values.
    Default,
    /// Removes the configuration.
    Discard,
}

/// What comes of a [`ZoneChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeOutcome {
    /// Everything is like that already; false if there was nothing to discard.
    Nothing(bool),
    /// This is to be stored.
    Store(ZoneConfig),
    /// The stored record is to be removed.
    Remove,
}

/// The stored configurations, by the id of their object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneConfigs(BTreeMap<u64, ZoneConfig>);

impl FromIterator<(u64, ZoneConfig)> for ZoneConfigs {
    fn from_iter<T: IntoIterator<Item = (u64, ZoneConfig)>>(stored: T) -> Self {
        Self(stored.into_iter().collect())
    }
}

impl ZoneConfigs {
    /// The fields that an object sets itself; none if it has no configuration. A built-in zone goes
    /// on from its first values.
    #[must_use]
    pub fn own(&self, id: u64) -> Option<ZoneConfig> {
        match (self.0.get(&id), built_in(id)) {
            (Some(stored), Some(first)) => Some(stored.over(&first)),
            (stored, first) => stored.cloned().or(first),
        }
    }

    /// Whether a record is stored for an object.
    #[must_use]
    pub fn is_stored(&self, id: u64) -> bool {
        self.0.contains_key(&id)
    }

    /// Whether an object has a configuration of its own, stored or built in.
    #[must_use]
    pub fn is_configured(&self, id: u64) -> bool {
        self.is_stored(id) || built_in(id).is_some()
    }

    /// The stored records.
    pub fn stored(&self) -> impl Iterator<Item = (u64, &ZoneConfig)> {
        self.0.iter().map(|(id, config)| (*id, config))
    }

    /// The whole configuration of an object, with all it inherits.
    #[must_use]
    pub fn effective(&self, path: &ZonePath) -> ZoneConfig {
        self.inherited(&path.0)
    }

    fn inherited(&self, ids: &[u64]) -> ZoneConfig {
        let own = ids.iter().filter_map(|id| self.own(*id));
        own.reduce(|nearer, farther| nearer.over(&farther)).unwrap_or_default()
    }

    /// The nearest object on the path that has a configuration.
    #[must_use]
    pub fn source(&self, path: &ZonePath) -> u64 {
        let found = path.0.iter().find(|id| self.is_configured(**id));
        found.copied().unwrap_or(NamedZone::Default.id())
    }

    /// What a change makes of the configuration of an object.
    ///
    /// # Errors
    /// The configuration would break a rule, or stores could not obey it.
    pub fn change(
        &self,
        path: &ZonePath,
        change: &ZoneChange,
        rules: &Rules,
    ) -> Result<ChangeOutcome, ZoneError> {
        let (id, stored) = (path.id(), self.0.get(&path.id()));
        let mut next = stored.cloned().unwrap_or_default();
        match change {
            ZoneChange::Discard if id == NamedZone::Default.id() => {
                return Err(ZoneError::invalid("cannot remove default zone"));
            }
            ZoneChange::Discard => {
                return Ok(if stored.is_some() {
                    ChangeOutcome::Remove
                } else {
                    ChangeOutcome::Nothing(false)
                });
            }
            ZoneChange::Default if built_in(id).is_some() => {
                return Ok(if stored.is_some() {
                    ChangeOutcome::Remove
                } else {
                    ChangeOutcome::Nothing(true)
                });
            }
            ZoneChange::Default => next = ZoneConfig::default(),
            ZoneChange::Yaml(text) => {
                next.set_from_yaml(text)?;
                next.complete(&self.effective(path));
            }
            ZoneChange::Set(fields) => self.set(&mut next, path, fields)?,
            ZoneChange::Replace(fields) => {
                next = ZoneConfig::default();
                for (field, value) in fields {
                    next.set(*field, value)?;
                }
            }
        }
        if [NamedZone::Timeseries.id(), NamedZone::Tenants.id()].contains(&id) {
            return Err(ZoneError::Unsupported("of time series and tenants"));
        }
        if stored == Some(&next) {
            return Ok(ChangeOutcome::Nothing(true));
        }
        // Fields that are valid alone may contradict those that the zone inherits.
        let own = built_in(id).map_or_else(|| next.clone(), |first| next.over(&first));
        own.check_own()?;
        let effective = own.over(&self.inherited(path.parents()));
        effective.check(rules)?;
        effective.check_supported()?;
        next.check_matches(&stored.cloned().unwrap_or_default(), rules)?;
        Ok(ChangeOutcome::Store(next))
    }

    fn set(
        &self,
        config: &mut ZoneConfig,
        path: &ZonePath,
        fields: &[(Field, Option<FieldValue>)],
    ) -> Result<(), ZoneError> {
        for (at, (field, value)) in fields.iter().enumerate() {
            if fields.iter().take(at).any(|(before, _)| before == field) {
                let name = field.name();
                let message = format!("duplicate zone config parameter: \"{name}\"");
                return Err(ZoneError::Invalid(message));
            }
            match value {
                Some(value) => config.set(*field, value)?,
                // Nothing is above `RANGE default` but what it began with.
                None if path.parents().is_empty() => {
                    config.copy(*field, &built_in(path.id()).unwrap_or_default());
                }
                None => config.copy(*field, &self.inherited(path.parents())),
            }
        }
        Ok(())
    }

    /// What stores go by: the configurations of the disjoint `spans`, and `RANGE default`
    /// elsewhere.
    #[must_use]
    pub fn span_configs(&self, spans: impl IntoIterator<Item = (Span, ZonePath)>) -> SpanConfigs {
        // Many spans share one zone.
        let mut compiled = BTreeMap::new();
        let spans = spans.into_iter().map(|(span, path)| {
            (span, compiled.entry(path.id()).or_insert_with(|| self.compiled(&path)).clone())
        });
        SpanConfigs::new(self.compiled(&ZonePath::named(NamedZone::Default)), spans)
    }

    /// What stores go by for the keys of an object.
    #[must_use]
    pub fn compiled(&self, path: &ZonePath) -> SpanConfig {
        let asked_for = |id: u64| self.0.get(&id).is_some_and(|own| own.num_replicas.is_some());
        // The number of replicas is that of the first object somebody told one, or that is built
        // in.
        let source = path.0.iter().copied().find(|id| asked_for(*id) || built_in(*id).is_some());
        let unasked = source.filter(|id| !asked_for(*id));
        let config = self.effective(path).span_config(unasked.and_then(lacks_below));
        SpanConfig { is_system: path.0.iter().copied().any(is_system), ..config }
    }
}
