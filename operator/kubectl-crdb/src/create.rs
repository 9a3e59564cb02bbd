//! `kubectl crdb create`: writes a manifest that fits the machines and storage classes at hand.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{Args, ValueEnum};
use crdb_api::{CrdbCluster, keys};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{ApiResource, DynamicObject, ListParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Map, Value, json};

use crate::client::connect;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::infrastructure::{self, Zone, class_names, default_class, follows_the_pod};
use crate::output::{self, note, print, warn, write_stdout};
use crate::resize::{Size, size};

/// The number of zones that are used unless the user names them: one for each replica.
const ZONES: usize = 3;

/// Flags of `create`.
#[derive(Debug, Clone, Args)]
pub(crate) struct CreateArgs {
    /// Name of the new cluster
    #[arg(value_name = "NAME", default_value = "crdb")]
    name: String,
    /// Number of nodes, which are spread evenly over the zones
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=99))]
    nodes: u32,
    /// Profile of the cluster; production implies --tls, and needs a machine for each node
    #[arg(long, value_enum, ignore_case = true, default_value = "dev")]
    profile: ProfileArg,
    /// Encrypt and authenticate all connections, with certificates from the operator's own CA
    #[arg(long)]
    tls: bool,
    /// Zones to use [default: up to three of one region]
    #[arg(long, value_delimiter = ',', value_name = "ZONE,...")]
    zones: Vec<String>,
    /// Do not pin nodes to zones, and do not read the machines
    #[arg(long, conflicts_with = "zones")]
    no_zones: bool,
    /// Storage class of the volumes [default: the default class, or the only one]
    #[arg(long)]
    storage_class: Option<String>,
    /// Size of each node's volume
    #[arg(long, default_value = "10Gi", value_parser = size)]
    size: Size,
    /// CPU request of each node
    #[arg(long, default_value = "250m")]
    cpu: String,
    /// CPU limit of each node, which some quotas require
    #[arg(long)]
    cpu_limit: Option<String>,
    /// Memory request and limit of each node
    #[arg(long, default_value = "1Gi")]
    memory: String,
    /// Secret with credentials of the registry; can be repeated
    #[arg(long = "pull-secret", value_name = "NAME")]
    pull_secrets: Vec<String>,
    /// Create the cluster instead of printing its manifest
    #[arg(long)]
    apply: bool,
}

/// The values of `--profile`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ProfileArg {
    Dev,
    Production,
}

impl CreateArgs {
    fn has_tls(&self) -> bool {
        self.tls || self.profile == ProfileArg::Production
    }
}

/// Runs `create`.
pub(crate) async fn run(global: &GlobalFlags, args: &CreateArgs) -> Result<ExitCode, Failure> {
    if args.profile == ProfileArg::Production && args.nodes < 3 {
        return Err(Failure::usage("--profile production needs at least three nodes"));
    }
    let (client, namespace) = connect(global).await?;
    let all = ListParams::default();
    let zones = match args.no_zones {
        true => Vec::new(),
        false => {
            let machines = Api::<Node>::all(client.clone()).list(&all).await.map_err(|error| {
                Failure::request("list the machines", &error).hint("--no-zones does without them")
            })?;
            choose_zones(&machines.items, args)?
        }
    };
    if zones.len() < ZONES {
        warn("with fewer than three zones, the cluster does not survive the loss of one");
    }
    if let Some(text) = missing_machines(args, &zones) {
        warn(&text);
    }
    let class =
        match (Api::<StorageClass>::all(client.clone()).list(&all).await, &args.storage_class) {
            (Ok(classes), wanted) => {
                let class = choose_class(&classes.items, wanted.as_deref())?;
                if zones.len() > 1 && !follows_the_pod(class) {
                    let name = class.name_any();
                    warn(&format!(
                        "storage class {name} binds at once, perhaps in another zone than the pod's"
                    ));
                }
                class.name_any()
            }
            (Err(_), Some(wanted)) => wanted.clone(),
            (Err(error), None) => {
                let failure = Failure::request("list the storage classes", &error);
                return Err(failure.hint("name one with --storage-class"));
            }
        };
    if !args.has_tls() {
        note("without --tls, every pod of the namespace can connect as root");
    }
    let manifest = manifest(args, &namespace, &zones, &class);
    if !args.apply {
        return print(&output::yaml(&manifest)?);
    }
    let object: DynamicObject = serde_json::from_value(manifest)
        .map_err(|error| Failure::new(format!("cannot build the manifest: {error}")))?;
    let resource = ApiResource::erase::<CrdbCluster>(&());
    let api = Api::<DynamicObject>::namespaced_with(client, &namespace, &resource);
    let params =
        PostParams { field_manager: Some(keys::PLUGIN_MANAGER.to_owned()), dry_run: false };
    api.create(&params, &object).await.map_err(|error| {
        Failure::request("create the cluster", &error)
            .hint("'kubectl crdb doctor' checks the set-up")
    })?;
    write_stdout(&format!("crdbcluster.{}/{} created\n", crdb_api::GROUP, args.name))?;
    note(&format!("follow it with 'kubectl crdb status {} -n {namespace} --watch'", args.name));
    Ok(ExitCode::SUCCESS)
}

