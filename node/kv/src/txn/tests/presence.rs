//! Tests of presence reads, and of locks that stand for no read.

use crdb_proto::kv::Isolation;

use super::*;

const CONFLICT: TxnError = TxnError::Retry { cause: RetryCause::Serializable };

fn read_committed(client: &TxnClient) -> Txn {
    client.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() })
}

async fn remove(client: &TxnClient, name: &str) {
    let mut txn = client.begin(TxnOptions::default());
    txn.delete(key(name)).unwrap();
    txn.commit().await.unwrap();
}

/// Begins a transaction that requires the key `parent` and writes `child`, as an intent or not.
async fn begin_child(client: &TxnClient, flushes: bool) -> Txn {
    set(client, "parent", "1").await;
    let mut txn = read_committed(client);
    let present = txn.require_present(&[key("none"), key("parent")]).await.unwrap();
    assert_eq!(present, [false, true]);
    txn.put(key("child"), "1".into()).unwrap();
    if flushes {
        txn.flush().await.unwrap();
    }
    txn
}

/// Reads the key `child` now, so that a later write of it gets a later timestamp.
async fn read_child(client: &TxnClient) {
    assert_eq!(value(&mut client.begin(TxnOptions::default()), "child").await.unwrap(), None);
}

#[tokio::test]
async fn a_required_key_may_be_overwritten() {
    for splits in [false, true] {
        let (_, sender, client) = cluster();
        if splits {
            split(&sender, "m", 100);
        }
        let mut txn = begin_child(&client, false).await;
        let overwritten = set(&client, "parent", "2").await;
        read_child(&client).await;
        assert!(txn.commit().await.unwrap().timestamp > overwritten.timestamp);
    }
}

#[tokio::test]
async fn a_commit_after_the_deletion_of_a_required_key_fails() {
    for splits in [false, true] {
        let (_, sender, client) = cluster();
        let mut txn = begin_child(&client, false).await;
        if splits {
            split(&sender, "m", 100);
        }
        remove(&client, "parent").await;
        read_child(&client).await;
        assert_eq!(txn.commit().await.unwrap_err(), CONFLICT);
    }
}

#[tokio::test]
async fn a_transaction_may_delete_a_key_that_it_requires() {
    for flushes in [false, true] {
        let client = client();
        let mut txn = begin_child(&client, flushes).await;
        txn.delete(key("parent")).unwrap();
        if flushes {
            txn.flush().await.unwrap();
        }
        assert_eq!(txn.require_present(&[key("parent")]).await.unwrap(), [false]);
        txn.commit().await.unwrap();
    }
}

#[tokio::test]
async fn an_undone_statement_requires_nothing_but_an_earlier_one_does() {
    for requires_earlier in [false, true] {
        let client = client();
        set(&client, "parent", "1").await;
        let mut txn = read_committed(&client);
        if requires_earlier {
            txn.require_present(&[key("parent")]).await.unwrap();
        }
        let start = txn.savepoint();
        txn.require_present(&[key("parent")]).await.unwrap();
        let validated = ReadOptions { validate: true, ..ReadOptions::default() };
        txn.read(vec![get("other")], validated).await.unwrap();
        txn.undo_statement(start).await.unwrap();
        txn.release(start);
        set(&client, "other", "1").await;
        remove(&client, "parent").await;
        read_child(&client).await;
        txn.put(key("child"), "1".into()).unwrap();
        assert_eq!(txn.commit().await.err(), requires_earlier.then_some(CONFLICT));
    }
}

#[tokio::test]
async fn a_rollback_forgets_only_the_keys_first_required_after_the_savepoint() {
    for requires_earlier in [false, true] {
        let client = client();
        set(&client, "parent", "1").await;
        let mut txn = read_committed(&client);
        if requires_earlier {
            txn.require_present(&[key("parent")]).await.unwrap();
        }
        let savepoint = txn.savepoint();
        txn.require_present(&[key("parent")]).await.unwrap();
        txn.rollback_to(savepoint).await.unwrap();
        txn.forget_presence_since(savepoint);
        remove(&client, "parent").await;
        read_child(&client).await;
        txn.put(key("child"), "1".into()).unwrap();
        assert_eq!(txn.commit().await.err(), requires_earlier.then_some(CONFLICT));
    }
}

#[tokio::test]
async fn a_pushed_commit_with_a_presence_read_writes_intents() {
    let client = client();
    let mut txn = begin_child(&client, false).await;
    read_child(&client).await;
    assert_ne!(txn.commit().await.unwrap().kind, CommitKind::OnePhase);
}

#[tokio::test]
async fn a_locking_scan_may_allow_phantoms_but_no_lost_update() {
    for (written, commits) in [("c", true), ("b", false)] {
        let client = client();
        set(&client, "b", "1").await;
        let (mut txn, lock) = (read_committed(&client), LockStrength::LockExclusive.into());
        let (options, mark) =
            (ReadOptions { allows_phantoms: true, ..ReadOptions::default() }, txn.lock_mark());
        txn.read(vec![scan(ScanRequest { lock, ..ScanRequest::default() })], options)
            .await
            .unwrap();
        txn.unlock_span(&crdb_keys::Span::new(key("a"), key("z")), mark).await;
        set(&client, written, "2").await;
        txn.put(key("b"), "3".into()).unwrap();
        assert_eq!(txn.commit().await.is_ok(), commits);
    }
}

#[tokio::test]
async fn only_the_locks_after_a_mark_are_released_early() {
    let client = client();
    let (mut holder, mut other) = (read_committed(&client), read_committed(&client));
    let strength = LockStrength::LockExclusive;
    holder.lock_unread(&[key("a")], strength, nowait()).await.unwrap();
    let mark = holder.lock_mark();
    holder.lock_unread(&[key("b"), key("a")], strength, nowait()).await.unwrap();
    assert!(holder.may_have_locked(&key("a"), mark) && !holder.may_have_locked(&key("b"), mark));
    holder.unlock_span(&crdb_keys::Span::new(key("a"), key("z")), mark).await;
    let error = other.lock_unread(&[key("a")], strength, nowait()).await.unwrap_err();
    assert_eq!(error, TxnError::LockConflict { key: key("a"), timed_out: false });
    other.lock_unread(&[key("b")], strength, nowait()).await.unwrap();
}
