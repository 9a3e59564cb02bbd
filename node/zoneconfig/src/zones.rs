//! The set of a cluster's zone configurations: inheritance, changes, and compilation for the
//! stores.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_allocator::{SpanConfig, SpanConfigs};
use crdb_keys::Span;

use crate::builtin::{built_in, is_system, live_voters_min};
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

/// The inheritance chain of an object, as zone ids from the object itself to `RANGE default`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZonePath(Vec<u64>);

impl ZonePath {
    /// Returns the path of a named zone.
    #[must_use]
    pub fn named(zone: NamedZone) -> Self {
        let default = NamedZone::Default.id();
        Self(if zone.id() == default { vec![default] } else { vec![zone.id(), default] })
    }

    /// Returns the path of a database.
    #[must_use]
    pub fn database(id: u64) -> Self {
        Self(vec![id, NamedZone::Default.id()])
    }

    /// Returns the path of a table.
    #[must_use]
    pub fn table(database: u64, id: u64) -> Self {
        Self(vec![id, database, NamedZone::Default.id()])
    }

    /// Returns the path of a subzone. `partitions` lists the numbers of a partition and its
    /// enclosing partitions, innermost first. If it is empty, the subzone is the primary index.
    #[must_use]
    pub fn subzone(database: u64, table: u64, partitions: impl IntoIterator<Item = u32>) -> Self {
        let id = |number: u32| u64::from(number) << TABLE_BITS | table;
        let subzones = partitions.into_iter().chain([PRIMARY_INDEX_SUBZONE]).map(id);
        Self(subzones.chain(Self::table(database, table).0).collect())
    }

    /// Returns the path of the parent zone. `RANGE default` is its own parent.
    #[must_use]
    pub fn parent(&self) -> Self {
        if self.parents().is_empty() { self.clone() } else { Self(self.parents().to_vec()) }
    }

    /// The zone id of the object itself.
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

/// A change that a statement makes to the configuration of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZoneChange {
    /// Sets fields. A field without a value is copied from the parent.
    Set(Vec<(Field, Option<FieldValue>)>),
    /// Sets these fields, and makes the object inherit all others.
    Replace(Vec<(Field, FieldValue)>),
    /// Sets the fields that a YAML document names. If it names only one of two fields that must be
    /// set together, the other keeps its effective value.
    Yaml(String),
    /// Makes the object inherit every field, or resets a built-in zone to its defaults.
    Default,
    /// Removes the configuration.
    Discard,
}

/// The effect of a [`ZoneChange`] on the stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeOutcome {
    /// Nothing changes. The flag is false if a discard found no record.
    Nothing(bool),
    /// The record must be set to this configuration.
    Store(ZoneConfig),
    /// The record must be removed.
    Remove,
}

/// The configurations of a cluster, by the id of their object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneConfigs {
    stored: BTreeMap<u64, ZoneConfig>,
    /// The fields that follow from the regions of databases, and override the stored ones.
    derived: BTreeMap<u64, Arc<ZoneConfig>>,
}

impl FromIterator<(u64, ZoneConfig)> for ZoneConfigs {
    fn from_iter<T: IntoIterator<Item = (u64, ZoneConfig)>>(stored: T) -> Self {
        Self { stored: stored.into_iter().collect(), derived: BTreeMap::new() }
    }
}

impl ZoneConfigs {
    /// Returns the fields that an object sets itself, or `None` if it has no configuration. A
    /// built-in zone includes its defaults.
    #[must_use]
    pub fn own(&self, id: u64) -> Option<ZoneConfig> {
        if let Some(derived) = self.derived.get(&id) {
            let stored = self.stored.get(&id).cloned().unwrap_or_default();
            return Some(ZoneConfig {
                owner: stored.owner.clone(),
                ..derived.inherit_from(&stored)
            });
        }
        match (self.stored.get(&id), built_in(id)) {
            (Some(stored), Some(first)) => Some(stored.inherit_from(&first)),
            (stored, first) => stored.cloned().or(first),
        }
    }

