//! Tests of both outcomes of each schema rule, using the CEL text that the API server evaluates.

use kube::core::cel::{ValidationErrors, validate_cel, validate_cel_update};
use serde_json::{Value, json};

use super::{ALLOWED_FLAGS, CrdbCluster, RESERVED_FLAGS, is_reserved_flag};

fn base() -> Value {
    json!({
        "apiVersion": "crdb.dev/v1alpha1",
        "kind": "CrdbCluster",
        "metadata": {"name": "prod", "namespace": "db"},
        "spec": {
            "version": "v0.1.0",
            "profile": "Dev",
            "tls": {"mode": "Disabled"},
            "topology": {"regions": [{"name": "r1", "zones": ["r1-a", "r1-b"]}]},
            "pools": [
                {"name": "east-a", "region": "r1", "zone": "r1-a", "nodes": 2},
                {"name": "east-b", "region": "r1", "zone": "r1-b", "nodes": 1}
            ]
        }
    })
}

/// The base object with the value at a JSON pointer replaced or added.
fn with(mut object: Value, pointer: &str, value: Value) -> CrdbCluster {
    put(&mut object, pointer, value);
    serde_json::from_value(object).expect("the object decodes")
}

fn put(object: &mut Value, pointer: &str, value: Value) {
    let (parent, key) = pointer.rsplit_once('/').expect("a pointer");
    if object.pointer(parent).is_none() {
        put(object, parent, json!({}));
    }
    match object.pointer_mut(parent).expect("just made") {
        Value::Array(list) => match key.parse::<usize>() {
            Ok(index) => list[index] = value,
            Err(_) => list.push(value),
        },
        other => other[key] = value,
    }
}

fn refused(result: Result<(), ValidationErrors>, text: &str) {
    let errors = result.expect_err("the rule must refuse this").to_string();
    assert!(errors.contains(text), "refused for another reason: {errors}");
}

fn create(pointer: &str, value: Value) -> Result<(), ValidationErrors> {
    validate_cel(&with(base(), pointer, value))
}

/// Validates an update of one field of a stored object.
fn update(stored: Value, pointer: &str, value: Value) -> Result<(), ValidationErrors> {
    let old: CrdbCluster = serde_json::from_value(stored.clone()).expect("decodes");
    validate_cel_update(&with(stored, pointer, value), &old)
}

fn initialized(status: &str) -> Value {
    let mut object = base();
    let condition = json!({
        "type": "Initialized", "status": status, "reason": "Bootstrapped", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z"
    });
    put(&mut object, "/status", json!({"conditions": [condition]}));
    if status == "True" {
        put(&mut object, "/status/clusterID", json!("id"));
    }
    object
}

#[test]
fn the_base_object_is_valid() {
    let object: CrdbCluster = serde_json::from_value(base()).unwrap();
    validate_cel(&object).unwrap();
    validate_cel_update(&object, &object).unwrap();
}

#[test]
fn names_are_short_and_dns_labels() {
    create("/metadata/name", json!("a".repeat(24))).unwrap();
    refused(create("/metadata/name", json!("a".repeat(25))), "no longer than 24");
    refused(create("/metadata/name", json!("prod.east")), "start with a letter");
    refused(create("/metadata/name", json!("1prod")), "start with a letter");
    refused(create("/metadata/name", json!("prod-")), "start with a letter");
}

/// The base object in the profile Production.
fn production() -> Value {
    let mut object = base();
    let resources = json!({"requests": {"cpu": "2"}, "limits": {"memory": "8Gi"}});
    put(&mut object, "/spec/profile", json!("Production"));
    put(&mut object, "/spec/tls/mode", json!("OperatorCA"));
    put(&mut object, "/spec/nodeDefaults/resources", resources);
    object
}

