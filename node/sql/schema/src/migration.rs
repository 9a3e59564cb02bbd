//! Migrations of stored state from earlier versions that the current code does not read directly.

use std::time::Duration;

use crdb_keys::layout;
use crdb_sql_catalog::ZoneName;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::Result;
use crdb_zoneconfig::{NamedZone, ZoneChange, ZoneConfig};

use super::{SchemaChanger, ZoneAuthor};

/// The cluster setting in which version 0.1 kept the TTL of all tables.
const GC_TTL_SETTING: &str = "kv.gc.ttl";

impl SchemaChanger {
    /// Moves the setting `kv.gc.ttl` of version 0.1 into the default zone. A node must not collect
    /// garbage before this has succeeded, or it would remove history that the setting keeps.
    ///
    /// Any node may run it at any time, also after a failure halfway.
    pub async fn migrate(&self) -> Result<()> {
        let key = layout::setting_key(GC_TTL_SETTING);
        let mut read = Batch::new();
        read.get(key.clone());
        let Some(stored) = sql(self.node.kv.send(read, None, None).await)?.value(0)? else {
            return Ok(());
        };
        // Version 0.1 ignored a value that does not parse, too.
        if let Some(ttl) = crdb_settings::parse_duration(&String::from_utf8_lossy(&stored)) {
            self.set_default_ttl(ttl).await?;
        }
        let mut remove = Batch::new();
        remove.delete(key);
        sql(self.node.kv.send(remove, None, None).await).map(drop)
    }

    async fn set_default_ttl(&self, ttl: Duration) -> Result<()> {
        let zone = ZoneName::Range(NamedZone::Default.name().to_owned());
        self.node.catalog().adopt_latest().await?;
        // If the default zone is stored, another node has migrated it or a user has changed it
        // since.
        if self.zone_configs(vec![zone.clone()]).await?.iter().any(|report| report.stored) {
            return Ok(());
        }
        let seconds = i32::try_from(ttl.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
        let config = ZoneConfig { gc_ttl_seconds: Some(seconds), ..ZoneConfig::default() };
        let fields = config.fields().into_iter().map(|(field, value)| (field, Some(value)));
        let change = ZoneChange::Set(fields.collect());
        self.change_zone_config(&zone, &change, ZoneAuthor::User("node")).await.map(drop)
    }
}
