//! Brings a database to the regions that the admin API declares, by the steps of ALTER DATABASE.

use crdb_proto::admin::DatabaseRegions;
use crdb_sql_catalog::Rights;
use crdb_sql_catalog::regions::Regions;
use crdb_sql_plan::analyze::undefined_database;
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sqlfront::ast::{Ident, Pos, RegionChange, SurvivalGoal};
use crdb_value::Result;

use super::database::Author;
use crate::SchemaChanger;

/// Lists the changes from `actual` to `declared`. Regions come before the goal that needs them,
/// and go after the primary region has left them.
fn changes(actual: Option<&Regions>, declared: &DatabaseRegions) -> Vec<RegionChange> {
    let ident = |name: &str| Ident { value: name.to_owned(), quoted: true, pos: Pos::default() };
    let wanted = || [&declared.primary].into_iter().chain(&declared.others);
    let has = |name: &str| actual.map_or(name == declared.primary, |it| it.is_public(name));
    let primary = || RegionChange::SetPrimary(ident(&declared.primary));
    let mut changes = Vec::from_iter(actual.is_none().then(primary));
    let added = wanted().filter(|it| !has(it));
    changes.extend(added.map(|it| RegionChange::Add { region: ident(it), if_not_exists: true }));
    changes.extend(actual.filter(|it| it.primary != declared.primary).map(|_| primary()));
    if actual.is_some_and(|it| it.survives_region) != declared.survives_region {
        let goal = if declared.survives_region { SurvivalGoal::Region } else { SurvivalGoal::Zone };
        changes.push(RegionChange::Survive(goal));
    }
    let dropped = actual.iter().flat_map(|it| it.names()).filter(|it| !wanted().any(|w| w == it));
    changes.extend(dropped.map(|it| RegionChange::Drop { region: ident(it), if_exists: true }));
    changes
}

impl SchemaChanger {
    /// Gives the database `name` its declared regions. Returns whether that changed anything, and
    /// what keeps its goal from being met.
    pub(crate) async fn apply_regions(
        &self,
        (name, declared): (&str, &DatabaseRegions),
        rights: &(dyn Fn(&Snapshot) -> Rights + Sync),
        event: &AuditEvent,
    ) -> Result<(bool, Vec<String>)> {
        let catalog = self.node.catalog().pin().await?.data();
        let database = catalog.database(name).ok_or_else(|| undefined_database(name))?;
        let changes = changes(database.regions.as_ref(), declared);
        for change in &changes {
            let event = event.clone().with("Regions", change.to_string());
            Box::pin(self.change_regions(Author::AdminApi(&event), rights, name, change)).await?;
        }
        let survival = self.survival().await?.into_iter().find(|it| it.database == name);
        Ok((!changes.is_empty(), survival.map(|it| it.problems).unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::edit;
    use super::*;

    #[test]
    fn any_declaration_is_reached_from_any_other_by_valid_steps() {
        let all = [("a", "", false), ("b", "a", false), ("a", "bc", true), ("d", "ce", true)];
        let all = all.map(|(primary, others, survives_region)| DatabaseRegions {
            primary: primary.to_owned(),
            others: others.chars().map(String::from).collect(),
            survives_region,
        });
        for (first, second) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
            let mut actual: Option<Regions> = None;
            for declared in [first, second] {
                for change in changes(actual.as_ref(), declared) {
                    let regions = actual.get_or_insert(edit::with_primary(&declared.primary));
                    edit::apply(regions, &change).unwrap();
                    if let RegionChange::Drop { region, .. } = &change {
                        regions.all.retain(|it| it.name != region.value);
                    }
                    regions.all.iter_mut().for_each(|it| it.state = 0);
                }
                assert!(changes(actual.as_ref(), declared).is_empty(), "{actual:?}");
                assert_eq!(actual.as_ref().unwrap().all.len(), declared.others.len() + 1);
            }
        }
    }
}
