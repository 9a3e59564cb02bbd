//! The comparison of each pod's real zone with the declared one.

use std::time::Duration;

use anyhow::Result;
use crdb_api::v1alpha1::PlacementState;
use crdb_api::{conditions, keys};
use serde_json::json;

use crate::control_plane;
use crate::fixture::{Fixture, REQUEUE_WAITING, spec};

#[tokio::test]
async fn a_pod_outside_its_zone_degrades_the_cluster() -> Result<()> {
    let mut fixture = Fixture::new("misplaced").await?;
    fixture.limits.insert("machine_cache_ttl", Duration::from_millis(100));
    fixture.limits.insert("requeue_settled", REQUEUE_WAITING);
    fixture.run(&[])?;
    let label_machine = async |zone: &str| {
        let labels = json!({keys::LABEL_TOPOLOGY_ZONE: zone});
        let metadata = json!({"name": "machine-of-misplaced-eu-1-0", "labels": labels});
        let machine = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
        control_plane::apply(&fixture.client, &serde_json::from_value(machine)?).await
    };
    label_machine("us-1").await?;
    let mut declared = spec(&[]);
    declared["topology"] = json!({"regions": [{"name": "eu", "zones": ["eu-1"]}]});
    declared["pools"] = json!([{"name": "eu", "region": "eu", "zone": "eu-1", "nodes": 1}]);
    fixture.create("misplaced", declared).await?;
    fixture.wait_for_reason("misplaced", conditions::DEGRADED, "ZoneMismatch").await?;
    label_machine("eu-1").await?;
    let status = fixture.settled("misplaced").await?;
    let placement = status.node_rows[0].placement.as_ref();
    assert_eq!(placement.map(|it| it.state), Some(PlacementState::Verified));
    Ok(())
}
