//! The Helm charts: installation in either order, `helm test`, and reinstallation.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::fixture::{
    InNamespace as _, cluster, definition, eventually, kubectl, step, with_diagnostics,
};
use crate::installation::{
    self, CRDS, NAMESPACE, OPERATOR, helm, install, is_installed, leader, uninstall,
    wait_for_reconcile,
};
use crate::schedule::Access;
use crate::zones;

/// The steps are in [`installation::install_once`], because all other tests depend on them.
#[test]
fn the_charts_are_installed_in_either_order() -> Result<()> {
    installation::install_once()
}

/// The chart's own test runs SQL on a cluster of its own and leaves nothing.
#[test]
fn the_test_of_the_chart_passes_and_leaves_nothing() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabase)?;
    with_diagnostics(NAMESPACE, || {
        let before = object_names()?;
        ensure!(before.iter().any(|name| name.starts_with("deployment")), "{before:?}");
        let output = step("helm test", || helm("test --logs")?.arg(OPERATOR).output())?;
        ensure!(output.contains("wrote and read a row"), "helm test says:\n{output}");
        eventually("nothing is left", || {
            let after = object_names()?;
            let left: Vec<_> = after.difference(&before).collect();
            ensure!(left.is_empty(), "{left:?}");
            Ok(())
        })
    })
}

/// Lists the objects in the operator's namespace that `helm test` could leave behind.
fn object_names() -> Result<BTreeSet<String>> {
    let kinds = "get --output=name crdbclusters,deployments,statefulsets,services,serviceaccounts,\
                 roles,rolebindings,configmaps,secrets,persistentvolumeclaims,networkpolicies,\
                 poddisruptionbudgets,jobs";
    let mut names = BTreeSet::new();
    let list = kubectl(kinds)?.within(NAMESPACE).output()?;
    // The operator's own pods are excluded, because they may be replaced meanwhile.
    let pods = kubectl("get pods --output=name --selector=app.kubernetes.io/name!=crdb-operator")?;
    for line in list.lines().chain(pods.within(NAMESPACE).output()?.lines()) {
        names.insert(line.to_owned());
    }
    Ok(names)
}

/// The database keeps serving without the charts, and a new installation adopts it unchanged.
#[test]
fn uninstalling_keeps_the_data_and_installing_again_adopts_it() -> Result<()> {
    zones::exclusive(|| {
        let address = zones::sql()?;
        address.retry("DROP TABLE IF EXISTS adopted")?;
        address.retry("CREATE TABLE adopted (id INT PRIMARY KEY)")?;
        address.retry("UPSERT INTO adopted (id) VALUES (1)")?;
        let before = zones::objects()?;
        let id = zones::status()?.cluster_id;
        let uid = cluster(zones::NAMESPACE, zones::NAME)?.metadata.uid;

        step("uninstall both charts", uninstall)?;
        ensure!(!is_installed()?, "the deployment is there still");
        ensure!(definition()?.is_some(), "the definition is gone, and every cluster with it");
        address.retry("UPSERT INTO adopted (id) VALUES (2)")?;
        zones::ensure_same(&before, &zones::objects()?)?;

        step("install both charts again", || {
            install(CRDS, true)?;
            install(OPERATOR, true)
        })?;
        let pod = leader()?;
        step("the operator reconciles the database", || {
            wait_for_reconcile(&pod, zones::NAMESPACE, zones::NAME)
        })?;
        let status = zones::status()?;
        ensure!(status.cluster_id == id, "{:?} was {id:?}", status.cluster_id);
        let after = cluster(zones::NAMESPACE, zones::NAME)?.metadata.uid;
        ensure!(after == uid, "the cluster's object is another one");
        zones::ensure_same(&before, &zones::objects()?)?;
        let rows = address.retry("SELECT id FROM adopted ORDER BY id")?;
        ensure!(rows == ["1", "2"], "{rows:?}");
        Ok(())
    })
}
