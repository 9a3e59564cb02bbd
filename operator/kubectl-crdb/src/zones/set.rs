//! `kubectl crdb zones set` and `unset`: edit `spec.replication`, and wait for the ranges to
//! conform.

use std::collections::BTreeMap;
use std::process::ExitCode;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::{
    ConstraintSet, Replication, ZoneConfig, ZoneSettings, ZoneState, ZoneStatus,
};
use crdb_api::zones::{Declared, ZoneTarget};

use super::live::{pending_reason, rows};
use crate::change::{self, Change};
use crate::cluster::ClusterHandle;
use crate::contexts::{self, SitesChangeFlags};
use crate::edit::confirm;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{self, Output, print};
use crate::progress::{self, Progress};
use crate::site_status::{self, site_of};

/// Flags of `zones set`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct SetArgs {
    /// The object, such as "RANGE default" or "PARTITION eu OF TABLE shop.users"
    #[arg(value_parser = super::selection::target)]
    target: ZoneTarget,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    flags: SitesChangeFlags,
}

// The aliases make clap treat each list as one value, and not as a repeatable flag.
type ConstraintSets = Vec<ConstraintSet>;
type LeasePreferences = Vec<Vec<String>>;

#[derive(Debug, Clone, Default, clap::Args)]
#[group(required = true, multiple = true)]
struct Fields {
    /// Number of replicas of each range
    #[arg(long)]
    num_replicas: Option<i32>,
    /// Number of voting replicas
    #[arg(long)]
    num_voters: Option<i32>,
    /// Placement constraints for all replicas, as in CONFIGURE ZONE
    #[arg(long, value_parser = constraint_sets)]
    constraints: Option<ConstraintSets>,
    /// Placement constraints for voting replicas, as in CONFIGURE ZONE
    #[arg(long, value_parser = constraint_sets)]
    voter_constraints: Option<ConstraintSets>,
    /// Preferred locations of the leaseholder, as in CONFIGURE ZONE
    #[arg(long, value_parser = lease_preferences)]
    lease_preferences: Option<LeasePreferences>,
    /// Seconds for which overwritten versions are kept
    #[arg(long)]
    gc_ttl_seconds: Option<i32>,
    /// Replace a configuration that was set through SQL
    #[arg(long)]
    take_over: bool,
}

impl Fields {
    fn merge_into(self, old: ZoneSettings) -> ZoneSettings {
        ZoneSettings {
            num_replicas: self.num_replicas.or(old.num_replicas),
            num_voters: self.num_voters.or(old.num_voters),
            constraints: self.constraints.or(old.constraints),
            voter_constraints: self.voter_constraints.or(old.voter_constraints),
            lease_preferences: self.lease_preferences.or(old.lease_preferences),
            gc_ttl_seconds: self.gc_ttl_seconds.or(old.gc_ttl_seconds),
            take_over: self.take_over || old.take_over,
            ..old
        }
    }
}

fn constraint_sets(text: &str) -> Result<ConstraintSets, &'static str> {
    if let Ok(all) = serde_yaml::from_str::<Vec<String>>(text) {
        let set = (!all.is_empty()).then_some(ConstraintSet { all, replicas: None });
        return Ok(set.into_iter().collect());
    }
    let counted: BTreeMap<String, u32> = serde_yaml::from_str(text)
        .map_err(|_| "expected '[+region=eu]' for all replicas, or '{+region=eu: 2}' for some")?;
    let sets = counted.into_iter().map(|(all, replicas)| ConstraintSet {
        all: all.split(',').map(|one| one.trim().to_owned()).collect(),
        replicas: Some(replicas),
    });
    Ok(sets.collect())
}

fn lease_preferences(text: &str) -> Result<LeasePreferences, &'static str> {
    serde_yaml::from_str(text).map_err(|_| "expected a list such as '[[+region=eu], [+region=us]]'")
}

/// Runs `zones set`.
pub(super) async fn set(global: &GlobalFlags, args: &SetArgs) -> Result<ExitCode, Failure> {
    let question = format!("Configure {}, and move its replicas as needed?", args.target);
    change(global, &args.target, Some(&args.fields), &args.flags, &question).await
}

/// Runs `zones unset`.
pub(super) async fn unset(
    global: &GlobalFlags,
    target: &ZoneTarget,
    flags: &SitesChangeFlags,
) -> Result<ExitCode, Failure> {
    let question = format!("Remove the configuration of {target}, including its constraints?");
    change(global, target, None, flags, &question).await
}

