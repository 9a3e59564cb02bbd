//! The admin calls for zone configurations. They share their code with `ALTER ... CONFIGURE ZONE`.

use crdb_proto::admin::zone_target::Target;
use crdb_proto::admin::{
    ConformanceRequest, ConformanceResponse, DeleteZoneConfigRequest, DeleteZoneConfigResponse,
    SetZoneConfigRequest, SetZoneConfigResponse, ZoneConfigReport, ZoneConfigsRequest,
    ZoneConfigsResponse, ZoneConformance, ZoneIndex, ZonePartition, ZoneTable, ZoneTarget,
};
use crdb_sql::catalog::ZoneName;
use crdb_sql::{SqlError, ZoneAuthor, ZoneReport};
use crdb_zoneconfig::{NamedZone, ZoneChange, ZoneConfig, residency};
use tonic::{Code, Status};

use super::membership::invalid;
use super::shared::Shared;
use crate::status_detail::{UNKNOWN_OBJECT, ZONE_NOT_OWNED, status};

impl Shared {
    /// Serves `ZoneConfigs`: lists the configurations of the given zones.
    pub(super) async fn zone_configs_of(
        &self,
        request: ZoneConfigsRequest,
    ) -> Result<ZoneConfigsResponse, Status> {
        let names = request.targets.into_iter().map(|target| name(Some(target)));
        let names = names.collect::<Result<_, _>>()?;
        let reports = self.member()?.sql.zone_configs(names).await.map_err(refused)?;
        Ok(ZoneConfigsResponse { zones: reports.into_iter().map(report).collect() })
    }

    /// Serves `SetZoneConfig`: changes or replaces the configuration of a zone.
    pub(super) async fn change_zone_config(
        &self,
        request: SetZoneConfigRequest,
    ) -> Result<SetZoneConfigResponse, Status> {
        let name = name(request.target)?;
        let config = request.config.ok_or_else(|| invalid("the request has no configuration"))?;
        let fields = ZoneConfig::from(config).fields();
        let change = if request.replace {
            ZoneChange::Replace(fields)
        } else {
            ZoneChange::Set(fields.into_iter().map(|(field, value)| (field, Some(value))).collect())
        };
        let author = author(&request.owner, request.take_over);
        self.member()?.sql.change_zone_config(&name, &change, author).await.map_err(refused)?;
        Ok(SetZoneConfigResponse {})
    }

    /// Serves `DeleteZoneConfig`: removes the configuration of a zone.
    pub(super) async fn remove_zone_config(
        &self,
        request: DeleteZoneConfigRequest,
    ) -> Result<DeleteZoneConfigResponse, Status> {
        let name = name(request.target)?;
        // The default zone cannot be removed, but its owner must be able to release it.
        let resets = !request.owner.is_empty()
            && name == ZoneName::Range(NamedZone::Default.name().to_owned());
        let change = if resets { ZoneChange::Default } else { ZoneChange::Discard };
        let change =
            self.member()?.sql.change_zone_config(&name, &change, author(&request.owner, false));
        Ok(DeleteZoneConfigResponse { removed: change.await.map_err(refused)? })
    }

    /// Serves `Conformance`: checks ranges against their zone configurations.
    pub(super) async fn conformance_of(
        &self,
        request: ConformanceRequest,
    ) -> Result<ConformanceResponse, Status> {
        let names = request.targets.into_iter().map(|target| name(Some(target)));
        let names: Vec<_> = names.collect::<Result<_, _>>()?;
        let report = self.member()?.sql.conformance(&names).await.map_err(refused)?;
        let zones = report.zones.into_iter().map(|(name, mut zone)| {
            if let Some(residency) = zone.residency.as_mut().filter(|_| !request.with_history) {
                residency.history.clear();
            }
            ZoneConformance { target: name.map(target), ..zone }
        });
        Ok(ConformanceResponse {
            zones: zones.collect(),
            checked_at_nanos: report.checked_at,
            method: residency::METHOD.to_owned(),
        })
    }
}

fn author(owner: &str, take_over: bool) -> ZoneAuthor<'_> {
    match owner {
        "" => ZoneAuthor::User("admin API"),
        name => ZoneAuthor::Owner { name, take_over },
    }
}

fn name(target: Option<ZoneTarget>) -> Result<ZoneName, Status> {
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
        None => Err(invalid("the request does not say whose zone configuration is meant")),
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

pub(super) fn refused(error: SqlError) -> Status {
    match error.code.0 {
        "3D000" | "42P01" | "42704" => status(Code::NotFound, UNKNOWN_OBJECT, &error.message, ""),
        "42501" => status(Code::FailedPrecondition, ZONE_NOT_OWNED, &error.message, ""),
        // The caller's errors: the configuration is invalid, or no stores can satisfy it.
        "23514" | "22023" | "0A000" => invalid(&error.message),
        _ => Status::unavailable(error.to_string()),
    }
}
