//! The catalog's input to the residency history: each zone's authors, its owner and its key spans.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::{Key, Span, layout};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::residency::ChangeRecord;
use crdb_zoneconfig::{ChangeOutcome, NamedZone, Zone, ZoneConfig};
use prost::Message as _;

use super::change::Change;
use crate::catalog::{CatalogData, Retained, ZoneName, ZoneObject};

/// The author of a zone configuration change.
#[derive(Clone, Copy, Debug)]
pub enum ZoneAuthor<'a> {
    /// A user, who may change any configuration and does not change its owner.
    User(&'a str),
    /// A controller, such as the operator, that marks the configurations it manages as its own.
    Owner {
        /// The owner name to store in the configuration.
        name: &'a str,
        /// Whether to also claim a configuration that a user or another owner stored.
        take_over: bool,
    },
}

impl<'a> ZoneAuthor<'a> {
    pub(super) fn name(self) -> &'a str {
        let (Self::User(name) | Self::Owner { name, .. }) = self;
        name
    }

    /// Adds the ownership mark to a change of the `stored` configuration of `target`.
    pub(super) fn mark(
        self,
        target: &str,
        stored: Option<&ZoneConfig>,
        changed: ChangeOutcome,
    ) -> Result<ChangeOutcome> {
        let present = stored.and_then(|stored| stored.owner.as_deref());
        let owner = match self {
            Self::User(_) => present,
            Self::Owner { name, take_over }
                if take_over || stored.is_none() || present == Some(name) =>
            {
                Some(name)
            }
            Self::Owner { .. } => {
                let by = present.unwrap_or("SQL");
                let message = format!(
                    "the zone configuration of {target} is managed by {by}: discard it first"
                );
                return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
            }
        };
        let next = match (changed, stored) {
            (ChangeOutcome::Store(next), _) => next,
            (ChangeOutcome::Nothing(_), Some(stored)) => stored.clone(),
            (changed, _) => return Ok(changed),
        };
        let next = ZoneConfig { owner: owner.map(str::to_owned), ..next };
        Ok(if stored == Some(&next) {
            ChangeOutcome::Nothing(true)
        } else {
            ChangeOutcome::Store(next)
        })
    }
}

impl Change {
    /// Records in the history that `actor` sets the configuration of `object` to `config`, or
    /// discards it, in the version after `catalog`.
    pub(crate) fn record_zone(
        &mut self,
        catalog: &CatalogData,
        object: &ZoneObject,
        config: Option<&ZoneConfig>,
        actor: &str,
        at: u64,
    ) {
        let (version, zone, name) =
            (catalog.version() + 1, object.path().id(), object.qualified_name(catalog));
        let statement = match config {
            Some(config) => config.to_sql(&name).replace("\n\t", " "),
            None => format!("ALTER {name} CONFIGURE ZONE DISCARD"),
        };
        let record = ChangeRecord { version, zone, name, at, actor: actor.to_owned(), statement };
        self.writes
            .push((layout::zone_change_key(version, zone), Some(record.encode_to_vec().into())));
    }
}

impl CatalogData {
    /// Returns the id of the zone that governs the object `name`.
    pub(crate) fn governing_zone(&self, name: &ZoneName) -> Result<u64> {
        Ok(name.find(self)?.nearest_configured(self).path().id())
    }

    /// Lists every zone with its own configuration. A zone that governs only retained keys has no
    /// name. Together their spans cover all keys except those of an unfinished copy.
    pub(crate) fn zones_in_force(&self) -> Vec<(Option<ZoneName>, Zone)> {
        let mut spans = self.spans_by_zone();
        let zone = |object: &ZoneObject, name, spans| {
            let path = object.path();
            let (parents, config) = (path.parents().to_vec(), self.zones.compiled(&path));
            Zone { id: path.id(), parents, name, config, spans }
        };
        let mut zones = Vec::new();
        for object in ZoneObject::configured(self) {
            let spans = spans.remove(&object.path().id()).unwrap_or_default();
            zones
                .push((Some(object.name(self)), zone(&object, object.qualified_name(self), spans)));
        }
        for (_, owner) in self.key_owners() {
            let object = owner.object.nearest_configured(self);
            // A restore records its zones when it publishes them.
            if owner
                .retained
                .is_some_and(|it| it.whole_table && it.writable_until == Retained::COPYING)
            {
                continue;
            }
            let state = match owner.retained.filter(|_| object.partition().is_some()) {
                // The target ranges of a copy start out empty and misplaced, which is no violation.
                Some(record) if record.writable_until == Retained::COPYING => continue,
                Some(record) if !record.whole_table => "old rows",
                _ => "dropped",
            };
            if let Some(spans) = spans.remove(&object.path().id()) {
                zones.push((
                    None,
                    zone(&object, format!("{} ({state})", object.qualified_name(self)), spans),
                ));
            }
        }
        zones
    }

    fn spans_by_zone(&self) -> BTreeMap<u64, Vec<Span>> {
        let default = NamedZone::Default.id();
        let mut spans: BTreeMap<u64, Vec<Span>> = BTreeMap::new();
        // The ranges of a planned index are empty until they have reached their nodes.
        let planned = self.databases().flat_map(|database| self.tables(database.id));
        let planned: BTreeSet<Span> =
            planned.flat_map(|table| table.planned_index_zones()).map(|(span, _)| span).collect();
        let mut at: Key = layout::tables_span().start;
        for (span, path) in self.zone_spans() {
            if at < span.start {
                spans.entry(default).or_default().push(Span::new(at.clone(), span.start.clone()));
            }
            at = at.max(span.end.clone());
            if !planned.contains(&span) {
                spans.entry(path.id()).or_default().push(span);
            }
        }
        spans.entry(default).or_default().push(Span::new(at, layout::KEY_MAX));
        spans
    }
}
