//! Invalid changes to a running cluster are rejected with a reason and have no effect.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::fixture::{InNamespace as _, apply, kubectl, refusal};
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

/// A running cluster refuses changes that would lose data, and goes on as it is.
#[test]
fn a_change_that_is_not_possible_is_refused_and_changes_nothing() -> Result<()> {
    zones::shared(|| {
        let before = zones::objects()?;
        let mut two = zones::manifest()?;
        if let Some(pools) = two.pointer_mut("/spec/pools").and_then(Value::as_array_mut) {
            pools.pop();
        }
        ensure_refused(&apply(NAMESPACE, &two)?, "a pool can be removed once its nodes is 0")?;
        let ephemeral = changed("/spec/nodeDefaults/storage", json!({"ephemeral": true}))?;
        ensure_refused(&apply(NAMESPACE, &ephemeral)?, "storage.ephemeral of an initialized")?;
        let delete = kubectl("delete crdbcluster")?.arg(NAME).within(NAMESPACE);
        ensure_refused(&delete, "is protected")?;
        let claim = kubectl("delete persistentvolumeclaim")?.arg("data-zones-a-1-0");
        ensure_refused(&claim.within(NAMESPACE), "may hold data of cluster zones")?;
        zones::status()?;
        zones::ensure_same(&before, &zones::objects()?)
    })
}
