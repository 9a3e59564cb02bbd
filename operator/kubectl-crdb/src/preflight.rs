//! Judges the removal of nodes as a whole, before the prompt and before the spec is changed.

use crdb_api::v1alpha1::{NodeRow, Profile, RemovalStatus, RemovalVerdict, SiteStatus};
use crdb_proto::admin::{
    DecommissionPreflightRequest, DecommissionPreflightResponse, DecommissionVerdict,
};

use crate::cluster::ClusterHandle;
use crate::failure::Failure;
use crate::nodes::label;
use crate::tunnel;

/// Describes the removal of all `rows`, or returns an error if the database would refuse it.
pub(crate) async fn judge(handle: &ClusterHandle, rows: &[&NodeRow]) -> Result<String, Failure> {
    let names = rows.iter().map(|row| label(row)).collect::<Vec<_>>().join(", ");
    match rows {
        [] => Ok(String::new()),
        [row] => describe(&names, row.removal.as_ref()),
        // The status has a verdict for each node alone, so the database is asked.
        _ => {
            let nodes = rows.iter().filter_map(|row| row.node_id).collect();
            let request = DecommissionPreflightRequest { nodes, strict: false };
            let call = async |mut admin: tunnel::Admin| admin.decommission_preflight(request).await;
            match tunnel::call_admin(handle, call).await {
                Ok(response) => describe(&names, removal_status(&response).as_ref()),
                Err(error) => Ok(format!(
                    "{names}: {error}\nThe operator will remove none of them unless all can leave.\n"
                )),
            }
        }
    }
}

/// Works like [`judge`] for all nodes of another site, but fails if the database does not answer.
pub(crate) async fn judge_site(
    handle: &ClusterHandle,
    site: &SiteStatus,
) -> Result<String, Failure> {
    let request = DecommissionPreflightRequest { nodes: site.node_ids.clone(), strict: false };
    let call = async |mut admin: tunnel::Admin| admin.decommission_preflight(request).await;
    let response = tunnel::call_admin(handle, call).await?;
    let mut removal = removal_status(&response);
    // The operator would block it, but only after the pools were set to 0.
    if handle.cluster.spec.profile == Profile::Production
        && let Some(removal) = removal.as_mut().filter(|it| it.verdict == RemovalVerdict::Degraded)
    {
        removal.verdict = RemovalVerdict::Refused;
    }
    describe(&format!("site {}", site.name), removal.as_ref())
        .map_err(|it| it.hint("add nodes to other sites, or change the zone configurations"))
}

/// Returns the verdict, or `None` if it may change once some ranges are repaired.
fn removal_status(response: &DecommissionPreflightResponse) -> Option<RemovalStatus> {
    let (verdict, mut messages) = match response.verdict() {
        DecommissionVerdict::Ready => (RemovalVerdict::Ready, Vec::new()),
        DecommissionVerdict::Degraded => (RemovalVerdict::Degraded, response.warnings.clone()),
        DecommissionVerdict::Refused if response.ranges_in_repair == 0 => {
            let blockers = response.nodes.iter().flat_map(|node| &node.blockers);
            (RemovalVerdict::Refused, blockers.map(|blocker| blocker.reason.clone()).collect())
        }
        DecommissionVerdict::Refused | DecommissionVerdict::VerdictUnknown => return None,
    };
    messages.sort();
    messages.dedup();
    Some(RemovalStatus { verdict, messages })
}

fn describe(names: &str, removal: Option<&RemovalStatus>) -> Result<String, Failure> {
    let Some(removal) = removal else {
        return Ok(format!("{names}: the operator will check whether the removal is safe\n"));
    };
    let messages = removal.messages.join("\n  ");
    match removal.verdict {
        RemovalVerdict::Ready => {
            Ok(format!("{names} can be removed: every range keeps all its replicas\n"))
        }
        RemovalVerdict::Degraded => {
            Ok(format!("{names} can be removed, with a warning:\n  {messages}\n"))
        }
        RemovalVerdict::Refused => Err(Failure::refused(format!(
            "{names} cannot be removed, and nothing was changed:\n  {messages}"
        ))
        .hint("add nodes first, or use 'kubectl crdb replace'")),
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::admin::{NodeReadiness, RangeBlocker};

    use super::*;

    #[test]
    fn a_refusal_lists_each_reason_once_unless_it_may_pass() {
        let blockers = vec![RangeBlocker { reason: "too few nodes".into(), ..Default::default() }];
        let node = NodeReadiness { blockers, ..NodeReadiness::default() };
        let mut response = DecommissionPreflightResponse {
            verdict: DecommissionVerdict::Refused.into(),
            nodes: vec![node.clone(), node],
            ..DecommissionPreflightResponse::default()
        };
        let failure = describe("n1, n2", removal_status(&response).as_ref()).unwrap_err();
        let expected = "n1, n2 cannot be removed, and nothing was changed:\n  too few nodes";
        assert_eq!(failure.to_string(), expected);
        response.ranges_in_repair = 1;
        assert_eq!(removal_status(&response), None);
    }
}