/// Returns the named zones, or else the largest ones of the region that has the most.
fn choose_zones(machines: &[Node], args: &CreateArgs) -> Result<Vec<Zone>, Failure> {
    let mut zones =
        infrastructure::zones(machines.iter().filter(|it| infrastructure::is_usable(it)));
    let known = zones.iter().map(|zone| zone.name.clone()).collect::<Vec<_>>().join(", ");
    if let Some(name) = args.zones.iter().find(|name| zones.iter().all(|it| it.name != **name)) {
        let failure = Failure::usage(format!("zone {name:?} has no schedulable machine"));
        return Err(failure.hint(format!("the zones with machines are: {known}")));
    }
    if args.zones.is_empty() {
        let in_region = |zone: &Zone| zones.iter().filter(|it| it.region == zone.region).count();
        let region =
            zones.iter().min_by_key(|zone| Reverse(in_region(zone))).map(|it| it.region.clone());
        zones.retain(|zone| Some(&zone.region) == region.as_ref());
        zones.sort_by_key(|zone| Reverse(zone.machines));
        zones.truncate(ZONES);
        zones.sort_by_key(|zone| zone.name.clone());
    } else {
        zones.retain(|zone| args.zones.contains(&zone.name));
    }
    Ok(zones)
}

/// Returns each zone with its share of the nodes.
fn spread(nodes: u32, zones: &[Zone]) -> Vec<(&Zone, u32)> {
    let count = u32::try_from(zones.len()).unwrap_or(u32::MAX);
    let shares = (0..count).map(|index| nodes / count + u32::from(index < nodes % count));
    zones.iter().zip(shares).collect()
}

/// Describes a zone in which some nodes of a Production cluster would get no machine of their own.
fn missing_machines(args: &CreateArgs, zones: &[Zone]) -> Option<String> {
    let (zone, nodes) = spread(args.nodes, zones).into_iter().find(|(zone, nodes)| {
        u32::try_from(zone.machines).is_ok_and(|machines| machines < *nodes)
    })?;
    (args.profile == ProfileArg::Production).then(|| {
        format!(
            "zone {} needs a machine for each of its {nodes} nodes, and has {}: add machines, or \
             use --profile dev --tls",
            zone.name, zone.machines
        )
    })
}

fn choose_class<'a>(
    classes: &'a [StorageClass],
    wanted: Option<&str>,
) -> Result<&'a StorageClass, Failure> {
    let (found, problem) = match (wanted, classes) {
        (Some(name), _) => (
            classes.iter().find(|it| it.name_any() == name),
            format!("there is no storage class {name:?}"),
        ),
        (None, [only]) => return Ok(only),
        (None, _) => (default_class(classes), "there is no default storage class".to_owned()),
    };
    found.ok_or_else(|| {
        let hint =
            format!("choose one with --storage-class; the classes are: {}", class_names(classes));
        Failure::usage(problem).hint(hint)
    })
}

