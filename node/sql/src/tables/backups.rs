//! SHOW BACKUPS, SHOW BACKUP and its TIMES, SHOW EXTERNAL CONNECTIONS and SHOW SCHEDULES.

use std::collections::BTreeMap;

use crdb_backup::{
    Chain, IndexSize, Inspection, Manifest, Repository, Scope, TimeInterval, Timeline, redact_uri,
};
use crdb_keys::layout;
use crdb_keys::pretty::Pretty;
use crdb_sql_backup::{
    Arguments, Backups, OnFailure, Schedule, backup_error, check_connection_name, nameable_bounds,
    undefined_connection,
};
use crdb_sql_catalog::{DescState, Descriptor};
use crdb_sql_plan::analyze::Params;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{BackupOptions, ShowBackup, SystemPrivilege};
use crdb_value::{Datum, Interval, Result, Row, SqlType as S};

use super::jobs;
use super::virtual_table::{int, text};

const OBJECT_COLUMNS: [(&str, S); 13] = [
    ("database_name", S::Text),
    ("parent_schema_name", S::Text),
    ("object_name", S::Text),
    ("object_type", S::Text),
    ("backup_type", S::Text),
    ("start_time", S::TimestampTz),
    ("end_time", S::TimestampTz),
    ("size_bytes", S::Int8),
    ("rows", S::Int8),
    ("is_full_cluster", S::Bool),
    ("regions", S::Text),
    ("revision_start_time", S::TimestampTz),
    ("problem", S::Text),
];

const FILE_COLUMNS: [(&str, S); 11] = [
    ("path", S::Text),
    ("backup_type", S::Text),
    ("start_pretty", S::Text),
    ("end_pretty", S::Text),
    ("start_key", S::Bytea),
    ("end_key", S::Bytea),
    ("size_bytes", S::Int8),
    ("rows", S::Int8),
    ("locality", S::Text),
    ("file_bytes", S::Int8),
    ("problem", S::Text),
];

const TIME_COLUMNS: [(&str, S); 8] = [
    ("start_time", S::TimestampTz),
    ("end_time", S::TimestampTz),
    ("restorable", S::Bool),
    ("path", S::Text),
    ("cluster_id", S::Text),
    ("series", S::Text),
    ("objects", S::Text),
    ("problem", S::Text),
];

const CONNECTION_COLUMNS: [(&str, S); 3] =
    [("connection_name", S::Text), ("connection_uri", S::Text), ("connection_type", S::Text)];

const SCHEDULE_COLUMNS: [(&str, S); 18] = [
    ("id", S::Int8),
    ("label", S::Text),
    ("schedule_status", S::Text),
    ("next_run", S::TimestampTz),
    ("state", S::Text),
    ("recurrence", S::Text),
    ("jobsrunning", S::Int8),
    ("owner", S::Text),
    ("created", S::TimestampTz),
    ("on_previous_running", S::Text),
    ("on_execution_failure", S::Text),
    ("command", S::Text),
    ("full_recurrence", S::Text),
    ("deadline", S::Interval),
    ("retention", S::Interval),
    ("last_success", S::TimestampTz),
    ("restorable_until", S::TimestampTz),
    ("notices", S::Text),
];

pub(super) fn columns(show: &ShowBackup) -> &'static [(&'static str, S)] {
    match show {
        ShowBackup::Chains(_) => &[("path", S::Text)],
        ShowBackup::Times(..) => &TIME_COLUMNS,
        ShowBackup::Contents { files: false, .. } => &OBJECT_COLUMNS,
        ShowBackup::Contents { files: true, .. } => &FILE_COLUMNS,
        ShowBackup::Connections(_) => &CONNECTION_COLUMNS,
        ShowBackup::Schedules(_) => &SCHEDULE_COLUMNS,
        ShowBackup::ScheduleJobs(_) => &jobs::COLUMNS,
    }
}

