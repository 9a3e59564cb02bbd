//! The operator changes only the objects that a spec requires it to.

use anyhow::{Result, ensure};
use kube::ResourceExt as _;

use crate::fixture::step;
use crate::installation::{REPLICAS, leader, scale, wait_for_reconcile};
use crate::zones::{self, NAME, NAMESPACE};

/// The database serves without the operator, and a restarted operator changes nothing.
#[test]
fn an_operator_that_is_gone_and_comes_back_changes_no_pod() -> Result<()> {
    zones::exclusive(|| {
        let address = zones::sql()?;
        address.retry("DROP TABLE IF EXISTS alone")?;
        address.retry("CREATE TABLE alone (id INT PRIMARY KEY)")?;
        let before = zones::objects()?;
        let old = leader()?;
        step("stop the operator", || scale(0))?;
        address.retry("UPSERT INTO alone (id) VALUES (1)")?;
        // The API server validates and accepts the spec without the operator.
        zones::declare()?;
        step("start the operator", || scale(REPLICAS))?;
        let new = leader()?;
        ensure!(new.uid() != old.uid(), "the operator's pod is the old one");
        step("it reconciles the database", || wait_for_reconcile(&new, NAMESPACE, NAME))?;
        zones::status()?;
        zones::ensure_same(&before, &zones::objects()?)?;
        let rows = address.retry("SELECT id FROM alone")?;
        ensure!(rows == ["1"], "{rows:?}");
        Ok(())
    })
}