#[test]
fn production_needs_tls_resources_and_volumes() {
    let check = |pointer, value| validate_cel(&with(production(), pointer, value));
    check("/spec/pools/-", json!({"name": "old", "nodes": 0, "resources": {}})).unwrap();
    refused(check("/spec/tls/mode", json!("Disabled")), "Production needs TLS");
    refused(check("/spec/tls/plaintextClients", json!("Accept")), "cannot be Accept");
    for pointer in [
        "/spec/nodeDefaults/resources",
        "/spec/nodeDefaults/resources/requests",
        "/spec/nodeDefaults/resources/limits",
        "/spec/pools/1/resources",
    ] {
        refused(check(pointer, json!({})), "requests.cpu and limits.memory");
    }
    for pointer in ["/spec/nodeDefaults/storage/ephemeral", "/spec/pools/0/storage/ephemeral"] {
        refused(check(pointer, json!(true)), "needs volumes");
    }
}

#[test]
fn a_change_to_production_cuts_off_no_clients_by_surprise() {
    let mut stored = production();
    put(&mut stored, "/spec/profile", json!("Dev"));
    let change = |stored: &Value| update(stored.clone(), "/spec/profile", json!("Production"));
    change(&stored).unwrap();
    let tls = json!({"mode": "OperatorCA", "peers": "TLS", "plaintextClients": "Refuse"});
    put(&mut stored, "/status", json!({"clusterID": "id", "tls": tls}));
    change(&stored).unwrap();
    put(&mut stored, "/status/tls/plaintextClients", json!("Accept"));
    refused(change(&stored), "this cluster accepts others");
    put(&mut stored, "/spec/tls/plaintextClients", json!("Refuse"));
    change(&stored).unwrap();
}

#[test]
fn production_needs_three_zones_or_machines() {
    let mut object = production();
    refused(validate_cel(&with(object.clone(), "/spec/pools/0/nodes", json!(1))), "three nodes");
    put(&mut object, "/spec/nodeDefaults/hostAntiAffinity", json!("Preferred"));
    put(&mut object, "/spec/topology/regions/0/zones/-", json!("r1-c"));
    let add_pool = |zone: &str, nodes: u32| {
        let pool = json!({"name": "third", "region": "r1", "zone": zone, "nodes": nodes});
        validate_cel(&with(object.clone(), "/spec/pools/-", pool))
    };
    add_pool("r1-c", 1).unwrap();
    refused(add_pool("r1-c", 0), "three zones");
    refused(add_pool("r1-a", 1), "three zones");
}

#[test]
fn each_tls_mode_takes_its_own_fields() {
    let tls = |value| create("/spec/tls", value);
    tls(json!({"mode": "OperatorCA", "caSecretName": "ca"})).unwrap();
    refused(tls(json!({"mode": "Disabled", "caSecretName": "ca"})), "belongs to mode OperatorCA");
    refused(tls(json!({"mode": "Disabled", "plaintextClients": "Refuse"})), "cannot be Refuse");
    let mut issued = json!({"mode": "CertManager", "issuerRef": {"name": "ca"}});
    tls(issued.clone()).unwrap();
    issued["certificateLifetimeSeconds"] = json!(120);
    refused(tls(issued), "at least 3600");
    refused(tls(json!({"mode": "CertManager"})), "issuerRef belongs");
    tls(json!({"mode": "UserProvided", "nodeSecretName": "a", "rootSecretName": "b"})).unwrap();
    refused(tls(json!({"mode": "UserProvided", "nodeSecretName": "a"})), "requires both");
    refused(tls(json!({"mode": "OperatorCA", "rootSecretName": "b"})), "requires both");
}