/// Converts nanoseconds since the Unix epoch.
pub(crate) fn time(nanos: u64) -> Datum {
    Datum::TimestampTz(i64::try_from(nanos / 1000).unwrap_or(i64::MAX).into())
}

pub(super) async fn rows(
    backups: &Backups,
    info: &SessionInfo,
    show: &ShowBackup,
    params: Params<'_>,
) -> Result<Vec<Row>> {
    let arguments = Arguments { backups, info, params };
    let open = async |uris, options: &BackupOptions| {
        backups.open_collection(&arguments.collection(uris, options).await?).await
    };
    match show {
        ShowBackup::Chains(uris) => {
            let names = open(uris, &BackupOptions::default()).await?.chain_names().await;
            Ok(names.map_err(backup_error)?.into_iter().map(|name| vec![text(name)]).collect())
        }
        ShowBackup::Times(uris, options) => {
            let timeline = backups.backup_timeline(&open(uris, options).await?, None).await?;
            Ok(time_rows(&timeline, info.node.limits.backup_objects_listed))
        }
        ShowBackup::Contents { files, chain, collection, options } => {
            let collection = arguments.collection(collection, options).await?;
            let (name, checks) = (arguments.chain(chain)?, options.has("check_files"));
            let repository = backups.open_collection(&collection).await?;
            let (chain, mut state) = match Box::pin(inspect(&repository, name, checks)).await {
                Ok(found) => found,
                Err(error) => {
                    return Err(Box::pin(backups.with_times_hint(&repository, error)).await);
                }
            };
            if checks {
                let all = chain.backups().iter().flat_map(|it| &it.files).collect();
                if let Err(error) = Box::pin(backups.verify_backup_files(&collection, all)).await {
                    return Err(Box::pin(backups.explain_damage(&collection, error)).await);
                }
                // The check has removed the marks of repaired files.
                state = repository.inspect(chain.name()).await.map_err(backup_error)?;
            }
            let mut problem = state.unreadable.as_ref().map(ToString::to_string);
            if problem.is_none() {
                match Box::pin(backups.check_end_not_lost(&repository, &chain, state.end())).await {
                    Err(error) if !checks => problem = Some(error.message.clone()),
                    outcome => outcome?,
                }
            }
            let mut rows = match files {
                true => file_rows(info, &chain, &state),
                false => object_rows(&repository, &chain, &state).await?,
            };
            // The row has no time, so that no query takes it for a backup.
            let empty = std::iter::repeat_n(Datum::Null, columns(show).len() - 1);
            rows.extend(problem.map(|it| empty.chain([text(it)]).collect()));
            Ok(rows)
        }
        ShowBackup::Connections(name) => {
            let mut all = backups.connections().await?;
            all.retain(|it| it.is_usable_by(&info.env.rights));
            if let Some(name) = name.as_ref().map(|it| arguments.text(it)).transpose()? {
                check_connection_name(&name)?;
                all.retain(|it| it.name == name);
                all.first().ok_or_else(|| undefined_connection(&name))?;
            }
            let rows = all.into_iter().map(|it| [it.name, redact_uri(&it.uri), "STORAGE".into()]);
            Ok(rows.map(|row| row.map(text).into()).collect())
        }
        ShowBackup::Schedules(id) => Ok(schedules(backups, info, *id)
            .await?
            .into_iter()
            .map(|it| schedule_row(info, it))
            .collect()),
        ShowBackup::ScheduleJobs(id) => {
            let mut rows = Vec::new();
            for job in
                schedules(backups, info, Some(*id)).await?.into_iter().flat_map(|it| it.state.jobs)
            {
                rows.extend(jobs::rows(info, Some(job)).await?);
            }
            Ok(rows)
        }
    }
}

