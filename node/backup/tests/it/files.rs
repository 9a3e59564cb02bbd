//! Destinations below the external I/O directory.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use crdb_backup::{Destinations, ErrorKind, Limits, Repository, Result};

use crate::fixture::{back_up, open, plan, prune, restore, version, write};

async fn open_in(directory: &Path, uri: &str) -> Result<Repository> {
    let limits = Limits { block_bytes: 1, ..Limits::default() };
    open(&Destinations::new(Some(directory.to_owned()), []).with_limits(limits), &[uri], None).await
}

#[tokio::test]
async fn a_directory_holds_backups_and_shows_their_damage() -> Result<()> {
    let directory = tempfile::tempdir().unwrap();
    let repository = open_in(directory.path(), "file:///a%20b/c%231").await?;
    assert_eq!(repository.latest().await?, None);
    back_up(&repository, 10, true).await?;
    back_up(&repository, 20, true).await?;
    back_up(&repository, 30, false).await?;
    prune(&repository, 100).await?;
    assert_eq!(restore(&repository).await?, "k=30");
    let collection = directory.path().join("a b/c#1");
    assert_eq!(fs::read_dir(&collection).unwrap().count(), 1);

    let path = collection.join(&repository.latest().await?.unwrap().last().files[0].path);
    fs::write(&path, "x").unwrap();
    assert_eq!(restore(&repository).await.unwrap_err().kind(), ErrorKind::Damaged);
    fs::remove_file(&path).unwrap();
    assert_eq!(restore(&repository).await.unwrap_err().kind(), ErrorKind::Missing);
    Ok(())
}

#[tokio::test]
async fn nothing_leaves_the_directory() -> Result<()> {
    let error = open(&Destinations::default(), &["file:///a"], None).await.unwrap_err();
    assert!(error.to_string().contains("--external-io-dir"), "{error}");
    assert!(open(&Destinations::default(), &["memory://a"], None).await.is_err());

    let (inside, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    assert!(open_in(&inside.path().join("unmounted"), "file:///a").await.is_err());
    symlink(outside.path(), inside.path().join("link")).unwrap();
    for uri in ["file:///link", "file:///link/below"] {
        let error = back_up(&open_in(inside.path(), uri).await?, 10, true).await.unwrap_err();
        assert!(error.to_string().contains("symbolic link"), "{error}");
    }
    let repository = open_in(inside.path(), "file:///").await?;
    let old = back_up(&repository, 10, true).await?;
    back_up(&repository, 20, true).await?;
    fs::write(outside.path().join("kept"), "").unwrap();
    symlink(outside.path(), inside.path().join(old).join("link")).unwrap();
    assert_eq!(prune(&repository, 100).await.unwrap_err().kind(), ErrorKind::Refused);
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
    Ok(())
}

#[tokio::test]
async fn nodes_with_separate_directories_complete_no_backup() -> Result<()> {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = open_in(first.path(), "file:///a").await?;
    let second = open_in(second.path(), "file:///a").await?;
    let pending = plan(&first, 10, true).await?;
    let manifest = write(&first, &pending, &[version("k", 1, None)]).await?;
    let error = second.writer(&pending, None).await.err().unwrap();
    assert!(error.to_string().contains("do not share"), "{error}");

    // The second node adopts the job, with the files that the first has recorded.
    second.begin(&pending).await?;
    let error = second.commit(&pending, &manifest, &[]).await.unwrap_err();
    assert_eq!((error.kind(), second.latest().await?), (ErrorKind::Missing, None));
    Ok(())
}
