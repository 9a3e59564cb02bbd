//! Tests of waiting for the release of intents.

use std::pin::pin;

use crdb_keys::Span;
use futures::poll;

use super::*;

#[tokio::test]
async fn a_tracked_intent_is_gone_when_its_transaction_has_ended() {
    for end in ["commit", "rollback", "drop"] {
        let (client, pending) = (client(), PendingReleases::default());
        // The worker runs only when the test polls it.
        let mut worker = pin!(client.run_cleanup());
        assert!(poll!(worker.as_mut()).is_pending());
        let mut txn = begin_with_lock(&client, "k").await;
        txn.track_release(Span::new(key("k"), key("l")), &pending);
        txn.delete(key("k")).unwrap();
        txn.put(key("a"), "1".into()).unwrap();
        txn.flush().await.unwrap();
        // An open transaction is not waited for.
        pending.wait().await;
        let mut ending = Box::pin(async move {
            match end {
                "commit" => assert!(txn.commit().await.is_ok()),
                "rollback" => txn.rollback().await,
                _ => {
                    drop(txn);
                    pending.wait().await;
                }
            }
        });
        assert!(poll!(ending.as_mut()).is_pending(), "{end}");
        futures::future::select(ending, worker).await;
        let mut next = client.begin(TxnOptions::default());
        next.read(vec![lock("k")], nowait()).await.unwrap();
        assert_eq!(value(&mut next, "a").await.unwrap().is_some(), end == "commit");
    }
}
