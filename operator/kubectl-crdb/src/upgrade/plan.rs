//! The patch that each `upgrade` command sends, or its reason to refuse.

use clap::Args;
use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{Release, UpgradePhase, UpgradeStatus};
use kube::ResourceExt as _;
use serde_json::Value;

use crate::change::{self, Change, remove, set};
use crate::failure::Failure;

/// The arguments that name the release to upgrade to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(super) struct Target {
    /// Version to upgrade to, such as v0.2.0; it is the tag of the image
    #[arg(required = true, value_parser = version)]
    version: Option<String>,
    /// Repository of the image, without a tag [default: unchanged]
    #[arg(long, value_name = "REPOSITORY", value_parser = repository)]
    image: Option<String>,
    /// Digest of the image, which overrides the tag
    #[arg(long, value_parser = digest)]
    digest: Option<String>,
    /// Remove the digest from the spec, so that the tag selects the image
    #[arg(long, conflicts_with = "digest")]
    no_digest: bool,
}

fn version(text: &str) -> Result<String, &'static str> {
    let parts = text.strip_prefix('v').unwrap_or_default().split(['.', '-']).take(3);
    match parts.filter(|part| part.parse::<u64>().is_ok()).count() {
        3 => Ok(text.to_owned()),
        _ => {
            Err("expected a version such as v0.2.0, or status, pause, resume, rollback or finalize")
        }
    }
}

fn repository(text: &str) -> Result<String, &'static str> {
    // A colon before the last slash belongs to the registry's port.
    match text.rsplit('/').next() {
        Some(name) if !name.is_empty() && !name.contains([':', '@']) => Ok(text.to_owned()),
        _ => Err("expected a repository without a tag or digest: VERSION is the tag"),
    }
}

fn digest(text: &str) -> Result<String, &'static str> {
    let hash = text.strip_prefix("sha256:").or_else(|| text.strip_prefix("sha512:"));
    let is_hex = |hash: &str| hash.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    match hash.is_some_and(|hash| (64..=128).contains(&hash.len()) && is_hex(hash)) {
        true => Ok(text.to_owned()),
        false => Err("expected sha256: followed by 64 hexadecimal digits"),
    }
}

impl Target {
    /// Returns the release that the arguments ask for. The rest comes from the spec.
    fn release(&self, declared: &Release) -> Result<Release, Failure> {
        let version = self.version.clone().unwrap_or_else(|| declared.version.clone());
        let repository = self.image.clone().unwrap_or_else(|| declared.repository.clone());
        let digest = self.digest.clone().or(declared.digest.clone().filter(|_| !self.no_digest));
        if digest.is_some() && digest == declared.digest && version != declared.version {
            return Err(Failure::usage(format!(
                "spec.image.digest pins the image of {}, so the nodes would not get {version}",
                declared.version
            ))
            .hint("pass the new image's --digest, or --no-digest to use the tag"));
        }
        Ok(Release { version, repository, digest })
    }
}

fn upgrade_of(cluster: &CrdbCluster) -> Option<&UpgradeStatus> {
    cluster.status.as_ref()?.upgrade.as_ref()
}

/// Returns the release that a rollback returns to.
pub(super) fn old_release(cluster: &CrdbCluster) -> Option<&Release> {
    let status = cluster.status.as_ref()?;
    status.upgrade.as_ref().map(|upgrade| &upgrade.from).or(status.release.as_ref())
}

/// Returns the operations that change the fields in which two releases differ.
pub(super) fn release_patch(old: &Release, new: &Release) -> Vec<Value> {
    let digest = match &new.digest {
        Some(digest) => set("image.digest", digest),
        None => remove("image.digest"),
    };
    let operations = [
        (old.version != new.version).then(|| set("version", &new.version)),
        (old.repository != new.repository).then(|| set("image.repository", &new.repository)),
        (old.digest != new.digest).then_some(digest),
    ];
    operations.into_iter().flatten().collect()
}

