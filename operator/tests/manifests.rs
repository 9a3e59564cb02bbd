//! Tests of the rendered Helm charts. `UPDATE_EXPECT=1` rewrites `deploy/install.yaml`.
//!
//! They need helm, from `CRDB_E2E_HELM` or the search path.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crdb_api::keys;
use serde_json::{Value, json};

const NAMESPACE: &str = "crdb-operator";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn helm(args: &[&str]) -> Output {
    let program = std::env::var_os("CRDB_E2E_HELM").unwrap_or_else(|| "helm".into());
    Command::new(&program).args(args).current_dir(root()).output().unwrap_or_else(|error| {
        panic!("{}: {error}; run this test by `cargo xtask test operator`", program.display())
    })
}

fn template(chart: &str, args: &[&str]) -> Result<String, String> {
    let path = format!("charts/{chart}");
    let mut all = vec!["template", chart, &path, "--namespace", NAMESPACE];
    all.extend(args);
    let output = helm(&all);
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("utf-8");
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[test]
fn install_yaml_is_the_rendered_charts() {
    let definitions = template("crdb-operator-crds", &[]).expect("renders");
    let operator = template("crdb-operator", &["--no-hooks"]).expect("renders");
    let namespace = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: crdb-operator\n";
    let all = format!(
        "# Everything of both charts with their default values, for kubectl apply --server-side.\n\
         # Made by `cargo xtask manifests`.\n---\n{namespace}{definitions}{operator}"
    );
    // Templates leave trailing whitespace behind.
    let all: String = all.lines().map(|line| format!("{}\n", line.trim_end())).collect();
    expect_test::expect_file![root().join("deploy/install.yaml")].assert_eq(&all);
}

#[test]
fn the_rendered_definitions_are_the_generated_ones_and_are_kept() {
    for (file, _) in crdb_api::all_crds() {
        let rendered =
            template("crdb-operator-crds", &["--show-only", &format!("templates/{file}")]);
        let rendered = rendered.expect("renders");
        let mut rendered: Value = serde_yaml::from_str(&rendered).expect("YAML");
        let kept = rendered["metadata"]["annotations"]["helm.sh/resource-policy"].take();
        assert_eq!(kept, "keep");
        rendered["metadata"].as_object_mut().expect("an object").remove("annotations");
        let text = std::fs::read_to_string(root().join("crds").join(&file)).expect("readable");
        let generated: Value = serde_yaml::from_str(&text).expect("YAML");
        assert!(json_equal(&rendered, &generated), "the chart changes {file}");
    }
}

/// Compares JSON values, treating 1 and 1.0 as equal: helm writes numbers without a decimal point.
fn json_equal(left: &Value, right: &Value) -> bool {
    use serde_json::Value::{Array, Number, Object};
    match (left, right) {
        (Number(left), Number(right)) => left.as_f64() == right.as_f64(),
        (Array(left), Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(a, b)| json_equal(a, b))
        }
        (Object(left), Object(right)) => {
            left.len() == right.len()
                && left.iter().all(|(key, a)| right.get(key).is_some_and(|b| json_equal(a, b)))
        }
        (left, right) => left == right,
    }
}

#[test]
fn values_are_checked() {
    let refused = template("crdb-operator", &["--set", "replicas=many"]).expect_err("a word");
    assert!(refused.contains("replicas"), "{refused}");
    let refused = template("crdb-operator", &["--set", "imagee.tag=x"]).expect_err("misspelled");
    assert!(refused.contains("imagee"), "{refused}");
}

#[test]
fn watched_namespaces_need_no_rights_elsewhere() {
    let values = "watchNamespaces={db,other},deletionProtection.enabled=false";
    let rendered = template("crdb-operator", &["--set", values]);
    let rendered = rendered.expect("renders");
    assert!(!rendered.contains("kind: ClusterRole"), "{rendered}");
    for namespace in ["db", "other"] {
        assert!(rendered.contains(&format!("--watch-namespace={namespace}")), "{rendered}");
        assert!(rendered.contains(&format!("namespace: {namespace}\n")), "{rendered}");
    }
}

