//! The allowlist for `spec.nodeDefaults.podTemplate`.
//!
//! The operator creates pods with its own permissions, for users who may have no right to create
//! pods. So it accepts only fields that grant a pod no more than every node has. All others are
//! rejected with their path: host namespaces and paths, privileges, service accounts, Secrets and
//! other volume claims. [`crate::allowlist`] limits the values of some accepted fields.

use serde_json::Value;

use crate::node_pod::CONTAINER;

/// The allowed pod fields, each with everything below it. `[]` matches any list element.
const POD: &[&str] = &[
    "metadata.annotations",
    "metadata.labels",
    "spec.affinity",
    "spec.dnsConfig",
    "spec.hostAliases",
    "spec.priorityClassName",
    "spec.schedulerName",
    "spec.tolerations",
    "spec.topologySpreadConstraints",
    "spec.volumes[].configMap",
    "spec.volumes[].downwardAPI",
    "spec.volumes[].emptyDir",
    "spec.volumes[].name",
];

/// The allowed fields of a container that the user adds.
const SIDECAR: &[&str] = &[
    "args",
    "command",
    "env[].name",
    "env[].value",
    "env[].valueFrom.configMapKeyRef",
    "env[].valueFrom.fieldRef",
    "env[].valueFrom.resourceFieldRef",
    "image",
    "imagePullPolicy",
    "name",
    "ports[].containerPort",
    "ports[].name",
    "ports[].protocol",
    "resources",
    "restartPolicy",
    "volumeMounts[].mountPath",
    "volumeMounts[].name",
    "volumeMounts[].readOnly",
    "volumeMounts[].subPath",
    "workingDir",
];

/// The allowed fields of the node's own container.
const NODE_CONTAINER: &[&str] = &[
    "env[].name",
    "env[].value",
    "env[].valueFrom.configMapKeyRef",
    "env[].valueFrom.fieldRef",
    "env[].valueFrom.resourceFieldRef",
    "name",
    "volumeMounts[].mountPath",
    "volumeMounts[].name",
    "volumeMounts[].readOnly",
    "volumeMounts[].subPath",
];

/// The probes of an added container, which may not name a host.
const PROBES: &[&str] = &["livenessProbe", "readinessProbe", "startupProbe"];
const PROBE: &[&str] = &[
    "exec",
    "failureThreshold",
    "httpGet.path",
    "httpGet.port",
    "httpGet.scheme",
    "initialDelaySeconds",
    "periodSeconds",
    "successThreshold",
    "tcpSocket.port",
    "timeoutSeconds",
];

/// Returns the paths of all disallowed fields in a pod template, such as `spec.hostPID`.
pub(crate) fn disallowed_fields(template: &Value) -> Vec<String> {
    let mut found = Vec::new();
    for (key, value) in fields(template) {
        if !matches!(key, "metadata" | "spec") {
            found.push(key.to_owned());
            continue;
        }
        for (field, value) in fields(value) {
            let path = format!("{key}.{field}");
            let containers = ["spec.containers", "spec.initContainers"].contains(&path.as_str());
            match value.as_array().filter(|_| containers) {
                Some(list) => list.iter().enumerate().for_each(|(index, container)| {
                    let path = format!("{path}[{index}]");
                    find_in_container(container, &path, &mut found);
                }),
                None => find(value, &path, &path, POD, &mut found),
            }
        }
    }
    found
}

fn find_in_container(container: &Value, path: &str, found: &mut Vec<String>) {
    let own = container.get("name").and_then(Value::as_str) == Some(CONTAINER);
    for (field, value) in fields(container) {
        let path = format!("{path}.{field}");
        if PROBES.contains(&field) && !own {
            for (field, value) in fields(value) {
                find(value, &format!("{path}.{field}"), field, PROBE, found);
            }
        } else {
            find(value, &path, field, if own { NODE_CONTAINER } else { SIDECAR }, found);
        }
    }
}

