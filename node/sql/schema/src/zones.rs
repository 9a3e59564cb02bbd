//! Reading and changing zone configurations. Each change is one catalog version, so every node
//! learns of it promptly.
//!
//! Unlike a schema change, it does not wait for running statements, which read and write the same
//! keys under either version.

use crdb_keys::layout;
use crdb_proto::kv::NodeDescriptor;
use crdb_settings::Version;
use crdb_sql_catalog::{CatalogData, ZoneName, ZoneObject, zone_error};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{ChangeOutcome, Rules, ZoneChange, ZoneConfig};
use prost::Message as _;

use super::change::{Change, Decision};
use super::{SchemaChanger, ZoneAuthor};

/// The zone configuration of an object.
#[derive(Clone, Debug)]
pub struct ZoneReport {
    /// The name of the object.
    pub name: ZoneName,
    /// The fields that the object sets itself, or `None` if it has no configuration.
    pub own: Option<ZoneConfig>,
    /// Whether `own` was set explicitly. A built-in zone has default fields without that.
    pub stored: bool,
    /// The effective configuration, including inherited fields.
    pub whole: ZoneConfig,
}

/// Fails if `config` would place an object that the regions of its database place.
fn check_not_derived(
    catalog: &CatalogData,
    object: &ZoneObject,
    config: &ZoneConfig,
) -> Result<()> {
    let database = object.table().map_or(object.path().id(), |it| it.database);
    let is_region = object.partition().is_some() && catalog.zones.is_derived(object.path().id());
    if !is_region && (catalog.regions(database).is_none() || !config.sets_placement()) {
        return Ok(());
    }
    let message = format!("the regions of its database place {}", object.qualified_name(catalog));
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message).with_hint(
        "Change the regions or the locality instead. Range sizes and gc.ttlseconds can be set for \
         the database or a table.",
    ))
}

impl SchemaChanger {
    /// The zone configurations of `names`, or of everything that has one if there are none.
    ///
    /// # Errors
    /// There is no such object, or the catalog cannot be read.
    pub async fn zone_configs(&self, names: Vec<ZoneName>) -> Result<Vec<ZoneReport>> {
        let catalog = self.node.catalog().pin().await?.data();
        let objects: Vec<_> = if names.is_empty() {
            ZoneObject::configured(&catalog).into_iter().map(|it| (it.name(&catalog), it)).collect()
        } else {
            let found = names.into_iter().map(|name| name.find(&catalog).map(|it| (name, it)));
            found.collect::<Result<_>>()?
        };
        let report = |(name, object): (ZoneName, ZoneObject)| {
            let own = catalog.zones.own(object.path().id());
            let whole = catalog.zones.effective(&object.nearest_configured(&catalog).path());
            let stored = catalog.zones.is_stored(object.path().id());
            ZoneReport { name, own, stored, whole }
        };
        Ok(objects.into_iter().map(report).collect())
    }

    /// Changes the zone configuration of the object `name`. False if there was nothing to discard.
    ///
    /// # Errors
    /// There is no such object, the configuration would break a rule, or the catalog cannot be read
    /// or written.
    pub async fn change_zone_config(
        &self,
        name: &ZoneName,
        change: &ZoneChange,
        author: ZoneAuthor<'_>,
    ) -> Result<bool> {
        let object = name.find(&self.node.catalog().pin().await?.data())?;
        self.configure_zone(&object, change, author, None).await
    }

    /// Changes the zone configuration of an object. False if there was nothing to discard.
    pub async fn configure_zone(
        &self,
        object: &ZoneObject,
        change: &ZoneChange,
        author: ZoneAuthor<'_>,
        event: Option<&AuditEvent>,
    ) -> Result<bool> {
        let needed = if object.is_subzone() { Version::PLACEMENT } else { Version::ZONE_CONFIGS };
        self.node.require_version(needed, "zone configurations").await?;
        let features =
            "non-voters, even numbers of replicas, lease preferences and owners of zones";
        let placement = self.node.require_version(Version::PLACEMENT, features).await;
        let alternatives =
            self.node.require_version(Version::V0_2, "alternatives in constraints").await;
        let global_reads = self.node.require_version(Version::V0_2, "global reads").await;
        let range_max_bytes_min =
            i64::try_from(self.node.limits.range_max_bytes_min).unwrap_or(i64::MAX);
        let rules = Rules { range_max_bytes_min, localities: self.node_localities().await? };
        let (path, mut is_changed) = (object.path(), false);
        let (known, version) = self
            .change_catalog(|snapshot, now| {
                is_changed = false;
                object.check(snapshot)?;
                if matches!(object, ZoneObject::Table(it) | ZoneObject::Index(it) | ZoneObject::SecondaryIndex(it, _) if it.is_partitioned_table()) {
                    return Err(SqlError::unsupported(
                        "a zone configuration on a partitioned table",
                    )
                    .with_hint("Configure each of its partitions, which hold the rows."));
                }
                let zones = &snapshot.zones;
                let stored = zones.record(path.id());
                let changed = zones.change(&path, change, &rules).map_err(zone_error)?;
                let config = match author.mark(&object.qualified_name(snapshot), stored, changed)? {
                    ChangeOutcome::Nothing(known) => return Ok(Decision::Done(known)),
                    ChangeOutcome::Store(config) => Some(config),
                    ChangeOutcome::Remove => None,
                };
                if let Some(config) = &config {
                    check_not_derived(snapshot, object, config)?;
                    if config.has_alternatives() {
                        alternatives.clone()?;
                    }
                    if config.global_reads == Some(true) {
                        global_reads.clone()?;
                    }
                }
                let mut change = Change::new(snapshot);
                match &config {
                    Some(config) => change.put_zone(path.id(), config),
                    None => change.drop_zone(snapshot, path.id()),
                }
                if placement.is_ok() {
                    change.record_zone(snapshot, object, config.as_ref(), author.name(), now);
                } else if config.is_some_and(|it| {
                    it.inherit_from(&zones.effective(&path.parent())).needs_placement_version()
                }) {
                    placement.clone()?;
                }
                event.into_iter().for_each(|event| change.record(&self.node, event));
                is_changed = true;
                Ok(Decision::Publish(change, true))
            })
            .await?;
        event.into_iter().filter(|_| is_changed).for_each(|it| it.log_change(&self.node));
        self.announce_zones(version).await;
        Ok(known)
    }

    /// Reads the localities of all nodes that ever joined the cluster.
    pub async fn node_localities(&self) -> Result<Vec<Vec<(String, String)>>> {
        let mut batch = Batch::new();
        batch.scan(&layout::node_descriptor_span(), 0, 0, false);
        let mut localities = Vec::new();
        for row in sql(self.node.kv.send(batch, None, None).await)?.page(0)?.all_rows()? {
            let node = NodeDescriptor::decode(row.value).map_err(|error| {
                let message = format!("a node descriptor does not decode: {error}");
                SqlError::new(SqlState::DATA_CORRUPTED, message)
            })?;
            localities.push(node.locality.into_iter().map(|tier| (tier.key, tier.value)).collect());
        }
        Ok(localities)
    }
}
