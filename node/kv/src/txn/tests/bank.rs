//! A bank test: several threads transfer money between accounts in three ranges while an auditor
//! checks the total.

use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

const ACCOUNTS: usize = 9;
const START: i64 = 100;
const THREADS: u64 = 6;
const TRANSFERS: usize = 60;

fn account(n: usize) -> String {
    format!("{}", char::from(b'a' + u8::try_from(n * 2).unwrap()))
}

fn balance(response: Response) -> i64 {
    text(response).unwrap().parse().unwrap()
}

/// Moves money from one account to another. Returns whether the transfer committed.
async fn transfer(client: &TxnClient, rng: &mut StdRng) -> Result<bool, TxnError> {
    let mut txn = client.begin(TxnOptions::default());
    let outcome = moves(&mut txn, rng).await;
    if outcome != Ok(true) {
        txn.rollback().await;
    }
    outcome
}

async fn moves(txn: &mut Txn, rng: &mut StdRng) -> Result<bool, TxnError> {
    let from = rng.random_range(0..ACCOUNTS);
    let to = (from + 1 + rng.random_range(0..ACCOUNTS - 1)) % ACCOUNTS;
    let locking = rng.random_range(0..3) > 0;
    let read = |n: usize| if locking { lock(&account(n)) } else { get(&account(n)) };
    let answers = txn.read(vec![read(from), read(to)], ReadOptions::default()).await?;
    let [have, has] = answers.try_into().map(|both: [Response; 2]| both.map(balance)).unwrap();
    let savepoint = txn.savepoint();
    txn.put(key(&account(from)), "-1000".into())?;
    if rng.random_range(0..4) == 0 {
        txn.flush().await?;
    }
    txn.rollback_to(savepoint).await?;
    txn.put(key(&account(from)), (have - 1).to_string().into())?;
    if rng.random_range(0..4) == 0 {
        txn.flush().await?;
    }
    txn.put(key(&account(to)), (has + 1).to_string().into())?;
    if rng.random_range(0..8) == 0 {
        return Ok(false);
    }
    txn.commit().await?;
    Ok(true)
}

async fn sum(client: &TxnClient) -> Result<i64, TxnError> {
    let mut txn = client.begin(TxnOptions::default());
    let reads = (0..ACCOUNTS).map(|n| get(&account(n))).collect();
    let answers = txn.read(reads, ReadOptions::default()).await?;
    Ok(answers.into_iter().map(balance).sum())
}

fn run<T>(future: impl std::future::Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

#[test]
fn the_sum_of_all_accounts_never_changes() {
    let (_, sender, client) = cluster();
    run(async {
        for n in 0..ACCOUNTS {
            let mut txn = client.begin(TxnOptions::default());
            txn.put(key(&account(n)), START.to_string().into()).unwrap();
            txn.commit().await.unwrap();
        }
    });
    split(&sender, "f", 50);
    split(&sender, "l", 51);
    let expected = START * i64::try_from(ACCOUNTS).unwrap();
    let first_seed = crdb_testkit::seed();
    let busy = AtomicBool::new(true);
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..THREADS)
            .map(|thread| {
                let seed = first_seed.wrapping_add(thread);
                let client = client.clone();
                scope.spawn(move || {
                    let mut rng = StdRng::seed_from_u64(seed);
                    let mut done = 0;
                    run(async {
                        for _ in 0..TRANSFERS {
                            match transfer(&client, &mut rng).await {
                                Ok(moved) => done += usize::from(moved),
                                Err(TxnError::Retry { .. }) => {}
                                Err(error) => panic!("seed {seed}: {error}"),
                            }
                        }
                    });
                    done
                })
            })
            .collect();
        let (busy, reader) = (&busy, client.clone());
        let auditor = scope.spawn(move || {
            run(async {
                let mut audits = 0;
                while busy.load(Ordering::Relaxed) {
                    match sum(&reader).await {
                        Ok(sum) => assert_eq!(sum, expected),
                        Err(TxnError::Retry { .. }) => continue,
                        Err(error) => panic!("the auditor: {error}"),
                    }
                    audits += 1;
                }
                audits
            })
        });
        let done: usize = writers.into_iter().map(|writer| writer.join().unwrap()).sum();
        busy.store(false, Ordering::Relaxed);
        assert!(done > 0 && auditor.join().unwrap() > 0, "{done} transfers: {:?}", client.counts());
        println!("{done} transfers, {:?}", client.counts());
    });
    assert_eq!(run(sum(&client)).unwrap(), expected);
    // A transaction that was aborted without noticing may leave its record, but no intent.
    let intent = |left: &String| left.ends_with('\u{1}');
    assert!(!lock_family_keys(&sender).iter().any(intent));
}
