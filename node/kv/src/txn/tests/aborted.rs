//! Tests of a transaction that was aborted and has not noticed yet.

use crdb_proto::kv::TxnPriority;

use super::*;

async fn abort_by_push(client: &TxnClient, name: &str) {
    let priority = TxnPriority::PriorityHigh;
    let mut thief = client.begin(TxnOptions { priority, ..TxnOptions::default() });
    value(&mut thief, name).await.unwrap();
    thief.commit().await.unwrap();
}

fn is_aborted<T: std::fmt::Debug>(outcome: Result<T, TxnError>) {
    let cause = RetryCause::Aborted("ABORT_REASON_ABORTED_RECORD_FOUND".to_owned());
    assert_eq!(outcome.unwrap_err(), TxnError::Retry { cause });
}

/// Creates a transaction with flushed writes in two ranges. A pusher aborts it and removes its
/// intent at `stolen`, unless that is empty.
async fn victim(stolen: &str) -> (TxnClient, Txn) {
    let (_, sender, client) = cluster();
    split(&sender, "m", 50);
    for name in ["a", "b", "x"] {
        set(&client, name, "old").await;
    }
    let mut txn = client.begin(TxnOptions::default());
    txn.put(key("a"), "new".into()).unwrap();
    txn.delete(key("b")).unwrap();
    txn.insert(key("c"), "new".into()).unwrap();
    txn.put(key("x"), "new".into()).unwrap();
    txn.flush().await.unwrap();
    let all = txn.read(vec![scan(ScanRequest::default())], ReadOptions::default()).await.unwrap();
    assert_eq!(rows(&all[0]), ["a", "c", "x"]);
    if !stolen.is_empty() {
        abort_by_push(&client, stolen).await;
    }
    (client, txn)
}

#[tokio::test]
async fn a_read_over_a_removed_intent_fails() {
    for name in ["a", "b", "c", "x"] {
        let (_, mut txn) = victim(name).await;
        is_aborted(value(&mut txn, name).await);
        // Later writes and the commit fail too.
        is_aborted(txn.put(key("z"), "1".into()));
        is_aborted(txn.commit().await);
    }
    for reverse in [false, true] {
        for stolen in ["a", "b", "x"] {
            for (max_rows, count_only) in [(0, false), (0, true)] {
                let (_, mut txn) = victim(stolen).await;
                let request =
                    scan(ScanRequest { reverse, max_rows, count_only, ..ScanRequest::default() });
                is_aborted(txn.read(vec![request], ReadOptions::default()).await);
            }
        }
    }
}

#[tokio::test]
async fn a_limited_scan_checks_only_the_intents_it_reaches() {
    let (_, mut txn) = victim("").await;
    for (reverse, expected) in [(false, "a"), (true, "x")] {
        for max_rows in 1..4 {
            let request = scan(ScanRequest { reverse, max_rows, ..ScanRequest::default() });
            let found = txn.read(vec![request], ReadOptions::default()).await.unwrap();
            assert_eq!(rows(&found[0])[0], expected);
            assert_eq!(rows(&found[0]).len() as u64, max_rows);
        }
    }
    // The removed intent lies beyond the scan's limit.
    let (_, mut txn) = victim("x").await;
    let request = scan(ScanRequest { max_rows: 1, ..ScanRequest::default() });
    let found = txn.read(vec![request], ReadOptions::default()).await.unwrap();
    assert_eq!(rows(&found[0]), ["a"]);
    let request = scan(ScanRequest { max_rows: 3, ..ScanRequest::default() });
    is_aborted(txn.read(vec![request], ReadOptions::default()).await);
}

#[tokio::test]
async fn an_insert_over_a_removed_deletion_reports_the_abort() {
    let (_, mut txn) = victim("b").await;
    txn.insert(key("b"), "again".into()).unwrap();
    is_aborted(txn.flush().await);
    let (_, mut txn) = victim("b").await;
    txn.insert(key("b"), "again".into()).unwrap();
    is_aborted(txn.commit().await);
    // A real duplicate is still reported.
    let (_, mut txn) = victim("").await;
    txn.insert(key("a"), "again".into()).unwrap();
    let duplicate = TxnError::Duplicate { key: key("a"), actual: "new".into() };
    assert_eq!(txn.flush().await.unwrap_err(), duplicate);
}

#[tokio::test]
async fn reverted_intents_are_not_mistaken_for_an_abort() {
    let (client, mut txn) = victim("").await;
    let savepoint = txn.savepoint();
    txn.put(key("a"), "newer".into()).unwrap();
    txn.put(key("d"), "new".into()).unwrap();
    txn.flush().await.unwrap();
    txn.rollback_to(savepoint).await.unwrap();
    assert_eq!(value(&mut txn, "a").await.unwrap().as_deref(), Some("new"));
    assert_eq!(value(&mut txn, "d").await.unwrap(), None);
    let all = txn.read(vec![scan(ScanRequest::default())], ReadOptions::default()).await.unwrap();
    assert_eq!(rows(&all[0]), ["a", "c", "x"]);
    txn.put(key("d"), "new".into()).unwrap();
    txn.flush().await.unwrap();
    abort_by_push(&client, "d").await;
    is_aborted(value(&mut txn, "d").await);
}
