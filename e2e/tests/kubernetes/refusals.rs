//! Invalid specs and changes are rejected with a reason and have no effect.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::fixture::{
    InNamespace as _, Namespace, all_clusters, apply, kubectl, refusal, with_diagnostics,
};
use crate::installation;
use crate::schedule::Access;
use crate::zones::{self, NAME, NAMESPACE};

fn ensure_refused(command: &crdb_kind::Cmd, reason: &str) -> Result<()> {
    let output = refusal(command)?;
    ensure!(output.contains(reason), "refused, but not with `{reason}`:\n{output}");
    Ok(())
}

/// The sample with one change.
fn changed(pointer: &str, value: Value) -> Result<Value> {
    let mut manifest = zones::manifest()?;
    zones::set(&mut manifest, pointer, value)?;
    Ok(manifest)
}

/// Each rule says what is wrong, and nothing is made.
#[test]
fn a_spec_that_breaks_a_rule_is_refused_with_the_reason() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabase)?;
    let namespace = Namespace::new("e2e-refusals")?;
    let namespace = namespace.name();
    with_diagnostics(namespace, || {
        let cases = [
            ("/spec/profile", json!("Production"), "only profile Dev is accepted"),
            ("/spec/tls", json!({"mode": "OperatorCA"}), "only tls.mode Disabled is accepted"),
            ("/spec/tls", json!({}), "spec.tls.mode: Required value"),
            (
                "/spec/deletionPolicy",
                json!({"whenDeleted": "Archive"}),
                "spec.deletionPolicy.whenDeleted: Unsupported value",
            ),
            (
                "/spec/loadBalancer/service",
                json!({"type": "LoadBalancer"}),
                "needs loadBalancerSourceRanges",
            ),
            ("/spec/loadBalancer", json!({"envoy": {}}), "envoy belongs to type Envoy"),
            (
                "/spec/pools",
                json!([{"name": "a", "nodes": 1, "region": "elsewhere"}]),
                "every pool's region must be listed",
            ),
            ("/metadata/name", json!("a-name-that-is-much-too-long"), "no longer than 24"),
        ];
        for (pointer, value, reason) in cases {
            ensure_refused(&apply(namespace, &changed(pointer, value)?)?, reason)?;
        }
        let clusters = all_clusters()?;
        let created = clusters.iter().find(|c| c.metadata.namespace.as_deref() == Some(namespace));
        ensure!(created.is_none(), "a refused cluster is there: {created:?}");
        Ok(())
    })
}

/// A running cluster refuses what cannot be done yet, and goes on as it is.
#[test]
fn a_change_that_is_not_possible_is_refused_and_changes_nothing() -> Result<()> {
    zones::shared(|| {
        let before = zones::objects()?;
        let mut two = zones::manifest()?;
        if let Some(pools) = two.pointer_mut("/spec/pools").and_then(Value::as_array_mut) {
            pools.pop();
        }
        ensure_refused(&apply(NAMESPACE, &two)?, "a pool can be removed once its nodes is 0")?;
        let version = changed("/spec/version", json!("v9.9.9"))?;
        ensure_refused(&apply(NAMESPACE, &version)?, "spec.version of an initialized cluster")?;
        let delete = kubectl("delete crdbcluster")?.arg(NAME).within(NAMESPACE);
        ensure_refused(&delete, "is protected")?;
        let claim = kubectl("delete persistentvolumeclaim")?.arg("data-zones-a-1-0");
        ensure_refused(&claim.within(NAMESPACE), "may hold data of cluster zones")?;
        zones::status()?;
        zones::ensure_same(&before, &zones::objects()?)
    })
}