/// Reads the readable part of a chain. Fails if that is empty, or with `whole` if it is not all.
async fn inspect(
    repository: &Repository,
    name: Option<String>,
    whole: bool,
) -> crdb_backup::Result<(Chain, Inspection)> {
    let name = match name {
        Some(name) => name,
        None => repository.latest_name().await?,
    };
    let mut state = repository.inspect(&name).await?;
    match state.readable.take().filter(|_| !whole || state.unreadable.is_none()) {
        Some(chain) => Ok((chain, state)),
        None => repository.chain(&name).await.map(|chain| (chain, state)),
    }
}

fn problem(state: &Inspection, backup: &Manifest) -> Datum {
    jobs::notes(state.problem_of(backup).map(ToString::to_string))
}

/// Lists the restorable intervals and the gaps, ordered by their ends.
fn time_rows(timeline: &Timeline, most_names: usize) -> Vec<Row> {
    let gaps = timeline.gaps.iter().map(|it| (&it.interval, Some(it.problem())));
    let mut all: Vec<_> = timeline.restorable.iter().map(|it| (it, None)).chain(gaps).collect();
    all.sort_by_key(|(interval, _)| interval.to);
    let row = |(interval, problem): (&TimeInterval, Option<String>)| {
        let ([from, to], origin) = (nameable_bounds(interval), interval.origin.as_ref());
        vec![
            time(from.wall_nanos),
            time(to.wall_nanos),
            Datum::Bool(problem.is_none()),
            text(interval.chain.as_str()),
            jobs::notes(origin.map(|it| it.cluster_id.clone())),
            jobs::notes(origin.map(|it| it.series.clone()).filter(|it| !it.is_empty())),
            jobs::notes(origin.map(|it| scope_text(&it.scope, most_names))),
            jobs::notes(problem),
        ]
    };
    all.into_iter().map(row).collect()
}

fn scope_text(scope: &Scope, most: usize) -> String {
    let (kind, targets) = match scope {
        Scope::Cluster => return "cluster".to_owned(),
        Scope::Databases(targets) => ("database", targets),
        Scope::Tables(targets) => ("table", targets),
    };
    let names = Vec::from_iter(targets.iter().take(most).map(|it| it.name.as_str())).join(", ");
    match targets.len().saturating_sub(most) {
        0 => format!("{kind} {names}"),
        more => format!("{kind} {names} and {more} more"),
    }
}

/// Returns the bytes and the rows of each table. They are unknown for the tables that share a file
/// of a release before 0.2.
fn table_sizes(
    backup: &Manifest,
    all: &BTreeMap<u64, Descriptor>,
) -> BTreeMap<u64, Option<(u64, u64)>> {
    let mut sizes = BTreeMap::new();
    for file in &backup.files {
        let ids = |key| layout::parse_table_key(key).map(|(table, index, _)| (table, index));
        let (first, last) = (ids(&file.span.start), ids(&file.span.end));
        let mut indexes = file.indexes.to_vec();
        match first.filter(|_| first == last) {
            _ if !indexes.is_empty() => {}
            Some((table, index)) => {
                let (logical_bytes, rows) = (file.logical_bytes, file.rows);
                indexes.push(IndexSize { table, index, logical_bytes, rows });
            }
            None => {
                let shared = all.keys().filter(|id| layout::table_span(**id).overlaps(&file.span));
                sizes.extend(shared.map(|id| (*id, None)));
            }
        }
        for size in indexes {
            let is_secondary = matches!(
                all.get(&size.table), Some(Descriptor::Table(it)) if it.primary.id != size.index
            );
            if let Some((bytes, rows)) = sizes.entry(size.table).or_insert(Some((0_u64, 0_u64))) {
                *bytes = bytes.saturating_add(size.logical_bytes);
                *rows = rows.saturating_add(if is_secondary { 0 } else { size.rows });
            }
        }
    }
    sizes
}

fn backup_type(backup: &Manifest) -> Datum {
    text(if backup.is_incremental() { "incremental" } else { "full" })
}

