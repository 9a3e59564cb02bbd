//! A revocation across real nodes, while its target holds results and locks on each.

use anyhow::{Result, ensure};
use crdb_workload::security::{TestCa, current};

use super::expect_error;
use crate::cluster::{TestCluster, rows};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_portal_stops_at_a_revocation_on_every_node() -> Result<()> {
    let ca = TestCa::new()?;
    let mut cluster = TestCluster::start_secure(3, &ca).await?;
    let root = cluster.node(1)?.connect().await?;
    rows(&root, "CREATE USER ann; CREATE TABLE t AS SELECT generate_series(1, 9) AS k").await?;
    let queries = ["TABLE t FOR UPDATE", "EXECUTE p", "FETCH ALL c"];
    for (node, query) in cluster.nodes.iter().zip(queries) {
        rows(&root, "GRANT ALL ON t TO ann").await?;
        let ann = node.root()?.with_identity("ann", Some(ca.client("ann", current())?));
        let mut client = ann.connect(node.port).await?;
        let txn = client.transaction().await?;
        txn.batch_execute("PREPARE p AS TABLE t; DECLARE c CURSOR FOR TABLE t").await?;
        let portal = txn.bind(query, &[]).await?;
        for change in ["GRANT INSERT ON t TO public", "REVOKE ALL ON t FROM ann, public"] {
            ensure!(txn.query_portal(&portal, 1).await?.len() == 1, "{query}");
            rows(&root, change).await?;
        }
        expect_error(txn.query_portal(&portal, 1).await.map_err(Into::into), "42501")?;
        txn.rollback().await?;
    }
    Ok(())
}
