//! Deleting old chains.

use crdb_backup::{
    Destinations, Discarded, ErrorKind, Limits, Manifest, Repository, Result, Retained, Scope,
    Target,
};

use crate::fixture::{
    at, back_up, back_up_as, delete, in_memory, open, plan, prune, restore, version, write,
};

async fn drop_chain(repository: &Repository, name: &str, force: bool) -> Result<bool> {
    Ok(!delete(repository, repository.plan_drop(name, force).await?).await?.is_empty())
}

#[tokio::test]
async fn a_chain_goes_once_a_newer_one_covers_the_retention_period() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), Some("secret")).await?;
    let mut names = Vec::new();
    for end in [10, 30, 50] {
        names.push(back_up(&repository, end, true).await?);
        back_up(&repository, end + 10, false).await?;
    }
    assert!(prune(&repository, 29).await?.is_empty());
    assert_eq!(prune(&repository, 45).await?, names[..1]);
    assert_eq!(prune(&repository, 1000).await?, names[1..2]);
    assert_eq!((&*restore(&repository).await?, memory.files().len()), ("k=60", 6));
    Ok(())
}

#[tokio::test]
async fn the_last_copy_stays() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    let database = |name: &str| Scope::Databases(vec![Target { id: 1, name: name.to_owned() }]);
    for (end, cluster, scope) in [
        (10, "lost", Scope::Cluster),
        (20, "new", Scope::Cluster),
        (30, "new", database("a")),
        (40, "new", database("b")),
        (50, "new", Scope::Cluster),
    ] {
        let pending = plan(&repository, end, true).await?;
        let manifest = write(&repository, &pending, &[version("k", 1, None)]).await?;
        let manifest = Manifest { cluster_id: cluster.to_owned(), scope, ..manifest };
        repository.commit(&pending, &manifest, &[]).await?;
    }
    memory.remove(&memory.files().pop().unwrap());
    let pruned = repository.plan_prune(Retained::Cluster("new"), at(1000)).await?;
    assert!(repository.delete(&pruned).await?.is_empty(), "{pruned:?}");
    assert!(matches!(&pruned.skipped[..], [(_, error)] if error.kind() == ErrorKind::Missing));
    Ok(())
}

#[tokio::test]
async fn a_cluster_deletes_no_chain_of_another() -> Result<()> {
    let (repository, _) = in_memory(Limits::default(), None).await?;
    let mut names = Vec::new();
    for (end, cluster) in [(10, "lost"), (20, "lost"), (30, "new"), (40, "new")] {
        let pending = plan(&repository, end, true).await?;
        let manifest = write(&repository, &pending, &[version("k", 1, None)]).await?;
        let manifest = Manifest { cluster_id: cluster.to_owned(), ..manifest };
        repository.commit(&pending, &manifest, &[]).await?;
        names.push(pending.chain().to_owned());
    }
    assert_eq!(
        delete(&repository, repository.plan_prune(Retained::Cluster("new"), at(1000)).await?)
            .await?,
        names[2..3]
    );
    Ok(())
}

#[tokio::test]
async fn running_backups_stay_until_they_are_abandoned() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    back_up(&repository, 10, true).await?;
    let incremental = plan(&repository, 20, false).await?;
    let manifest = write(&repository, &incremental, &[version("k", 20, None)]).await?;
    write(&repository, &plan(&repository, 25, true).await?, &[version("k", 1, None)]).await?;
    back_up(&repository, 30, true).await?;
    assert!(prune(&repository, 1_000_000).await?.is_empty());

    back_up(&repository, 700_000, true).await?;
    assert_eq!(prune(&repository, 1_000_000).await?.len(), 3);
    let error = repository.commit(&incremental, &manifest, &[]).await.unwrap_err();
    assert_eq!((error.kind(), memory.files().len()), (ErrorKind::Conflict, 3));
    Ok(())
}

