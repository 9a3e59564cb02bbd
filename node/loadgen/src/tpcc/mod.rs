//! The workload `tpcc`, derived from revision 5.11 of the TPC-C specification. Comments cite its
//! clauses by number.
//!
//! ```text
//! init   schema, population            the nine tables and their initial rows
//! run    terminal -> transactions      the mix, the inputs and the pauses; the statements
//! check  conditions                    the consistency conditions
//! ```
//!
//! `run` and `check` read the [`Scale`] from the tables, so it cannot differ from that of `init`.

mod conditions;
mod new_order;
mod population;
mod regions;
mod scale;
mod schema;
mod terminal;
mod transactions;

use clap::ArgAction;
use crdb_shell::Environment;

use self::population::Population;
use self::regions::{Regions, SurvivalGoal};
use self::scale::{DISTRICTS, NAME, RunConstants, Scale};
use self::terminal::Terminal;
use crate::check::{self, CheckArgs};
use crate::cluster::MissingDatabase;
use crate::error::Error;
use crate::load::{self, InitArgs};
use crate::random::Stream;
use crate::run::{self, DEFAULT_CONCURRENCY, Plan, RunArgs};

/// The default number of sessions for each warehouse.
const SESSIONS_PER_WAREHOUSE: u32 = 2;

/// Flags of `init tpcc`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct InitFlags {
    /// Number of warehouses; each has about 500,000 rows
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(scale::MAX_WAREHOUSES)))]
    warehouses: u32,
    /// Divisor of the 100,000 items and the 3,000 customers and orders of a district, for quick
    /// tests
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=300))]
    scale_down: u32,
    /// Regions among which the warehouses are divided; the first is the primary region
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    regions: Vec<String>,
    /// The failure that the database survives
    #[arg(long, value_name = "GOAL", default_value = "zone", requires = "regions")]
    survival_goal: SurvivalGoal,
    #[command(flatten)]
    common: InitArgs,
}

/// Flags of `run tpcc`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RunFlags {
    /// Number of warehouses to use [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    warehouses: Option<u32>,
    /// Run ten terminals per warehouse, with keying and think times; with false, every session
    /// runs transactions without a pause
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, default_value_t = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    wait: bool,
    /// Run only the terminals of the warehouses in this region of `init --regions`
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    #[command(flatten)]
    common: RunArgs,
}

pub(crate) async fn init(
    flags: &InitFlags,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    if flags.regions.len() > flags.warehouses as usize {
        let count = flags.regions.len();
        return Err(Error::InvalidFlags(format!(
            "{count} regions need --warehouses={count} or more"
        )));
    }
    let regions = Regions { names: flags.regions.clone(), goal: flags.survival_goal };
    let population = Population(Scale::new(flags.warehouses, flags.scale_down), regions);
    load::init(population, &flags.common, environment, out).await
}

pub(crate) async fn run(
    RunFlags { warehouses, wait, region, common }: &RunFlags,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (cluster, mut client) =
        common.cluster.connect(NAME, environment, MissingDatabase::Fail).await?;
    let loaded = Scale::read(&mut client).await?;
    let warehouses = warehouses.unwrap_or(loaded.warehouses);
    if warehouses > loaded.warehouses {
        return Err(Error::Failed {
            message: format!("--warehouses is {warehouses}, but {} are loaded", loaded.warehouses),
            hint: "leave the flag out, or load more with 'crdb workload init tpcc --drop'.",
        });
    }
    let scale = Scale { warehouses, ..loaded };
    let homes = match region {
        Some(region) => regions::warehouses_in(&mut client, region, warehouses).await?,
        None => 1..=warehouses,
    };
    drop(client);
    let (first_home, warehouses) = (*homes.start(), homes.end() + 1 - homes.start());
    let default = DEFAULT_CONCURRENCY.max(warehouses * SESSIONS_PER_WAREHOUSE);
    let sessions = common.concurrency.unwrap_or(default);
    let terminals = if *wait { warehouses * DISTRICTS } else { sessions };
    let seed = common.draw_seed();
    let constants = RunConstants::draw(&mut Stream::Constants.rng(seed));
    let terminal = |number| Terminal {
        scale,
        constants,
        first_home,
        homes: warehouses,
        number,
        terminals,
        is_paced: *wait,
    };
    let workers = (0..terminals).map(terminal).collect();
    run::run(Plan { cluster, sessions: sessions.min(terminals), workers, seed }, common, out).await
}

pub(crate) async fn check(
    args: &CheckArgs,
    environment: Environment<'_>,
    out: &mut String,
) -> Result<(), Error> {
    let (cluster, mut client) =
        args.cluster.connect(NAME, environment, MissingDatabase::Fail).await?;
    let scale = Scale::read(&mut client).await?;
    drop(client);
    check::report(&conditions::check(cluster, scale).await?, out)
}
