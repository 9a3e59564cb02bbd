//! Cluster settings, the cluster version, and the [`limits!`] macro for a crate's internal limits.
//!
//! The registry lists each setting's name, type, default and description. [`Settings`] holds a
//! node's current values and is cheap to read. This crate does no I/O: the SQL layer stores
//! settings in the system range, and every node polls them.
//!
//! ```text
//! SET CLUSTER SETTING -> parse, validate -> replicated key -> poll of every node -> Settings::load
//!                                                                                    |
//!                                                                 Settings::get, one atomic load
//! ```
//!
//! Invariants:
//! 1. [`Settings::get`] never blocks: each value is one atomic.
//! 2. A stored value that this version cannot parse leaves the setting at its default. It is
//!    reported to the caller, and nothing fails. Unparsable authentication rules reject everybody.
//! 3. Only settings that some code reads are registered.

mod definition;
mod dialect;
mod kind;
mod limits;
mod networks;
#[cfg(test)]
mod reference;
mod registry;
mod units;
mod value;
mod version;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crdb_auth::Rules;
pub use definition::{Definition, Key};
pub use dialect::{Dialect, DialectRules};
pub use kind::Kind;
pub use limits::{LimitError, LimitValue, draw as draw_limit, pairs as limit_pairs};
pub use networks::Networks;
use parking_lot::RwLock;
pub use registry::{
    AUTOMATIC_STATISTICS, AutoZones, BACKUP_ENFORCE_RESIDENCY,
    CLOSED_TIMESTAMP_SIDE_TRANSPORT_INTERVAL, CLOSED_TIMESTAMP_TARGET, CLUSTER_VERSION,
    CONNECTION_MAX_AGE, DECOMMISSION_ALLOW_DEGRADED, DEFAULT_DIALECT, FOLLOWER_READS_ENABLED,
    HOST_BASED_AUTHENTICATION, LOAD_SPLIT_ENABLED, LOAD_SPLIT_MERGE_DELAY, LOAD_SPLIT_THRESHOLD,
    MAX_BUFFERED_WRITES, PARTITION_AUTO_ZONES, PRESERVE_DOWNGRADE_OPTION, PROXY_TRUSTED_CIDRS,
    RANGE_MERGE_ENABLED, READ_COMMITTED_ENABLED, RECOMMISSION_WINDOW, RESULTS_BUFFER_SIZE,
    SHUTDOWN_CONNECTIONS_TIMEOUT, SHUTDOWN_INITIAL_WAIT, SHUTDOWN_LEASE_TRANSFER_TIMEOUT,
    SHUTDOWN_TRANSACTIONS_TIMEOUT, SNAPSHOT_MAX_RATE, STATEMENT_STATS_ENABLED,
    STRICT_PARTITION_PREFIX, TIME_UNTIL_STORE_DEAD, all, find,
};
pub use registry::{
    CLOSED_TIMESTAMP_GLOBAL_LEAD, CONSISTENCY_CHECK_INTERVAL, CONSISTENCY_CHECK_MAX_RATE,
    ISOLATED_REGION_MAX_DURATION, MANAGED_SETTINGS, RELAY_OUTSIDE_REGION, RESTORE_MAX_RATE,
    SLOW_NODE_SHEDDING,
};
pub use units::{format_bytes, format_duration, parse_duration};
pub use value::{ByteSize, ParseError, Value};
pub use version::{ActiveVersion, ParseVersionError, Version, VersionError};

/// The values of all settings on a node.
#[derive(Debug)]
pub struct Settings {
    slots: Vec<Slot>,
    /// The value of the one setting of [`Kind::Rules`].
    rules: RwLock<Arc<Rules>>,
    /// The value of the one setting of [`Kind::Names`].
    names: RwLock<String>,
    loaded: AtomicBool,
}

#[derive(Debug)]
struct Slot {
    bits: AtomicU64,
    overridden: AtomicBool,
    /// The value of a setting of [`Kind::Networks`], whose default is the empty list.
    networks: RwLock<Networks>,
}

impl Default for Settings {
    fn default() -> Self {
        let slot = |setting: &Definition| Slot {
            bits: AtomicU64::new(setting.default_bits()),
            overridden: AtomicBool::new(false),
            networks: RwLock::default(),
        };
        let slots = registry::ALL.iter().map(slot).collect();
        Self {
            slots,
            rules: RwLock::default(),
            names: RwLock::default(),
            loaded: AtomicBool::new(false),
        }
    }
}

impl Settings {
    /// The value of a setting.
    #[must_use]
    pub fn get<T: Value>(&self, key: Key<T>) -> T {
        T::from_bits(self.slots.get(key.index).map_or(0, |slot| slot.bits.load(Ordering::Relaxed)))
    }

    /// Whether the network list in the setting `key` contains `address`.
    #[must_use]
    pub fn covers(&self, key: Key<Networks>, address: IpAddr) -> bool {
        self.slots.get(key.index).is_some_and(|slot| slot.networks.read().contains(address))
    }

