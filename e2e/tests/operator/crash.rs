//! A new cluster converges although the operator crashes repeatedly at each fault point of a
//! reconcile.

use anyhow::Result;
use serde_json::json;

use crate::fixture::{Fixture, spec};
use crate::kubelet::BAD_IMAGE;

/// The operator's exit status at a fault point.
const AT_FAULT_POINT: Option<i32> = Some(86);

async fn converges_after_crashes_at(point: &str) -> Result<()> {
    let mut fixture = Fixture::new(&format!("ends-at-{point}")).await?;
    // A bad image forces both kinds of recorded step: pod replacement and bootstrap.
    let mut wrong = spec(&[("a", 2)]);
    wrong["image"] = json!({"repository": BAD_IMAGE});
    let exit_at = format!("--exit-at={point}");
    fixture.create("prod", wrong).await?;
    if matches!(point, "observed" | "applied" | "status-written") {
        fixture.run(&[&exit_at])?;
        assert_eq!(fixture.operator_exit().await?, AT_FAULT_POINT);
    }
    fixture.run(&[])?;
    fixture.wait_for_reason("prod", crdb_api::conditions::DEGRADED, "ImagePullFailed").await?;
    fixture.kill_operator();
    fixture.change("prod", json!({"spec": {"image": {"repository": "crdb-node"}}})).await?;
    // Each run crashes once: while replacing the pods, then while bootstrapping.
    for _ in 0..3 {
        fixture.run(&[&exit_at])?;
        assert_eq!(fixture.operator_exit().await?, AT_FAULT_POINT);
    }
    fixture.run(&[])?;
    let status = fixture.settled("prod").await?;
    let calls = fixture.database.init_calls();
    assert!(!calls.is_empty());
    for call in &calls {
        assert_eq!(call.pod, "prod-a-1-0", "{calls:?}");
        assert_eq!(Some(&call.cluster_id), status.cluster_id.as_ref(), "{calls:?}");
    }
    assert_eq!(status.nodes.map(|nodes| (nodes.desired, nodes.ready)), Some((2, 2)));
    Ok(())
}

#[tokio::test]
async fn observed() -> Result<()> {
    converges_after_crashes_at("observed").await
}

#[tokio::test]
async fn applied() -> Result<()> {
    converges_after_crashes_at("applied").await
}

#[tokio::test]
async fn recorded() -> Result<()> {
    converges_after_crashes_at("recorded").await
}

#[tokio::test]
async fn executed() -> Result<()> {
    converges_after_crashes_at("executed").await
}

#[tokio::test]
async fn status_written() -> Result<()> {
    converges_after_crashes_at("status-written").await
}