/// Collects the disallowed fields at or below `value`. `pattern` is the value's path in the
/// notation of `allowed`.
fn find(value: &Value, path: &str, pattern: &str, allowed: &[&str], found: &mut Vec<String>) {
    if allowed.contains(&pattern) {
        return;
    }
    let deeper = |allowed: &&str| {
        allowed.strip_prefix(pattern).is_some_and(|rest| rest.starts_with(['.', '[']))
    };
    if !allowed.iter().any(deeper) {
        found.push(path.to_owned());
        return;
    }
    match value {
        Value::Array(list) => {
            for (index, value) in list.iter().enumerate() {
                let (path, pattern) = (format!("{path}[{index}]"), format!("{pattern}[]"));
                find(value, &path, &pattern, allowed, found);
            }
        }
        value => {
            for (field, value) in fields(value) {
                let (path, pattern) = (format!("{path}.{field}"), format!("{pattern}.{field}"));
                find(value, &path, &pattern, allowed, found);
            }
        }
    }
}

/// Returns the non-null fields of an object.
fn fields(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = value.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    fields.map(|(key, value)| (key.as_str(), value))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_that_grant_nothing_are_allowed() {
        let template = json!({
            "metadata": {"labels": {"team": "x"}, "annotations": {"a": "b"}},
            "spec": {
                "hostNetwork": null,
                "priorityClassName": "high",
                "tolerations": [{"key": "db", "operator": "Exists"}],
                "volumes": [{"name": "tmp", "emptyDir": {}}],
                "initContainers": [{"name": "first", "image": "i", "command": ["true"]}],
                "containers": [
                    {"name": "crdb", "env": [{"name": "A", "value": "1"}]},
                    {
                        "name": "side", "image": "i", "ports": [{"containerPort": 80}],
                        "livenessProbe": {"httpGet": {"path": "/", "port": 80}},
                        "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
                        "env": [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "x"}}}],
                    },
                ],
            },
        });
        assert_eq!(disallowed_fields(&template), Vec::<String>::new());
    }

    #[test]
    fn everything_else_is_refused_with_its_path() {
        let template = json!({
            "kind": "Pod",
            "metadata": {"ownerReferences": []},
            "spec": {
                "hostPID": true,
                "hostNetwork": false,
                "serviceAccountName": "admin",
                "securityContext": {"runAsUser": 0},
                "volumes": [{"name": "root", "hostPath": {"path": "/"}}, {"name": "s", "secret": {}}],
                "containers": [
                    {"name": "crdb", "resources": {}, "securityContext": {"privileged": true}},
                    {
                        "name": "side", "image": "i", "securityContext": {"privileged": true},
                        "ports": [{"containerPort": 80, "hostPort": 80}],
                        "readinessProbe": {"httpGet": {"host": "10.0.0.1", "port": 80}},
                        "env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s"}}}],
                        "envFrom": [{"secretRef": {"name": "s"}}],
                        "volumeMounts": [{"name": "tmp", "mountPropagation": "Bidirectional"}],
                    },
                ],
                "ephemeralContainers": [],
            },
        });
        let mut found = disallowed_fields(&template);
        found.sort();
        let expected = [
            "kind",
            "metadata.ownerReferences",
            "spec.containers[0].resources",
            "spec.containers[0].securityContext",
            "spec.containers[1].envFrom",
            "spec.containers[1].env[0].valueFrom.secretKeyRef",
            "spec.containers[1].ports[0].hostPort",
            "spec.containers[1].readinessProbe.httpGet.host",
            "spec.containers[1].securityContext",
            "spec.containers[1].volumeMounts[0].mountPropagation",
            "spec.ephemeralContainers",
            "spec.hostNetwork",
            "spec.hostPID",
            "spec.securityContext",
            "spec.serviceAccountName",
            "spec.volumes[0].hostPath",
            "spec.volumes[1].secret",
        ];
        assert_eq!(found, expected);
    }
}
