//! The choice among the chains of several writers.

use crdb_backup::{Claim, ErrorKind, Limits, PendingBackup, Result};
use crdb_settings::Version;

use crate::fixture::{at, back_up, back_up_as, in_memory, restore};

fn claim(cluster_id: &str) -> Claim<'_> {
    Claim { cluster_id, restored_from: None, take_over: false }
}

#[tokio::test]
async fn latest_is_the_chain_that_ends_last() -> Result<()> {
    for version in [Version::BACKUPS, Version::V0_2] {
        let (repository, _) = in_memory(Limits::default(), None).await?;
        let take =
            |pending| back_up_as(&repository, pending, move |it| it.cluster_version = version);
        let scheduled = take(PendingBackup::full(10, at(10))).await?;
        take(PendingBackup::full(20, at(20))).await?;
        take(PendingBackup::incremental(30, at(30), &repository.chain(&scheduled).await?)?).await?;
        assert_eq!(restore(&repository).await?, "k=30");
        assert_eq!(repository.latest_name().await?, scheduled);
    }
    Ok(())
}

#[tokio::test]
async fn damage_hides_no_other_chain_and_gives_no_older_state() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    let damaged = back_up(&repository, 10, true).await?;
    back_up(&repository, 30, false).await?;
    let intact = back_up(&repository, 20, true).await?;
    memory.write(&format!("{damaged}/000001.manifest"), "truncated");
    assert_eq!(restore(&repository).await.unwrap_err().kind(), ErrorKind::Damaged);
    assert_eq!(repository.resolve(None, Some(at(15))).await?.0.name(), intact);
    let timeline = repository.timeline().await?;
    assert_eq!((timeline.newest().unwrap().to, timeline.gaps[0].interval.to), (at(20), at(30)));
    back_up(&repository, 40, true).await?;
    assert_eq!(restore(&repository).await?, "k=40");
    Ok(())
}

#[tokio::test]
async fn only_a_successor_may_follow_another_cluster() -> Result<()> {
    let (repository, _) = in_memory(Limits::default(), Some("secret")).await?;
    back_up(&repository, 10, true).await?;
    let restored = |source, second| Claim {
        restored_from: Some((source, at(second).wall_nanos)),
        ..claim("new")
    };
    for refused in [claim("new"), restored("other", 15), restored("cluster", 5)] {
        assert_eq!(repository.claim(refused).await.unwrap_err().kind(), ErrorKind::Conflict);
    }
    assert_eq!(repository.claim(restored("cluster", 15)).await?, None);
    let pending = PendingBackup::full(20, at(20));
    back_up_as(&repository, pending, |it| "new".clone_into(&mut it.cluster_id)).await?;
    assert_eq!(restore(&repository).await?, "k=20");
    assert_eq!(repository.resolve(None, Some(at(10))).await?.0.last().cluster_id, "cluster");

    // The first cluster turns out to be alive.
    assert!(repository.claim(claim("cluster")).await?.is_some());
    back_up(&repository, 30, true).await?;
    assert!(restore(&repository).await.unwrap_err().to_string().contains("unrelated clusters"));
    repository.claim(Claim { take_over: true, ..claim("cluster") }).await?;
    assert_eq!(repository.resolve(None, Some(at(15))).await?.0.last().cluster_id, "cluster");
    assert_eq!(restore(&repository).await?, "k=30");
    Ok(())
}

#[tokio::test]
async fn a_successor_of_an_earlier_release_stays_the_writer() -> Result<()> {
    let (repository, _) = in_memory(Limits::default(), None).await?;
    for (end, cluster) in [(10, "lost"), (20, "cluster")] {
        back_up_as(&repository, PendingBackup::full(end, at(end)), |it| {
            (it.cluster_id, it.cluster_version) = (cluster.to_owned(), Version::BACKUPS);
        })
        .await?;
    }
    let resolved = repository.resolve_latest(None, &|_, _| true).await?;
    assert_eq!((resolved.at, resolved.notices.len()), (at(20), 1));
    assert_eq!(repository.claim(claim("cluster")).await?, None);
    Ok(())
}
