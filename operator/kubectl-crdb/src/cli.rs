//! The command line: the subcommands and their help texts.

use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use crdb_shell::ShellArgs;

use crate::events::EventsArgs;
use crate::output::{ListFlags, Output};
use crate::ranges::RangesArgs;
use crate::style::Color;
use crate::zones::ZonesCommand;

/// Inspect and manage crdb clusters on Kubernetes, and open SQL shells on them.
#[derive(Debug, Clone, Parser)]
#[command(name = "kubectl-crdb", bin_name = "kubectl crdb", disable_help_subcommand = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalFlags,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The flags of every command.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct GlobalFlags {
    /// Namespace of the cluster [default: that of the context]
    #[arg(short = 'n', long, global = true)]
    pub(crate) namespace: Option<String>,
    /// Name of the kubeconfig context to use
    #[arg(long, global = true)]
    pub(crate) context: Option<String>,
    /// Name of the cluster; optional if the namespace has only one
    #[arg(short = 'c', long, global = true)]
    pub(crate) cluster: Option<String>,
    /// Whether to colour the output
    #[arg(long, global = true, value_enum, default_value_t)]
    pub(crate) color: Color,
}

/// The subcommands.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum Command {
    /// Show the health of a cluster, problems first, and suggest next steps
    #[command(after_help = "Examples:\n  \
        kubectl crdb status                     the only cluster of the namespace\n  \
        kubectl crdb status prod -n db --watch  again at every change\n  \
        kubectl crdb status prod -o yaml        the whole object")]
    Status(StatusArgs),
    /// List the nodes of a cluster
    #[command(after_help = "Examples:\n  \
        kubectl crdb nodes -c prod -o wide\n  \
        kubectl crdb nodes --zone us-east-1a -o name   the pods of a zone")]
    Nodes(NodesArgs),
    /// List the ranges with their replicas and pending changes
    #[command(after_help = "Examples:\n  \
        kubectl crdb ranges --under-replicated\n  \
        kubectl crdb ranges --node node-2 -o json\n  \
        kubectl crdb ranges --table shop.users")]
    Ranges(RangesArgs),
    /// List the regions with their zones, nodes and databases
    #[command(after_help = "Examples:\n  \
        kubectl crdb regions")]
    Regions(ListFlags),
    /// Show, change and verify zone configurations, which control data placement
    #[command(
        subcommand,
        after_help = "Examples:\n  \
        kubectl crdb zones show\n  \
        kubectl crdb zones set 'DATABASE shop' --num-replicas 5\n  \
        kubectl crdb zones set 'PARTITION eu OF TABLE shop.users' --constraints '[+region=eu]'\n  \
        kubectl crdb zones diff\n  \
        kubectl crdb zones conformance --target 'TABLE shop.users' --history"
    )]
    Zones(ZonesCommand),
    /// List the events of a cluster, its pods and its volumes
    #[command(after_help = "Examples:\n  \
        kubectl crdb events --warnings")]
    Events(EventsArgs),
    /// Remove nodes from a cluster: move their data to other nodes, then delete their pods
    #[command(after_help = "A node is named by its id (2, n2, node-2), its pod or its slot.\n\n\
        Exit status: 0 done, 1 failed, 2 wrong usage, 3 refused, 4 not done in time.\n\n\
        Examples:\n  \
        kubectl crdb decommission node-2\n  \
        kubectl crdb decommission node-2 --replace -y      a new node takes its place first\n  \
        kubectl crdb decommission node-2 --hold            stop when it is empty, to be able to go back\n  \
        kubectl crdb decommission node-2 --node-is-dead    it is lost and never returns\n  \
        kubectl crdb decommission node-2 --dry-run         only whether it could leave")]
    Decommission(DecommissionArgs),
    /// Add a replacement for each node, then decommission the old one
    #[command(mut_arg("replace", |flag| flag.hide(true)), after_help = "Examples:\n  \
        kubectl crdb replace node-2\n  \
        kubectl crdb replace node-2 --node-is-dead   it is lost and never returns")]
    Replace(DecommissionArgs),
    /// Cancel the decommissioning of nodes
    #[command(after_help = "Examples:\n  \
        kubectl crdb recommission node-2")]
    Recommission(NodesToChange),
    /// Permanently remove nodes that were decommissioned with --hold
    #[command(after_help = "Examples:\n  \
        kubectl crdb finalize-decommission node-2")]
    FinalizeDecommission(NodesToChange),
    /// Set the number of nodes in pools
    #[command(
        after_help = "When a pool has too many nodes, those that are not ready leave first, then the \
        newest.\n\n\
        Examples:\n  \
        kubectl crdb scale east-a=3\n  \
        kubectl crdb scale east-a=2 east-b=2 -y --timeout 10m"
    )]
    Scale(ScaleArgs),
    /// Move leases and clients off nodes for maintenance; their data stays in place
    #[command(after_help = "Examples:\n  \
        kubectl crdb drain node-2\n  \
        kubectl crdb undrain node-2")]
    Drain(NodesToChange),
    /// Return drained nodes to service
    #[command(after_help = "Examples:\n  \
        kubectl crdb undrain node-2")]
    Undrain(NodesToChange),
    /// Restart all nodes, one at a time
    #[command(
        after_help = "Each node is restarted when all ranges have their replicas again. A changed pod \
        template comes along.\n\n\
        Examples:\n  \
        kubectl crdb restart\n  \
        kubectl crdb restart -y --wait=false"
    )]
    Restart(ChangeFlags),
    /// Show or change the load balancer
    #[command(
        subcommand,
        after_help = "Examples:\n  \
        kubectl crdb lb status\n  \
        kubectl crdb lb endpoints\n  \
        kubectl crdb lb switch envoy"
    )]
    Lb(crate::balancer::LbCommand),
    /// Explain what the operator is waiting for, or what blocks a node's decommission
    #[command(after_help = "Examples:\n  \
        kubectl crdb why\n  \
        kubectl crdb why node-2")]
    Why {
        /// Node to explain [default: the whole cluster]
        #[arg(value_name = "NODE")]
        node: Option<String>,
    },
    /// Open a SQL shell on a cluster, or run statements, over a forwarded port
    #[command(after_help = "Examples:\n  \
        kubectl crdb sql -c prod\n  \
        kubectl crdb sql -c prod -e 'SHOW TABLES' --format csv\n  \
        kubectl crdb sql -c prod -d shop < schema.sql")]
    Sql(SqlArgs),
    /// Print the versions of the plugin, the operator and the clusters
    #[command(after_help = "Examples:\n  \
        kubectl crdb version\n  \
        kubectl crdb version --client   without asking the API server")]
    Version(VersionArgs),
    /// Print a completion script
    #[command(
        long_about = "Print a completion script.\n\n\
        For 'kubectl crdb <TAB>', put a link named kubectl_complete-crdb to this program next to it\n\
        on the PATH; kubectl asks it. The scripts printed here complete the program kubectl-crdb\n\
        itself.",
        after_help = "Examples:\n  \
        source <(kubectl crdb completion bash)\n  \
        ln -s \"$(command -v kubectl-crdb)\" ~/.local/bin/kubectl_complete-crdb"
    )]
    Completion {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
}

