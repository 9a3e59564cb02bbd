//! Tests of reads that do not wait for intents.

use futures::{FutureExt as _, poll};

use super::faults::{Fault, world};
use super::*;
use crate::nonblocking::{get_committed, read_below_intents};

/// Returns the committed value of a key, or `None` if the read waits.
fn committed(client: &TxnClient, name: &str) -> Option<String> {
    let response = get_committed(client, key(name)).now_or_never()?;
    Some(text(response.unwrap().responses.remove(0)).unwrap())
}

async fn begin_with_intent(client: &TxnClient, name: &str) -> Txn {
    let mut txn = client.begin(TxnOptions::default());
    txn.put(key(name), "new".into()).unwrap();
    txn.flush().await.unwrap();
    txn
}

#[tokio::test]
async fn a_pending_writer_is_neither_waited_for_nor_aborted() {
    let client = client();
    // The writer's own timestamp is below the newest version.
    let mut txn = begin_with_intent(&client, "a").await;
    set(&client, "k", "old").await;
    txn.put(key("k"), "new".into()).unwrap();
    txn.flush().await.unwrap();
    assert_eq!(committed(&client, "k").as_deref(), Some("old"));
    txn.commit().await.unwrap();
    assert_eq!(committed(&client, "k").as_deref(), Some("new"));
}

#[tokio::test]
async fn a_staged_commit_of_a_dead_coordinator_is_never_missed() {
    for in_flight in [false, true] {
        let world = world();
        set(&world.client, "k", "old").await;
        let mut txn = begin_with_intent(&world.client, "k").await;
        if in_flight {
            txn.put(key("z"), "new".into()).unwrap();
        }
        *world.faulty.next.lock() = (false, Fault::Crashes);
        assert!(poll!(Box::pin(txn.commit())).is_pending());
        assert_eq!(committed(&world.client, "k").as_deref(), (!in_flight).then_some("new"));
    }
}

#[tokio::test]
async fn a_batch_goes_below_all_intents_or_waits_at_the_limit() {
    let client = client();
    let names =
        Vec::from_iter((0..client.limits().nonblocking_conflicts).map(|n| format!("k{n:03}")));
    set(&client, "a", "old").await;
    let mut writers = Vec::new();
    for name in names.iter().rev() {
        writers.push(begin_with_intent(&client, name).await);
    }
    set(&client, "a", "later").await;
    let requests = Vec::from_iter([get("a")].into_iter().chain(names.iter().map(|it| get(it))));
    let read = read_below_intents(&client, &requests[..3]).now_or_never().unwrap().unwrap();
    let values = Vec::from_iter(read.responses.into_iter().map(text));
    assert_eq!(values, [Some("old".to_owned()), None, None]);
    assert!(read_below_intents(&client, &requests).now_or_never().is_none());
}