#[test]
fn tls_stays_on_once_nodes_have_certificates() {
    update(initialized("True"), "/spec/tls/mode", json!("OperatorCA")).unwrap();
    let disable = |status: &str, peers: &str| {
        let mut stored = initialized(status);
        put(&mut stored, "/spec/tls/mode", json!("OperatorCA"));
        let tls = json!({"mode": "OperatorCA", "peers": peers, "plaintextClients": "Accept"});
        put(&mut stored, "/status/tls", tls);
        update(stored, "/spec/tls/mode", json!("Disabled"))
    };
    disable("True", "Plaintext").unwrap();
    disable("False", "TLS").unwrap();
    refused(disable("True", "Mixed"), "cannot return to Disabled");
    refused(disable("True", "TLS"), "cannot return to Disabled");
}

#[test]
fn a_load_balancer_may_be_open_if_clients_are_authenticated() {
    let open = |tls: Value| {
        let mut object = base();
        put(&mut object, "/spec/tls", tls);
        validate_cel(&with(object, "/spec/loadBalancer/service", json!({"type": "LoadBalancer"})))
    };
    open(json!({"mode": "OperatorCA"})).unwrap();
    open(json!({"mode": "OperatorCA", "plaintextClients": "Refuse"})).unwrap();
    let accepting = json!({"mode": "OperatorCA", "plaintextClients": "Accept"});
    refused(open(accepting), "needs loadBalancerSourceRanges");
}

#[test]
fn a_multi_region_database_is_created_and_has_no_other_regions() {
    let with = |create_it: bool, regions: &[&str]| {
        let mut database =
            json!({"name": "d", "create": create_it, "multiRegion": {"primaryRegion": "eu"}});
        if !regions.is_empty() {
            database["regions"] = json!(regions);
        }
        create("/spec/databases", json!([database]))
    };
    with(true, &[]).unwrap();
    refused(with(false, &[]), "multiRegion needs create");
    refused(with(true, &["eu"]), "multiRegion needs create");
}

#[test]
fn only_a_created_database_has_an_owner_or_a_dialect() {
    for (field, value) in [("owner", "app"), ("dialect", "postgresql")] {
        create("/spec/databases", json!([{"name": "d", "create": true, field: value}])).unwrap();
        refused(create("/spec/databases", json!([{"name": "d", field: value}])), "need create");
    }
}

#[test]
fn a_created_database_has_one_of_the_two_dialect_fields() {
    let mut database = json!({"name": "d", "sqlDialect": "postgresql15"});
    refused(create("/spec/databases", json!([database])), "sqlDialect needs create");
    database["create"] = json!(true);
    create("/spec/databases", json!([database])).unwrap();
    database["dialect"] = json!("postgresql");
    refused(create("/spec/databases", json!([database])), "replaces dialect");
}

#[test]
fn zone_replicas_exclude_default_constraints() {
    let mut replication = json!({"zoneReplicas": {"r1-a": 2}, "default": {"numReplicas": 3}});
    create("/spec/replication", replication.clone()).unwrap();
    replication["default"]["constraints"] = json!([]);
    refused(create("/spec/replication", replication), "set only one of them");
}

#[test]
fn pools_name_regions_of_the_topology() {
    create("/spec/pools/0/region", json!("r1")).unwrap();
    refused(create("/spec/pools/0/region", json!("r2")), "every pool's region");
    let mut object = base();
    object["spec"].as_object_mut().unwrap().remove("topology");
    let unknown: CrdbCluster = serde_json::from_value(object).unwrap();
    refused(validate_cel(&unknown), "every pool's region");
}

#[test]
fn pools_name_zones_of_their_region() {
    create("/spec/pools/0/zone", json!("r1-b")).unwrap();
    refused(create("/spec/pools/0/zone", json!("r1-c")), "every pool's zone");
}

#[test]
fn a_pool_without_a_place_needs_no_topology() {
    let mut object = base();
    object["spec"].as_object_mut().unwrap().remove("topology");
    object["spec"]["pools"] = json!([{"name": "default", "nodes": 1}]);
    let object: CrdbCluster = serde_json::from_value(object).unwrap();
    validate_cel(&object).unwrap();
    assert_eq!(object.spec.pools[0].locality(), "");
}

