//! The command line: the subcommands and their help texts.

use clap::{Parser, Subcommand};

use crate::backup::{BackupArgs, RestoreArgs};
use crate::bundle::BundleArgs;
use crate::console::ConsoleArgs;
use crate::contexts::SitesChangeFlags;
use crate::create::CreateArgs;
use crate::decommission::DecommissionArgs;
use crate::events::EventsArgs;
use crate::flags::{ChangeFlags, GlobalFlags, NodesToChange, PrintFlags};
use crate::logs::LogsArgs;
use crate::nodes::NodesArgs;
use crate::output::ListFlags;
use crate::ranges::RangesArgs;
use crate::resize::ResizeArgs;
use crate::scale::ScaleArgs;
use crate::sql::SqlArgs;
use crate::status::StatusArgs;
use crate::upgrade::UpgradeArgs;
use crate::version::VersionArgs;
use crate::what_if::WhatIfArgs;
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

/// The subcommands.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum Command {
    /// Print or apply a manifest that fits the zones and storage classes of this Kubernetes cluster
    #[command(after_help = "Examples:\n  \
        kubectl crdb create --tls > cluster.yaml\n  \
        kubectl crdb create prod --profile production --nodes 6 --size 100Gi --apply")]
    Create(CreateArgs),
    /// Check whether a namespace can run a cluster; the exit status is 1 if a check finds an error
    #[command(after_help = "Examples:\n  \
        kubectl crdb doctor -n db\n  \
        kubectl crdb doctor --contexts us,eu,ap   check the links and specs of the sites instead")]
    Doctor(crate::doctor::DoctorArgs),
    /// Show the health of a cluster, problems first, and suggest next steps
    #[command(after_help = "Examples:\n  \
        kubectl crdb status                     the only cluster in the namespace\n  \
        kubectl crdb status prod -n db --watch  print after every change\n  \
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
    /// Show which tables would lose their quorum or their spare replica if nodes failed
    #[command(after_help = "Nodes that are down count as failed too. Nothing is changed.\n\n\
        Examples:\n  \
        kubectl crdb what-if node-2 node-3\n  \
        kubectl crdb what-if --zone us-east-1a\n  \
        kubectl crdb what-if site=eu\n  \
        kubectl crdb what-if --region eu -o json")]
    WhatIf(WhatIfArgs),
    /// Open the web console in a browser, and forward it until Ctrl-C
    #[command(
        after_help = "With TLS, the console is logged in as root. The printed address has a \
        secret, without which\nthe forwarded port refuses every request.\n\n\
        Examples:\n  \
        kubectl crdb console\n  \
        kubectl crdb console --no-browser --port 8080"
    )]
    Console(ConsoleArgs),
    /// List the regions with their zones, nodes and databases
    #[command(after_help = "Examples:\n  \
        kubectl crdb regions")]
    Regions(ListFlags),
    /// List the sites of a database that spans several Kubernetes clusters
    #[command(after_help = "Examples:\n  \
        kubectl crdb sites -o wide")]
    Sites(PrintFlags),
    /// Add and remove sites, and choose the coordinator
    #[command(
        subcommand,
        after_help = "Repeating a command continues it. --dry-run prints the manifests, and \
        --timeout applies\nto each step.\n\n\
        Examples:\n  \
        kubectl crdb site add us --peer-domain prod-peers.db.svc.us.example --cidr 10.1.0.0/16\n  \
        kubectl crdb site add eu --to-context eu --peer-domain prod-peers.db.svc.eu.example \
        --cidr 10.2.0.0/16 --pool a=eu/eu-1a:3\n  \
        kubectl crdb site coordinator eu --contexts us,eu,ap\n  \
        kubectl crdb site remove ap --contexts us,eu --site-is-dead"
    )]
    Site(crate::site::SiteCommand),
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
    /// Print the logs of all nodes, or of some
    #[command(after_help = "Examples:\n  \
        kubectl crdb logs --since 10m\n  \
        kubectl crdb logs -f --tail 20\n  \
        kubectl crdb logs node-2 --previous   the run that crashed")]
    Logs(LogsArgs),
    /// Collect a cluster's objects, events and logs into a zip archive for a bug report
    #[command(after_help = "The archive has no Secrets and no rows. Environment values, the \
        commands of sidecars,\nother tools' annotations and the column values in logged keys are \
        removed. Parts that\ncannot be read are listed in errors.txt; the exit status is still \
        0.\n\n\
        Read the logs before you share them. They name users, client addresses, databases \
        and\ntables. Records of the audit log are left out, but other lines quote changes of \
        roles\nand settings, with passwords masked, and an error message may quote a value.\n\
        The operator's \
        log also covers its other clusters.\n\n\
        Examples:\n  \
        kubectl crdb debug-bundle\n  \
        kubectl crdb debug-bundle report.zip --since 2h\n  \
        kubectl crdb debug-bundle --no-logs")]
    DebugBundle(BundleArgs),
    /// Remove nodes from a cluster: move their data to other nodes, then delete their pods
    #[command(after_help = "A node is named by its id (2, n2, node-2), its pod or its slot.\n\n\
        Exit status: 0 success, 1 failure, 2 usage error, 3 refused, 4 timed out.\n\n\
        Examples:\n  \
        kubectl crdb decommission node-2\n  \
        kubectl crdb decommission node-2 --replace -y      add a replacement node first\n  \
        kubectl crdb decommission node-2 --hold            stop when it is empty; can be undone\n  \
        kubectl crdb decommission node-2 --node-is-dead    the node is permanently lost\n  \
        kubectl crdb decommission node-2 --dry-run         only check that it can be removed")]
    Decommission(DecommissionArgs),
    /// Add a replacement for each node, then decommission the old one
    #[command(mut_arg("replace", |flag| flag.hide(true)), after_help = "Examples:\n  \
        kubectl crdb replace node-2\n  \
        kubectl crdb replace node-2 --node-is-dead   the node is permanently lost")]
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
        after_help = "When a pool has too many nodes, unready ones are removed first, then the \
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
        after_help = "Each node restarts once all ranges are fully replicated again. A changed pod \
        template is applied in the same restart.\n\n\
        Examples:\n  \
        kubectl crdb restart\n  \
        kubectl crdb restart -y --wait=false"
    )]
    Restart(ChangeFlags),
    /// Upgrade the nodes one at a time, or show, pause, roll back or finalize an upgrade
    #[command(after_help = "The operator checks the image, upgrades and watches one canary node, \
        then upgrades the\nothers. The command waits until all nodes run the new version. \
        Repeating it retries an\nupgrade that failed.\n\n\
        Exit status: 0 success, 1 failure or rolled back, 2 usage error, 3 refused, 4 timed \
        out.\n\n\
        Examples:\n  \
        kubectl crdb upgrade v0.2.0\n  \
        kubectl crdb upgrade v0.2.0 --contexts us,eu,ap\n  \
        kubectl crdb upgrade v0.2.0 --image registry.example.com/crdb-node\n  \
        kubectl crdb upgrade status --watch\n  \
        kubectl crdb upgrade rollback\n  \
        kubectl crdb upgrade finalize")]
    Upgrade(UpgradeArgs),
    /// Change the size or the storage class of the nodes' volumes
    #[command(after_help = "Volumes grow online. For a smaller size or another class the nodes \
        are replaced one at\na time, which asks for confirmation.\n\n\
        Exit status: 0 success, 1 failure, 2 usage error, 3 refused or the volumes cannot grow,\n\
        4 timed out.\n\n\
        Examples:\n  \
        kubectl crdb resize 200Gi\n  \
        kubectl crdb resize 500Gi --pool east-a\n  \
        kubectl crdb resize 200Gi --storage-class fast")]
    Resize(ResizeArgs),
    /// Stop all nodes, and keep their volumes
    #[command(after_help = "Examples:\n  \
        kubectl crdb stop -c staging -y\n  \
        kubectl crdb stop --contexts us,eu,ap")]
    Stop(SitesChangeFlags),
    /// Start a stopped cluster
    #[command(after_help = "Examples:\n  \
        kubectl crdb start -c staging --timeout 5m")]
    Start(SitesChangeFlags),
    /// Back up a cluster now
    #[command(after_help = "Exit status: 0 success, 1 failure, 2 usage error, 3 refused, 4 timed \
        out.\n\n\
        Examples:\n  \
        kubectl crdb backup                 to the storage of the cluster's schedule\n  \
        kubectl crdb backup --incremental\n  \
        kubectl crdb backup --url s3://bucket/path --secret s3-credentials")]
    Backup(BackupArgs),
    /// List the backups, the schedules, and the times that can be restored
    #[command(after_help = "Examples:\n  \
        kubectl crdb backups\n  \
        kubectl crdb backups -c prod -o json")]
    Backups(ListFlags),
    /// Restore databases, or a whole cluster into an empty one; nothing is overwritten
    #[command(after_help = "Exit status: 0 success, 1 failure, 2 usage error, 3 refused, 4 timed \
        out.\n\n\
        Examples:\n  \
        kubectl crdb restore --database shop --new-name shop_old --as-of 2026-03-01T12:00:00Z\n  \
        kubectl crdb restore --database shop --backup hourly-20260301-120000\n  \
        kubectl crdb restore -c copy --schedule hourly   all of another cluster")]
    Restore(RestoreArgs),
    /// Restore service after most replicas of some ranges are lost for good; this can lose data
    #[command(
        after_help = "Stops the cluster, shows a plan with the tables that may lose data, and \
        asks. Then the\nnamed nodes are removed and replaced. Repeating the command continues an \
        interrupted\nrecovery. --timeout applies to each step.\n\n\
        Examples:\n  \
        kubectl crdb recover node-2 node-3\n  \
        kubectl crdb recover --contexts us --dead-sites eu,ap"
    )]
    Recover(crate::recover::RecoverArgs),
    /// Show or change the load balancer
    #[command(
        subcommand,
        after_help = "Examples:\n  \
        kubectl crdb lb status\n  \
        kubectl crdb lb endpoints\n  \
        kubectl crdb lb switch envoy"
    )]
    Lb(crate::balancer::LbCommand),
    /// List and renew certificates, rotate the CA, and issue client certificates
    #[command(
        subcommand,
        after_help = "Examples:\n  \
        kubectl crdb cert list\n  \
        kubectl crdb cert renew\n  \
        kubectl crdb cert rotate-ca --overlap 10m\n  \
        kubectl crdb cert client ann --certs-dir certs"
    )]
    Cert(crate::cert::CertCommand),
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
        kubectl crdb version --client   without contacting the API server")]
    Version(VersionArgs),
    /// Print a completion script
    #[command(
        long_about = "Print a completion script.\n\n\
        For 'kubectl crdb <TAB>', put a link named kubectl_complete-crdb to this program next to it\n\
        on the PATH; kubectl calls it. The scripts printed here complete the program kubectl-crdb\n\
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
    use std::time::Duration;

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
