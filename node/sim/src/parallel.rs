//! Runs independent simulations on several threads, and reports their results in a fixed order.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::mpsc;
use std::thread;

use parking_lot::Mutex;

/// Calls `work` on each of `items`, on `jobs` threads, and passes the results to `report` in the
/// order of `items`. Each result is reported as soon as all earlier ones are.
///
/// With one job everything runs on the calling thread, so that the output of `work` and of `report`
/// alternates.
pub fn map_in_order<T, R: Send>(
    items: impl Iterator<Item = T> + Send,
    jobs: NonZeroUsize,
    work: impl Fn(T) -> R + Sync,
    mut report: impl FnMut(R),
) {
    if jobs == NonZeroUsize::MIN {
        return items.map(work).for_each(report);
    }
    let items = Mutex::new(items.enumerate());
    // A closure, so that the lock is released before the item is worked on.
    let next_item = || items.lock().next();
    thread::scope(|scope| {
        let (sender, results) = mpsc::sync_channel(jobs.get());
        for _ in 0..jobs.get() {
            let (sender, next_item, work) = (sender.clone(), &next_item, &work);
            scope.spawn(move || {
                while let Some((position, item)) = next_item() {
                    if sender.send((position, work(item))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);

        let (mut finished, mut reported) = (BTreeMap::new(), 0);
        for (position, result) in results {
            finished.insert(position, result);
            while let Some(result) = finished.remove(&reported) {
                report(result);
                reported += 1;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn results_are_reported_in_order_although_they_finish_out_of_order() {
        // Item 0 cannot finish until the other thread has finished items 1 to 8.
        let barrier = Barrier::new(2);
        let work = |item: u32| {
            if item == 0 || item == 9 {
                barrier.wait();
            }
            item
        };
        let mut reported = Vec::new();
        map_in_order(0..20, NonZeroUsize::new(2).unwrap(), work, |item| reported.push(item));
        assert_eq!(reported, Vec::from_iter(0..20));
    }
}