/// The Helm test runs in a watched namespace, has permissions only there, and cleans up.
#[test]
fn the_helm_test_runs_in_a_watched_namespace() {
    let shown = ["--show-only", "templates/tests/smoke-test.yaml"];
    let here = template("crdb-operator", &shown).expect("renders");
    assert!(here.contains(&format!("--namespace={NAMESPACE}\n")), "{here}");
    let set = ["--set", "watchNamespaces={db,other}", "--set", "imagePullSecrets[0].name=pull"];
    let elsewhere =
        template("crdb-operator", &[shown, [set[0], set[1]], [set[2], set[3]]].concat());
    let elsewhere = elsewhere.expect("renders");
    for line in ["--namespace=db\n", "--node-pull-secret=pull\n"] {
        assert!(elsewhere.contains(line), "{elsewhere}");
    }
    assert_eq!(elsewhere.matches("  namespace: db\n").count(), 2, "role and binding: {elsewhere}");
    let policy = "helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed\n";
    assert_eq!(here.matches(policy).count(), here.matches("helm.sh/hook: test\n").count());
}

#[test]
fn the_charts_pass_lint() {
    for chart in ["charts/crdb-operator-crds", "charts/crdb-operator"] {
        let output = helm(&["lint", "--strict", chart]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    }
}

/// Two installations that divide the namespaces share no cluster-wide object, even under one
/// release name, and each guards only its own namespaces.
#[test]
fn two_installations_do_not_collide() {
    let cluster_wide = |home: &str, watched: &str| {
        let set = format!("watchNamespaces={{{watched}}}");
        let rendered = template("crdb-operator", &["--namespace", home, "--set", &set]);
        let rendered = rendered.expect("renders");
        let objects = rendered.split("\n---\n").map(|it| serde_yaml::from_str(it).expect("YAML"));
        let objects = objects.filter(|it: &Value| it["metadata"]["namespace"].is_null());
        objects.filter(|object| !object.is_null()).collect::<Vec<_>>()
    };
    let (first, second) = (cluster_wide("one", "a"), cluster_wide("two", "b"));
    for object in &first {
        let name = &object["metadata"]["name"];
        assert!(second.iter().all(|other| other["metadata"]["name"] != *name), "{name}");
        let is_binding = object["kind"] == "ValidatingAdmissionPolicyBinding";
        if is_binding && !name.as_str().expect("a name").ends_with("-crd") {
            let selector = &object["spec"]["matchResources"]["namespaceSelector"];
            assert_eq!(selector["matchExpressions"][0]["values"][0], "a", "{name}");
        }
    }
    assert!(first.len() > 5, "{first:?}");
}

#[test]
fn one_value_names_the_registry_of_all_images() {
    let rendered = template("crdb-operator", &["--set", "registry=localhost:5000/db"]);
    let rendered = rendered.expect("renders");
    let images: Vec<&str> = rendered.lines().filter(|it| it.trim().starts_with("image:")).collect();
    assert!(images.len() == 2 && images.iter().all(|it| it.contains(" localhost:5000/db/crdb-")));
    assert!(rendered.contains("value: \"localhost:5000/db\""), "{rendered}");
    assert!(!rendered.contains("runAsUser"), "OpenShift refuses a fixed user: {rendered}");
    template("crdb-operator", &["--set", "registry=https://example.com"]).expect_err("a URL");
}

#[test]
fn the_allowed_names_reach_the_operator() {
    let set = "allowed.priorityClasses={low,db:high},allowed.issuers={db:ClusterIssuer/company}";
    let rendered = template("crdb-operator", &["--set", set]).expect("renders");
    let rendered = rendered.split_whitespace().collect::<Vec<_>>().join(" ");
    for (list, value) in [
        ("PRIORITY_CLASSES", "low,db:high"),
        ("TOLERATIONS", "*"),
        ("SCHEDULERS", "*"),
        ("ANNOTATIONS", "*"),
        ("ISSUERS", "db:ClusterIssuer/company"),
    ] {
        let variable = format!("name: CRDB_OPERATOR_ALLOWED_{list} value: \"{value}\"");
        assert!(rendered.contains(&variable), "{variable} is not in {rendered}");
    }
    for wrong in ["allowed.tolerations={node-*}", "allowed.issuers={company}"] {
        let refused = template("crdb-operator", &["--set", wrong]).expect_err("matches nothing");
        assert!(refused.contains("allowed"), "{refused}");
    }
}

/// Renders the objects of one kind with monitoring turned on, and more values as for `--set`.
fn monitoring(kind: &str, values: &[&str]) -> Vec<Value> {
    let set = [["monitoring.enabled=true"].as_slice(), values].concat().join(",");
    let rendered = template("crdb-operator", &["--set", &set]).expect("renders");
    let objects = rendered.split("\n---\n").map(|it| serde_yaml::from_str(it).expect("YAML"));
    objects.filter(|it: &Value| it.get("kind").and_then(Value::as_str) == Some(kind)).collect()
}

fn monitoring_file(name: &str) -> String {
    let path = root().join("charts/crdb-operator/files/monitoring").join(name);
    std::fs::read_to_string(path).expect("readable")
}

#[test]
fn pod_monitors_select_pods_by_the_operators_labels() {
    let values = ["monitoring.labels.release=main", "monitoring.podMonitors.interval=15s"];
    let monitors = monitoring("PodMonitor", &values);
    let component =
        |name: &str| json!({(keys::LABEL_NAME): keys::APP_NAME, (keys::LABEL_COMPONENT): name});
    let operator =
        json!({(keys::LABEL_NAME): keys::MANAGER, (keys::LABEL_INSTANCE): "crdb-operator"});
    let expected = [
        ("http", component(keys::COMPONENT_NODE), json!({"any": true})),
        ("stats", component(keys::COMPONENT_PROXY), json!({"any": true})),
        ("http", operator, json!({"matchNames": [NAMESPACE]})),
    ];
    assert_eq!(monitors.len(), expected.len());
    let endpoint = |index: usize| &monitors[index]["spec"]["podMetricsEndpoints"][0];
    for (index, (port, labels, namespaces)) in expected.into_iter().enumerate() {
        assert_eq!(monitors[index]["metadata"]["labels"]["release"], "main");
        assert_eq!(monitors[index]["spec"]["selector"]["matchLabels"], labels);
        assert_eq!(monitors[index]["spec"]["namespaceSelector"], namespaces);
        assert_eq!(endpoint(index)["port"], port);
        assert_eq!(endpoint(index)["interval"], "15s");
    }
    let relabelings = endpoint(0)["relabelings"].to_string();
    for (kind, key) in [
        ("label", keys::LABEL_CLUSTER),
        ("label", keys::LABEL_POOL),
        ("label", keys::LABEL_ZONE),
        ("annotation", keys::ANNOTATION_HTTP_SCHEME),
        ("annotationpresent", keys::ANNOTATION_CERTIFICATES),
    ] {
        let label = format!("__meta_kubernetes_pod_{kind}_{}", key.replace(['.', '/', '-'], "_"));
        assert!(relabelings.contains(&label), "{label} is not in {relabelings}");
    }
    assert_eq!(endpoint(0)["tlsConfig"], json!({"insecureSkipVerify": true}));
    assert_eq!(endpoint(2)["honorLabels"], true);
}

#[test]
fn a_tls_configuration_turns_verification_on() {
    let values = ["monitoring.podMonitors.nodeTLSConfig.serverName=localhost"];
    let monitors = monitoring("PodMonitor", &values);
    let endpoint = &monitors[0]["spec"]["podMetricsEndpoints"][0];
    assert_eq!(endpoint["tlsConfig"], json!({"serverName": "localhost"}));
}

#[test]
fn the_rules_and_dashboards_are_the_plain_files() {
    let rendered = monitoring("PrometheusRule", &[]);
    for (index, name) in ["node-rules.yaml", "operator-rules.yaml"].into_iter().enumerate() {
        let scoped = format!("crdb_operator_leader{{namespace=\"{NAMESPACE}\", ");
        let text = monitoring_file(name).replace("crdb_operator_leader{", &scoped);
        let file: Value = serde_yaml::from_str(&text).expect("YAML");
        assert_eq!(rendered[0]["spec"]["groups"][index], file["groups"][0], "{name}");
    }
    let maps = monitoring("ConfigMap", &[]);
    assert_eq!(maps.len(), 4);
    for map in &maps {
        assert_eq!(map["metadata"]["labels"]["grafana_dashboard"], "1");
        for (name, text) in map["data"].as_object().expect("data") {
            let file = monitoring_file(&format!("dashboards/{name}"));
            serde_json::from_str::<Value>(&file).expect("JSON");
            assert_eq!(text.as_str().map(str::trim), Some(file.trim()), "{name}");
        }
    }
}

#[test]
fn values_change_the_alerts() {
    let values = [
        "monitoring.rules.runbookURL=https://example.com/runbook",
        "monitoring.rules.alertLabels.team=db",
        "monitoring.rules.disabled={CrdbClusterDown}",
        "monitoring.rules.overrides.CrdbRangesUnavailable.for=9m",
        "monitoring.rules.overrides.CrdbRangesUnavailable.labels.severity=page",
    ];
    let rendered = monitoring("PrometheusRule", &values);
    let first = &rendered[0]["spec"]["groups"][0]["rules"][0];
    assert_eq!(first["alert"], "CrdbRangesUnavailable");
    assert_eq!(first["for"], "9m");
    assert_eq!(first["labels"], json!({"severity": "page", "team": "db"}));
    let link = "https://example.com/runbook#crdbrangesunavailable";
    assert_eq!(first["annotations"]["runbook_url"], link);
    for misspelled in ["disabled={CrdbTypo}", "overrides.CrdbTypo.for=1m"] {
        let set = format!("monitoring.enabled=true,monitoring.rules.{misspelled}");
        let refused = template("crdb-operator", &["--set", &set]).expect_err("no such alert");
        assert!(refused.contains("CrdbTypo, which is no alert"), "{refused}");
    }
}

/// Installations that share a Prometheus do not report each other's clusters, and a running
/// operator does not hide that another is down.
#[test]
fn monitoring_is_limited_to_the_watched_namespaces() {
    let values = ["watchNamespaces={a,b}", "monitoring.namespace=observe"];
    let monitors = monitoring("PodMonitor", &values);
    assert_eq!(monitors[0]["spec"]["namespaceSelector"], json!({"matchNames": ["a", "b"]}));
    let rendered = monitoring("PrometheusRule", &values);
    assert_eq!(rendered[0]["metadata"]["namespace"], "observe");
    assert_eq!(rendered[0]["metadata"]["name"], format!("crdb-operator-{NAMESPACE}-alerts"));
    let groups = rendered[0]["spec"]["groups"].as_array().expect("groups");
    for rule in groups.iter().flat_map(|group| group["rules"].as_array().expect("rules")) {
        let expression = rule["expr"].as_str().expect("an expression");
        let scope = match rule["alert"] == "CrdbOperatorDown" {
            true => format!("{{namespace=\"{NAMESPACE}\""),
            false => "{namespace=~\"a|b\"".to_owned(),
        };
        let selectors = expression.matches('{').count();
        assert_eq!(expression.matches(&scope).count(), selectors, "{expression}");
    }
}

#[test]
fn each_part_of_the_monitoring_can_be_left_out() {
    let parts =
        [("PodMonitor", "podMonitors"), ("PrometheusRule", "rules"), ("ConfigMap", "dashboards")];
    for (kind, part) in parts {
        assert!(monitoring(kind, &[&format!("monitoring.{part}.enabled=false")]).is_empty());
    }
}
