//! The needs of utility statements, SHOW and virtual tables on the cluster and its databases. The
//! objects that a statement names are checked where it resolves them; see `catalog::resolved`.

use crdb_sql_catalog::role::system_mask;
use crdb_sql_catalog::{CatalogData, Need, VirtualDesc};
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{
    BackupStatement, BackupTargets, RangesTarget, Show, ShowBackup, Statement, SystemPrivilege,
    ZoneTarget,
};

use super::context::AnalysisContext;

const VIEW_SETTINGS: Need = Need::system(SystemPrivilege::ViewClusterSetting);

/// Returns the needs of a SHOW.
pub fn show_needs(info: AnalysisContext<'_>, catalog: &CatalogData, show: &Show) -> Vec<Need> {
    let connect = |name: &str| catalog.database(name).map(|it| Need::connect(it.id));
    let current = info.env.database.as_str();
    Vec::from_iter(match show {
        // These get their table as `Resolved`.
        Show::Columns { .. }
        | Show::Indexes { .. }
        | Show::Constraints { .. }
        | Show::CreateTable { .. }
        | Show::Statistics(_)
        | Show::Ranges { of: RangesTarget::Table(_), .. }
        | Show::RangeForRow { .. }
        | Show::Partitions(_) => None,
        Show::Ranges { .. } => Some(Need::VIEW_CLUSTER),
        Show::DatabasePartitions(_) | Show::Zones => Some(Need::VIEW_ZONES),
        Show::Zone { target } => match target {
            _ if info.env.rights.allows(Need::VIEW_ZONES) => None,
            ZoneTarget::Range(_) => Some(Need::VIEW_ZONES),
            ZoneTarget::Database(name) => connect(&name.value),
            ZoneTarget::Table(_) | ZoneTarget::Index(_) | ZoneTarget::Partition { .. } => None,
        },
        Show::Backup(show) => match **show {
            ShowBackup::Chains(_)
            | ShowBackup::Times(..)
            | ShowBackup::Contents { .. }
            | ShowBackup::Connections(_) => Some(Need::VIEW_BACKUPS),
            // These list only the rows that the user may see.
            ShowBackup::Schedules(_) | ShowBackup::ScheduleJobs(_) => None,
        },
        // Drivers read the version when they connect.
        Show::ClusterSetting { name, .. } if name == "version" => None,
        Show::ClusterSetting { .. } | Show::ClusterSettings { .. } => Some(VIEW_SETTINGS),
        Show::Schemas { database } => connect(database.as_ref().map_or(current, |it| &it.value)),
        Show::DatabaseRegions(show) => show.database().and_then(|it| connect(&it.value)),
        Show::CreateDatabase { database } => connect(&database.value),
        // These list only the rows that the user may see.
        Show::Tables { .. }
        | Show::Sequences
        | Show::Jobs(_)
        | Show::Activity { .. }
        | Show::Grants(_) => None,
        Show::Databases
        | Show::Users
        | Show::All
        | Show::Variable { .. }
        | Show::Regions
        | Show::Locality
        | Show::Types => None,
    })
}

/// Returns the needs of a statement on backups. Its objects and destinations, the database of
/// `into_db` and the owners of schedules are checked when they are resolved.
fn backup_needs(statement: &BackupStatement) -> Vec<Need> {
    use SystemPrivilege as P;
    match statement {
        BackupStatement::Backup(_)
        | BackupStatement::CreateSchedule(_)
        | BackupStatement::AlterSchedule(..) => {
            vec![Need::SystemOrBackup(system_mask(P::Backup))]
        }
        BackupStatement::Restore(ast::Restore { targets, options, .. }) => {
            let creates = match targets {
                BackupTargets::Cluster => Some(Need::Admin("restore a cluster")),
                BackupTargets::Databases(_) => Some(Need::system(P::CreateDb)),
                BackupTargets::Tables(_) => None,
            };
            // These place rows outside the regions that their zone configurations name.
            let moves = options.has("skip_zone_configs") || options.has("skip_localities_check");
            let places = moves.then_some(Need::system(P::ModifyZoneConfig));
            [Some(Need::system(P::Restore)), creates, places].into_iter().flatten().collect()
        }
        BackupStatement::CreateConnection { .. }
        | BackupStatement::AlterConnection { .. }
        | BackupStatement::GrantConnection(..)
        | BackupStatement::DropConnection { .. } => {
            vec![Need::Admin("manage external connections")]
        }
        BackupStatement::DropChain { .. } => vec![Need::Admin("delete backups")],
        BackupStatement::ControlSchedules(..) => Vec::new(),
    }
}