#[tokio::test]
async fn an_interrupted_run_leaves_only_whole_chains() -> Result<()> {
    for requests in 0.. {
        let (repository, memory) = in_memory(Limits::default(), None).await?;
        for (end, full) in [(10, true), (20, false), (30, true), (40, true)] {
            back_up(&repository, end, full).await?;
        }
        memory.fail_after(requests);
        let finished = prune(&repository, 1000).await.is_ok();
        memory.set_available(true);
        for name in repository.chain_names().await? {
            repository.verify(&repository.chain(&name).await?).await?;
        }
        prune(&repository, 1000).await?;
        assert_eq!((&*restore(&repository).await?, memory.files().len()), ("k=40", 3));
        if finished {
            break;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_series_deletes_only_its_own_chains_whatever_their_tables() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    let mut names = Vec::new();
    for (end, series) in [(10, ""), (20, "own"), (30, "own"), (40, ""), (50, "other"), (60, "own")]
    {
        let scope = Scope::Tables(vec![Target { id: end, name: end.to_string() }]);
        let edit = |it: &mut Manifest| (it.lineage.series, it.scope) = (series.to_owned(), scope);
        names.push(back_up_as(&repository, plan(&repository, end, true).await?, edit).await?);
    }
    back_up(&repository, 70, true).await?;
    memory.write(&format!("{}/000000.manifest", names[1]), "damaged");
    let known = &[0, 1, 4].map(|index| names[index].clone());
    let own = Retained::Series { cluster_id: "cluster", series: "own", known, active_jobs: &[] };
    assert_eq!(delete(&repository, repository.plan_prune(own, at(1000)).await?).await?, names[..3]);
    Ok(())
}

#[tokio::test]
async fn a_full_destination_is_freed_also_after_an_interruption() -> Result<()> {
    for requests in 0.. {
        let (repository, memory) = in_memory(Limits::default(), None).await?;
        for (end, full) in [(10, true), (20, false), (30, true)] {
            back_up(&repository, end, full).await?;
        }
        let failed = plan(&repository, 40, false).await?;
        let manifest = write(&repository, &failed, &[]).await?;
        memory.set_full(true);
        assert_eq!(repository.discard(&failed).await?, Discarded::Deleted);
        memory.fail_after(requests);
        let finished = prune(&repository, 1000).await.is_ok();
        memory.set_available(true);
        prune(&repository, 1000).await?;
        assert_eq!((&*restore(&repository).await?, memory.files().len()), ("k=30", 3));
        memory.set_full(false);
        assert!(repository.commit(&failed, &manifest, &[]).await.is_err());
        if finished {
            break;
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_last_restorable_chain_is_deleted_only_by_force() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    let (old, new) = (back_up(&repository, 10, true).await?, back_up(&repository, 20, true).await?);
    assert_eq!(drop_chain(&repository, &new, false).await.unwrap_err().kind(), ErrorKind::Conflict);
    memory.remove(&memory.files().pop().unwrap());
    assert_eq!(drop_chain(&repository, &old, false).await.unwrap_err().kind(), ErrorKind::Conflict);
    assert!(drop_chain(&repository, "..", true).await.is_err());
    assert_eq!(drop_chain(&repository, &new, false).await.unwrap_err().kind(), ErrorKind::Conflict);
    assert!(drop_chain(&repository, &new, true).await?);
    assert!(drop_chain(&repository, &old, true).await?);
    assert!(!drop_chain(&repository, &old, false).await? && memory.files().is_empty());
    Ok(())
}

#[tokio::test]
async fn no_chain_is_deleted_for_a_successor_with_a_flipped_bit() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    let (old, new) = (back_up(&repository, 10, true).await?, back_up(&repository, 20, true).await?);
    let path = memory.files().pop().unwrap();
    let mut bytes = memory.read(&path).unwrap().to_vec();
    bytes[5] ^= 1;
    memory.write(&path, bytes);
    // A full destination takes no mark of the damage, so each attempt finds it again.
    memory.set_full(true);
    assert_eq!(drop_chain(&repository, &old, false).await.unwrap_err().kind(), ErrorKind::Damaged);
    memory.set_full(false);
    assert_eq!(prune(&repository, 1000).await.unwrap_err().kind(), ErrorKind::Damaged);
    assert!(prune(&repository, 1000).await?.is_empty());
    back_up(&repository, 30, true).await?;
    assert_eq!(prune(&repository, 1000).await?, [old, new]);
    Ok(())
}

#[tokio::test]
async fn a_deletion_fails_if_its_successor_has_gone_meanwhile() -> Result<()> {
    let (repository, _) = in_memory(Limits::default(), None).await?;
    let (old, new) = (back_up(&repository, 10, true).await?, back_up(&repository, 20, true).await?);
    let deletion = repository.plan_drop(&old, false).await?;
    drop_chain(&repository, &new, true).await?;
    assert_eq!(repository.delete(&deletion).await.unwrap_err().kind(), ErrorKind::Missing);
    assert_eq!(repository.chain_names().await?, [old]);
    Ok(())
}

#[tokio::test]
async fn a_chain_that_was_continued_past_its_successor_stays() -> Result<()> {
    let (repository, _) = in_memory(Limits::default(), None).await?;
    let old = back_up(&repository, 10, true).await?;
    let late = plan(&repository, 30, false).await?;
    let new = back_up(&repository, 20, true).await?;
    let deletion = repository.plan_drop(&old, false).await?;
    back_up_as(&repository, late, |_| {}).await?;
    assert_eq!(repository.delete(&deletion).await.unwrap_err().kind(), ErrorKind::Conflict);
    assert!(prune(&repository, 1000).await?.is_empty());
    back_up(&repository, 40, true).await?;
    assert_eq!(prune(&repository, 1000).await?, [old, new]);
    Ok(())
}

#[tokio::test]
async fn a_forced_deletion_reports_regional_files_that_a_second_one_deletes() -> Result<()> {
    let destinations = Destinations::in_memory();
    let uris = ["memory://m", "memory://eu?COCKROACH_LOCALITY=region%3Deu"];
    let all = open(&destinations, &uris, None).await?;
    let pending = plan(&all, 10, true).await?;
    let manifest = write(&all, &pending, &[]).await?;
    let mut writer = all.writer(&pending, Some("region=eu")).await?;
    writer.add(b"k", at(1), Some(b"v")).await?;
    all.commit(&pending, &Manifest { files: writer.finish().await?, ..manifest }, &[]).await?;
    let regional = open(&destinations, &[uris[1].split('?').next().unwrap()], None).await?;
    let refused = drop_chain(&regional, pending.chain(), false).await;
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Conflict);
    let partial = open(&destinations, &uris[..1], None).await?;
    let deletion = partial.plan_drop(pending.chain(), true).await?;
    assert!(deletion.incomplete.is_some());
    partial.delete(&deletion).await?;
    assert!(drop_chain(&all, pending.chain(), true).await?);
    assert!(destinations.memory("eu").unwrap().files().is_empty());
    Ok(())
}

#[tokio::test]
async fn the_markers_of_a_failed_backup_keep_no_chain() -> Result<()> {
    let (repository, memory) = in_memory(Limits::default(), None).await?;
    let mut known = Vec::new();
    for end in [10, 30, 50] {
        known.push(back_up(&repository, end, true).await?);
        repository.begin(&plan(&repository, end + 10, false).await?).await?;
    }
    memory.write(&format!("{}/20-{}.discarding", known[0], at(20).wall_nanos), "");
    for (active_jobs, deleted) in [(&[20, 40][..], &known[..1]), (&[], &known[1..2])] {
        let own =
            Retained::Series { cluster_id: "cluster", series: "s", known: &known, active_jobs };
        assert_eq!(
            delete(&repository, repository.plan_prune(own, at(1000)).await?).await?,
            deleted
        );
    }
    Ok(())
}