/// The output flags of commands that can watch a cluster.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct PrintFlags {
    /// Output format
    #[arg(short = 'o', long, value_enum, default_value_t)]
    pub(crate) output: Output,
    /// Print again after every change, until interrupted
    #[arg(short = 'w', long)]
    pub(crate) watch: bool,
    /// Do not print table headers
    #[arg(long)]
    pub(crate) no_headers: bool,
}

/// Flags of `status`.
#[derive(Debug, Clone, Args)]
pub(crate) struct StatusArgs {
    /// Name of the cluster; the same as --cluster
    #[arg(value_name = "CLUSTER")]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) printing: PrintFlags,
}

/// Flags of `nodes`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NodesArgs {
    /// Show only nodes in this zone
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// Show only nodes in this region
    #[arg(long)]
    pub(crate) region: Option<String>,
    #[command(flatten)]
    pub(crate) printing: PrintFlags,
}

/// The flags of commands that change a cluster.
#[derive(Debug, Clone, Args)]
pub(crate) struct ChangeFlags {
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    pub(crate) yes: bool,
    /// Wait until the change is complete; --wait=false returns at once
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", action = clap::ArgAction::Set)]
    pub(crate) wait: bool,
    /// Maximum time to wait, such as 90s, 10m or 2h [default: no limit]
    #[arg(long, value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    /// Validate the change on the API server without applying it
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Change a field even if a tool such as Argo CD, Flux or Helm manages it
    #[arg(long)]
    pub(crate) force: bool,
    /// Output format of the result; table shows live progress
    #[arg(short = 'o', long, value_enum, default_value_t)]
    pub(crate) output: Output,
}

/// Flags of `decommission`.
#[derive(Debug, Clone, Args)]
pub(crate) struct DecommissionArgs {
    /// Nodes to decommission
    #[arg(value_name = "NODE", required = true)]
    pub(crate) nodes: Vec<String>,
    /// Add a replacement node first
    #[arg(long)]
    pub(crate) replace: bool,
    /// Stop when the node is empty; then finalize-decommission removes it, or recommission keeps it
    #[arg(long)]
    pub(crate) hold: bool,
    /// The node is permanently lost
    #[arg(long, visible_alias = "volume-lost")]
    pub(crate) node_is_dead: bool,
    /// Reason to record in the CrdbCluster
    #[arg(long)]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) change_flags: ChangeFlags,
}

