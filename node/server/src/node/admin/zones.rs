//! The admin calls for zone configurations. They share their code with `ALTER ... CONFIGURE ZONE`.

use std::sync::Arc;

use crdb_proto::admin::zone_target::Target;
use crdb_proto::admin::{
    ConformanceResponse, DeleteZoneConfigResponse, SetZoneConfigResponse, ZoneConfigReport,
    ZoneConfigsResponse, ZoneConformance, ZoneIndex, ZonePartition, ZoneTable, ZoneTarget,
};
use crdb_sql::catalog::ZoneName;
use crdb_sql::{ConformanceReport, SqlNode, ZoneAuthor, ZoneReport};
use crdb_zoneconfig::{NamedZone, ZoneChange, ZoneConfig, residency};
use tonic::Status;

use super::errors::{from_sql, invalid};

/// Serves `ZoneConfigs`: lists the configurations of the given zones.
pub(super) async fn list(
    sql: &Arc<SqlNode>,
    names: Vec<ZoneName>,
) -> Result<ZoneConfigsResponse, Status> {
    let reports = sql.schema.zone_configs(names).await.map_err(from_sql)?;
    Ok(ZoneConfigsResponse { zones: reports.into_iter().map(report).collect() })
}

/// Serves `SetZoneConfig`: changes or replaces the configuration of a zone.
pub(super) async fn set(
    sql: &Arc<SqlNode>,
    name: &ZoneName,
    change: &ZoneChange,
    author: ZoneAuthor<'_>,
) -> Result<SetZoneConfigResponse, Status> {
    sql.schema.change_zone_config(name, change, author).await.map_err(from_sql)?;
    Ok(SetZoneConfigResponse {})
}

/// Serves `DeleteZoneConfig`: removes the configuration of a zone.
pub(super) async fn delete(
    sql: &Arc<SqlNode>,
    name: &ZoneName,
    owner: &str,
) -> Result<DeleteZoneConfigResponse, Status> {
    // The default zone cannot be removed, but its owner must be able to release it.
    let resets =
        !owner.is_empty() && *name == ZoneName::Range(NamedZone::Default.name().to_owned());
    let change = if resets { ZoneChange::Default } else { ZoneChange::Discard };
    let removed = sql.schema.change_zone_config(name, &change, author(owner, false)).await;
    Ok(DeleteZoneConfigResponse { removed: removed.map_err(from_sql)? })
}

/// Serves `Conformance`: checks ranges against their zone configurations.
pub(super) async fn conformance(
    sql: &Arc<SqlNode>,
    names: &[ZoneName],
    with_history: bool,
) -> Result<ConformanceResponse, Status> {
    Ok(conformance_response(sql.schema.conformance(names).await.map_err(from_sql)?, with_history))
}

/// Serves `RecordedResidency`.
pub(super) async fn recorded_residency(sql: &SqlNode) -> Result<ConformanceResponse, Status> {
    Ok(conformance_response(sql.schema.recorded_residency().await.map_err(from_sql)?, false))
}

fn conformance_response(report: ConformanceReport, with_history: bool) -> ConformanceResponse {
    let zones = report.zones.into_iter().map(|(name, mut zone)| {
        if let Some(residency) = zone.residency.as_mut().filter(|_| !with_history) {
            residency.history.clear();
        }
        ZoneConformance { target: name.map(target), ..zone }
    });
    ConformanceResponse {
        zones: zones.collect(),
        checked_at_nanos: report.checked_at,
        method: residency::METHOD.to_owned(),
    }
}

/// Converts a request's configuration to a change that replaces all fields, or sets the given ones.
pub(super) fn parse_change(
    config: Option<crdb_proto::kv::ZoneConfig>,
    replace: bool,
) -> Result<ZoneChange, Status> {
    let config = config.ok_or_else(|| invalid("the request has no configuration"))?;
    let fields = ZoneConfig::from(config).fields();
    Ok(if replace {
        ZoneChange::Replace(fields)
    } else {
        ZoneChange::Set(fields.into_iter().map(|(field, value)| (field, Some(value))).collect())
    })
}

pub(super) fn parse_targets(targets: Vec<ZoneTarget>) -> Result<Vec<ZoneName>, Status> {
    targets.into_iter().map(|target| parse_target(Some(target))).collect()
}

pub(super) fn author(owner: &str, take_over: bool) -> ZoneAuthor<'_> {
    match owner {
        "" => ZoneAuthor::User("admin API"),
        name => ZoneAuthor::Owner { name, take_over },
    }
}

pub(super) fn parse_target(target: Option<ZoneTarget>) -> Result<ZoneName, Status> {
    match target.and_then(|target| target.target) {
        Some(Target::Range(name)) => Ok(ZoneName::Range(name)),
        Some(Target::Database(name)) => Ok(ZoneName::Database(name)),
        Some(Target::Table(ZoneTable { database, name })) => Ok(ZoneName::Table { database, name }),
        Some(Target::Index(ZoneIndex { database, table, name })) => {
            Ok(ZoneName::Index { database, table, name })
        }
        Some(Target::Partition(ZonePartition { database, table, name })) => {
            Ok(ZoneName::Partition { database, table, name })
        }
        None => Err(invalid("the request names no zone")),
    }
}

fn target(name: ZoneName) -> ZoneTarget {
    let target = match name {
        ZoneName::Range(name) => Target::Range(name),
        ZoneName::Database(name) => Target::Database(name),
        ZoneName::Table { database, name } => Target::Table(ZoneTable { database, name }),
        ZoneName::Index { database, table, name } => {
            Target::Index(ZoneIndex { database, table, name })
        }
        ZoneName::Partition { database, table, name } => {
            Target::Partition(ZonePartition { database, table, name })
        }
    };
    ZoneTarget { target: Some(target) }
}

fn report(report: ZoneReport) -> ZoneConfigReport {
    ZoneConfigReport {
        target: Some(target(report.name)),
        owner: report.own.as_ref().and_then(|own| own.owner.clone()).unwrap_or_default(),
        stored: report.stored,
        own: report.own.as_ref().map(Into::into),
        whole: Some((&report.whole).into()),
    }
}
