//! The commands of `crdb gen`: configurations of load balancers for the nodes of a running cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use crdb_balancer::{Endpoint, Locality, Name, envoy, haproxy};
use crdb_proto::admin::{Membership, NodeStatus};
use crdb_proto::kv::NodeDescriptor;
use crdb_shell::ConnectionArgs;
use regex::Regex;

use super::{Failure, client, print_error};

/// Commands of `gen`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum GenCommand {
    /// Write haproxy.cfg, which spreads SQL connections over the ready nodes
    #[command(after_help = "Examples:
  crdb gen haproxy --insecure --host=db1 && haproxy -f haproxy.cfg
  crdb gen haproxy --insecure --listen-port=26000          on the machine of a node
  crdb gen haproxy --insecure --locality='region=us.*' --out=-")]
    Haproxy(GenArgs),
    /// Write envoy.yaml, which spreads SQL connections over the ready nodes
    #[command(after_help = "Examples:
  crdb gen envoy --insecure --host=db1 && envoy -c envoy.yaml
  crdb gen envoy --insecure --listen-port=26000            on the machine of a node
  crdb gen envoy --insecure --locality='region=us.*' --out=-")]
    Envoy(GenArgs),
}

impl GenCommand {
    /// Name of the command in messages.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Haproxy(_) => "gen haproxy",
            Self::Envoy(_) => "gen envoy",
        }
    }
}

/// Flags of the commands of `gen`.
#[derive(Debug, Clone, Args)]
pub(crate) struct GenArgs {
    /// File to write or replace; - for standard output [default: haproxy.cfg or envoy.yaml]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Use only nodes that have all these tiers; an expression must match the whole value
    #[arg(long, value_name = "KEY=REGEX,...", value_delimiter = ',', value_parser = tier_filter)]
    locality: Vec<TierFilter>,
    /// Port at which the load balancer takes clients
    #[arg(long, value_name = "PORT", default_value_t = 26257)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    listen_port: u16,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// One tier of `--locality`.
#[derive(Debug, Clone)]
struct TierFilter {
    written: String,
    key: String,
    value: Regex,
}

fn tier_filter(text: &str) -> Result<TierFilter, String> {
    let tier = text.split_once('=').filter(|(key, value)| !key.is_empty() && !value.is_empty());
    let (key, value) = tier.ok_or("a tier has the form key=regex")?;
    let value = Regex::new(&format!("^(?:{value})$")).map_err(|error| error.to_string())?;
    Ok(TierFilter { written: text.to_owned(), key: key.to_owned(), value })
}

/// Runs a command of `gen`.
pub(crate) fn run(command: &GenCommand) -> Result<ExitCode, Failure> {
    let (GenCommand::Haproxy(args) | GenCommand::Envoy(args)) = command;
    let status = client::block_on(async {
        client::Admin::connect(&args.connection).await?.cluster_status().await
    })??;
    let nodes = select(&status.nodes, &args.locality)?;
    let nodes = nodes.into_iter().map(endpoint).collect::<Result<Vec<_>, _>>()?;
    let (file, text) = match command {
        GenCommand::Haproxy(_) => ("haproxy.cfg", haproxy::standalone(args.listen_port, &nodes)),
        GenCommand::Envoy(_) => ("envoy.yaml", envoy::standalone(args.listen_port, &nodes)),
    };
    let path = args.out.as_deref().unwrap_or(Path::new(file));
    if path == Path::new("-") {
        return super::print(&text);
    }
    std::fs::write(path, text)
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))?;
    Ok(ExitCode::SUCCESS)
}

/// The nodes that stay in the cluster and pass all filters, by id.
fn select<'a>(
    nodes: &'a [NodeStatus],
    filters: &[TierFilter],
) -> Result<Vec<&'a NodeDescriptor>, Failure> {
    let mut active = Vec::new();
    for status in nodes {
        let Some(node) = &status.descriptor else { continue };
        match status.membership() {
            Membership::Active => active.push(node),
            Membership::Decommissioning => print_error(&format!(
                "warning: node {} status is decommissioning, excluding from the configuration\n",
                node.node_id
            )),
            Membership::Decommissioned => {}
        }
    }
    active.sort_by_key(|node| node.node_id);
    let (chosen, others): (Vec<_>, Vec<_>) = active.into_iter().partition(|node| {
        filters.iter().all(|TierFilter { key, value, .. }| {
            node.locality.iter().any(|tier| tier.key == *key && value.is_match(&tier.value))
        })
    });
    if !chosen.is_empty() {
        return Ok(chosen);
    }
    let locality = |node: &NodeDescriptor| {
        let tiers = node.locality.iter().map(|tier| format!("{}={}", tier.key, tier.value));
        tiers.collect::<Vec<_>>().join(",")
    };
    let found: BTreeSet<String> = others.into_iter().map(locality).collect();
    let written: Vec<&str> = filters.iter().map(|filter| filter.written.as_str()).collect();
    Err(Failure::new(format!(
        "no nodes match locality filter {}. Found localities: [{}]",
        written.join(","),
        Vec::from_iter(found).join(" ")
    )))
}

fn endpoint(node: &NodeDescriptor) -> Result<Endpoint<Name>, Failure> {
    let NodeDescriptor { node_id, sql_address, http_address, .. } = node;
    let parse = || {
        let (host, sql_port) = sql_address.rsplit_once(':')?;
        Some(Endpoint {
            name: Name::try_from(format!("cockroach{node_id}")).ok()?,
            host: Name::try_from(host.trim_matches(['[', ']']).to_owned()).ok()?,
            sql_port: sql_port.parse().ok()?,
            http_port: http_address.rsplit_once(':')?.1.parse().ok()?,
            locality: Locality::default(),
        })
    };
    parse().ok_or_else(|| {
        Failure::new(format!(
            "node {node_id} advertises {sql_address:?} for SQL and {http_address:?} for HTTP, \
             which a load balancer cannot use"
        ))
        .hint("start that node with --advertise-sql-addr=HOST:PORT.")
    })
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::Tier;

    use super::*;

    #[test]
    fn nodes_are_selected_by_membership_and_whole_tiers() {
        let nodes = [
            (3, "us-west", Membership::Active),
            (1, "us-east", Membership::Active),
            (2, "aus", Membership::Active),
            (4, "us-east", Membership::Decommissioning),
            (5, "us-east", Membership::Decommissioned),
        ]
        .map(|(node_id, region, membership)| {
            let locality = vec![Tier { key: "region".to_owned(), value: region.to_owned() }];
            let descriptor = Some(NodeDescriptor { node_id, locality, ..Default::default() });
            NodeStatus { descriptor, membership: membership.into(), ..Default::default() }
        });
        let ids = |filters: &[&str]| {
            let filters: Vec<_> = filters.iter().map(|text| tier_filter(text).unwrap()).collect();
            select(&nodes, &filters).map(|nodes| Vec::from_iter(nodes.iter().map(|n| n.node_id)))
        };
        assert_eq!(ids(&[]).unwrap(), [1, 2, 3]);
        assert_eq!(ids(&["region=us.*"]).unwrap(), [1, 3]);
        assert_eq!(ids(&["region=us|aus"]).unwrap(), [2]);
        assert_eq!(
            ids(&["region=aus", "zone=a"]).unwrap_err().message,
            "no nodes match locality filter region=aus,zone=a. \
             Found localities: [region=aus region=us-east region=us-west]"
        );
        assert!(tier_filter("region").is_err() && tier_filter("region=(").is_err());
    }
}
