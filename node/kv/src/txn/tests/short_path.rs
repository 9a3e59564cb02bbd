//! Tests of the short path for local point reads.

use crdb_proto::kv::BatchHeader;

use super::*;
use crate::Sender as _;

fn batch(request: Request) -> BatchRequest {
    BatchRequest { header: None, requests: vec![request] }
}

#[tokio::test]
async fn a_get_is_served_at_once_and_later_writes_go_above_it() {
    let (wall, sender, client) = cluster();
    set(&client, "a", "1").await;
    let mut writer = client.begin(TxnOptions::default());
    wall.advance(Duration::from_millis(1));
    let mut response = sender.try_send(&mut batch(get("a"))).expect("nothing to wait for");
    assert_eq!(text(response.responses.remove(0)).as_deref(), Some("1"));
    writer.put(key("a"), "2".into()).unwrap();
    writer.flush().await.unwrap();
    assert!(writer.write_timestamp() > response.read_timestamp.unwrap().into());
    assert!(sender.try_send(&mut batch(scan(ScanRequest::default()))).is_none());
}

#[tokio::test]
async fn a_get_that_must_wait_keeps_its_batch_and_leaves_no_waiter() {
    let (_, sender, client) = cluster();
    set(&client, "a", "1").await;
    let mut holder = begin_with_lock(&client, "a").await;
    let mut waiter = client.begin(TxnOptions::default());
    waiter.anchor_at(key("a"));
    let header = BatchHeader { txn: Some(waiter.meta().clone()), ..BatchHeader::default() };
    let mut locking = BatchRequest { header: Some(header), ..batch(lock("a")) };
    assert!(sender.try_send(&mut locking).is_none());
    assert_eq!(locking.requests, [lock("a")]);
    holder.rollback().await;
    // A waiter left in the queue would be ahead of this one.
    let mut third = client.begin(TxnOptions::default());
    third.read(vec![lock("a")], nowait()).await.unwrap();
    third.rollback().await;
    assert!(sender.try_send(&mut locking).is_some());
}

#[tokio::test]
async fn a_get_is_declined_once_the_lease_no_longer_covers_it() {
    let (wall, sender, client) = cluster();
    set(&client, "a", "1").await;
    assert!(sender.try_send(&mut batch(get("a"))).is_some());
    wall.advance(Duration::from_secs(5));
    assert!(sender.try_send(&mut batch(get("a"))).is_none());
}
