//! Removes from objects and logs whatever may hold a credential or the contents of a row.

use std::borrow::Cow;

use serde_json::{Map, Value};

use crate::logs::CONTAINER;

/// The replacement of a removed value.
const REDACTED: &str = "<redacted>";
/// The name of the operator's container, as its chart writes it.
pub(super) const OPERATOR_CONTAINER: &str = "operator";
/// The prefixes of the annotations that keep their values. Deployment tools copy whole manifests
/// into others, under many names.
const SAFE_ANNOTATIONS: [&str; 5] = [
    crdb_api::keys::RESERVED_PREFIX,
    "deployment.kubernetes.io/",
    "pv.kubernetes.io/",
    "volume.beta.kubernetes.io/",
    "volume.kubernetes.io/",
];

/// Redacts a Kubernetes object. Fields are found by name at any depth, because a pod's spec also
/// occurs in templates.
pub(super) fn object(value: &mut Value) {
    match value {
        Value::String(string) => *string = text(string),
        Value::Array(items) => items.iter_mut().for_each(object),
        Value::Object(fields) => {
            fields.remove("managedFields");
            for (name, value) in fields {
                field(name, value);
                object(value);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn field(name: &str, value: &mut Value) {
    match (name, value) {
        ("annotations", Value::Object(annotations)) => {
            annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
            let is_safe = |key: &str| SAFE_ANNOTATIONS.iter().any(|it| key.starts_with(it));
            let others = annotations.iter_mut().filter(|(key, _)| !is_safe(key));
            others.for_each(|(_, value)| *value = REDACTED.into());
        }
        ("env" | "httpHeaders", Value::Array(items)) => {
            items.iter_mut().filter_map(Value::as_object_mut).for_each(|it| blank(it, "value"));
        }
        ("containers" | "initContainers" | "ephemeralContainers", Value::Array(items)) => {
            // The command line of a sidecar may hold a token.
            for container in items.iter_mut().filter_map(Value::as_object_mut) {
                let name = container.get("name").and_then(Value::as_str);
                if !matches!(name, Some(CONTAINER | OPERATOR_CONTAINER)) {
                    blank(container, "command");
                    blank(container, "args");
                }
            }
        }
        ("exec", Value::Object(action)) => blank(action, "command"),
        ("csi", Value::Object(volume)) => blank(volume, "volumeAttributes"),
        _ => {}
    }
}

fn blank(fields: &mut Map<String, Value>, name: &str) {
    if let Some(value) = fields.get_mut(name) {
        *value = REDACTED.into();
    }
}

/// Redacts each line of a text.
pub(super) fn text(text: &str) -> String {
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Cuts a line at the first column value in a key such as `/Table/104/1/"ann"`. A value can look
/// like anything, so the key's end cannot be told.
fn line(line: &str) -> Cow<'_, str> {
    // Bytes that do not decode as an id are printed in its place, and count as a value.
    fn skip_id(text: &str) -> Option<&str> {
        let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
        if rest == text { Some(text) } else { rest.strip_prefix('/') }
    }
    let values = line.match_indices("/Table/").find_map(|(at, prefix)| {
        let ids = line.get(at + prefix.len()..)?;
        skip_id(skip_id(ids)?)
    });
    match values.and_then(|values| line.strip_suffix(values)) {
        Some(kept) => format!("{kept}{REDACTED}").into(),
        None => line.into(),
    }
}

/// Whether a line of a log is a record of a node's audit log, whose statements may contain rows.
pub(super) fn is_audit_record(line: &str) -> bool {
    line.contains(r#""EventType":"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_lose_their_column_values() {
        for (line, expected) in [
            ("split key=/Table/104/1/\"a b\"/7 x=1\nok", "split key=/Table/104/1/<redacted>\nok"),
            ("[/Table/9/1, /Meta2/Table/9/2/42)", "[/Table/9/1, /Meta2/Table/9/2/<redacted>"),
            ("key=/Table/104/\\x12ann", "key=/Table/104/<redacted>"),
            ("key=/Table/104 and /Table/104/1 stay\n", "key=/Table/104 and /Table/104/1 stay\n"),
        ] {
            assert_eq!(text(line), expected);
        }
    }

    #[test]
    fn objects_keep_no_value_that_may_be_a_credential() {
        let yaml = "
            metadata:
              managedFields: [{manager: hunter2}]
              annotations: {kubectl.kubernetes.io/last-applied-configuration: hunter2,
                            kapp.k14s.io/original: hunter2, crdb.dev/node-id: kept1}
            spec:
              nodeDefaults:
                podTemplate:
                  spec:
                    initContainers: [{name: init, command: [hunter2]}]
                    volumes: [{csi: {volumeAttributes: {token: hunter2}}}]
                    containers:
                    - {name: crdb, args: [kept2], env: [{name: kept3, value: hunter2}]}
                    - name: sidecar
                      args: [hunter2]
                      env: [{name: A, valueFrom: {secretKeyRef: {name: kept4}}}]
                      livenessProbe: {exec: {command: [hunter2]}}
                      readinessProbe: {httpGet: {httpHeaders: [{name: A, value: hunter2}]}}
            status: {message: 'kept5 /Table/104/1/\"hunter2\"'}";
        let mut value: Value = serde_yaml::from_str(yaml).unwrap();
        object(&mut value);
        let text = value.to_string();
        assert!(!text.contains("hunter2") && !text.contains("last-applied"), "{text}");
        assert_eq!(text.matches("kept").count(), 5, "{text}");
    }
}
