//! Merging the backups of a chain, also when interrupted or beside a stale backup.

use crdb_backup::{Discarded, ErrorKind, KeyVersion, Limits, Manifest, Repository, Result};
use crdb_keys::Span;

use crate::fixture::{at, back_up, everything, in_memory, plan, random, read, restore, rows_at};
use crate::fixture::{version, versions_of, write};

fn pairs() -> Limits {
    Limits {
        compaction_fan_in: 2,
        compaction_grace: std::time::Duration::ZERO,
        ..Limits::default()
    }
}

/// Backs up `history` as rows and as the catalog, the way a job does. The keys from `k5` on are
/// covered only if `is_wide`.
async fn back_up_history(
    repository: &Repository,
    history: &[KeyVersion],
    end: u64,
    (has_history, is_wide): (bool, bool),
) -> Result<String> {
    let pending = plan(repository, end, end == 3).await?;
    let (narrow, rest) = (Span::new("a", "k5"), Span::new("k5", "z"));
    let was_narrow = repository.base(&pending).await?.is_some_and(|it| it.spans.contains(&narrow));
    let (span, is_introduced) = if is_wide { (everything(), was_narrow) } else { (narrow, false) };
    let from = if has_history { pending.start() } else { at(end) };
    // The live versions at `from`, without tombstones, and all later ones.
    let mut whole = versions_of(history, &plan(repository, end, true).await?);
    whole.dedup_by(|older, newer| older.key == newer.key && newer.timestamp <= from);
    let mut rows = whole.clone();
    whole.retain(|it| it.value.is_some() || it.timestamp > from);
    rows.retain(|it| match is_introduced && rest.contains_key(&it.key) {
        true => whole.contains(it),
        false => span.contains_key(&it.key) && it.timestamp > pending.start(),
    });
    let manifest = Manifest {
        history_start: has_history.then_some(from),
        spans: vec![span],
        introduced_spans: Vec::from_iter(is_introduced.then_some(rest)),
        ..write(repository, &pending, &rows).await?
    };
    repository.commit(&pending, &manifest, &whole).await?;
    Ok(pending.chain().to_owned())
}

#[tokio::test]
async fn compaction_changes_no_restorable_time_and_no_row() -> Result<()> {
    let mut below = random();
    for round in 0..4 {
        let limits = Limits::draw(&mut below);
        let (repository, _) = in_memory(limits, (round % 2 == 0).then_some("secret")).await?;
        let mut change = |second: u64| {
            version(
                &format!("k{}", below(10)),
                second,
                (below(3) > 0).then_some(&second.to_string()),
            )
        };
        let history: Vec<KeyVersion> = (1..=120).map(&mut change).collect();
        let (mut covered, mut name) = (Vec::new(), String::new());
        for end in (3..=120).step_by(3) {
            let (has_history, is_wide) = (below(3) > 0, below(12) > 0);
            name = back_up_history(&repository, &history, end, (has_history, is_wide)).await?;
            let span = if is_wide { everything() } else { Span::new("a", "k5") };
            covered.extend([has_history, has_history, true].map(|it| it.then(|| span.clone())));
            let before = repository.timeline().await?;
            repository.compact(&name).await?;
            assert_eq!(repository.timeline().await?, before, "{}", limits.changed());
        }
        let chain = repository.chain(&name).await?;
        assert!(chain.backups().len() < 40, "{}", limits.changed());
        for (time, span) in (1..).map(at).zip(covered) {
            assert_eq!(chain.backup_at(time).is_ok(), span.is_some(), "{time}");
            let Some(span) = span else { continue };
            let rows = read(&repository, &chain, &span, time).await?;
            assert_eq!(rows, rows_at(&history, &span, time), "{time} {}", limits.changed());
            let catalog = repository.catalog_at(&chain, time).await?;
            assert_eq!(catalog, rows_at(&history, &everything(), time), "{time}");
        }
    }
    Ok(())
}

/// Takes a backup every ten seconds, and returns the most files that the collection ever had.
async fn most_files(limits: Limits, backups: u64) -> Result<usize> {
    let ((repository, memory), mut most) = (in_memory(limits, None).await?, 0);
    for nth in 1..=backups {
        repository.compact(&back_up(&repository, 10 * nth, nth == 1).await?).await?;
        most = most.max(memory.files().len());
    }
    assert_eq!(restore(&repository).await?, format!("k={}", 10 * backups));
    let timeline = repository.timeline().await?;
    assert_eq!((timeline.restorable.len(), timeline.gaps.len()), (1, 0));
    Ok(most)
}