#[test]
fn a_zone_needs_a_region() {
    create("/spec/pools/0", json!({"name": "x", "region": "r1", "zone": "r1-a", "nodes": 1}))
        .unwrap();
    let alone = json!({"name": "x", "zone": "r1-a", "nodes": 1});
    refused(create("/spec/pools/0", alone), "a pool with a zone needs a region");
}

#[test]
fn a_pool_can_be_removed_when_it_is_empty() {
    let added = json!({"name": "east-c", "region": "r1", "zone": "r1-a", "nodes": 1});
    update(base(), "/spec/pools/-", added).unwrap();
    let renamed = json!({"name": "east-z", "region": "r1", "zone": "r1-b", "nodes": 1});
    update(initialized("False"), "/spec/pools/1", renamed.clone()).unwrap();
    refused(update(initialized("True"), "/spec/pools/1", renamed.clone()), "once its nodes is 0");
    let mut empty = initialized("True");
    put(&mut empty, "/spec/pools/1/nodes", json!(0));
    update(empty, "/spec/pools/1", renamed).unwrap();
}

#[test]
fn nodes_can_be_raised_and_lowered_but_one_stays() {
    update(base(), "/spec/pools/0/nodes", json!(3)).unwrap();
    update(base(), "/spec/pools/0/nodes", json!(0)).unwrap();
    let mut last = base();
    put(&mut last, "/spec/pools/0/nodes", json!(0));
    refused(update(last, "/spec/pools/1/nodes", json!(0)), "at least one node");
}

#[test]
fn the_zone_of_a_pool_is_fixed_once_initialized() {
    update(initialized("False"), "/spec/pools/0/zone", json!("r1-b")).unwrap();
    update(initialized("True"), "/spec/pools/0/nodeSelector", json!({"disk": "ssd"})).unwrap();
    refused(update(initialized("True"), "/spec/pools/0/zone", json!("r1-b")), "immutable");
    let placeless = json!({"name": "east-a", "nodes": 2});
    refused(update(initialized("True"), "/spec/pools/0", placeless), "immutable");
}

#[test]
fn only_the_kind_of_storage_is_fixed_once_initialized() {
    let size = "/spec/nodeDefaults/storage/data/size";
    let stored = serde_json::to_value(with(initialized("True"), size, json!("2Gi"))).unwrap();
    update(stored.clone(), size, json!("3Gi")).unwrap();
    let storage = |ephemeral: bool| json!({"data": {"size": "3Gi"}, "ephemeral": ephemeral});
    update(stored.clone(), "/spec/pools/0/storage", storage(false)).unwrap();
    for pointer in ["/spec/pools/0/storage", "/spec/nodeDefaults/storage"] {
        refused(update(stored.clone(), pointer, storage(true)), "storage.ephemeral of an init");
    }
}

#[test]
fn the_release_of_an_initialized_cluster_can_be_changed() {
    update(initialized("True"), "/spec/version", json!("v0.2.0")).unwrap();
    update(initialized("True"), "/spec/image/repository", json!("other")).unwrap();
    let digest = json!(format!("sha256:{}", "0".repeat(64)));
    update(initialized("True"), "/spec/image/digest", digest).unwrap();
}

#[test]
fn an_open_load_balancer_is_refused() {
    let service = "/spec/loadBalancer/service";
    refused(create(service, json!({"type": "LoadBalancer"})), "needs loadBalancerSourceRanges");
    let ranges = json!(["10.0.0.0/8"]);
    let closed = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ranges});
    create(service, closed).unwrap();
    let stray = json!({"type": "NodePort", "loadBalancerSourceRanges": ranges});
    refused(create(service, stray), "belongs to a Service of type LoadBalancer");
    refused(create(service, json!({"loadBalancerClass": "a/b"})), "belong to a Service of type");
}

