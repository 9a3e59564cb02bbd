//! Writes the planned zone configurations. No failure here stops the rest of the reconcile.

use crdb_operator_core::observed::{Observed, ZoneConfigsView};
use crdb_operator_core::outcome::ZoneConfigOutcome;
use crdb_operator_core::plan::ZoneConfigPlan;
use crdb_operator_core::validate::Desired;

use crate::admin::CallError;
use crate::cluster::context::Context;

/// Makes the planned changes, and reads the configurations back for the status.
pub(super) async fn write(
    ctx: &Context,
    desired: &Desired,
    observed: &Observed,
    plan: &ZoneConfigPlan,
) -> ZoneConfigOutcome {
    let mut outcome = ZoneConfigOutcome::default();
    let Some(gateway) = ctx.admin.gateway(&desired.namespace, observed) else { return outcome };
    if plan.is_empty() || ctx.check_leading().await.is_err() {
        return outcome;
    }
    let writes = async {
        let mut database = ctx.admin.zones(&gateway).await?;
        for (target, settings) in &plan.writes {
            if let Err(error) = database.set(target, settings).await {
                outcome.errors.insert(target.clone(), error);
            }
        }
        for target in &plan.discards {
            tracing::info!(zone = %target, "discarding a zone configuration");
            if let Err(error) = database.discard(target).await {
                outcome.errors.insert(target.clone(), error);
            }
        }
        // Rewriting a built-in zone usually changes nothing. The observed conformance report, which
        // is expensive, then still holds.
        let stored = database.stored().await?;
        if observed.zone_configs.as_ref().is_none_or(|before| before.stored != stored) {
            let missing = database.missing(outcome.errors.keys().cloned().collect()).await?;
            outcome.read_back =
                Some(ZoneConfigsView { missing, ..database.with_conformance(stored).await });
        }
        Ok::<(), CallError>(())
    };
    match tokio::time::timeout(ctx.limits.zone_config_timeout, Box::pin(writes)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "cannot write the zone configurations"),
        Err(_) => tracing::warn!("writing the zone configurations timed out"),
    }
    outcome
}