/// Returns the needs for reading a virtual table.
pub(super) fn virtual_needs(
    info: AnalysisContext<'_>,
    catalog: &CatalogData,
    table: &VirtualDesc,
) -> impl Iterator<Item = Need> + use<> {
    let own = Need::of_virtual_table(table.schema, table.name);
    let database = if table.database.is_empty() { &info.env.database } else { &table.database };
    catalog.database(database).map(|it| Need::connect(it.id)).into_iter().chain(own)
}

/// Returns the needs of a utility statement on the cluster, or `None` if it affects only its own
/// session. The match has no default, so that a new kind of statement must be decided here.
pub fn statement_needs(statement: &Statement) -> Option<Vec<Need>> {
    use Statement as S;
    let system = |privilege| vec![Need::system(privilege)];
    Some(match statement {
        S::CreateDatabase(_) | S::RenameDatabase(_) => system(SystemPrivilege::CreateDb),
        S::Relocate(_) => system(SystemPrivilege::RepairCluster),
        S::ConfigureZone(_) => system(SystemPrivilege::ModifyZoneConfig),
        S::SetClusterSetting { name, .. } => match crdb_settings::find(name) {
            Some(setting) if setting.requires_admin() => vec![Need::Admin("change this setting")],
            _ => system(SystemPrivilege::ModifyClusterSetting),
        },
        S::Backup(statement) => backup_needs(statement),
        // These get their objects as `Resolved`, and so check each.
        S::DropDatabase(_) | S::SetDatabaseDefault(_) | S::Comment(_) => Vec::new(),
        S::CreateSchema(_) | S::DropSchema(_) | S::RenameSchema(_) | S::SetSchema(_) => Vec::new(),
        S::CreateTable(_) | S::DropTable(_) | S::Truncate(_) | S::LockTable(_) => Vec::new(),
        S::CreateIndex(_) | S::DropIndex(_) | S::AlterTable(_) | S::AlterRelation(_) => Vec::new(),
        S::CreateSequence(_) | S::AlterSequence(_) | S::DropSequence(_) | S::Policy(_) => {
            Vec::new()
        }
        S::Analyze(_)
        | S::AddPrimaryKey(_)
        | S::Repartition(_)
        | S::AlterRegions(_)
        | S::AlterLocality(_)
        | S::AlterPartitions(_)
        | S::Inspect(_) => Vec::new(),
        S::SplitAt(_) | S::UnsplitAt(_) | S::Scatter(_) | S::Copy(_) => Vec::new(),
        S::View(_) | S::Type(_) | S::CreateExtension(_) | S::DropExtension(_) => Vec::new(),
        // These check each role, object, job or session when they have found it.
        S::Access(_) | S::ControlJobs(_) | S::Cancel(_) => Vec::new(),
        // Their plans list the needs.
        S::Query(_) | S::Insert(_) | S::Update(_) | S::Delete(_) | S::Merge(_) | S::Explain(_) => {
            Vec::new()
        }
        // The statements that they run check their own needs.
        S::Declare(_) | S::Execute(_) | S::Prepare(_) => return None,
        S::Fetch(_) | S::Close(_) | S::Unsupported(_) => return None,
        // `show_needs` also covers a SHOW inside a query.
        S::Show(_) => return None,
        S::SetConstraints(_) | S::SetVariable { .. } | S::ResetVariable { .. } => return None,
        S::ResetAll | S::Discard(_) | S::Deallocate(_) | S::Maintenance(_) => return None,
        S::SetTransaction(_) | S::SetSessionCharacteristics(_) => return None,
        S::Begin { .. } | S::Commit { .. } | S::Rollback { .. } => return None,
        S::Savepoint(_) | S::ReleaseSavepoint(_) | S::RollbackToSavepoint(_) => return None,
    })
}
