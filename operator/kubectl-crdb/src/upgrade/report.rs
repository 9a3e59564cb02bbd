//! Formats an upgrade, for `upgrade status`, `status`, `why` and the live progress.

use crdb_api::v1alpha1::{NodeRow, Release, UpgradePhase, UpgradeStatus};
use crdb_api::{CrdbCluster, CrdbClusterSpec, CrdbClusterStatus};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use crate::failure::Failure;
use crate::flags::PrintFlags;
use crate::output::{self, Output};
use crate::{cluster, nodes, style};

/// Returns the state of an upgrade and of its pause. It has no lines if there is neither.
pub(crate) fn details(spec: &CrdbClusterSpec, status: &CrdbClusterStatus) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(upgrade) = &status.upgrade {
        let UpgradeStatus { from, to, upgraded_nodes, total_nodes, .. } = upgrade;
        // Versions are enough, unless only the image differs.
        let step = match from.version == to.version {
            true => format!("{from} -> {to}"),
            false => format!("{} -> {}", from.version, to.version),
        };
        let phase = upgrade.phase.as_str();
        lines.push(format!("{step}  {phase}  {upgraded_nodes} of {total_nodes} nodes upgraded"));
        lines.extend(upgrade.message.lines().map(ToOwned::to_owned));
        let failure = upgrade.failure.iter().filter(|it| !upgrade.message.contains(it.as_str()));
        lines.extend(failure.flat_map(|it| it.lines()).map(|line| format!("failure: {line}")));
    }
    if spec.upgrade.paused {
        lines.push("upgrades and restarts are paused until 'kubectl crdb upgrade resume'".into());
    }
    lines
}

/// Returns the subcommands of `upgrade` that the user should choose from, each with its effect.
pub(crate) fn choices(
    spec: &CrdbClusterSpec,
    status: &CrdbClusterStatus,
) -> &'static [(&'static str, &'static str)] {
    match status.upgrade.as_ref().map(|upgrade| upgrade.phase) {
        Some(UpgradePhase::AwaitingFinalize) => {
            &[("finalize", "enable the new features"), ("rollback", "return to the old version")]
        }
        Some(UpgradePhase::Refused | UpgradePhase::RolledBack) => {
            &[("resume", "try again"), ("rollback", "restore the spec")]
        }
        _ if spec.upgrade.paused => &[("resume", "continue")],
        _ => &[],
    }
}

/// Returns the output of `upgrade status`.
pub(super) fn text(
    cluster: &CrdbCluster,
    printing: &PrintFlags,
    now: Timestamp,
) -> Result<String, Failure> {
    let (spec, status) = (&cluster.spec, cluster.status.clone().unwrap_or_default());
    let object = json!({
        "declared": Release::of(spec),
        "release": status.release,
        "paused": spec.upgrade.paused,
        "upgrade": status.upgrade,
    });
    match printing.output {
        Output::Json => output::json(&object),
        Output::Yaml => output::yaml(&object),
        Output::Name => Ok(cluster::object_name(cluster) + "\n"),
        Output::Table | Output::Wide => {
            Ok(format!("{}\n{}", summary(spec, &status, now), versions(&status, printing)))
        }
    }
}

fn summary(spec: &CrdbClusterSpec, status: &CrdbClusterStatus, now: Timestamp) -> String {
    let declared = Release::of(spec);
    let mut lines = details(spec, status);
    if status.upgrade.is_none() {
        let state = match status.release.as_ref() == Some(&declared) {
            true => "none in progress".to_owned(),
            false => format!("waiting for the operator to take up {declared}"),
        };
        lines.insert(0, state);
    }
    let mut rows = style::labelled("Upgrade", lines);
    let mut add = |label, value: Option<String>| rows.extend(style::labelled(label, value));
    match &status.upgrade {
        Some(upgrade) => {
            add(
                "In phase for",
                Some(style::age(now.as_second() - upgrade.phase_time.0.as_second())),
            );
            add("From", Some(upgrade.from.to_string()));
            add("To", Some(upgrade.to.to_string()));
        }
        None => add("Release", status.release.as_ref().map(ToString::to_string)),
    }
    add("Cluster version", status.version.as_ref().and_then(|version| version.active.clone()));
    style::table(None, &rows)
}

fn versions(status: &CrdbClusterStatus, printing: &PrintFlags) -> String {
    let mut rows: Vec<&NodeRow> =
        status.node_rows.iter().filter(|it| !nodes::has_left(it)).collect();
    rows.sort_by_key(|row| (row.node_id.unwrap_or(u32::MAX), &row.name));
    let cells = |row: &&NodeRow| {
        let known = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let ready = if row.ready { "yes" } else { "no" };
        vec![nodes::label(row), known(&row.zone), known(&row.version), ready.to_owned()]
    };
    let header = (!printing.no_headers).then_some(["NODE", "ZONE", "VERSION", "READY"].as_slice());
    style::table(header, &rows.iter().map(cells).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::upgrade::tests::upgrading;

    #[test]
    fn the_status_says_what_can_still_be_done() {
        let now = "2026-01-01T00:02:05Z".parse().unwrap();
        let show = |spec, phase| {
            let cluster = upgrading(spec, phase);
            summary(&cluster.spec, &cluster.status.unwrap(), now) + "\n"
        };
        let all = [
            show("", ""),
            show("version: v0.2.0, upgrade: {paused: true}", ""),
            show("version: v0.2.0", "RolledBack, failure: the canary crashed"),
            text(&upgrading("version: v0.2.0", "AwaitingFinalize"), &PrintFlags::default(), now)
                .unwrap(),
        ];
        expect![[r#"
            Upgrade:  none in progress
            Release:  crdb-node:v0.1.0

            Upgrade:  waiting for the operator to take up crdb-node:v0.2.0
                      upgrades and restarts are paused until 'kubectl crdb upgrade resume'
            Release:  crdb-node:v0.1.0

            Upgrade:       v0.1.0 -> v0.2.0  RolledBack  1 of 2 nodes upgraded
                           words
                           failure: the canary crashed
            In phase for:  2m5s
            From:          crdb-node:v0.1.0
            To:            crdb-node:v0.2.0

            Upgrade:       v0.1.0 -> v0.2.0  AwaitingFinalize  1 of 2 nodes upgraded
                           words
            In phase for:  2m5s
            From:          crdb-node:v0.1.0
            To:            crdb-node:v0.2.0

            NODE           ZONE  VERSION  READY
            n1 (prod-a-1)  z1    v0.1.0   yes
            n2 (prod-b-1)  z2    v0.1.0   yes
        "#]]
        .assert_eq(&all.concat());
    }
}