/// Lists the data files. Their bounds are cut as in SHOW RANGES, unless the user is an admin: the
/// ids of a backup need not be those of this cluster's tables.
fn file_rows(info: &SessionInfo, chain: &Chain, state: &Inspection) -> Vec<Row> {
    let visible = |key: &[u8]| {
        let values = layout::parse_table_key(key).map_or(0, |(_, _, values)| values.len());
        let hidden = if info.env.rights.is_admin() { 0 } else { values };
        key.get(..key.len() - hidden).unwrap_or_default().to_vec()
    };
    let files = chain.backups().iter().flat_map(|it| it.files.iter().map(move |file| (it, file)));
    let rows = files.map(|(backup, file)| {
        let (start, end) = (visible(&file.span.start), visible(&file.span.end));
        vec![
            text(file.path.as_str()),
            backup_type(backup),
            text(Pretty(&start).to_string()),
            text(Pretty(&end).to_string()),
            Datum::Bytes(start.into()),
            Datum::Bytes(end.into()),
            int(file.logical_bytes),
            int(file.rows),
            text(file.locality.as_deref().unwrap_or("default")),
            int(file.bytes),
            problem(state, backup),
        ]
    });
    rows.collect()
}

/// Lists the objects of each backup as of its end.
async fn object_rows(
    repository: &Repository,
    chain: &Chain,
    state: &Inspection,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for backup in chain.backups() {
        let mut descriptors = BTreeMap::new();
        let catalog = Box::pin(repository.catalog_at(chain, backup.end)).await;
        for (key, value) in catalog.map_err(backup_error)? {
            if let Some(id) = layout::parse_descriptor_key(&key) {
                descriptors.insert(id, Descriptor::decode(&value)?);
            }
        }
        let sizes = table_sizes(backup, &descriptors);
        for (id, descriptor) in &descriptors {
            let Some(names) = names(&descriptors, descriptor, backup) else { continue };
            let has_rows = matches!(names, [.., Some("table" | "sequence")]);
            let size = sizes.get(id).copied().unwrap_or(Some((0, 0))).filter(|_| has_rows);
            let mut row = Vec::from(names.map(|it| it.map_or(Datum::Null, text)));
            row.extend([
                backup_type(backup),
                if backup.is_incremental() { time(backup.start.wall_nanos) } else { Datum::Null },
                time(backup.end.wall_nanos),
                size.map_or(Datum::Null, |(bytes, _)| int(bytes)),
                size.map_or(Datum::Null, |(_, count)| int(count)),
                Datum::Bool(backup.scope == Scope::Cluster),
                Datum::Null,
                // Rounded up, so that the time that is shown can be restored.
                backup
                    .history_start
                    .map_or(Datum::Null, |it| time(it.wall_nanos.saturating_add(1000))),
                problem(state, backup),
            ]);
            rows.push(row);
        }
    }
    Ok(rows)
}

/// Returns the first four columns of an object, or `None` if the backup cannot restore it.
fn names<'a>(
    all: &'a BTreeMap<u64, Descriptor>,
    descriptor: &'a Descriptor,
    backup: &Manifest,
) -> Option<[Option<&'a str>; 4]> {
    let database = |id| match all.get(&id)? {
        Descriptor::Database(it) if it.state != DescState::Dropping => Some(it),
        _ => None,
    };
    let schema = |id| match all.get(&id)? {
        Descriptor::Schema(it) => Some(it.name.as_str()),
        _ => database(id)?.initial_schema.name(),
    };
    let within = |of: u64, id: u64, name: &'a str, kind| {
        Some([Some(database(of)?.name.as_str()), Some(schema(id)?), Some(name), Some(kind)])
    };
    // A backup of tables describes their whole databases.
    let is_held = |id| match &backup.scope {
        Scope::Tables(targets) => {
            let keys = layout::table_span(id);
            targets.iter().any(|it| it.id == id)
                || backup.spans.iter().any(|it| it.start < keys.end && keys.start < it.end)
        }
        _ => true,
    };
    match descriptor {
        Descriptor::Database(it) => {
            Some([None, None, Some(&database(it.id)?.name), Some("database")])
        }
        Descriptor::Schema(it) => {
            Some([Some(&database(it.database)?.name), None, Some(&it.name), Some("schema")])
        }
        Descriptor::Table(it) if it.state != DescState::Dropping && is_held(it.id) => {
            within(it.database, it.schema, &it.name, it.noun())
        }
        Descriptor::Sequence(it) if is_held(it.id) => {
            within(it.database, it.schema(), &it.name, "sequence")
        }
        Descriptor::Type(it) => within(it.database, it.schema, &it.name, "type"),
        _ => None,
    }
}

