//! `crdb zone`: manages zone configurations with the names and YAML documents of CockroachDB's
//! former command, by running CONFIGURE ZONE statements.

use std::fs::File;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use crdb_shell::names::Zone;
use crdb_shell::{Client, ConnectionArgs, QueryError};

use super::client;
use super::failure::Failure;
use super::output::print;

/// Commands of `zone`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum ZoneCommand {
    /// List the objects that have a zone configuration
    Ls(LsArgs),
    /// Print the zone configuration of a database, table, index, partition or built-in zone
    Get(GetArgs),
    /// Update a zone configuration from a YAML file, and print the result
    Set(SetArgs),
    /// Remove a zone configuration
    Rm(GetArgs),
}

impl ZoneCommand {
    /// Name of the command in messages.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Ls(_) => "zone ls",
            Self::Get(_) => "zone get",
            Self::Set(_) => "zone set",
            Self::Rm(_) => "zone rm",
        }
    }
}

/// Flags of `zone ls`.
#[derive(Debug, Clone, Args)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Flags of `zone get` and `zone rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct GetArgs {
    /// Object to act on: DATABASE, DATABASE.TABLE, DATABASE.TABLE@INDEX, DATABASE.TABLE.PARTITION,
    /// .default, .meta, .liveness or .system; or its SQL form, such as "TABLE db.t"
    #[arg(value_name = "ZONE")]
    zone: Zone,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Flags of `zone set`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    of: GetArgs,
    /// YAML file with the fields to change, such as num_replicas: 5; - for standard input
    #[arg(long, short = 'f', value_name = "FILE")]
    file: Option<String>,
    /// Set num_replicas to 1
    #[arg(long, conflicts_with = "file")]
    disable_replication: bool,
}

/// Whether two names refer to the same object. A table has only one index, which is also called
/// `primary`.
fn is_same(zone: &Zone, listed: &Zone) -> bool {
    match (zone, listed) {
        (Zone::Index(db, table, _), Zone::Index(of_db, of_table, _)) => {
            (db, table) == (of_db, of_table)
        }
        _ => zone == listed,
    }
}

/// A row of `crdb_internal.zones`.
struct ZoneRow {
    zone: Zone,
    target: String,
    yaml: String,
}

impl ZoneRow {
    fn of_row(row: Vec<Option<String>>) -> Option<Self> {
        let [target, yaml, names @ ..] = <[Option<String>; 7]>::try_from(row).ok()?;
        let zone = match names {
            [Some(range), ..] => Zone::Named(range),
            [_, db, None, ..] => Zone::Database(db?),
            [_, db, table, None, _] => Zone::Table(db?, table?),
            [_, db, table, index, None] => Zone::Index(db?, table?, index?),
            [_, db, table, _, partition] => Zone::Partition(db?, table?, partition?),
        };
        Some(Self { zone, target: target?, yaml: yaml? })
    }
}

/// Runs a command of `zone`.
pub(crate) fn run(command: &ZoneCommand) -> Result<ExitCode, Failure> {
    client::block_on(async {
        match command {
            ZoneCommand::Ls(args) => {
                let mut client = connect(&args.connection).await?;
                let mut names: Vec<String> = list_zones(&mut client)
                    .await?
                    .iter()
                    .map(|known| known.zone.to_string())
                    .collect();
                names.sort_unstable();
                print(&(names.join("\n") + "\n"))
            }
            ZoneCommand::Get(args) => {
                let mut client = connect(&args.connection).await?;
                let found = find(&mut client, &args.zone).await?;
                print(&format!("{}\n{}", found.zone, found.yaml))
            }
            ZoneCommand::Set(args) => {
                let document = document(args)?;
                let mut client = connect(&args.of.connection).await?;
                let zone = args.of.zone.sql();
                let text = document.replace('\'', "''");
                let statement = format!("ALTER {zone} CONFIGURE ZONE = '{text}'");
                client.run(&statement).await.map_err(failure)?;
                print(&find(&mut client, &args.of.zone).await?.yaml)
            }
            ZoneCommand::Rm(args) => {
                let mut client = connect(&args.connection).await?;
                let statement = format!("ALTER {} CONFIGURE ZONE DISCARD", args.zone.sql());
                let tag = client.run(&statement).await.map_err(failure)?.tag;
                if tag.ends_with(" 0") {
                    return Err(Failure::new("there is no zone configuration to remove"));
                }
                print(&format!("{tag}\n"))
            }
        }
    })?
}

fn failure(error: QueryError) -> Failure {
    let failure = Failure::new(error.message);
    match error.hint {
        Some(hint) => failure.hint(hint),
        None => failure,
    }
}

async fn connect(args: &ConnectionArgs) -> Result<Client, Failure> {
    Client::connect(&client::target(args)?).await.map_err(failure)
}

/// Reads the YAML document for `zone set`.
fn document(args: &SetArgs) -> Result<String, Failure> {
    if args.disable_replication {
        return Ok("num_replicas: 1".to_owned());
    }
    let unread = |error: std::io::Error| Failure::new(format!("unable to read the file: {error}"));
    match args.file.as_deref() {
        None | Some("") => Err(Failure::new("no filename specified with -f")),
        Some("-") => crdb_text::read_to_string(std::io::stdin()).map_err(unread),
        Some(path) => File::open(path).and_then(crdb_text::read_to_string).map_err(unread),
    }
}

/// Lists all zone configurations.
async fn list_zones(client: &mut Client) -> Result<Vec<ZoneRow>, Failure> {
    let statement = "SELECT target, full_config_yaml, range_name, database_name, table_name, \
                     index_name, partition_name FROM crdb_internal.zones";
    let rows = client.run(statement).await.map_err(failure)?.rows;
    let known: Option<Vec<ZoneRow>> = rows.into_iter().map(ZoneRow::of_row).collect();
    known.ok_or_else(|| Failure::new("crdb_internal.zones has a row that names no object"))
}

/// Returns the configuration that applies to `zone`: its own, or its nearest ancestor's.
async fn find(client: &mut Client, zone: &Zone) -> Result<ZoneRow, Failure> {
    // The statement fails for an unknown object, and otherwise names the object that supplies the
    // configuration.
    let statement = format!("SHOW ZONE CONFIGURATION FROM {}", zone.sql());
    let rows = client.run(&statement).await.map_err(failure)?.rows;
    let source = rows.into_iter().flatten().next().flatten();
    let mut all = list_zones(client).await?.into_iter();
    all.find(|known| is_same(zone, &known.zone) || source.as_ref() == Some(&known.target))
        .ok_or_else(|| {
            Failure::new("the zone configuration was removed concurrently")
                .hint("repeat the command")
        })
}