/// The arguments of commands that change specific nodes.
#[derive(Debug, Clone, Args)]
pub(crate) struct NodesToChange {
    /// Nodes to change
    #[arg(value_name = "NODE", required = true)]
    pub(crate) nodes: Vec<String>,
    #[command(flatten)]
    pub(crate) change_flags: ChangeFlags,
}

/// Flags of `scale`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ScaleArgs {
    /// Pools and their new node counts
    #[arg(value_name = "POOL=N", required = true, value_parser = pool_size)]
    pub(crate) pools: Vec<(String, u32)>,
    #[command(flatten)]
    pub(crate) change_flags: ChangeFlags,
}

/// Parses a duration such as `90s`, `10m` or `2h`. A bare number means seconds.
fn duration(text: &str) -> Result<Duration, String> {
    let (number, unit) = match text.strip_suffix(['s', 'm', 'h']) {
        Some(number) => (number, text.chars().next_back()),
        None => (text, None),
    };
    let number: u64 =
        number.parse().map_err(|_| "a time is written as 90s, 10m or 2h".to_owned())?;
    let seconds = match unit {
        Some('m') => number.saturating_mul(60),
        Some('h') => number.saturating_mul(3600),
        _ => number,
    };
    Ok(Duration::from_secs(seconds))
}

fn pool_size(text: &str) -> Result<(String, u32), String> {
    let (pool, nodes) = text.split_once('=').ok_or("a pool is scaled as NAME=NUMBER")?;
    let nodes = nodes.parse().map_err(|_| format!("{nodes:?} is no number of nodes"))?;
    Ok((pool.to_owned(), nodes))
}

/// Flags of `sql`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SqlArgs {
    /// User to log in as
    #[arg(short = 'u', long, default_value = "root")]
    pub(crate) user: String,
    /// Database to use
    #[arg(short = 'd', long, default_value = "defaultdb")]
    pub(crate) database: String,
    #[command(flatten)]
    pub(crate) shell: ShellArgs,
}

/// Flags of `version`.
#[derive(Debug, Clone, Args)]
pub(crate) struct VersionArgs {
    /// Print only the plugin's version, without contacting the API server
    #[arg(long)]
    pub(crate) client: bool,
}

/// Removes the first `--`, so that shell flags may follow one, as kubectl users expect: `kubectl
/// crdb sql -- -e 'SELECT 1'`.
pub(crate) fn without_separator(mut arguments: Vec<String>) -> Vec<String> {
    if let Some(at) = arguments.iter().position(|argument| argument == "--") {
        arguments.remove(at);
    }
    arguments
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        let arguments = line.split(' ').map(ToOwned::to_owned).collect();
        Cli::try_parse_from(without_separator(arguments))
    }

    #[test]
    fn the_flag_definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_has_examples() {
        for command in Cli::command().get_subcommands_mut() {
            let help = command.render_long_help().to_string();
            let examples = help.split("Examples:").nth(1);
            let name = command.get_name();
            assert!(examples.is_some_and(|text| text.contains("kubectl")), "{name}: {help}");
        }
    }

    #[test]
    fn shell_flags_may_follow_a_separator() {
        for line in [
            "kubectl-crdb sql -c prod -- -e SELECT --format csv -u ann",
            "kubectl-crdb -c prod sql -e SELECT --format csv -u ann",
        ] {
            let cli = parse(line).unwrap();
            assert_eq!(cli.global.cluster.as_deref(), Some("prod"));
            let Command::Sql(args) = cli.command else { panic!("{line}") };
            assert_eq!(
                (args.user.as_str(), args.shell.execute),
                ("ann", vec!["SELECT".to_owned()])
            );
        }
    }

    #[test]
    fn pool_sizes_and_timeouts_are_parsed() {
        let Command::Scale(args) =
            parse("kubectl-crdb scale a=3 b=0 --timeout 10m").unwrap().command
        else {
            panic!("another command");
        };
        assert_eq!(args.pools, [("a".to_owned(), 3), ("b".to_owned(), 0)]);
        assert_eq!(args.change_flags.timeout, Some(Duration::from_secs(600)));
        assert!(args.change_flags.wait);
        let line = "kubectl-crdb decommission node-2 3 --wait=false --timeout 5";
        let Command::Decommission(args) = parse(line).unwrap().command else {
            panic!("another command");
        };
        assert_eq!((args.nodes.len(), args.change_flags.wait), (2, false));
        assert_eq!(args.change_flags.timeout, Some(Duration::from_secs(5)));
    }

    #[test]
    fn wrong_usage_is_refused() {
        for line in ["kubectl-crdb scale a", "kubectl-crdb scale a=x", "kubectl-crdb decommission"]
        {
            assert_eq!(parse(line).unwrap_err().exit_code(), i32::from(crate::failure::USAGE));
        }
        for line in ["kubectl-crdb", "kubectl-crdb fly", "kubectl-crdb nodes -o xml"] {
            assert_eq!(parse(line).unwrap_err().exit_code(), i32::from(crate::failure::USAGE));
        }
    }
}
