//! Tests of lock waits, deadlocks and contention metrics.

use super::*;
use crate::contention::PushOutcome;

#[tokio::test]
async fn nowait_fails_on_a_live_holder_and_removes_an_expired_one() {
    let (wall, sender, client) = cluster();
    let mut dead = begin_with_lock(&client, "a").await;
    for name in ["b", "c", "d"] {
        dead.put(key(name), "dead".into()).unwrap();
    }
    dead.flush().await.unwrap();
    let mut txn = client.begin(TxnOptions {
        priority: crdb_proto::kv::TxnPriority::PriorityHigh,
        ..TxnOptions::default()
    });
    for name in ["a", "b"] {
        let error = txn.read(vec![lock(name)], nowait()).await.unwrap_err();
        assert_eq!(error, TxnError::LockConflict { key: key(name), timed_out: false });
    }
    assert_eq!(sender.contention().pushes(PushOutcome::Alive), 2);

    // Let the holder expire.
    wall.advance(Duration::from_secs(6));
    assert_eq!(text(txn.read(vec![lock("a")], nowait()).await.unwrap().remove(0)), None);
    let all =
        scan(ScanRequest { lock: LockStrength::LockExclusive.into(), ..ScanRequest::default() });
    assert_eq!(rows(&txn.read(vec![all], nowait()).await.unwrap()[0]), Vec::<String>::new());
    let counts = sender.contention();
    assert!(counts.pushes(PushOutcome::Aborted) >= 2, "{counts:?}");
    assert_eq!((counts.waiting, counts.waits_ended(), counts.deadlocks), (0, 0, 0));
    let error = dead.commit().await.unwrap_err();
    assert!(matches!(error, TxnError::Retry { cause: RetryCause::Aborted(_) }), "{error:?}");
}

#[tokio::test]
async fn a_transaction_that_idles_before_its_first_lock_does_not_expire() {
    let (wall, sender, client) = cluster();
    let mut txn = client.begin(TxnOptions::default());
    wall.advance(Duration::from_secs(60));
    locked(&mut txn, "a").await.unwrap();
    // The transaction has not sent a heartbeat yet.
    let mut other = client.begin(TxnOptions::default());
    let error = other.read(vec![lock("a")], nowait()).await.unwrap_err();
    assert_eq!(error, TxnError::LockConflict { key: key("a"), timed_out: false });
    assert_eq!(sender.contention().pushes(PushOutcome::Alive), 1);
    txn.put(key("a"), "new".into()).unwrap();
    txn.commit().await.unwrap();
}

#[tokio::test]
async fn waits_and_deadlocks_are_counted() {
    let (_, sender, client) = cluster();
    let mut one = client.begin(TxnOptions::default());
    let mut two = client.begin(TxnOptions::default());
    locked(&mut one, "a").await.unwrap();
    locked(&mut two, "b").await.unwrap();
    {
        let mut wait = Box::pin(locked(&mut one, "b"));
        assert!(futures::poll!(wait.as_mut()).is_pending());
        assert_eq!(sender.contention().waiting, 1);
        // Dropping the request ends its wait.
    }
    assert_eq!((sender.contention().waiting, sender.contention().waits_ended()), (0, 1));
    let (first, second) = tokio::join!(locked(&mut one, "b"), locked(&mut two, "a"));
    first.unwrap();
    second.unwrap_err();
    let counts = sender.contention();
    assert_eq!((counts.waiting, counts.deadlocks), (0, 1), "{counts:?}");
    assert!(counts.waits_ended() >= 3 && counts.wait_nanos > 0, "{counts:?}");
}

#[tokio::test]
async fn a_wait_that_has_ended_causes_no_deadlock() {
    // The ids decide who would abort whom.
    for swapped in [false, true] {
        let (_, sender, client) = cluster();
        let mut one = client.begin(TxnOptions::default());
        let mut two = client.begin(TxnOptions::default());
        if swapped {
            std::mem::swap(&mut one, &mut two);
        }
        locked(&mut one, "a").await.unwrap();
        locked(&mut two, "b").await.unwrap();
        let options =
            ReadOptions { lock_timeout: Duration::from_millis(200), ..ReadOptions::default() };
        for (txn, name) in [(&mut two, "a"), (&mut one, "b")] {
            let error = txn.read(vec![lock(name)], options).await.unwrap_err();
            assert_eq!(error, TxnError::LockConflict { key: key(name), timed_out: true });
        }
        assert_eq!(sender.contention().deadlocks, 0);
    }
}

