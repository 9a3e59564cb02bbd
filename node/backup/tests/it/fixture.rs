//! A collection, and a stand-in for the backup job that writes to it.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_backup::{Chain, Collection, Destinations, KeyVersion, Limits, Lineage, Manifest};
use crdb_backup::{Deletion, Retained};
use crdb_backup::{MemoryDestination, PendingBackup, ReadPlan, Repository, Result, Scope};
use crdb_keys::{Span, Timestamp};
use crdb_settings::Version;

pub(crate) type Rows = BTreeMap<Bytes, Bytes>;

/// A generator of numbers below a bound, from the test's seed.
pub(crate) fn random() -> impl FnMut(u64) -> u64 {
    let mut state = crdb_testkit::seed();
    move |bound| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 24) % bound
    }
}

pub(crate) fn at(seconds: u64) -> Timestamp {
    Timestamp::new(seconds * 1_000_000_000, 0)
}

pub(crate) fn everything() -> Span {
    Span::new("a", "z")
}

pub(crate) fn version(key: &str, seconds: u64, value: Option<&str>) -> KeyVersion {
    let value = value.map(|value| value.to_owned().into());
    KeyVersion { key: key.to_owned().into(), timestamp: at(seconds), value }
}

pub(crate) async fn open(
    destinations: &Destinations,
    uris: &[&str],
    passphrase: Option<&str>,
) -> Result<Repository> {
    destinations.open(&Collection::parse(uris, passphrase.map(str::to_owned))?).await
}

/// Opens a collection in memory.
pub(crate) async fn in_memory(
    limits: Limits,
    passphrase: Option<&str>,
) -> Result<(Repository, MemoryDestination)> {
    let limits = Limits { passphrase_iterations: 1, ..limits };
    let destinations = Destinations::in_memory().with_limits(limits);
    let memory = destinations.memory("m").expect("the factory serves memory");
    Ok((open(&destinations, &["memory://m"], passphrase).await?, memory))
}

/// Plans a backup that ends at a second, which is also its id.
pub(crate) async fn plan(repository: &Repository, end: u64, full: bool) -> Result<PendingBackup> {
    match full {
        true => Ok(PendingBackup::full(end, at(end))),
        false => PendingBackup::incremental(end, at(end), &repository.resolve(None, None).await?.0),
    }
}

/// Begins a backup and writes sorted versions. Returns its manifest, with revision history.
pub(crate) async fn write(
    repository: &Repository,
    pending: &PendingBackup,
    versions: &[KeyVersion],
) -> Result<Manifest> {
    repository.begin(pending).await?;
    let mut writer = repository.writer(pending, None).await?;
    for version in versions {
        writer.add(&version.key, version.timestamp, version.value.as_deref()).await?;
    }
    Ok(Manifest {
        id: pending.id(),
        cluster_id: "cluster".to_owned(),
        cluster_version: Version::NEWEST,
        scope: Scope::Cluster,
        start: pending.start(),
        end: pending.end(),
        history_start: Some(pending.start()),
        spans: vec![everything()],
        introduced_spans: Vec::new(),
        files: writer.finish().await?,
        notices: Vec::new(),
        lineage: Lineage::default(),
        merged: Vec::new(),
    })
}

/// Takes a backup in which the key `k` gets its end as the value. Returns the name of its chain.
pub(crate) async fn back_up(repository: &Repository, end: u64, full: bool) -> Result<String> {
    back_up_as(repository, plan(repository, end, full).await?, |_| {}).await
}

/// Like [`back_up`], with changes to the manifest.
pub(crate) async fn back_up_as(
    repository: &Repository,
    pending: PendingBackup,
    edit: impl FnOnce(&mut Manifest),
) -> Result<String> {
    let row = version("k", pending.id(), Some(&pending.id().to_string()));
    let mut manifest = write(repository, &pending, &[row]).await?;
    edit(&mut manifest);
    repository.commit(&pending, &manifest, &[]).await?;
    Ok(pending.chain().to_owned())
}

/// Verifies the successors, as a node does, and returns the chains that it has then deleted.
pub(crate) async fn delete(repository: &Repository, deletion: Deletion) -> Result<Vec<String>> {
    for file in deletion.files_to_verify() {
        repository.verify_file(file).await?;
    }
    repository.delete(&deletion).await
}

/// Applies a retention period that begins at a second to the chains of [`back_up`].
pub(crate) async fn prune(repository: &Repository, keep_from: u64) -> Result<Vec<String>> {
    let deletion = repository.plan_prune(Retained::Cluster("cluster"), at(keep_from)).await?;
    delete(repository, deletion).await
}

pub(crate) async fn read(
    repository: &Repository,
    chain: &Chain,
    span: &Span,
    at: Timestamp,
) -> Result<Rows> {
    let mut reader = repository.rows(ReadPlan::decode(&chain.read_plan(span, at)?.encode())?);
    let mut rows = Rows::new();
    while let Some(batch) = reader.next_batch().await? {
        for row in batch {
            assert!(rows.last_key_value().is_none_or(|(last, _)| *last < row.key), "{row:?}");
            rows.insert(row.key, row.value);
        }
    }
    Ok(rows)
}

/// Restores the newest backup, and formats its rows as `key=value ...`.
pub(crate) async fn restore(repository: &Repository) -> Result<String> {
    let (chain, at) = repository.resolve(None, None).await?;
    Ok(format_rows(&read(repository, &chain, &everything(), at).await?))
}

pub(crate) fn format_rows(rows: &Rows) -> String {
    let row =
        |(key, value): (&Bytes, &Bytes)| format!("{}={}", key.escape_ascii(), value.escape_ascii());
    rows.iter().map(row).collect::<Vec<_>>().join(" ")
}

/// The rows that versions leave in a span at a time.
pub(crate) fn rows_at(versions: &[KeyVersion], span: &Span, at: Timestamp) -> Rows {
    let is_visible = |it: &&KeyVersion| it.timestamp <= at && span.contains_key(&it.key);
    let mut visible: Vec<&KeyVersion> = versions.iter().filter(is_visible).collect();
    visible.sort_by_key(|version| version.timestamp);
    let newest: BTreeMap<_, _> = visible.iter().map(|it| (&it.key, &it.value)).collect();
    newest.into_iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect()
}

/// The versions of a backup's interval, in the order of a file.
pub(crate) fn versions_of(versions: &[KeyVersion], pending: &PendingBackup) -> Vec<KeyVersion> {
    let within = |it: &&KeyVersion| pending.start() < it.timestamp && it.timestamp <= pending.end();
    let mut selected: Vec<KeyVersion> = versions.iter().filter(within).cloned().collect();
    selected.sort_by(|a, b| a.key.cmp(&b.key).then(b.timestamp.cmp(&a.timestamp)));
    selected
}
