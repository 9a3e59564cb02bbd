//! `kubectl crdb backups`: the backups of a namespace, and the times that can be restored.
//!
//! It needs no cluster, because it is also run after one was lost.

use std::process::ExitCode;

use crdb_api::v1alpha1::{ChainStatus, CrdbBackupScheduleStatus, JobStatus};
use crdb_api::{CrdbBackup, CrdbBackupSchedule, CrdbCluster, conditions};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};

use super::follow::request_failed;
use crate::client::connect;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{ListFlags, Output, note, print, warn};
use crate::{staleness, style};

const HEADER: [&str; 7] = ["NAME", "CLUSTER", "STATE", "TYPE", "AS OF", "SIZE", "CHAIN"];

/// Runs `backups`.
pub(crate) async fn list(global: &GlobalFlags, flags: &ListFlags) -> Result<ExitCode, Failure> {
    let (client, namespace) = connect(global).await?;
    let is_asked = |cluster: &String| global.cluster.as_ref().is_none_or(|name| name == cluster);
    // A user may have the right to list only the backups.
    let clusters = Api::<CrdbCluster>::namespaced(client.clone(), &namespace);
    let clusters =
        clusters.list(&ListParams::default()).await.map(|it| it.items).unwrap_or_default();
    for cluster in clusters.iter().filter(|it| is_asked(&it.name_any())) {
        staleness::warning(&client, cluster).await.iter().for_each(|text| warn(text));
    }
    let (all, failed) = (ListParams::default(), |error| request_failed("read the backups", &error));
    let api = Api::<CrdbBackup>::namespaced(client.clone(), &namespace);
    let mut backups = api.list(&all).await.map_err(failed)?.items;
    backups.retain(|backup| is_asked(&backup.spec.cluster));
    backups.sort_by_key(|backup| backup.creation_timestamp());
    backups.iter_mut().for_each(|backup| backup.metadata.managed_fields = None);
    let is_table = matches!(flags.output, Output::Table | Output::Wide);
    let mut schedules = Vec::new();
    if is_table {
        let api = Api::<CrdbBackupSchedule>::namespaced(client, &namespace);
        schedules = api.list(&all).await.map_err(failed)?.items;
    }
    let mut text = flags.render(&backups, &HEADER, |backup| cells(backup, &schedules))?;
    if is_table && !flags.no_headers {
        schedules.retain(|schedule| is_asked(&schedule.spec.cluster));
        if schedules.is_empty() {
            note("no CrdbBackupSchedule takes backups here");
        }
        text.extend(schedules.iter().map(describe));
    }
    print(&text)
}

fn timestamp(text: &str) -> Timestamp {
    text.parse().unwrap_or_default()
}

/// Narrows a restorable period to whole seconds, if it contains any.
fn whole_seconds(from: &str, to: &str) -> (Timestamp, Timestamp) {
    let (from, to) = (timestamp(from), timestamp(to));
    let first = Timestamp::from_second(from.as_second() + i64::from(from.subsec_nanosecond() > 0));
    let narrowed = first.ok().zip(Timestamp::from_second(to.as_second()).ok());
    narrowed.filter(|(first, last)| first <= last).unwrap_or((from, to))
}

/// Whether a schedule has listed the storage since a backup ended, and cannot restore it.
fn is_lost(job: &JobStatus, schedule: &CrdbBackupScheduleStatus) -> bool {
    let Some((backup, listing)) = job.backup.as_ref().zip(schedule.listing.as_ref()) else {
        return false;
    };
    if job.collection != schedule.collection || listing.success_time <= job.completion_time {
        return false;
    }
    // Such as a chain with another passphrase than the schedule's.
    let is_unreadable = schedule.gaps.iter().any(|it| it.chain == backup.chain && !it.damaged);
    // Nodes list whole microseconds.
    let micros = |time: &str| timestamp(time).as_microsecond();
    match schedule.chains.iter().find(|chain| chain.name == backup.chain) {
        Some(chain) => micros(&chain.end_time) < micros(&backup.end_time),
        None => !listing.truncated && !is_unreadable,
    }
}

fn cells(backup: &CrdbBackup, schedules: &[CrdbBackupSchedule]) -> Vec<String> {
    let status = backup.status.clone().unwrap_or_default();
    let lost = schedules.iter().filter_map(|it| it.status.as_ref()).any(|it| is_lost(&status, it));
    let state = match (format!("{:?}", status.phase), status.reason) {
        (phase, _) if lost => format!("{phase} (NotRestorable)"),
        (phase, reason) if reason.is_empty() || reason == phase => phase,
        (phase, reason) => format!("{phase} ({reason})"),
    };
    let mut cells = vec![backup.name_any(), backup.spec.cluster.clone(), state];
    if let Some(info) = status.backup {
        let type_ = if info.incremental { "incremental" } else { "full" };
        let from = info.history_start_time.as_ref().unwrap_or(&info.end_time);
        let time = whole_seconds(from, &info.end_time).1.to_string();
        cells.extend([type_.to_owned(), time, style::bytes(info.bytes), info.chain]);
    }
    cells
}

fn restorable_times(chain: &ChainStatus) -> String {
    let period = |from: &str, to: &str| {
        let (from, to) = whole_seconds(from, to);
        format!("{from} to {to}")
    };
    if chain.continuous {
        return period(&chain.start_time, &chain.end_time);
    }
    let periods = chain.periods.iter().map(|it| period(&it.start_time, &it.end_time) + ", ");
    format!("{}its backups, the last of {}", periods.collect::<String>(), chain.end_time)
}

