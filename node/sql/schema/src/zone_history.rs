//! The catalog's input to the residency history: each zone's authors, its owner and its key spans.

use crdb_keys::layout;
use crdb_sql_catalog::{CatalogData, ZoneObject};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::residency::ChangeRecord;
use crdb_zoneconfig::{ChangeOutcome, ZoneConfig};
use prost::Message as _;

use super::change::Change;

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
    pub fn record_zone(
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