#[tokio::test]
async fn a_compacted_chain_outgrows_the_limit_on_backups() -> Result<()> {
    let most =
        most_files(Limits { chain_backups_max: 20, compaction_fan_in: 4, ..pairs() }, 150).await?;
    assert!(most < 60, "{most}");
    Ok(())
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak backup"]
async fn a_day_of_backups_every_ten_seconds_has_few_files() -> Result<()> {
    let most = most_files(Limits::default(), 8640).await?;
    assert!(most < 400, "{most}");
    Ok(())
}

#[tokio::test]
async fn hourly_backups_are_not_merged() -> Result<()> {
    let (repository, memory) = in_memory(pairs(), None).await?;
    for hour in 1..=6 {
        repository.compact(&back_up(&repository, 3600 * hour, hour == 1).await?).await?;
    }
    assert_eq!(memory.files().len(), 18);
    Ok(())
}

#[tokio::test]
async fn an_interrupted_compaction_loses_nothing_and_leaves_nothing() -> Result<()> {
    for requests in 0.. {
        let (repository, memory) = in_memory(pairs(), None).await?;
        let name = back_up(&repository, 10, true).await?;
        for end in [20, 30, 40] {
            back_up(&repository, end, false).await?;
        }
        let merge_and_delete =
            async || repository.compact(&name).await.and(repository.compact(&name).await);
        let before = repository.timeline().await?;
        memory.fail_after(requests);
        let finished = merge_and_delete().await.is_ok();
        memory.set_available(true);
        assert_eq!(repository.timeline().await?, before);
        merge_and_delete().await?;
        repository.verify(&repository.chain(&name).await?).await?;
        assert_eq!(memory.files().len(), 8, "{:?}", memory.files());
        if finished {
            break;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_stale_job_neither_takes_a_merged_position_nor_deletes_its_files() -> Result<()> {
    // No file is small enough to be rewritten.
    let (repository, _) = in_memory(Limits { compaction_bytes: 0, ..pairs() }, None).await?;
    let name = back_up(&repository, 10, true).await?;
    let (winner, loser) =
        (plan(&repository, 20, false).await?, plan(&repository, 21, false).await?);
    let manifest = write(&repository, &loser, &[version("k", 21, Some("lost"))]).await?;
    for end in [20, 30, 40, 50] {
        repository.compact(&back_up(&repository, end, false).await?).await?;
    }
    let error = repository.commit(&loser, &manifest, &[]).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Conflict);
    assert_eq!(repository.discard(&winner).await?, Discarded::Undecided);
    repository.verify(&repository.chain(&name).await?).await
}

#[tokio::test]
async fn originals_stay_if_their_merged_file_is_damaged_during_the_grace_period() -> Result<()> {
    let (repository, memory) = in_memory(pairs(), None).await?;
    let name = back_up(&repository, 10, true).await?;
    for end in [20, 30, 40] {
        back_up(&repository, end, false).await?;
    }
    repository.compact(&name).await?;
    let path = memory.files().into_iter().find(|it| it.contains("/data/c")).unwrap();
    let mut bytes = memory.read(&path).unwrap().to_vec();
    bytes[5] ^= 1;
    memory.write(&path, bytes);
    assert_eq!(repository.compact(&name).await.unwrap_err().kind(), ErrorKind::Damaged);
    assert!(repository.timeline().await?.gaps[0].is_damage());
    memory.remove(&format!("{name}/000001-000002.manifest"));
    repository.verify(&repository.chain(&name).await?).await?;
    assert_eq!(restore(&repository).await?, "k=40");
    Ok(())
}

#[tokio::test]
async fn a_commit_that_is_repeated_after_a_compaction_succeeds_and_deletes_nothing() -> Result<()> {
    let (repository, memory) = in_memory(pairs(), None).await?;
    back_up(&repository, 10, true).await?;
    back_up(&repository, 20, false).await?;
    let paused = plan(&repository, 30, false).await?;
    let manifest = write(&repository, &paused, &[version("k", 30, Some("30"))]).await?;
    repository.commit(&paused, &manifest, &[]).await?;
    // The originals are first kept, and then deleted.
    for end in [40, 50, 60] {
        repository.compact(&back_up(&repository, end, false).await?).await?;
        let files = memory.files();
        assert!(repository.base(&paused).await?.is_some());
        assert_eq!(repository.commit(&paused, &manifest, &[]).await?.end, at(30));
        assert_eq!(memory.files(), files);
    }
    Ok(())
}