fn manifest(args: &CreateArgs, namespace: &str, zones: &[Zone], class: &str) -> Value {
    let region = |zone: &Zone| zone.region.clone().unwrap_or_else(|| "default".to_owned());
    let pools = spread(args.nodes, zones).into_iter().zip('a'..='z').map(|((zone, nodes), name)| {
        json!({"name": name, "region": region(zone), "zone": zone.name, "nodes": nodes})
    });
    let mut limits = Map::from_iter([("memory".to_owned(), json!(args.memory))]);
    limits.extend(args.cpu_limit.iter().map(|cpu| ("cpu".to_owned(), json!(cpu))));
    let mut spec = Map::new();
    let mut set = |field: &str, value: Value| spec.insert(field.to_owned(), value);
    set("version", json!(concat!("v", env!("CARGO_PKG_VERSION"))));
    set("profile", json!(if args.profile == ProfileArg::Dev { "Dev" } else { "Production" }));
    set("tls", json!({"mode": if args.has_tls() { "OperatorCA" } else { "Disabled" }}));
    // Without TLS, whoever connects is root, so only the pods of this namespace may.
    set("networkPolicy", json!({"allowedSources": [{"podSelector": {}}]}));
    set(
        "nodeDefaults",
        json!({
            "resources": {"requests": {"cpu": args.cpu, "memory": args.memory}, "limits": limits},
            "storage": {"data": {"size": args.size.text, "storageClassName": class}},
        }),
    );
    if !args.pull_secrets.is_empty() {
        set("image", json!({"pullSecrets": args.pull_secrets}));
    }
    if zones.is_empty() {
        set("pools", json!([{"name": "a", "nodes": args.nodes}]));
    } else {
        let mut regions = BTreeMap::<String, Vec<&str>>::new();
        zones.iter().for_each(|zone| regions.entry(region(zone)).or_default().push(&zone.name));
        let regions = regions.iter().map(|(name, zones)| json!({"name": name, "zones": zones}));
        set("topology", json!({"regions": regions.collect::<Value>()}));
        set("pools", pools.collect());
    }
    json!({
        "apiVersion": format!("{}/{}", crdb_api::GROUP, crdb_api::VERSION),
        "kind": "CrdbCluster",
        "metadata": {"name": args.name, "namespace": namespace},
        "spec": spec,
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};
    use crate::infrastructure::tests::{class, machines};

    /// Returns the pools for the flags and machines, as `zone=nodes`.
    fn pools(flags: &str, places: &[&str]) -> Result<String, Failure> {
        let line = ["kubectl-crdb", "create"].into_iter().chain(flags.split_whitespace());
        let Command::Create(args) = Cli::parse_from(line).command else { panic!("{flags}") };
        let manifest = manifest(&args, "db", &choose_zones(&machines(places), &args)?, "fast");
        let cluster: CrdbCluster = serde_json::from_value(manifest).unwrap();
        let pools = cluster.spec.pools.iter();
        let pools =
            pools.map(|pool| format!("{}={}", pool.zone.as_deref().unwrap_or("-"), pool.nodes));
        Ok(pools.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn nodes_are_spread_over_the_largest_zones_of_one_region() {
        let places = ["eu/e1", "us/u1", "us/u2", "us/u3", "us/u4", "us/u4"];
        assert_eq!(pools("", &places).unwrap(), "u1=1 u2=1 u4=1");
        assert_eq!(pools("--nodes 5 --zones u1,e1", &places).unwrap(), "e1=3 u1=2");
        assert_eq!(pools("", &["eu/e1"]).unwrap(), "e1=3");
        assert_eq!(pools("", &[]).unwrap(), "-=3");
        assert!(pools("--zones x", &places).unwrap_err().to_string().contains("no schedulable"));
    }

    #[test]
    fn production_implies_tls_and_a_size_needs_a_unit() {
        let spec = |flags: &str| {
            let line = ["kubectl-crdb", "create"].into_iter().chain(flags.split_whitespace());
            let Command::Create(args) = Cli::try_parse_from(line).ok()?.command else { panic!() };
            let spec = manifest(&args, "db", &[], "fast")["spec"].take();
            Some(format!("{} {}", spec["profile"].as_str()?, spec["tls"]["mode"].as_str()?))
        };
        assert_eq!(spec("").unwrap(), "Dev Disabled");
        assert_eq!(spec("--tls").unwrap(), "Dev OperatorCA");
        assert_eq!(spec("--profile Production").unwrap(), "Production OperatorCA");
        assert_eq!(spec("--size 10"), None);
    }

    #[test]
    fn production_warns_of_nodes_without_a_machine() {
        let warning = |flags: &str| {
            let line = ["kubectl-crdb", "create"].into_iter().chain(flags.split_whitespace());
            let Command::Create(args) = Cli::parse_from(line).command else { panic!("{flags}") };
            let zones = choose_zones(&machines(&["us/u1", "us/u2", "us/u3"]), &args).unwrap();
            missing_machines(&args, &zones)
        };
        assert_eq!((warning("--profile production"), warning("--tls --nodes 4")), (None, None));
        let text = warning("--profile production --nodes 4").unwrap();
        assert!(text.starts_with("zone u1 needs a machine for each of its 2 nodes, and has 1"));
    }

    #[test]
    fn a_class_is_chosen_only_if_the_choice_is_clear() {
        let classes = [class("slow", false, "Immediate"), class("fast", true, "Immediate")];
        let chosen =
            |classes, wanted| choose_class(classes, wanted).map(StorageClass::name_any).ok();
        assert_eq!(chosen(&classes, None).as_deref(), Some("fast"));
        assert_eq!(chosen(&classes[..1], None).as_deref(), Some("slow"));
        assert_eq!(chosen(&classes, Some("slow")).as_deref(), Some("slow"));
        assert_eq!((chosen(&classes, Some("x")), chosen(&[], None)), (None, None));
    }
}
