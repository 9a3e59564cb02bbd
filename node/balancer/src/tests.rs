//! The configurations as golden files; `UPDATE_EXPECT=1` rewrites them.

use expect_test::expect_file;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::*;

fn nodes<Host: DeserializeOwned>(hosts: [&str; 3]) -> serde_json::Result<Vec<Endpoint<Host>>> {
    let places = [("west", "west-a"), ("east", "east-b"), ("east", "east-a")];
    let nodes = hosts.into_iter().zip(places).map(|(host, (region, zone))| {
        serde_json::from_value(json!({
            "name": zone, "host": host, "sqlPort": 26257, "httpPort": 8080,
            "region": region, "zone": zone,
        }))
    });
    nodes.collect()
}

#[test]
fn standalone_forms() {
    let nodes = nodes(["localhost", "10.0.0.2", "fd00::3"]).unwrap();
    expect_file!["../testdata/standalone.cfg"].assert_eq(&haproxy::standalone(26257, &nodes));
    expect_file!["../testdata/standalone.yaml"].assert_eq(&envoy::standalone(26257, &nodes));
}

#[test]
fn health_checks_go_to_the_http_host() {
    let mut nodes = nodes::<Name>(["a", "b", "c"]).unwrap();
    nodes[0].http_host = Some(Name("10.0.1.1".to_owned()));
    nodes[1].http_host = Some(Name("fd00::2".to_owned()));
    let text = haproxy::standalone(26257, &nodes);
    for line in ["a:26257 check addr 10.0.1.1", "b:26257 check addr [fd00::2]", "c:26257 check"] {
        assert!(text.contains(&format!("{line} port 8080\n")), "{text}");
    }
    let config: serde_json::Value = serde_yaml::from_str(&envoy::standalone(1, &nodes)).unwrap();
    let first = "/static_resources/clusters/0/load_assignment/endpoints/0/lb_endpoints/0/endpoint";
    assert_eq!(
        config.pointer(first).unwrap()["health_check_config"]["address"]["socket_address"],
        json!({"address": "10.0.1.1", "port_value": 8080})
    );
}

#[test]
fn managed_forms_prefer_the_zone_then_the_region() {
    let nodes = nodes(["10.0.0.1", "10.0.0.2", "10.0.0.3"]).unwrap();
    let mut proxy = Proxy {
        sql: "0.0.0.0:26257".parse().unwrap(),
        stats: "0.0.0.0:9901".parse().unwrap(),
        locality: nodes[2].locality.clone(),
        connections_max: 5000,
        proxy_protocol: true,
    };
    expect_file!["../testdata/managed.cfg"].assert_eq(&haproxy::managed(&proxy, &nodes));
    let bootstrap = envoy::bootstrap(&proxy, "./endpoints.yaml".as_ref());
    expect_file!["../testdata/managed.yaml"].assert_eq(&bootstrap);
    expect_file!["../testdata/endpoints.yaml"].assert_eq(&envoy::endpoints(&proxy, &nodes));

    let sizes = |proxy: &Proxy| proxy.tiers(&nodes).iter().map(Vec::len).collect::<Vec<_>>();
    proxy.locality.zone = None;
    assert_eq!(sizes(&proxy), [2, 1]);
    proxy.locality.region = None;
    assert_eq!(sizes(&proxy), [3]);
}

#[test]
fn a_name_cannot_carry_syntax() {
    for host in ["", "a b", "a\nprogram x", "${HOME}"] {
        assert!(nodes::<Name>(["a", "b", host]).is_err(), "{host:?}");
    }
}