#[tokio::test]
async fn a_blocked_one_phase_commit_blocks_no_others_and_can_be_cancelled() {
    let (_, sender, client) = cluster();
    let mut holder = begin_with_lock(&client, "b").await;
    let mut txn = client.begin(TxnOptions::default());
    for name in ["a", "b", "c"] {
        txn.put(key(name), "new".into()).unwrap();
    }
    let mut other = client.begin(TxnOptions::default());
    for _ in 0..2 {
        assert_eq!(txn.try_commit().await.unwrap(), CommitOutcome::Blocked);
        let mut wait = Box::pin(txn.lock_writes());
        assert!(futures::poll!(wait.as_mut()).is_pending());
        // The pending wait holds no lock, and cancelling it leaves the transaction unchanged.
        other.read(vec![lock("a")], nowait()).await.unwrap();
        other.rollback().await;
        other = client.begin(TxnOptions::default());
    }
    holder.rollback().await;
    txn.lock_writes().await.unwrap();
    let error = other.read(vec![lock("c")], nowait()).await.unwrap_err();
    assert_eq!(error, TxnError::LockConflict { key: key("c"), timed_out: false });
    let outcome = txn.try_commit().await.unwrap();
    let CommitOutcome::Committed(info) = outcome else { panic!("{outcome:?}") };
    assert_eq!((info.kind, info.rounds), (CommitKind::OnePhase, 1));
    assert_eq!(lock_family_keys(&sender), Vec::<String>::new());
    assert_eq!(
        text(other.read(vec![lock("c")], nowait()).await.unwrap().remove(0)).as_deref(),
        Some("new")
    );
}

#[tokio::test]
async fn blocked_one_phase_commits_never_deadlock() {
    let (_, sender, client) = cluster();
    let mut holder = begin_with_lock(&client, "b").await;
    let names = ["a", "b", "c"];
    let mut writers: Vec<Txn> = (0..8).map(|_| client.begin(TxnOptions::default())).collect();
    for (i, txn) in writers.iter_mut().enumerate() {
        for at in 0..2 {
            txn.put(key(names[(i + at) % 3]), "new".into()).unwrap();
        }
    }
    let mut commits = futures::future::join_all(writers.iter_mut().map(Txn::commit));
    assert!(futures::poll!(&mut commits).is_pending());
    holder.rollback().await;
    for outcome in commits.await {
        assert_eq!(outcome.unwrap().kind, CommitKind::OnePhase);
    }
    assert_eq!(sender.contention().deadlocks, 0);
    assert_eq!(lock_family_keys(&sender), Vec::<String>::new());
}

#[tokio::test]
async fn a_blocked_commit_that_may_not_wait_fails() {
    let (_, sender, client) = cluster();
    let mut holder = begin_with_lock(&client, "a").await;
    let mut txn = client.begin(TxnOptions::default());
    txn.put(key("a"), "new".into()).unwrap();
    txn.set_lock_timeout(Duration::from_millis(20));
    let error = txn.commit().await.unwrap_err();
    assert_eq!(error, TxnError::LockConflict { key: key("a"), timed_out: true });
    txn.rollback().await;
    holder.rollback().await;
    assert_eq!(lock_family_keys(&sender), Vec::<String>::new());
    set(&client, "a", "other").await;
}

#[tokio::test]
async fn a_commit_waits_for_an_intent_on_a_read_key_without_locking_it() {
    let (_, _, client) = cluster();
    let mut txn = client.begin(TxnOptions::default());
    assert_eq!(value(&mut txn, "r").await.unwrap(), None);
    let mut holder = client.begin(TxnOptions::default());
    holder.put(key("r"), "taken back".into()).unwrap();
    holder.flush().await.unwrap();
    txn.put(key("w"), "new".into()).unwrap();
    let mut commit = Box::pin(txn.try_commit());
    assert!(futures::poll!(commit.as_mut()).is_pending());
    holder.rollback().await;
    let outcome = commit.await.unwrap();
    assert!(matches!(outcome, CommitOutcome::Committed(_)), "{outcome:?}");
}

