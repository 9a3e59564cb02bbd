//! `kubectl crdb why`: explains what the operator is waiting for.

use std::process::ExitCode;

use crdb_api::v1alpha1::{CrdbClusterStatus, NodeRow, RemovalVerdict};
use crdb_api::{CrdbCluster, CrdbClusterSpec, conditions};

use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::nodes::{faults, find_node, label};
use crate::output::print;
use crate::{cluster, power, resize, site_status, upgrade};

/// Runs `why`.
pub(crate) async fn run(global: &GlobalFlags, node: Option<&str>) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    if handle.cluster.status.is_none() || (handle.stale.is_some() && node.is_none()) {
        return print("The operator is not reconciling this cluster: run 'kubectl crdb doctor'.\n");
    }
    print(&text(&handle.cluster, node)?)
}

fn text(cluster: &CrdbCluster, node: Option<&str>) -> Result<String, Failure> {
    match node {
        Some(node) => Ok(explain_node(find_node(cluster, node)?)),
        None => Ok(explain_cluster(&cluster.spec, &cluster.status.clone().unwrap_or_default())),
    }
}

fn explain_node(row: &NodeRow) -> String {
    let name = label(row);
    if let Some(status) = &row.decommission {
        let mut text = format!("{name} is {}: {}\n", status.state.as_str(), status.message);
        if let Some(since) = &status.stalled_since {
            text.push_str(&format!("  nothing has moved since {}\n", since.0));
        }
        text.extend(status.blockers.iter().map(|blocker| format!("  {blocker}\n")));
        return text;
    }
    let mut text = match row.membership {
        Some(membership) => {
            format!("{name} is {}, and is not being decommissioned.\n", membership.as_str())
        }
        None => format!("{name} has not joined the cluster.\n"),
    };
    text.extend(faults(row).map(|fault| format!("  {fault}\n")));
    if let Some(removal) = &row.removal {
        text.push_str(match removal.verdict {
            RemovalVerdict::Ready => "It can be removed.\n",
            RemovalVerdict::Degraded => "It can be removed, with a warning:\n",
            RemovalVerdict::Refused => "It cannot be removed:\n",
        });
        text.extend(removal.messages.iter().map(|message| format!("  {message}\n")));
    }
    text
}

fn explain_cluster(spec: &CrdbClusterSpec, status: &CrdbClusterStatus) -> String {
    let negative = [
        conditions::PROGRESSING,
        conditions::DEGRADED,
        conditions::DECOMMISSIONING,
        conditions::STALLED,
    ];
    let problems = status.conditions.iter().filter(|condition| {
        let healthy = if negative.contains(&condition.type_.as_str()) { "False" } else { "True" };
        (condition.status != healthy && condition.reason != "Disabled")
            || matches!(condition.reason.as_str(), "DrainRefused" | "StopRefused" | "StopPending")
    });
    let mut lines: String = problems
        .map(|it| format!("{} is {} ({}): {}\n", it.type_, it.status, it.reason, it.message))
        .collect();
    let sections = [
        ("Power", power::summary(status).map(ToOwned::to_owned).into_iter().collect()),
        ("Upgrade", upgrade::report::details(spec, status)),
        ("Disruption lease", site_status::lease(status).into_iter().collect()),
        ("Volumes", resize::details(spec, status)),
    ];
    for (title, details) in sections.iter().filter(|(_, details)| !details.is_empty()) {
        lines.push_str(&format!("{title}:\n  {}\n", details.join("\n  ")));
    }
    if lines.is_empty() { "The operator is not waiting for anything.\n".to_owned() } else { lines }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::{DOWN, HEALTHY};

    #[test]
    fn a_paused_upgrade_is_explained() {
        let cluster = upgrade::tests::upgrading("upgrade: {paused: true}", "Rolling");
        expect![[r#"
            Upgrade:
              v0.1.0 -> v0.2.0  Rolling  1 of 2 nodes upgraded
              words
              upgrades and restarts are paused until 'kubectl crdb upgrade resume'
        "#]]
        .assert_eq(&text(&cluster, None).unwrap());
    }

    #[test]
    fn blockers_are_named() {
        let leaving = "decommission: {state: Stalled, message: 3 of 6 replicas are left, \
                       stalledSince: '2026-01-01T00:00:00Z', blockers: ['3 ranges (r1, r2, r3): no place']}, ";
        let cluster = from_yaml(&HEALTHY.replace("nodeID: 2, ", &format!("nodeID: 2, {leaving}")));
        expect![[r#"
            n2 (prod-b-1) is Stalled: 3 of 6 replicas are left
              nothing has moved since 2026-01-01T00:00:00Z
              3 ranges (r1, r2, r3): no place
        "#]]
        .assert_eq(&text(&cluster, Some("n2")).unwrap());
        assert_eq!(
            text(&cluster, Some("n1")).unwrap(),
            "n1 (prod-a-1) is Active, and is not being decommissioned.\n"
        );
        assert_eq!(text(&cluster, None).unwrap(), "The operator is not waiting for anything.\n");
        assert!(text(&from_yaml(DOWN), None).unwrap().contains("Degraded is True (NodeDown)"));
    }
}
