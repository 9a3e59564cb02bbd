//! Completing and discarding backups, also when interrupted or in competition.

use crdb_backup::{DataFile, Discarded, ErrorKind, Limits, PendingBackup, Result};

use crate::fixture::{at, back_up, in_memory, plan, restore, version, write};

#[tokio::test]
async fn two_incremental_backups_cannot_fork_a_chain() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    back_up(&repository, 10, true).await?;
    let loser = plan(&repository, 30, false).await?;
    let manifest = write(&repository, &loser, &[version("k", 30, Some("lost"))]).await?;
    back_up(&repository, 20, false).await?;
    let error = repository.commit(&loser, &manifest, &[]).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Conflict);
    assert_eq!(repository.discard(&loser).await?, Discarded::Deleted);
    assert_eq!(restore(&repository).await?, "k=20");
    assert_eq!(memory.files().len(), 6);
    Ok(())
}

#[tokio::test]
async fn a_job_neither_adopts_nor_discards_the_backup_of_its_clone() -> Result<()> {
    let (repository, _) = in_memory(Limits::default(), None).await?;
    let chain = repository.chain(&back_up(&repository, 10, true).await?).await?;
    let same_id = PendingBackup::incremental(20, at(21), &chain)?;
    let manifest = write(&repository, &same_id, &[version("k", 21, Some("lost"))]).await?;
    back_up(&repository, 20, false).await?;
    let error = repository.commit(&same_id, &manifest, &[]).await.unwrap_err();
    assert!(error.to_string().contains("a copy of this cluster"), "{error}");
    assert!(!repository.withdraw_if_overtaken(&same_id).await?);
    assert!(repository.discard(&same_id).await.is_err());
    assert_eq!(restore(&repository).await?, "k=20");
    Ok(())
}

#[tokio::test]
async fn discarding_an_overtaken_attempt_keeps_the_files_of_the_next() -> Result<()> {
    let (repository, _) = in_memory(Limits::default(), None).await?;
    back_up(&repository, 10, true).await?;
    let overtaken = plan(&repository, 30, false).await?;
    back_up(&repository, 20, false).await?;
    back_up(&repository, 30, false).await?;
    assert_eq!(repository.discard(&overtaken).await?, Discarded::Undecided);
    assert_eq!(restore(&repository).await?, "k=30");
    Ok(())
}

#[tokio::test]
async fn a_task_that_runs_twice_shares_no_name_and_no_key() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), Some("secret")).await?;
    let pending = PendingBackup::decode(&plan(&repository, 10, true).await?.encode())?;
    let rows = [version("k", 1, Some("a value in plain text"))];
    let first = write(&repository, &pending, &rows).await?;
    let second = write(&repository, &pending, &rows).await?;
    let [a, b] = [&first, &second].map(|it| memory.read(&it.files[0].path).unwrap());
    assert_ne!(a[..16], b[..16]);
    assert_eq!(DataFile::decode(&first.files[0].encode())?, first.files[0]);
    assert!(format!("{first:?}").contains("key: Some(redacted)"));

    assert_eq!(repository.commit(&pending, &second, &rows).await?, second);
    assert_eq!(repository.commit(&pending, &first, &rows).await?, second);
    assert_eq!(memory.files().len(), 3);
    for path in memory.files() {
        let content = memory.read(&path).unwrap().escape_ascii().to_string();
        assert!(!content.contains("plain") && !content.contains("cluster"), "{path}");
    }
    assert_eq!(repository.writer(&pending, None).await.err().unwrap().kind(), ErrorKind::Missing);
    Ok(())
}

#[tokio::test]
async fn an_interrupted_commit_is_repeated_or_discarded_safely() -> Result<()> {
    let mut outcomes = Vec::new();
    for (requests, discard) in (0..40).flat_map(|requests| [(requests, false), (requests, true)]) {
        let (repository, memory) = in_memory(Limits::default(), None).await?;
        back_up(&repository, 10, true).await?;
        let pending = plan(&repository, 20, false).await?;
        let manifest = write(&repository, &pending, &[version("k", 20, Some("20"))]).await?;
        memory.fail_after(requests);
        let committed = repository.commit(&pending, &manifest, &[]).await;
        assert!(committed.as_ref().err().is_none_or(|error| error.is_transient()));
        memory.set_available(true);
        if !discard {
            repository.commit(&pending, &manifest, &[]).await?;
            assert_eq!((&*restore(&repository).await?, memory.files().len()), ("k=20", 6));
            continue;
        }
        let outcome = repository.discard(&pending).await?;
        // The old coordinator wakes up and tries again.
        let is_complete = repository.commit(&pending, &manifest, &[]).await.is_ok();
        assert_eq!(is_complete, outcome == Discarded::Complete);
        assert!(committed.is_err() || is_complete);
        assert_eq!(restore(&repository).await?, if is_complete { "k=20" } else { "k=10" });
        assert!(outcome != Discarded::Deleted || memory.files().len() == 3);
        outcomes.push(outcome);
    }
    outcomes.dedup();
    assert_eq!(outcomes, [Discarded::Deleted, Discarded::Undecided, Discarded::Complete]);
    Ok(())
}

#[tokio::test]
async fn a_writer_never_finishes_without_a_file_that_failed() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    let pending = plan(&repository, 10, true).await?;
    repository.begin(&pending).await?;
    let mut writer = repository.writer(&pending, None).await?;
    writer.add(b"k", at(1), None).await?;
    memory.set_available(false);
    assert!(writer.cut().await.unwrap_err().is_transient());
    memory.set_available(true);
    assert!(writer.finish().await.is_err());
    Ok(())
}

#[tokio::test]
async fn chains_and_manifests_have_limits() -> Result<()> {
    let limits = Limits { chain_backups_max: 2, manifest_bytes_max: 1000, ..Limits::default() };
    let (repository, _) = in_memory(limits, None).await?;
    back_up(&repository, 10, true).await?;
    back_up(&repository, 20, false).await?;
    assert_eq!(back_up(&repository, 30, false).await.unwrap_err().kind(), ErrorKind::Limit);
    assert_eq!(plan(&repository, 20, false).await.unwrap_err().kind(), ErrorKind::Invalid);
    let pending = plan(&repository, 40, true).await?;
    let manifest = write(&repository, &pending, &[]).await?;
    let catalog = [version("t", 1, Some(&"x".repeat(1000)))];
    let error = repository.commit(&pending, &manifest, &catalog).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Limit);
    Ok(())
}