#[tokio::test]
async fn a_commit_releases_stray_locks_in_other_ranges() {
    let (_, sender, client) = cluster();
    split(&sender, "m", 9);
    let mut holder = begin_with_lock(&client, "a").await;
    let mut txn = client.begin(TxnOptions::default());
    let savepoint = txn.savepoint();
    txn.put(key("a"), "new".into()).unwrap();
    assert_eq!(txn.try_commit().await.unwrap(), CommitOutcome::Blocked);
    holder.rollback().await;
    // The statement is rolled back just after it got the lock, and the transaction continues in
    // another range.
    txn.lock_writes().await.unwrap();
    txn.rollback_to(savepoint).await.unwrap();
    txn.put(key("z"), "new".into()).unwrap();
    assert_eq!(txn.commit().await.unwrap().kind, CommitKind::OnePhase);
    let mut other = client.begin(TxnOptions::default());
    other.read(vec![lock("a")], nowait()).await.unwrap();
}

#[tokio::test]
async fn try_commit_does_not_push_but_commit_removes_an_expired_holder() {
    let (wall, sender, client) = cluster();
    let _dead = begin_with_lock(&client, "a").await;
    wall.advance(Duration::from_secs(6));
    let mut txn = client.begin(TxnOptions::default());
    txn.put(key("a"), "new".into()).unwrap();
    assert_eq!(txn.try_commit().await.unwrap(), CommitOutcome::Blocked);
    assert_eq!(sender.contention().pushes(PushOutcome::Aborted), 0);
    assert_eq!(txn.commit().await.unwrap().kind, CommitKind::OnePhase);
    assert_eq!(sender.contention().pushes(PushOutcome::Aborted), 1);
}

#[tokio::test]
async fn skip_locked_skips_a_live_holder_and_removes_an_expired_one() {
    let skip = ReadOptions { wait_policy: WaitPolicy::WaitSkip, ..ReadOptions::default() };
    for has_intent in [false, true] {
        let (wall, _, client) = cluster();
        let mut writer = client.begin(TxnOptions::default());
        writer.put(key("a"), "1".into()).unwrap();
        writer.commit().await.unwrap();
        let mut holder = begin_with_lock(&client, "a").await;
        if has_intent {
            holder.put(key("a"), "2".into()).unwrap();
            holder.flush().await.unwrap();
        }
        for expected in [None, Some("1")] {
            let mut worker = client.begin(TxnOptions::default());
            let found = worker.read(vec![lock("a")], skip).await.unwrap().remove(0);
            assert_eq!(text(found).as_deref(), expected, "with an intent: {has_intent}");
            // No worker sends the holder's heartbeats, so it expires.
            wall.advance(Duration::from_secs(6));
        }
    }
}

#[tokio::test]
async fn skip_locked_finds_an_expired_holder_behind_many_live_ones() {
    let (wall, sender, client) = cluster();
    let mut writer = client.begin(TxnOptions::default());
    writer.put(key("z"), "1".into()).unwrap();
    writer.commit().await.unwrap();
    let _expired = begin_with_lock(&client, "z").await;
    // More than one check covers. They are old enough to be checked, but have only just locked.
    let mut live: Vec<_> = (0..100).map(|_| client.begin(TxnOptions::default())).collect();
    wall.advance(Duration::from_secs(6));
    for (n, txn) in live.iter_mut().enumerate() {
        txn.read(vec![lock(&format!("k{n:03}"))], ReadOptions::default()).await.unwrap();
    }
    let mut wanted: Vec<_> = (0..100).map(|n| lock(&format!("k{n:03}"))).collect();
    wanted.push(lock("z"));
    let skip = ReadOptions { wait_policy: WaitPolicy::WaitSkip, ..ReadOptions::default() };
    let mut found = client.begin(TxnOptions::default()).read(wanted, skip).await.unwrap();
    assert_eq!(text(found.pop().unwrap()).as_deref(), Some("1"));
    assert_eq!(sender.contention().pushes(PushOutcome::Alive), 100);
}