    /// Whether a record is stored for an object.
    #[must_use]
    pub fn is_stored(&self, id: u64) -> bool {
        self.stored.contains_key(&id)
    }

    /// Whether an object has a configuration of its own, stored, derived or built in.
    #[must_use]
    pub fn is_configured(&self, id: u64) -> bool {
        self.is_stored(id) || self.is_derived(id) || built_in(id).is_some()
    }

    /// Whether the regions of its database determine fields of an object.
    #[must_use]
    pub fn is_derived(&self, id: u64) -> bool {
        self.derived.contains_key(&id)
    }

    /// Returns the record that is stored for an object.
    #[must_use]
    pub fn record(&self, id: u64) -> Option<&ZoneConfig> {
        self.stored.get(&id)
    }

    /// Replaces the derived configurations.
    pub fn set_derived(&mut self, derived: BTreeMap<u64, Arc<ZoneConfig>>) {
        self.derived = derived;
    }

    /// The stored records.
    pub fn stored(&self) -> impl Iterator<Item = (u64, &ZoneConfig)> {
        self.stored.iter().map(|(id, config)| (*id, config))
    }

    /// Returns the effective configuration of an object, including inherited fields.
    #[must_use]
    pub fn effective(&self, path: &ZonePath) -> ZoneConfig {
        self.inherited(&path.0)
    }

    fn inherited(&self, ids: &[u64]) -> ZoneConfig {
        let own = ids.iter().filter_map(|id| self.own(*id));
        own.reduce(|nearer, farther| nearer.inherit_from(&farther)).unwrap_or_default()
    }

    /// The nearest object on the path that has a configuration.
    #[must_use]
    pub fn source(&self, path: &ZonePath) -> u64 {
        let found = path.0.iter().find(|id| self.is_configured(**id));
        found.copied().unwrap_or(NamedZone::Default.id())
    }

    /// Validates a change to an object's configuration and returns its effect.
    ///
    /// # Errors
    /// If the resulting configuration is invalid or unsupported.
    pub fn change(
        &self,
        path: &ZonePath,
        change: &ZoneChange,
        rules: &Rules,
    ) -> Result<ChangeOutcome, ZoneError> {
        let (id, stored) = (path.id(), self.record(path.id()));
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
                next.fill_dependent_fields(&self.effective(path));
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
        let own = built_in(id).map_or_else(|| next.clone(), |first| next.inherit_from(&first));
        own.check_own()?;
        let effective = own.inherit_from(&self.inherited(path.parents()));
        effective.check(rules)?;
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
                // `RANGE default` has no parent, so it copies from its built-in defaults.
                None if path.parents().is_empty() => {
                    config.copy(*field, &built_in(path.id()).unwrap_or_default());
                }
                None => config.copy(*field, &self.inherited(path.parents())),
            }
        }
        Ok(())
    }

    /// Compiles the configurations of the disjoint `spans` for the stores. All other keys get
    /// `RANGE default`.
    #[must_use]
    pub fn span_configs(&self, spans: impl IntoIterator<Item = (Span, ZonePath)>) -> SpanConfigs {
        // Many spans share one zone.
        let mut compiled = BTreeMap::new();
        let spans = spans.into_iter().map(|(span, path)| {
            (span, compiled.entry(path.id()).or_insert_with(|| self.compiled(&path)).clone())
        });
        SpanConfigs::new(self.compiled(&ZonePath::named(NamedZone::Default)), spans)
    }

    /// Compiles the configuration of an object for the stores.
    #[must_use]
    pub fn compiled(&self, path: &ZonePath) -> SpanConfig {
        let asked_for = |id: u64| {
            self.is_derived(id) || self.record(id).is_some_and(|own| own.num_replicas.is_some())
        };
        // The replica count comes from the nearest zone that sets it explicitly or is built in.
        let source = path.0.iter().copied().find(|id| asked_for(*id) || built_in(*id).is_some());
        let unasked = source.filter(|id| !asked_for(*id));
        let config = self.effective(path).span_config(unasked.and_then(live_voters_min));
        SpanConfig { is_system: path.0.iter().copied().any(is_system), ..config }
    }
}
