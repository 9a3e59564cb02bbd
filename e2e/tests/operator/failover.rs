//! The absence of the operator, as users see it.

use anyhow::Result;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::fixture::{Fixture, spec};

#[tokio::test]
async fn the_plugin_says_when_the_status_is_stale() -> Result<()> {
    let mut fixture = Fixture::new("stale").await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 1)])).await?;
    fixture.settled("prod").await?;
    let (_, text) = fixture.plugin(&["nodes"]).await?;
    assert!(!text.contains("stale"), "{text}");

    fixture.kill_operator();
    let expired = Patch::Merge(json!({"spec": {"renewTime": "2026-01-01T00:00:00.000000Z"}}));
    fixture.api::<Lease>().patch("operator", &PatchParams::default(), &expired).await?;
    let (code, text) = fixture.plugin(&["why"]).await?;
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("the status is stale") && text.contains("not reconciling"), "{text}");
    Ok(())
}
