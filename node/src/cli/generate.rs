//! `crdb gen`: generates load balancer configurations for the nodes of a running cluster.

use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use crdb_balancer::{Endpoint, Locality, Name, envoy, haproxy};
use crdb_proto::admin::{Membership, NodeStatus};
use crdb_proto::kv::NodeDescriptor;
use crdb_shell::ConnectionArgs;
use regex::Regex;

use super::client;
use super::failure::Failure;
use super::output::{print, print_error};

/// Commands of `gen`.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum GenCommand {
    /// Write haproxy.cfg, which balances SQL connections over the ready nodes
    #[command(after_help = "Examples:
  crdb gen haproxy --insecure --host=db1 && haproxy -f haproxy.cfg
  crdb gen haproxy --insecure --listen-port=26000          if a local node uses port 26257
  crdb gen haproxy --insecure --locality='region=us.*' --out=-")]
    Haproxy(GenArgs),
    /// Write envoy.yaml, which balances SQL connections over the ready nodes
    #[command(after_help = "Examples:
  crdb gen envoy --insecure --host=db1 && envoy -c envoy.yaml
  crdb gen envoy --insecure --listen-port=26000            if a local node uses port 26257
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
    /// Include only nodes whose locality matches all these tiers; each regex must match the whole
    /// value
    #[arg(long, value_name = "KEY=REGEX,...", value_delimiter = ',', value_parser = tier_filter)]
    locality: Vec<TierFilter>,
    /// Port on which the load balancer listens for clients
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
    let (key, value) = tier.ok_or("each tier must have the form key=regex")?;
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
    let mut nodes = nodes.into_iter().map(endpoint).collect::<Result<Vec<_>, _>>()?;
    for warning in nodes.iter().filter_map(loopback_warning) {
        print_error(&warning);
    }
    let (file, text) = match command {
        GenCommand::Haproxy(_) => ("haproxy.cfg", haproxy::standalone(args.listen_port, &nodes)),
        GenCommand::Envoy(_) => {
            for host in nodes.iter_mut().filter_map(|node| node.http_host.as_mut()) {
                *host = resolve(host)?;
            }
            ("envoy.yaml", envoy::standalone(args.listen_port, &nodes))
        }
    };
    let path = args.out.as_deref().unwrap_or(Path::new(file));
    if path == Path::new("-") {
        return print(&text);
    }
    std::fs::write(path, text)
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the active nodes that match all filters, ordered by id.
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
        let (host, sql_port) = split_address(sql_address)?;
        let (http_host, http_port) = split_address(http_address)?;
        Some(Endpoint {
            name: Name::try_from(format!("cockroach{node_id}")).ok()?,
            http_host: (http_host != host).then_some(http_host),
            host,
            sql_port,
            http_port,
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

fn split_address(address: &str) -> Option<(Name, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((Name::try_from(host.trim_matches(['[', ']']).to_owned()).ok()?, port.parse().ok()?))
}

/// Returns a warning if a node serves SQL to other machines but health checks only on loopback.
fn loopback_warning(node: &Endpoint<Name>) -> Option<String> {
    let is_loopback = |host: &Name| {
        let host = host.to_string();
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    };
    let http = node.http_host.as_ref().filter(|it| is_loopback(it) && !is_loopback(&node.host))?;
    Some(format!(
        "warning: {} serves health checks only on {http}, which a load balancer on another \
         machine cannot reach; start it with another --http-addr\n",
        node.name
    ))
}

/// Resolves the host of a health check, preferring IPv4. Envoy accepts only an IP address there.
fn resolve(host: &Name) -> Result<Name, Failure> {
    let failed = |why: String| {
        Failure::new(format!("cannot resolve {host}, where a node serves health checks: {why}"))
            .hint("Envoy needs an IP address; start that node with --advertise-http-addr=IP:PORT.")
    };
    let found = (host.to_string(), 0).to_socket_addrs().map_err(|it| failed(it.to_string()))?;
    let address = found.map(|address| address.ip()).min_by_key(IpAddr::is_ipv6);
    let address = address.ok_or_else(|| failed("it has no address".to_owned()))?;
    Name::try_from(address.to_string()).map_err(|error| failed(error.to_string()))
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

    #[test]
    fn health_checks_follow_the_http_address() {
        let of = |sql: &str, http: &str| {
            let (sql_address, http_address) = (sql.to_owned(), http.to_owned());
            let node =
                endpoint(&NodeDescriptor { sql_address, http_address, ..Default::default() });
            let node = node.unwrap();
            (node.http_host.as_ref().map(Name::to_string), loopback_warning(&node).is_some())
        };
        assert_eq!(of("db1:26257", "db1:8080"), (None, false));
        assert_eq!(of("db1:26257", "[fd00::1]:8080"), (Some("fd00::1".to_owned()), false));
        assert_eq!(of("db1:26257", "localhost:8080"), (Some("localhost".to_owned()), true));
        assert_eq!(of("localhost:26257", "127.0.0.2:8080"), (Some("127.0.0.2".to_owned()), false));
    }
}