/// Returns the coordinator's object, which is the only one in a database without sites.
fn coordinator(handles: &mut [ClusterHandle]) -> Result<&mut ClusterHandle, Failure> {
    let found = handles.iter_mut().max_by_key(|it| it.cluster.is_coordinator());
    let handle = found.ok_or_else(|| Failure::new("there is no site"))?;
    site_status::require_coordinator(&handle.cluster, "writes zone configurations")?;
    Ok(handle)
}

/// Checks that all other sites follow `coordinator`. One that was cut off during a handover still
/// reports itself as the coordinator, and its spec is outdated.
fn check_followers(clusters: &[&CrdbCluster], coordinator: &str) -> Result<(), Failure> {
    let mut others = clusters.iter().filter(|it| site_of(it) != coordinator);
    others.find(|it| it.remote_coordinator() != Some(coordinator)).map_or(Ok(()), |other| {
        let text =
            format!("sites {coordinator} and {} report different coordinators", site_of(other));
        Err(Failure::refused(text)
            .hint("leave a site that is cut off or removed out of --contexts"))
    })
}

/// Edits the coordinator's `spec.replication`, and copies the result to the other given sites.
async fn change(
    global: &GlobalFlags,
    target: &ZoneTarget,
    fields: Option<&Fields>,
    flags: &SitesChangeFlags,
    question: &str,
) -> Result<ExitCode, Failure> {
    let (mut handles, change_flags) = (flags.sites.find(global).await?, &flags.change_flags);
    let source = coordinator(&mut handles)?.cluster.clone();
    check_followers(&contexts::clusters(&handles), site_of(&source))?;
    contexts::warn_of_missing(&contexts::clusters(&handles));
    confirm(question, change_flags)?;
    let plan = |cluster: &CrdbCluster| {
        // After a conflict, the coordinator's own object is newer than `source`.
        let base = if site_of(cluster) == site_of(&source) { cluster } else { &source };
        let replication = edited_replication(base, target, fields.cloned())?;
        Ok(Change {
            operations: vec![change::set("replication", replication)],
            ..Change::default()
        })
    };
    contexts::preview(&handles, change_flags, plan).await?;
    if change_flags.dry_run {
        return print("dry run: nothing was changed\n");
    }
    contexts::send(&mut handles, change_flags, plan).await?;
    let handle = coordinator(&mut handles)?;
    let (name, generation) = (target.to_string(), handle.cluster.metadata.generation);
    if change_flags.wait {
        progress::watch(handle, change_flags, |cluster| zone_progress(cluster, &name, generation))
            .await?;
    }
    let row = rows(&handle.cluster).find(|row| row.target == name);
    match change_flags.output {
        Output::Json => print(&output::json(&row)?),
        Output::Yaml => print(&output::yaml(&row)?),
        Output::Table | Output::Wide | Output::Name => Ok(ExitCode::SUCCESS),
    }
}

/// Returns `spec.replication` with `fields` set for the target, or without the target if `fields`
/// is `None`.
fn edited_replication(
    cluster: &CrdbCluster,
    target: &ZoneTarget,
    fields: Option<Fields>,
) -> Result<Replication, Failure> {
    let mut spec = cluster.spec.clone();
    let mut replication = spec.replication.take().unwrap_or_default();
    if Declared::of(&spec).zones.contains_key(target) {
        let text = format!("spec.databases declares {target}");
        return Err(Failure::refused(text).hint("change it there"));
    }
    let is_target = |config: &ZoneConfig| config.target.parse().as_ref() == Ok(target);
    let is_default = *target == ZoneTarget::default_range();
    match (fields, replication.zone_configs.iter_mut().find(|config| is_target(config))) {
        (Some(fields), Some(config)) => {
            config.settings = fields.merge_into(config.settings.clone())
        }
        (Some(fields), None) if is_default => {
            replication.default = Some(fields.merge_into(replication.default.unwrap_or_default()));
        }
        (Some(fields), None) => {
            let settings = fields.merge_into(ZoneSettings::default());
            replication.zone_configs.push(ZoneConfig { target: target.to_string(), settings });
        }
        (None, Some(_)) => replication.zone_configs.retain(|config| !is_target(config)),
        (None, None) if is_default => {
            replication.default = None;
            replication.zone_replicas.clear();
        }
        (None, None) => return Err(Failure::refused(format!("{target} is not declared"))),
    }
    spec.replication = Some(replication.clone());
    match Declared::of(&spec).zones.remove(target) {
        Some(Err(why)) => Err(Failure::refused(format!("{target}: {why}"))),
        _ => Ok(replication),
    }
}

