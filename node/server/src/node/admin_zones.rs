//! The admin calls about zone configurations. They lower to the code of ALTER ... CONFIGURE ZONE.

use crdb_proto::admin::{
    DeleteZoneConfigRequest, DeleteZoneConfigResponse, SetZoneConfigRequest, SetZoneConfigResponse,
    ZoneConfigReport, ZoneConfigsRequest, ZoneConfigsResponse, ZoneIndex, ZonePartition, ZoneTable,
    ZoneTarget, zone_target::Target,
};
use crdb_sql::SqlError;
use crdb_sql::catalog::{ZoneName, ZoneReport};
use crdb_zoneconfig::{ZoneChange, ZoneConfig};
use tonic::{Code, Status};

use super::membership::invalid;
use super::shared::Shared;
use crate::status_detail::{UNKNOWN_OBJECT, status};

impl Shared {
    /// See `ZoneConfigs` of the admin service.
    pub(super) async fn zone_configs_of(
        &self,
        request: ZoneConfigsRequest,
    ) -> Result<ZoneConfigsResponse, Status> {
        let names = request.targets.into_iter().map(|target| name(Some(target)));
        let names = names.collect::<Result<_, _>>()?;
        let reports = self.member()?.sql.zone_configs(names).await.map_err(refused)?;
        Ok(ZoneConfigsResponse { zones: reports.into_iter().map(report).collect() })
    }

    /// See `SetZoneConfig` of the admin service.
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
        self.member()?.sql.change_zone_config(&name, &change).await.map_err(refused)?;
        Ok(SetZoneConfigResponse {})
    }

    /// See `DeleteZoneConfig` of the admin service.
    pub(super) async fn remove_zone_config(
        &self,
        request: DeleteZoneConfigRequest,
    ) -> Result<DeleteZoneConfigResponse, Status> {
        let name = name(request.target)?;
        let change = self.member()?.sql.change_zone_config(&name, &ZoneChange::Discard);
        Ok(DeleteZoneConfigResponse { removed: change.await.map_err(refused)? })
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

fn report(report: ZoneReport) -> ZoneConfigReport {
    let target = match report.name {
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
    ZoneConfigReport {
        target: Some(ZoneTarget { target: Some(target) }),
        own: report.own.as_ref().map(Into::into),
        whole: Some((&report.whole).into()),
    }
}

fn refused(error: SqlError) -> Status {
    match error.code.0 {
        "3D000" | "42P01" | "42704" => status(Code::NotFound, UNKNOWN_OBJECT, &error.message, ""),
        // Only who asks can mend these: a rule is broken, or stores could not obey it.
        "23514" | "22023" | "0A000" => invalid(&error.message),
        _ => Status::unavailable(error.to_string()),
    }
}