    /// The host-based authentication rules.
    #[must_use]
    pub fn authentication_rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.read())
    }

    /// Whether the stored values have been loaded. Until then every setting has its default.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.loaded.load(Ordering::Acquire)
    }

    /// Returns a setting's value as text, and whether it was set explicitly.
    #[must_use]
    pub fn display_value(&self, setting: &Definition) -> (String, bool) {
        let index = registry::ALL.iter().position(|known| known.name == setting.name);
        match index.and_then(|index| self.slots.get(index)) {
            Some(slot) => {
                let text = match setting.kind {
                    Kind::Networks { .. } => slot.networks.read().text.clone(),
                    Kind::Rules => self.rules.read().text().to_owned(),
                    Kind::Names => self.names.read().clone(),
                    kind => kind.format(slot.bits.load(Ordering::Relaxed)),
                };
                (text, slot.overridden.load(Ordering::Relaxed))
            }
            None => (setting.default.to_owned(), false),
        }
    }

    /// Sets every setting to its stored value, or else to its default. Returns an error message for
    /// each stored value that is invalid.
    pub fn load<'t>(&self, stored: impl IntoIterator<Item = (&'t str, &'t str)>) -> Vec<String> {
        let mut stored: HashMap<&str, &str> = stored.into_iter().collect();
        let mut unusable = Vec::new();
        for (setting, slot) in registry::ALL.iter().zip(&self.slots) {
            let given = stored.remove(setting.name);
            let bits = match given.map(|text| setting.kind.parse(text)) {
                Some(Ok(bits)) => Some(bits),
                Some(Err(error)) => {
                    unusable.push(format!("{}: {error}", setting.name));
                    None
                }
                None => None,
            };
            if let Kind::Networks { max } = setting.kind {
                let list = given.and_then(|text| Networks::parse(text, max).ok());
                *slot.networks.write() = list.unwrap_or_default();
            }
            if setting.kind == Kind::Names {
                given.unwrap_or_default().clone_into(&mut self.names.write());
            }
            if setting.kind == Kind::Rules {
                let text = given.unwrap_or_default();
                let rules = Rules::parse(text).unwrap_or_else(|_| Rules::rejecting(text));
                *self.rules.write() = Arc::new(rules);
            }
            slot.bits.store(bits.unwrap_or_else(|| setting.default_bits()), Ordering::Relaxed);
            slot.overridden.store(bits.is_some(), Ordering::Relaxed);
        }
        self.loaded.store(true, Ordering::Release);
        unusable
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn loading_applies_stored_values_and_defaults() {
        let settings = Settings::default();
        assert_eq!(settings.get(CLOSED_TIMESTAMP_TARGET), Duration::from_secs(3));
        assert!(settings.get(FOLLOWER_READS_ENABLED));
        let stored = [
            ("kv.closed_timestamp.target_duration", "250ms"),
            ("kv.closed_timestamp.follower_reads.enabled", "false"),
            ("kv.transaction.max_buffered_writes", "lots"),
            ("kv.of_a_later_version", "7"),
        ];
        let unusable = settings.load(stored);
        assert_eq!(unusable.len(), 1, "{unusable:?}");
        assert_eq!(settings.get(CLOSED_TIMESTAMP_TARGET), Duration::from_millis(250));
        assert!(!settings.get(FOLLOWER_READS_ENABLED));
        assert_eq!(settings.get(MAX_BUFFERED_WRITES), ByteSize(4 << 20));
        let target = find("kv.closed_timestamp.target_duration").unwrap();
        assert_eq!(settings.display_value(target), ("250ms".to_owned(), true));
        assert!(settings.load([]).is_empty());
        assert_eq!(settings.get(CLOSED_TIMESTAMP_TARGET), Duration::from_secs(3));
        assert_eq!(settings.display_value(target), ("3s".to_owned(), false));
    }

    #[test]
    fn authentication_rules_of_a_later_version_fail_closed() {
        let settings = Settings::default();
        let stored = ("server.host_based_authentication.configuration", "host all all all ldap");
        assert_eq!(settings.load([stored]).len(), 1);
        let address = [10, 0, 0, 1].into();
        let attempt = crdb_auth::Attempt { user: "app", address, tls: true };
        assert_eq!(
            settings.authentication_rules().method(&attempt),
            Some(crdb_auth::Method::Reject)
        );
    }

    #[test]
    fn the_registry_is_ordered_and_its_defaults_are_valid() {
        assert!(all().windows(2).all(|pair| pair[0].name < pair[1].name), "ordered by name");
        for setting in all() {
            let bits = setting.kind.parse(setting.default);
            let text = bits.map(|bits| setting.kind.format(bits));
            assert_eq!(text.as_deref(), Ok(setting.default), "{}", setting.name);
            assert!(setting.description.len() > 20, "{}", setting.name);
            if let Some(alias) = setting.alias {
                assert_eq!(find(alias).map(|found| found.name), Some(setting.name));
            }
        }
        assert!(find("nonsense").is_none());
    }
}