fn zone_progress(cluster: &CrdbCluster, name: &str, generation: Option<i64>) -> Progress {
    if cluster.status.as_ref().is_none_or(|status| status.observed_generation < generation) {
        return Progress { lines: Vec::new(), result: None };
    }
    let Some(row) = rows(cluster).find(|row| row.target == name) else {
        return Progress { lines: vec![format!("{name}  done")], result: Some(Ok(())) };
    };
    let detail = match row.ranges_to_go {
        Some(ranges) if pending_reason(row).is_empty() => pending_work(row, ranges),
        _ => pending_reason(row).to_owned(),
    };
    let result = match row.state {
        ZoneState::Pending => None,
        ZoneState::Undeclared => Some(Ok(())),
        ZoneState::Applied if pending_reason(row).is_empty() => {
            (row.ranges_to_go == Some(0)).then_some(Ok(()))
        }
        _ => Some(Err(Failure::new(format!("{name}: {detail}"))
            .hint("the declaration stays in the spec until you set or unset it"))),
    };
    Progress { lines: vec![format!("{name}  {}  {detail}", row.state.as_str())], result }
}

/// Describes the data that still has to move. Only bytes give a percentage, because most ranges may
/// be empty.
fn pending_work(row: &ZoneStatus, ranges: u64) -> String {
    let pending = format!("{ranges} ranges pending");
    let (Some(left), Some(total @ 1..)) = (row.bytes_to_go, row.bytes) else { return pending };
    let percent = total.saturating_sub(left).saturating_mul(100) / total;
    format!("{}  {pending}", progress::bar(percent, left))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::tests::from_yaml;

    fn edit(target: &str, constraints: Option<&str>) -> Result<Replication, String> {
        let cluster = from_yaml(include_str!("../../../../deploy/samples/regions.yaml"));
        let fields = constraints
            .map(|text| Fields { constraints: constraint_sets(text).ok(), ..Fields::default() });
        edited_replication(&cluster, &target.parse()?, fields)
            .map_err(|failure| failure.to_string())
    }

    #[test]
    fn the_spec_of_a_former_coordinator_is_not_copied() {
        let [us, mut eu] = ["us", "eu"].map(site_status::tests::site);
        assert!(check_followers(&[&us, &eu], "us").is_ok());
        eu.status.as_mut().unwrap().multi_cluster.as_mut().unwrap().coordinator = Some("eu".into());
        assert!(["us", "eu"].iter().all(|it| check_followers(&[&us, &eu], it).is_err()));
    }

    #[test]
    fn progress_counts_bytes_where_the_database_reports_them() {
        let row = ZoneStatus::default();
        assert_eq!(pending_work(&row, 40), "40 ranges pending");
        let row = ZoneStatus { bytes_to_go: Some(3 << 30), bytes: Some(4 << 30), ..row };
        let expected = "[#####---------------]  25%  3.0GiB left  1 ranges pending";
        assert_eq!(pending_work(&row, 1), expected);
    }

    #[test]
    fn another_spelling_edits_the_same_entry_and_keeps_its_other_fields() {
        let edited = edit("table shop.public.sessions", Some("{'+a=b,+c=d': 2}")).unwrap();
        let expected = json!([{
            "target": "TABLE shop.sessions",
            "gcTTLSeconds": 600,
            "constraints": [{"all": ["+a=b", "+c=d"], "replicas": 2}],
        }]);
        assert_eq!(json!(edited.zone_configs), expected);
        assert_eq!(edit("TABLE shop.sessions", None).unwrap().zone_configs, []);
    }

    #[test]
    fn an_invalid_configuration_is_not_written() {
        for (target, constraints, why) in [
            ("DATABASE shop", Some("[region=eu]"), "must have the form"),
            ("RANGE default", Some("[]"), "only one of zoneReplicas"),
            ("PARTITION eu OF TABLE shop.users", None, "spec.databases declares"),
            ("DATABASE shop", None, "is not declared"),
        ] {
            let refusal = edit(target, constraints).unwrap_err();
            assert!(refusal.contains(why), "{refusal}");
        }
    }
}