#[test]
fn node_ports_and_local_traffic_need_a_reachable_service() {
    let service = "/spec/loadBalancer/service";
    create(service, json!({"type": "NodePort", "nodePort": 30257})).unwrap();
    refused(create(service, json!({"nodePort": 30257})), "nodePort belongs");
    create(service, json!({"type": "NodePort", "externalTrafficPolicy": "Local"})).unwrap();
    refused(create(service, json!({"externalTrafficPolicy": "Local"})), "Local belongs");
}

#[test]
fn a_load_balancer_takes_only_the_block_of_its_type() {
    let balancer = "/spec/loadBalancer";
    create(balancer, json!({"type": "HAProxy", "service": {"perZone": true}})).unwrap();
    create(balancer, json!({"type": "Envoy", "envoy": {"replicas": 3}})).unwrap();
    refused(create(balancer, json!({"envoy": {}})), "envoy belongs to type Envoy");
    refused(create(balancer, json!({"type": "Envoy", "haproxy": {}})), "haproxy belongs");
}

#[test]
fn extra_flags_are_those_that_are_free() {
    let (set, unset) = ("/spec/nodeDefaults/extraArgs/set", "/spec/nodeDefaults/extraArgs/unset");
    let taken = ["--cache=1GiB", "--cache=25%", "--max-offset=250ms", "--max-sql-memory=1.5GiB"];
    create(set, json!(taken)).unwrap();
    create(set, json!(["--logtostderr", "--logtostderr=WARN"])).unwrap();
    for name in ALLOWED_FLAGS {
        create(unset, json!([format!("--{name}")])).unwrap();
        assert!(!is_reserved_flag(name), "{name}");
    }
    let names = RESERVED_FLAGS.iter().copied().chain([
        "advertise-addr",
        "accept-insecure-sql",
        "external-io-dir",
        "http-public",
        "nosuch",
        "cach",
    ]);
    for name in names {
        for flag in [format!("--{name}"), format!("--{name}=1")] {
            refused(create(set, json!([flag])), "or do not exist");
        }
        refused(create(unset, json!([format!("--{name}")])), "or do not exist");
        assert_eq!(is_reserved_flag(name), !["nosuch", "cach"].contains(&name), "{name}");
    }
    for flag in ["cache=1GiB", "--max-offset=banana", "--cache", "--cache=", "--cache=1GiB x"] {
        refused(create(set, json!([flag])), "with a number and its unit");
    }
}

/// The API server matches this pattern; without it a typing error would only show in the status.
#[test]
fn quantities_are_checked_by_the_schema() {
    let definition = <CrdbCluster as kube::CustomResourceExt>::crd();
    let definition = serde_json::to_value(definition).unwrap();
    let spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";
    let defaults = "nodeDefaults/properties";
    let size = format!("{spec}/{defaults}/storage/properties/data/properties/size");
    let memory = format!("{spec}/{defaults}/resources/properties/limits/additionalProperties");
    for (pointer, least) in [(size, 1), (memory, 0)] {
        let schema = definition.pointer(&pointer).unwrap();
        assert_eq!(schema["x-kubernetes-int-or-string"], true, "{pointer}");
        assert_ne!(schema["nullable"], true, "{pointer}");
        assert_eq!(schema["minimum"].as_f64(), Some(f64::from(least)), "{pointer}");
        let pattern = regex::Regex::new(schema["pattern"].as_str().unwrap()).unwrap();
        for good in ["10Gi", "1.5Gi", "0.5", ".5", "2", "1e3", "100M", "010Gi"] {
            assert!(pattern.is_match(good), "{good}");
        }
        for nothing in ["0", "0Gi", "0.0", "00", "0.", "500m"] {
            assert_eq!(pattern.is_match(nothing), least == 0, "{nothing}");
        }
        for bad in ["", "abc", "10 Gi", "10GiB", "-1", "Gi", "10Gi\n"] {
            assert!(!pattern.is_match(bad), "{bad}");
        }
    }
}
