//! `crdb debug recover`: offline recovery from a loss of quorum.

use std::fs::File;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::SystemTime;

use clap::{Args, Subcommand};
use crdb_keys::NodeId;
use crdb_server::recovery::{
    Applicability, Plan, RecoveryError, Survivor, SurvivorInfo, check_lost_nodes_are_down,
    make_plan,
};

use super::failure::Failure;
use super::output::{print, print_error, wall_clock, write_stdout};
use super::values::parse_store;
use super::{client, limits};

/// Flags of `debug recover`.
#[derive(Debug, Clone, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "Use this only if the missing nodes can never return. Stop all surviving \
nodes first, and
name all their stores: every other node is removed from the cluster for good.

Examples:
  crdb debug recover --store=node1 --dry-run         only print the plan
  crdb debug recover --store=node1 --store=node4     recover with two stores on this machine

With stores on several machines:
  crdb debug recover collect-info --store=node1 -o n1.json      on each machine
  crdb debug recover make-plan n1.json n4.json -o plan.json     once
  crdb debug recover apply-plan plan.json --store=node1         on each machine")]
pub(crate) struct RecoverArgs {
    #[command(subcommand)]
    step: Option<Step>,
    #[command(flatten)]
    stores: Stores,
    #[command(flatten)]
    loss: AcceptedLoss,
    #[command(flatten)]
    probe: ProbeFlags,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Debug, Clone, Subcommand)]