/// Plans `upgrade VERSION`. `request` is a new value for `retryRequest`.
pub(super) fn start(
    cluster: &CrdbCluster,
    target: &Target,
    request: &str,
) -> Result<Change, Failure> {
    let (name, declared) = (cluster.name_any(), Release::of(&cluster.spec));
    let release = target.release(&declared)?;
    if release == declared {
        return Ok(retry(cluster, request));
    }
    if old_release(cluster) == Some(&release) {
        return rollback(cluster);
    }
    if let Some(upgrade) = upgrade_of(cluster).filter(|upgrade| upgrade.to != release) {
        check_replaceable(upgrade)?;
    }
    // Before the bootstrap there is no data, and a wrong image has to be correctable.
    let has_data = cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
    if has_data && let Some(pool) = change::ephemeral_pool(&cluster.spec) {
        return Err(Failure::refused(format!(
            "pool {pool} has ephemeral storage, so its nodes would lose their data"
        ))
        .hint("move the data to a pool with volumes, or create a new cluster"));
    }
    if cluster.is_powered_off() {
        return Err(Failure::refused(format!("{name} is stopped"))
            .hint("start it first with 'kubectl crdb start'"));
    }
    let unfinalized = upgrade_of(cluster).filter(|it| it.phase == UpgradePhase::AwaitingFinalize);
    let old = unfinalized.map(|it| &it.to).or(old_release(cluster)).unwrap_or(&declared);
    let warning = unfinalized.map(|it| format!("a rollback will return to {old}, not {}", it.from));
    let question = format!("Upgrade {name} from {old} to {release}, one node at a time?");
    let operations = release_patch(&declared, &release);
    Ok(Change { operations, question: Some(question), warnings: warning.into_iter().collect() })
}

/// Checks that an earlier upgrade has changed no node or all of them.
fn check_replaceable(upgrade: &UpgradeStatus) -> Result<(), Failure> {
    let hint = match upgrade.phase {
        UpgradePhase::Preflight
        | UpgradePhase::Refused
        | UpgradePhase::RolledBack
        | UpgradePhase::AwaitingFinalize => return Ok(()),
        UpgradePhase::Canary | UpgradePhase::Rolling => {
            "wait for its end, or withdraw it with 'kubectl crdb upgrade rollback'"
        }
        UpgradePhase::Finalizing | UpgradePhase::RollingBack => {
            "wait for its end with 'kubectl crdb upgrade status --watch'"
        }
    };
    let text = format!("the upgrade to {} is in phase {}", upgrade.to, upgrade.phase.as_str());
    Err(Failure::refused(text).hint(hint))
}

/// Plans another attempt of the declared upgrade if it has failed, and otherwise nothing.
fn retry(cluster: &CrdbCluster, request: &str) -> Change {
    let declared = Release::of(&cluster.spec);
    let upgrade = upgrade_of(cluster).filter(|upgrade| upgrade.to == declared);
    let Some(failure) = upgrade.and_then(|upgrade| upgrade.failure.as_ref()) else {
        return Change::default();
    };
    Change {
        operations: vec![set("upgrade.retryRequest", request)],
        question: Some(format!("Try the upgrade of {} to {declared} again?", cluster.name_any())),
        warnings: vec![format!("the last attempt failed: {failure}")],
    }
}

/// Plans `upgrade pause`.
pub(super) fn pause(cluster: &CrdbCluster) -> Change {
    let operation = (!cluster.spec.upgrade.paused).then(|| set("upgrade.paused", true));
    Change { operations: operation.into_iter().collect(), ..Change::default() }
}

/// Plans `upgrade resume`. `request` is a new value for `retryRequest`.
pub(super) fn resume(cluster: &CrdbCluster, request: &str) -> Change {
    let mut change = retry(cluster, request);
    change.operations.extend(cluster.spec.upgrade.paused.then(|| remove("upgrade.paused")));
    change
}

/// Returns the error for a rollback that has nothing to undo.
pub(super) fn no_upgrade() -> Failure {
    Failure::refused("no upgrade is in progress")
        .hint("an upgrade can be rolled back only until it is finalized")
}

