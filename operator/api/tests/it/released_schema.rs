//! Checks that the schema accepts every object that the last released schema accepted.

use serde_json::{Value, json};

const RELEASED: &str = include_str!("../../../../compat/operator/crd-0.1-4.yaml");

/// Parts of the messages of rules that are new, but that no object of the release can violate.
const HARMLESS_RULES: &[&str] = &[
    // Weaker forms of released rules.
    "storage.ephemeral of an initialized",
    "a pool can be removed once",
    "region and zone of a pool",
    "needs loadBalancerSourceRanges",
    "profile Production needs",
    "a cluster needs at least one node",
    "extraArgs.set takes",
    "extraArgs.unset takes",
    // Rules about new fields and modes.
    "tls.",
    "multiCluster",
    "multiRegion",
    "sqlDialect",
    "power cannot be Stopped",
    "loadBalancerClass belong to",
    "owner and dialect of a database",
];

#[test]
fn the_schema_only_grows() {
    let schema = "/spec/versions/0/schema/openAPIV3Schema";
    let released: Value = serde_yaml::from_str(RELEASED).expect("YAML");
    let current = json!(crdb_api::all_crds().first().expect("a definition").1);
    let (released, current) = (released.pointer(schema), current.pointer(schema));
    compare(released.expect("a schema"), current.expect("a schema"), "");
}

fn compare(old: &Value, new: &Value, path: &str) {
    let (old, new) = (old.as_object().expect(path), new.as_object().expect(path));
    for key in old.keys().chain(new.keys().filter(|key| !old.contains_key(*key))) {
        let (old, new) =
            (old.get(key).unwrap_or(&Value::Null), new.get(key).unwrap_or(&Value::Null));
        let path = format!("{path}/{key}");
        match key.as_str() {
            "description" | "title" => {}
            // The status of an object that the operator has not seen. No user writes it.
            "default" if path == "/properties/status/default" => {
                assert_eq!(*new, json!({"observedGeneration": -1}));
            }
            "properties" => {
                for (name, field) in old.as_object().into_iter().flatten() {
                    compare(field, &new[name], &format!("{path}/{name}"));
                }
            }
            "items" | "additionalProperties" if old.is_object() => compare(old, new, &path),
            "enum" => assert!(items(old).all(|old| items(new).any(|new| new == old)), "{path}"),
            "x-kubernetes-validations" => {
                for rule in
                    items(new).filter(|new| items(old).all(|old| old["rule"] != new["rule"]))
                {
                    let message = rule["message"].as_str().unwrap_or_default();
                    assert!(HARMLESS_RULES.iter().any(|it| message.contains(it)), "{path}: {rule}");
                }
            }
            _ => assert_eq!(old, new, "{path}"),
        }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