/// Lists one schedule, or all that the user may see.
async fn schedules(
    backups: &Backups,
    info: &SessionInfo,
    id: Option<i64>,
) -> Result<Vec<Schedule>> {
    let (rights, mut all) = (&info.env.rights, backups.schedules().await?);
    all.retain(|it| id.is_none_or(|id| id == it.id));
    all.retain(|it| rights.has_system(SystemPrivilege::ViewJob) || rights.is_member(it.owner));
    Ok(all)
}

fn schedule_row(info: &SessionInfo, schedule: Schedule) -> Row {
    let state = &schedule.state;
    let notes = [
        schedule.is_restored.then(|| "restored from a backup".to_owned()),
        state.run_error.as_ref().map(|error| format!("failed: {error}")),
        state.prune_error.as_ref().map(|error| format!("cannot delete old backups: {error}")),
        state.audit_error.as_ref().map(|error| format!("not restorable: {error}")),
        state.history_gap.clone(),
    ];
    let owner = info.env.rights.catalog().and_then(|it| it.roles.by_id(schedule.owner));
    let interval = |nanos: u64| {
        let micros = i64::try_from(nanos / 1000).unwrap_or(i64::MAX);
        Datum::Interval(Interval { months: 0, days: 0, micros })
    };
    vec![
        Datum::Int(schedule.id),
        text(schedule.label.as_str()),
        text(if state.is_paused { "PAUSED" } else { "ACTIVE" }),
        if state.is_paused { Datum::Null } else { time(schedule.due_nanos()) },
        jobs::notes(notes.into_iter().flatten()),
        text(schedule.recurrence.as_str()),
        int(u8::from(state.run.is_some())),
        owner.map_or(Datum::Null, |it| text(it.name.as_str())),
        time(schedule.created_nanos),
        text(if schedule.skips_overlap { "SKIP" } else { "WAIT" }),
        text(match schedule.on_failure() {
            OnFailure::Reschedule => "RETRY_SCHED",
            OnFailure::Retry => "RETRY_SOON",
            OnFailure::Pause => "PAUSE_SCHED",
        }),
        text(schedule.command.as_str()),
        text(schedule.full_recurrence.as_deref().unwrap_or("ALWAYS")),
        interval(schedule.deadline_nanos),
        schedule.retention_nanos.map_or(Datum::Null, interval),
        state.last_success_nanos.map_or(Datum::Null, time),
        schedule.restorable_nanos().map_or(Datum::Null, time),
        jobs::notes(state.notices.iter().cloned()),
    ]
}

/// Returns the rows of `crdb_internal.external_connection_grants`.
pub(super) async fn connection_grants(backups: &Backups, info: &SessionInfo) -> Result<Vec<Row>> {
    let (connections, catalog) = (backups.connections().await?, info.pin_catalog().await?);
    let grants = connections.iter().flat_map(|it| it.users.iter().map(move |id| (&it.name, *id)));
    let row = |(name, id): (&String, _)| {
        Some(vec![text(name.as_str()), text(catalog.roles.by_id(id)?.name.as_str())])
    };
    Ok(grants.filter_map(row).collect())
}