/// Plans `upgrade rollback`.
pub(super) fn rollback(cluster: &CrdbCluster) -> Result<Change, Failure> {
    let (upgrade, declared) = (upgrade_of(cluster), Release::of(&cluster.spec));
    // A record between equal releases stands only for a pending finalization.
    let upgrade = upgrade.filter(|upgrade| upgrade.from != upgrade.to);
    // Without a record, the operator may not have seen the new release yet.
    let Some(old) = old_release(cluster).filter(|old| upgrade.is_some() || **old != declared)
    else {
        return Err(no_upgrade());
    };
    if let Some(upgrade) = upgrade.filter(|it| it.phase == UpgradePhase::Finalizing) {
        return Err(Failure::refused(format!(
            "the upgrade to {} is being finalized, so it cannot be rolled back",
            upgrade.to
        )));
    }
    let mut operations = release_patch(&declared, old);
    if upgrade.is_some_and(|upgrade| upgrade.id == cluster.spec.upgrade.finalize_request) {
        operations.push(remove("upgrade.finalizeRequest"));
    }
    let question =
        (!operations.is_empty()).then(|| format!("Roll {} back to {old}?", cluster.name_any()));
    Ok(Change { operations, question, ..Change::default() })
}

/// Plans `upgrade finalize`. It succeeds if nothing is left to finalize, because an upgrade without
/// a new cluster version ends by itself.
pub(super) fn finalize(cluster: &CrdbCluster) -> Result<Change, Failure> {
    let declared = Release::of(&cluster.spec);
    let refused = |text: String| {
        Err(Failure::refused(text).hint("'kubectl crdb upgrade status' shows the details"))
    };
    let upgrade = match upgrade_of(cluster) {
        None if old_release(cluster) == Some(&declared) => return Ok(Change::default()),
        Some(upgrade) if upgrade.to == declared || upgrade.from == declared => upgrade,
        _ => return refused(format!("the upgrade to {declared} has not begun")),
    };
    let has_ended = upgrade.failure.is_some() || upgrade.phase == UpgradePhase::RollingBack;
    if has_ended || upgrade.to != declared {
        return refused(format!("the upgrade to {} has failed or was withdrawn", upgrade.to));
    }
    if upgrade.phase == UpgradePhase::Finalizing
        || cluster.spec.upgrade.finalize_request == upgrade.id
    {
        return Ok(Change::default());
    }
    let is_early = upgrade.phase != UpgradePhase::AwaitingFinalize;
    let warning = "not all nodes are upgraded yet; the finalization follows the last one";
    Ok(Change {
        operations: vec![set("upgrade.finalizeRequest", &upgrade.id)],
        question: Some(format!(
            "Finalize the upgrade of {} to {declared}? It cannot be rolled back afterwards.",
            cluster.name_any()
        )),
        warnings: is_early.then(|| warning.to_owned()).into_iter().collect(),
    })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::change::tests::show_plan;
    use crate::upgrade::tests::{args, upgrading};

    const NEW: &str = "version: v0.2.0";
    const FAILED: &str = "RolledBack, failure: it crashed";

    /// Plans each command for a spec and a phase. `HASH` stands for 63 digits of a digest.
    fn show(cases: &[(&str, &str, &str)]) -> String {
        let hash = "0".repeat(63);
        let show = |(line, spec, phase): &(&str, &str, &str)| {
            let cluster = upgrading(&spec.replace("HASH", &hash), phase);
            let plan = match *line {
                "pause" => Ok(pause(&cluster)),
                "resume" => Ok(resume(&cluster, "now")),
                "rollback" => rollback(&cluster),
                "finalize" => finalize(&cluster),
                line => start(&cluster, &args(&line.replace("HASH", &hash)).unwrap().target, "now"),
            };
            let plan = show_plan(plan).replace(&hash, "HASH");
            format!("{line} [{spec}] [{phase}]\n  {plan}").trim_end().to_owned() + "\n"
        };
        cases.iter().map(show).collect()
    }

    #[test]
    fn a_version_starts_retries_or_rolls_back() {
        let pinned = "image: {digest: 'sha256:HASH1'}";
        expect![[r#"
            v0.2.0 [] []
              set spec.version to "v0.2.0"; Upgrade prod from crdb-node:v0.1.0 to crdb-node:v0.2.0, one node at a time?
            v0.1.0 [] []
            v0.1.0 --image mirror/crdb [] []
              set spec.image.repository to "mirror/crdb"; Upgrade prod from crdb-node:v0.1.0 to mirror/crdb:v0.1.0, one node at a time?
            v0.2.0 [image: {digest: 'sha256:HASH1'}] []
              exit 2: spec.image.digest pins the image of v0.1.0, so the nodes would not get v0.2.0
            v0.2.0 --digest sha256:HASH1 [image: {digest: 'sha256:HASH1'}] []
              exit 2: spec.image.digest pins the image of v0.1.0, so the nodes would not get v0.2.0
            v0.2.0 --digest sha256:HASH2 [image: {digest: 'sha256:HASH1'}] []
              set spec.version to "v0.2.0"; set spec.image.digest to "sha256:HASH2"; Upgrade prod from crdb-node:v0.1.0 to crdb-node:v0.2.0@sha256:HASH2, one node at a time?
            v0.2.0 --no-digest [image: {digest: 'sha256:HASH1'}] []
              set spec.version to "v0.2.0"; remove spec.image.digest; Upgrade prod from crdb-node:v0.1.0 to crdb-node:v0.2.0, one node at a time?
            v0.2.0 [version: v0.2.0] [Rolling]
            v0.2.0 [version: v0.2.0] [RolledBack, failure: it crashed]
              set spec.upgrade.retryRequest to "now"; the last attempt failed: it crashed; Try the upgrade of prod to crdb-node:v0.2.0 again?
            v0.1.0 [version: v0.2.0] [Rolling]
              set spec.version to "v0.1.0"; Roll prod back to crdb-node:v0.1.0?
            v0.3.0 [version: v0.2.0] [Rolling]
              exit 3: the upgrade to crdb-node:v0.2.0 is in phase Rolling
            v0.3.0 [version: v0.2.0] [AwaitingFinalize]
              set spec.version to "v0.3.0"; a rollback will return to crdb-node:v0.2.0, not crdb-node:v0.1.0; Upgrade prod from crdb-node:v0.2.0 to crdb-node:v0.3.0, one node at a time?
            v0.3.0 [version: v0.2.0] [RolledBack, failure: it crashed]
              set spec.version to "v0.3.0"; Upgrade prod from crdb-node:v0.1.0 to crdb-node:v0.3.0, one node at a time?
            v0.2.0 [power: Stopped] []
              exit 3: prod is stopped
            v0.2.0 [nodeDefaults: {storage: {ephemeral: true}}] []
              exit 3: pool a has ephemeral storage, so its nodes would lose their data
        "#]].assert_eq(&show(&[
            ("v0.2.0", "", ""),
            ("v0.1.0", "", ""),
            ("v0.1.0 --image mirror/crdb", "", ""),
            ("v0.2.0", pinned, ""),
            ("v0.2.0 --digest sha256:HASH1", pinned, ""),
            ("v0.2.0 --digest sha256:HASH2", pinned, ""),
            ("v0.2.0 --no-digest", pinned, ""),
            ("v0.2.0", NEW, "Rolling"),
            ("v0.2.0", NEW, FAILED),
            ("v0.1.0", NEW, "Rolling"),
            ("v0.3.0", NEW, "Rolling"),
            ("v0.3.0", NEW, "AwaitingFinalize"),
            ("v0.3.0", NEW, FAILED),
            ("v0.2.0", "power: Stopped", ""),
            ("v0.2.0", "nodeDefaults: {storage: {ephemeral: true}}", ""),
        ]));
    }

    #[test]
    fn a_mere_finalization_cannot_be_rolled_back() {
        let mut cluster = upgrading("", "AwaitingFinalize");
        let upgrade = cluster.status.as_mut().unwrap().upgrade.as_mut().unwrap();
        upgrade.to = upgrade.from.clone();
        assert_eq!(show_plan(rollback(&cluster)), "exit 3: no upgrade is in progress");
        assert_eq!(finalize(&cluster).unwrap().operations, [set("upgrade.finalizeRequest", "u1")]);
    }

    #[test]
    fn each_subcommand_changes_only_its_fields() {
        let paused = "version: v0.2.0, upgrade: {paused: true}";
        let requested = "version: v0.2.0, upgrade: {finalizeRequest: u1}";
        expect![[r#"
            pause [version: v0.2.0] [Rolling]
              set spec.upgrade.paused to true
            pause [version: v0.2.0, upgrade: {paused: true}] [Rolling]
            resume [version: v0.2.0, upgrade: {paused: true}] [Rolling]
              remove spec.upgrade.paused
            resume [version: v0.2.0, upgrade: {paused: true}] [RolledBack, failure: it crashed]
              set spec.upgrade.retryRequest to "now"; remove spec.upgrade.paused; the last attempt failed: it crashed; Try the upgrade of prod to crdb-node:v0.2.0 again?
            resume [] []
            rollback [version: v0.2.0, image: {repository: x, digest: 'sha256:HASH1'}] []
              set spec.version to "v0.1.0"; set spec.image.repository to "crdb-node"; remove spec.image.digest; Roll prod back to crdb-node:v0.1.0?
            rollback [version: v0.2.0, upgrade: {finalizeRequest: u1}] [Rolling]
              set spec.version to "v0.1.0"; remove spec.upgrade.finalizeRequest; Roll prod back to crdb-node:v0.1.0?
            rollback [version: v0.2.0] [RolledBack, failure: it crashed]
              set spec.version to "v0.1.0"; Roll prod back to crdb-node:v0.1.0?
            rollback [] [RollingBack]
            rollback [version: v0.2.0] [Finalizing]
              exit 3: the upgrade to crdb-node:v0.2.0 is being finalized, so it cannot be rolled back
            rollback [] []
              exit 3: no upgrade is in progress
            finalize [version: v0.2.0] [AwaitingFinalize]
              set spec.upgrade.finalizeRequest to "u1"; Finalize the upgrade of prod to crdb-node:v0.2.0? It cannot be rolled back afterwards.
            finalize [version: v0.2.0] [Canary]
              set spec.upgrade.finalizeRequest to "u1"; not all nodes are upgraded yet; the finalization follows the last one; Finalize the upgrade of prod to crdb-node:v0.2.0? It cannot be rolled back afterwards.
            finalize [version: v0.2.0, upgrade: {finalizeRequest: u1}] [AwaitingFinalize]
            finalize [] []
            finalize [version: v0.2.0] []
              exit 3: the upgrade to crdb-node:v0.2.0 has not begun
            finalize [version: v0.2.0] [RolledBack, failure: it crashed]
              exit 3: the upgrade to crdb-node:v0.2.0 has failed or was withdrawn
            finalize [] [AwaitingFinalize]
              exit 3: the upgrade to crdb-node:v0.2.0 has failed or was withdrawn
        "#]].assert_eq(&show(&[
            ("pause", NEW, "Rolling"),
            ("pause", paused, "Rolling"),
            ("resume", paused, "Rolling"),
            ("resume", paused, FAILED),
            ("resume", "", ""),
            ("rollback", "version: v0.2.0, image: {repository: x, digest: 'sha256:HASH1'}", ""),
            ("rollback", requested, "Rolling"),
            ("rollback", NEW, FAILED),
            ("rollback", "", "RollingBack"),
            ("rollback", NEW, "Finalizing"),
            ("rollback", "", ""),
            ("finalize", NEW, "AwaitingFinalize"),
            ("finalize", NEW, "Canary"),
            ("finalize", requested, "AwaitingFinalize"),
            ("finalize", "", ""),
            ("finalize", NEW, ""),
            ("finalize", NEW, FAILED),
            ("finalize", "", "AwaitingFinalize"),
        ]));
    }
}
