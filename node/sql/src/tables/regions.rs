//! The SHOW statements for the regions of databases, and the report on their survival goals.

use crdb_sql_catalog::regions::{Regions, no_regions_error};
use crdb_sql_catalog::{CatalogData, DatabaseDesc};
use crdb_sql_plan::analyze::resolve_database;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_schema::SchemaChanger;
use crdb_sqlfront::ast::ShowRegions;
use crdb_value::{Datum, Result, Row, SqlType as S};

const TEXTS: S = S::Array(&S::Text);

pub(super) fn columns(show: &ShowRegions) -> &'static [(&'static str, S)] {
    match show {
        ShowRegions::Cluster => &[
            ("region", S::Text),
            ("zones", TEXTS),
            ("database_names", TEXTS),
            ("primary_region_of", TEXTS),
            ("secondary_region_of", TEXTS),
        ],
        ShowRegions::Database(_) => &[
            ("database", S::Text),
            ("region", S::Text),
            ("primary", S::Bool),
            ("secondary", S::Bool),
            ("zones", TEXTS),
        ],
        ShowRegions::AllDatabases => &[
            ("database_name", S::Text),
            ("regions", TEXTS),
            ("primary_region", S::Text),
            ("secondary_region", S::Text),
        ],
        ShowRegions::Super(_) => {
            &[("database_name", S::Text), ("super_region_name", S::Text), ("regions", TEXTS)]
        }
        ShowRegions::SurvivalGoal(_) => &[("database", S::Text), ("survival_goal", S::Text)],
    }
}

fn texts<'a>(values: impl IntoIterator<Item = &'a str>) -> Datum {
    Datum::array(S::Text, values.into_iter().map(Datum::text).collect())
}

/// Lists the regions to which rows may be written.
fn public(regions: &Regions) -> impl Iterator<Item = &str> {
    regions.names().filter(|it| regions.is_public(it))
}

/// Returns the primary region, the secondary region, all regions and the survival goal.
pub(super) fn summary(database: &DatabaseDesc) -> [Datum; 4] {
    let (regions, text) =
        (database.regions.as_ref(), |it: Option<&str>| it.map_or(Datum::Null, Datum::text));
    [
        text(regions.map(|it| it.primary.as_str())),
        text(regions.and_then(|it| it.secondary.as_deref())),
        texts(regions.into_iter().flat_map(public)),
        text(regions.map(Regions::survival_goal)),
    ]
}

pub(super) async fn rows(
    schema: &SchemaChanger,
    (info, catalog): (&SessionInfo, &CatalogData),
    show: &ShowRegions,
) -> Result<Vec<Row>> {
    let name = show.database().map_or(info.env.database.as_str(), |it| it.as_str());
    let regions =
        || Ok::<_, crdb_value::SqlError>(catalog.regions(resolve_database(catalog, name)?.id()));
    let databases = |has: &dyn Fn(&Regions) -> bool| {
        texts(
            catalog
                .databases()
                .filter(|it| it.regions.as_ref().is_some_and(has))
                .map(|it| it.name.as_str()),
        )
    };
    Ok(match show {
        ShowRegions::Cluster => {
            let topology = schema.topology().await?;
            let rows = topology.regions().into_iter().map(|(region, zones)| {
                vec![
                    Datum::text(region),
                    texts(zones),
                    databases(&|it| it.is_public(region)),
                    databases(&|it| it.primary == region),
                    databases(&|it| it.secondary.as_deref() == Some(region)),
                ]
            });
            rows.collect()
        }
        ShowRegions::Database(_) => {
            let Some(regions) = regions()? else { return Ok(Vec::new()) };
            let topology = schema.topology().await?;
            let (zones, mut names) = (topology.regions(), Vec::from_iter(public(regions)));
            names.sort_by_key(|it| *it != regions.primary);
            let rows = names.into_iter().map(|region| {
                vec![
                    Datum::text(name),
                    Datum::text(region),
                    Datum::Bool(regions.primary == region),
                    Datum::Bool(regions.secondary.as_deref() == Some(region)),
                    texts(zones.get(region).into_iter().flatten().copied()),
                ]
            });
            rows.collect()
        }
        ShowRegions::AllDatabases => Vec::from_iter(catalog.databases().map(|database| {
            let [primary, secondary, all, _] = summary(database);
            vec![Datum::text(database.name.as_str()), all, primary, secondary]
        })),
        ShowRegions::Super(_) => {
            let groups = regions()?.ok_or_else(|| no_regions_error(name))?.super_regions.iter();
            Vec::from_iter(groups.map(|it| {
                vec![
                    Datum::text(name),
                    Datum::text(it.name.as_str()),
                    texts(it.regions.iter().map(String::as_str)),
                ]
            }))
        }
        ShowRegions::SurvivalGoal(_) => {
            let goal = regions()?.map_or(Datum::Null, |it| Datum::text(it.survival_goal()));
            vec![vec![Datum::text(name), goal]]
        }
    })
}

/// The columns of `crdb_internal.database_survival`.
pub(super) const SURVIVAL_COLUMNS: &[(&str, S)] = &[
    ("database_name", S::Text),
    ("survival_goal", S::Text),
    ("is_met", S::Bool),
    ("problems", TEXTS),
];

pub(super) async fn survival_rows(schema: &SchemaChanger) -> Result<Vec<Row>> {
    let rows = schema.survival().await?.into_iter().map(|it| {
        let problems = texts(it.problems.iter().map(String::as_str));
        vec![
            Datum::text(it.database),
            Datum::text(it.goal),
            Datum::Bool(it.problems.is_empty()),
            problems,
        ]
    });
    Ok(rows.collect())
}