/// Formats the conditions, the chains and the gaps of a schedule.
fn describe(schedule: &CrdbBackupSchedule) -> String {
    let status = schedule.status.clone().unwrap_or_default();
    let mut text = format!("\nSchedule {}: {}\n", schedule.name_any(), status.collection);
    let ready = conditions::find(&status.conditions, conditions::READY);
    let others = status.conditions.iter().filter(|it| {
        !it.message.is_empty() && ready.is_none_or(|ready| !it.message.ends_with(&ready.message))
    });
    for it in ready.into_iter().chain(others) {
        text.push_str(&format!(
            "  {} is {} ({}): {}\n",
            it.type_, it.status, it.reason, it.message
        ));
    }
    let rows = status.chains.iter().map(|chain| {
        let writer = match chain.series.as_str() {
            _ if chain.managed => "this schedule".to_owned(),
            _ if !chain.cluster_id.is_empty()
                && status.cluster_id.as_ref() != Some(&chain.cluster_id) =>
            {
                format!("cluster {}", chain.cluster_id)
            }
            "" => "-".to_owned(),
            series => series.to_owned(),
        };
        let (backups, size) = (chain.backups.to_string(), style::bytes(chain.bytes));
        vec![chain.name.clone(), backups, size, restorable_times(chain), writer]
    });
    let rows: Vec<_> = rows.collect();
    if !rows.is_empty() {
        let table =
            style::table(Some(&["CHAIN", "BACKUPS", "SIZE", "RESTORES TO", "BEGUN BY"]), &rows);
        text.extend(table.lines().map(|line| format!("  {line}\n")));
    }
    for gap in &status.gaps {
        let (chain, from, to) = (&gap.chain, &gap.start_time, &gap.end_time);
        text.push_str(&format!("  Gap in {chain} from {from} to {to}: {}\n", gap.message));
    }
    if let Some(time) = &status.newest_restorable_time {
        text.push_str(&format!("  Newest restorable time: {time}\n"));
    }
    if let Some(time) = status.listing.and_then(|listing| listing.success_time) {
        text.push_str(&format!("  The storage was last listed at {}\n", time.0));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_lost_only_if_a_later_complete_listing_lacks_it() {
        let job = "{completionTime: '2026-03-01T02:00:01Z', backup: {chain: one, incremental: true, \
                   endTime: '2026-03-01T02:00:00.000000123Z', bytes: 1, rows: 1}}";
        let lost = |listed: u8, truncated: bool, chain: &str, end: u8| {
            let schedule = format!(
                "{{listing: {{successTime: '2026-03-01T0{listed}:00:00Z', truncated: {truncated}}}, \
                 chains: [{{name: {chain}, startTime: '', endTime: '2026-03-01T0{end}:00:00Z', \
                 continuous: true, backups: 1, bytes: 1}}]}}"
            );
            is_lost(&serde_yaml::from_str(job).unwrap(), &serde_yaml::from_str(&schedule).unwrap())
        };
        assert!(lost(3, false, "other", 2) && lost(3, true, "one", 1));
        assert!(
            !lost(3, false, "one", 2) && !lost(1, false, "one", 1) && !lost(3, true, "other", 2)
        );
    }

    #[test]
    fn a_schedule_shows_only_seconds_that_can_be_restored() {
        let schedule = "
            metadata: {name: hourly}
            spec: {cluster: prod, storage: {url: 's3://b'}, schedule: '@hourly'}
            status:
              collection: s3://b/db/prod
              conditions:
                - {type: Ready, status: 'False', reason: Overdue, message: late,
                   lastTransitionTime: '2026-03-01T00:00:00Z'}
              chains:
                - {name: one, backups: 2, bytes: 2048, continuous: true,
                   startTime: '2026-03-01T00:00:00.5Z', endTime: '2026-03-01T01:00:00.5Z'}
                - {name: two, backups: 2, bytes: 2048, continuous: false, managed: true,
                   startTime: '2026-03-01T02:00:00.2Z', endTime: '2026-03-01T03:00:00.5Z',
                   periods: [{startTime: '2026-03-01T02:00:00.2Z', endTime: '2026-03-01T02:00:00.5Z'}]}
              gaps:
                - {chain: two, message: collected,
                   startTime: '2026-03-01T02:00:00.5Z', endTime: '2026-03-01T03:00:00.5Z'}
              newestRestorableTime: '2026-03-01T03:00:00.5Z'";
        expect_test::expect![[r#"

            Schedule hourly: s3://b/db/prod
              Ready is False (Overdue): late
              CHAIN  BACKUPS  SIZE    RESTORES TO                                                                                        BEGUN BY
              one    2        2.0KiB  2026-03-01T00:00:01Z to 2026-03-01T01:00:00Z                                                       -
              two    2        2.0KiB  2026-03-01T02:00:00.2Z to 2026-03-01T02:00:00.5Z, its backups, the last of 2026-03-01T03:00:00.5Z  this schedule
              Gap in two from 2026-03-01T02:00:00.5Z to 2026-03-01T03:00:00.5Z: collected
              Newest restorable time: 2026-03-01T03:00:00.5Z
        "#]]
        .assert_eq(&describe(&serde_yaml::from_str(schedule).unwrap()));
    }
}