enum Step {
    /// Write the state of stopped stores to a file; the stores are only read
    CollectInfo {
        #[command(flatten)]
        stores: Stores,
        /// File to write [default: stdout]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Make a plan from the files of all surviving stores
    MakePlan {
        /// Files that collect-info wrote
        #[arg(value_name = "INFO", required = true)]
        infos: Vec<PathBuf>,
        /// File to write [default: stdout]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Do not describe the plan on stderr, unless it is refused
        #[arg(short, long)]
        quiet: bool,
        #[command(flatten)]
        loss: AcceptedLoss,
        #[command(flatten)]
        probe: ProbeFlags,
    },
    /// Apply a plan to stopped stores; it can be repeated safely
    ApplyPlan {
        /// File that make-plan wrote
        plan: PathBuf,
        #[command(flatten)]
        stores: Stores,
        #[command(flatten)]
        probe: ProbeFlags,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, Clone, Args)]
struct Stores {
    /// Data directory of a stopped, surviving node: DIR or path=DIR; can be repeated
    #[arg(short, long = "store", value_name = "STORE", required = true, value_parser = parse_store)]
    stores: Vec<PathBuf>,
}

#[derive(Debug, Clone, Args)]
struct AcceptedLoss {
    /// Make the ranges empty of which no store has a replica
    #[arg(long)]
    discard_lost_data: bool,
}

#[derive(Debug, Clone, Args)]
struct ProbeFlags {
    /// Lost nodes whose old addresses now belong to other programs, such as n2,n3
    #[arg(long, value_name = "NODE", value_delimiter = ',', value_parser = parse_node)]
    assume_down: Vec<NodeId>,
}

#[derive(Debug, Clone, Args)]
struct Confirmation {
    /// Apply the plan without asking
    #[arg(short, long)]
    yes: bool,
    /// Check and print the plan, but do not apply it
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
}

fn parse_node(text: &str) -> Result<NodeId, String> {
    let id = crdb_shell::names::node_id(text);
    id.map(NodeId).ok_or_else(|| "expected a node id such as 2 or n2".to_owned())
}

impl From<RecoveryError> for Failure {
    fn from(error: RecoveryError) -> Self {
        use crdb_server::StoreDirError::Locked;
        let failure = Self::new(error.to_string());
        match error {
            RecoveryError::StoreDir(Locked { .. }) => {
                failure.hint("stop all surviving nodes first, and name each store once")
            }
            _ => failure,
        }
    }
}

/// Runs `debug recover`.
pub(super) fn run(args: &RecoverArgs) -> Result<ExitCode, Failure> {
    match &args.step {
        None => {
            let mut stores = args.stores.open()?;
            let plan = match plan_to_resume(&stores) {
                Some(plan) => plan,
                None => args.loss.plan(&collect(&stores)?)?,
            };
            apply(&plan, &mut stores, &args.probe, &args.confirmation)
        }
        Some(Step::CollectInfo { stores, output }) => {
            write(output.as_deref(), &SurvivorInfo::encode_all(&collect(&stores.open()?)?))
        }
        Some(Step::MakePlan { infos, output, quiet, loss, probe }) => {
            let infos = infos.iter().map(|path| read(path, SurvivorInfo::decode_all));
            let plan = loss.plan(&infos.collect::<Result<Vec<_>, _>>()?.concat())?;
            probe.check(&plan)?;
            if !quiet {
                print_error(&plan.report());
            }
            write(output.as_deref(), &plan.encode())
        }
        Some(Step::ApplyPlan { plan, stores, probe, confirmation }) => {
            apply(&read(plan, Plan::decode)?, &mut stores.open()?, probe, confirmation)
        }
    }
}

impl Stores {
    fn open(&self) -> Result<Vec<Survivor>, RecoveryError> {
        self.stores.iter().map(|path| Survivor::open(path)).collect()
    }
}

fn collect(stores: &[Survivor]) -> Result<Vec<SurvivorInfo>, RecoveryError> {
    stores.iter().map(Survivor::collect).collect()
}

/// Returns the plan of an earlier run, if it fits all `stores` and either has work left on them or
/// has no other survivors.
fn plan_to_resume(stores: &[Survivor]) -> Option<Plan> {
    let resumes = |plan: &&Plan| {
        let checks: Result<Vec<_>, _> = stores.iter().map(|store| store.check(plan)).collect();
        checks.is_ok_and(|checks| {
            checks.contains(&Applicability::Pending) || checks.len() == plan.survivors().count()
        })
    };
    stores.iter().filter_map(Survivor::unfinished_plan).find(resumes).cloned()
}

impl AcceptedLoss {
    /// Makes a plan, and refuses it if it discards rows without permission.
    fn plan(&self, infos: &[SurvivorInfo]) -> Result<Plan, RecoveryError> {
        let now = wall_clock().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let plan = make_plan(infos, crdb_keys::nanos(now))?;
        if plan.discards_rows() && !self.discard_lost_data {
            print_error(&format!("{}\n", plan.report()));
            return Err(RecoveryError::DataLost);
        }
        Ok(plan)
    }
}

impl ProbeFlags {
    fn check(&self, plan: &Plan) -> Result<(), Failure> {
        let limits = limits::from_env()?.server;
        Ok(client::block_on(check_lost_nodes_are_down(plan, &self.assume_down, &limits))??)
    }
}

fn apply(
    plan: &Plan,
    stores: &mut [Survivor],
    probe: &ProbeFlags,
    confirmation: &Confirmation,
) -> Result<ExitCode, Failure> {
    let checks = stores.iter().map(|store| store.check(plan)).collect::<Result<Vec<_>, _>>()?;
    let is_pending = checks.contains(&Applicability::Pending);
    if is_pending {
        probe.check(plan)?;
    }
    write_stdout(&plan.report())?;
    if confirmation.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    if is_pending && !confirmation.yes {
        confirm()?;
        // A node may have returned while the question was open.
        probe.check(plan)?;
    }
    write_stdout("\n")?;
    for (store, check) in stores.iter_mut().zip(checks) {
        store.apply(plan)?;
        let when = if check == Applicability::Applied { "was already" } else { "is" };
        write_stdout(&format!("The plan {when} applied to {}.\n", store.node()))?;
    }
    let others = plan.survivors().filter(|node| stores.iter().all(|store| store.node() != *node));
    let others: Vec<String> = others.map(|node| node.to_string()).collect();
    if !others.is_empty() {
        write_stdout(&format!(
            "It must also be applied to {} before any start.\n",
            others.join(", ")
        ))?;
    }
    print("Start the survivors, then add new nodes: the recovered ranges have one replica.\n")
}

fn confirm() -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::new("nothing was changed: there is no terminal to ask on")
            .hint("pass --yes to apply the plan"));
    }
    print_error("\nApply this plan? [y/N] ");
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|error| Failure::new(format!("cannot read the answer: {error}")))?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::new("cancelled; nothing was changed")),
    }
}

fn read<T>(path: &Path, decode: fn(&str) -> Result<T, RecoveryError>) -> Result<T, Failure> {
    let failure = |why: String| Failure::new(format!("cannot read {}: {why}", path.display()));
    let text = File::open(path).and_then(crdb_text::read_to_string);
    decode(&text.map_err(|error| failure(error.to_string()))?)
        .map_err(|error| failure(error.to_string()))
}

fn write(output: Option<&Path>, text: &str) -> Result<ExitCode, Failure> {
    let Some(path) = output else { return print(text) };
    std::fs::write(path, text)
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))?;
    Ok(ExitCode::SUCCESS)
}
