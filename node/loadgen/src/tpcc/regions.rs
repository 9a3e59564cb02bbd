//! Homes the warehouses in regions, in equal blocks of ids. The items are GLOBAL.

use std::ops::RangeInclusive;

use crdb_shell::Client;
use crdb_shell::names::quoted;

use crate::error::Error;
use crate::value::{first_row, nullable};

/// The column of each table that has its warehouse.
const WAREHOUSE_COLUMNS: [(&str, &str); 8] = [
    ("warehouse", "w_id"),
    ("district", "d_w_id"),
    ("customer", "c_w_id"),
    ("history", "h_c_w_id"),
    ("orders", "o_w_id"),
    ("new_order", "no_w_id"),
    ("order_line", "ol_w_id"),
    ("stock", "s_w_id"),
];

/// The failure that the database survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum SurvivalGoal {
    Zone,
    Region,
}

/// The regions of a new database, of which the first is the primary one.
#[derive(Debug)]
pub(super) struct Regions {
    pub(super) names: Vec<String>,
    pub(super) goal: SurvivalGoal,
}

impl Regions {
    /// Returns the statements that give `database` the regions.
    pub(super) fn statements(&self, database: &str) -> Vec<String> {
        let changes = self.names.iter().enumerate().map(|(at, name)| match at {
            0 => format!("SET PRIMARY REGION {}", quoted(name)),
            _ => format!("ADD REGION IF NOT EXISTS {}", quoted(name)),
        });
        let goal = if self.goal == SurvivalGoal::Region { "REGION" } else { "ZONE" };
        let goal = self.names.first().map(|_| format!("SURVIVE {goal} FAILURE"));
        changes.chain(goal).map(|it| format!("ALTER DATABASE {} {it}", quoted(database))).collect()
    }

    /// Adds the locality of `table` to its CREATE TABLE.
    pub(super) fn localize(&self, table: &str, create: &str, warehouses: u32) -> String {
        let body = create.strip_suffix("\n)").filter(|_| !self.names.is_empty());
        let Some(body) = body else { return create.to_owned() };
        let Some((_, column)) = WAREHOUSE_COLUMNS.iter().find(|it| it.0 == table) else {
            return format!("{create} LOCALITY GLOBAL");
        };
        let branches = (1..).zip(&self.names).map(|(number, name)| {
            let last = u64::from(warehouses) * number / self.names.len() as u64;
            let name = name.replace('\'', "''");
            format!(" WHEN {column} <= {last} THEN '{name}'::crdb_internal_region")
        });
        format!(
            "{body},\n    crdb_region crdb_internal_region NOT VISIBLE NOT NULL \
             GENERATED ALWAYS AS (CASE{} END) STORED\n) LOCALITY REGIONAL BY ROW",
            String::from_iter(branches)
        )
    }
}

/// Returns the ids of the warehouses in `region`, among the first `warehouses`.
pub(super) async fn warehouses_in(
    client: &mut Client,
    region: &str,
    warehouses: u32,
) -> Result<RangeInclusive<u32>, Error> {
    let query =
        "SELECT min(w_id), max(w_id) FROM warehouse WHERE crdb_region::text = $1 AND w_id <= $2";
    let row = first_row(client.execute(query, &[&region, &warehouses]).await?, "the warehouses")?;
    let ids = nullable(&row, 0)?.zip(nullable(&row, 1)?).map(|(first, last)| first..=last);
    ids.ok_or_else(|| Error::Failed {
        message: format!("no warehouse is in the region {region:?}"),
        hint: "name one of the regions of 'crdb workload init tpcc --regions'.",
    })
}
