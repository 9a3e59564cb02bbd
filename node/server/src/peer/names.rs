//! Look-ups of names.
//!
//! The system's resolver keeps a thread until it knows, and where a name server is silent that
//! takes ten seconds and more. Names of nodes that are gone are looked up again and again; were
//! each time a thread, they would soon have all of them, and nobody could find the nodes that live.
//!
//! ```text
//! caller ─▶ is the latest look-up of the name under way, or failed just now?   yes ─▶ its outcome
//!                                                                              no  ─▶ another look-up
//! ```
//!
//! Invariants:
//! 1. No more than [`Limits::lookups_max`] threads wait for one name.
//! 2. Between look-ups of a name that fail there is a pause, which doubles.
//! 3. An address is never remembered: a node that starts again may have another.

use std::collections::HashMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::clock::elapsed;
use crate::limits::Limits;

/// The addresses of a name, or why there are none.
type Found = Result<Vec<SocketAddr>, String>;

/// The names that were looked up. There are no more of them than nodes have ever advertised, and
/// than `--join` lists.
#[derive(Debug, Default)]
struct Names(Mutex<HashMap<String, Name>>);

#[derive(Debug)]
struct Name {
    /// What the latest look-up finds.
    latest: watch::Receiver<Option<Found>>,
    begun: Duration,
    /// From its begin to that of the next one, if it fails.
    pause: Duration,
    /// Each look-up under way holds one more.
    under_way: Arc<()>,
}

/// A look-up that has to be made.
#[derive(Debug)]
struct Order {
    outcome: watch::Sender<Option<Found>>,
    _under_way: Arc<()>,
}

impl Order {
    /// Tells what was found. The order is kept until then as a whole: it counts as under way.
    fn end(self, found: Found) {
        self.outcome.send_replace(Some(found));
    }
}

impl Names {
    /// The outcome of the latest look-up of `name`. If it is time for another one at `now`,
    /// `look_up` is told to make it.
    fn find(
        &self,
        name: &str,
        now: Duration,
        limits: &Limits,
        look_up: impl FnOnce(Order),
    ) -> watch::Receiver<Option<Found>> {
        let mut names = self.0.lock();
        let known = names.get(name);
        if let Some(known) = known.filter(|known| !known.is_due(now, limits)) {
            return known.latest.clone();
        }
        let pause = known.map_or(limits.lookup_pause_min, |known| known.next_pause(limits));
        let under_way = known.map(|known| Arc::clone(&known.under_way)).unwrap_or_default();
        let (outcome, latest) = watch::channel(None);
        look_up(Order { outcome, _under_way: Arc::clone(&under_way) });
        let next = Name { latest: latest.clone(), begun: now, pause, under_way };
        names.insert(name.to_owned(), next);
        latest
    }
}

impl Name {
    fn is_due(&self, now: Duration, limits: &Limits) -> bool {
        let pause = match &*self.latest.borrow() {
            Some(Ok(_)) => Duration::ZERO,
            Some(Err(_)) => self.pause,
            // Its thread never came to it: the runtime has ended.
            None if self.latest.has_changed().is_err() => Duration::ZERO,
            // The name may be known by now to a server that this one does not ask any more.
            None => self.pause.max(limits.connect_timeout),
        };
        let under_way = Arc::strong_count(&self.under_way) - 1;
        under_way < limits.lookups_max && now.saturating_sub(self.begun) >= pause
    }

    fn next_pause(&self, limits: &Limits) -> Duration {
        match &*self.latest.borrow() {
            Some(Ok(_)) => limits.lookup_pause_min,
            _ => (self.pause * 2).min(limits.lookup_pause_max),
        }
    }
}

/// The addresses `address` stands for at this moment.
pub(super) async fn resolve(address: &str, limits: &Limits) -> Result<Vec<SocketAddr>, String> {
    // The threads are the process's, whichever of its nodes asks.
    static NAMES: LazyLock<Names> = LazyLock::new(Names::default);
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let mut latest = NAMES.find(address, elapsed(), limits, |order| {
        let name = address.to_owned();
        // Nobody waits for the thread itself: what it finds is told by the order.
        drop(tokio::task::spawn_blocking(move || {
            let found = name.to_socket_addrs().map(Iterator::collect);
            order.end(found.map_err(|error| error.to_string()));
        }));
    });
    let found = tokio::time::timeout(limits.connect_timeout, latest.wait_for(Option::is_some));
    let found = match found.await {
        Ok(Ok(found)) => found.clone().unwrap_or_else(|| Ok(Vec::new())),
        Ok(Err(_)) => Err("the look-up was stopped".to_owned()),
        Err(_) => Err("timed out".to_owned()),
    };
    found.map_err(|reason| format!("cannot resolve {address}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A resolver that answers when the test says so.
    #[derive(Default)]
    struct World {
        names: Names,
        orders: Vec<Order>,
        begun: Vec<u64>,
    }

    impl World {
        /// Asks at `millis`; returns what is known then.
        fn ask(&mut self, millis: u64) -> Option<Found> {
            let Self { names, orders, begun } = self;
            let now = Duration::from_millis(millis);
            let latest = names.find("gone:1", now, &Limits::default(), |order| {
                orders.push(order);
                begun.push(millis);
            });
            latest.borrow().clone()
        }

        fn answer(&mut self, found: &Found) {
            for order in self.orders.drain(..) {
                order.end(found.clone());
            }
        }
    }

    #[test]
    fn a_name_nobody_answers_for_keeps_few_threads() {
        let mut world = World::default();
        for millis in (0..600_000).step_by(10) {
            assert_eq!(world.ask(millis), None);
        }
        assert_eq!(world.orders.len(), Limits::default().lookups_max);
        // Each had its second before another one began.
        assert_eq!(world.begun[..4], [0, 1_000, 2_000, 3_000]);
        // The name server is back.
        world.answer(&Err("no such name".into()));
        world.ask(700_000);
        assert_eq!(world.orders.len(), 1);
    }

    #[test]
    fn a_name_that_is_not_there_is_looked_up_less_and_less_often() {
        let mut world = World::default();
        let (gone, there) =
            (Err("no such name".to_owned()), Ok(vec!["10.0.0.1:1".parse().unwrap()]));
        for millis in (0..8_000).step_by(10) {
            let found = world.ask(millis);
            assert!(found.is_none_or(|found| found == gone));
            world.answer(&gone);
        }
        assert_eq!(world.begun, [0, 100, 300, 700, 1_500, 3_100, 5_100, 7_100]);
        // Once it is there again, each asks anew: the next process may be elsewhere.
        world.begun.clear();
        for millis in 9_100..9_103 {
            world.ask(millis);
            world.answer(&there);
        }
        assert_eq!(world.begun, [9_100, 9_101, 9_102]);
    }

    #[test]
    fn all_who_ask_at_once_wait_for_one_look_up() {
        let mut world = World::default();
        for _ in 0..100 {
            world.ask(5);
        }
        assert_eq!(world.begun, [5]);
        // Its runtime ended before it came to it.
        world.orders.clear();
        world.ask(6);
        assert_eq!(world.begun, [5, 6]);
    }

    #[tokio::test]
    async fn names_are_resolved() {
        let limits = Limits::default();
        let found = resolve("localhost:7", &limits).await.unwrap();
        assert!(found.iter().all(|address| address.ip().is_loopback() && address.port() == 7));
        assert!(!found.is_empty());
        assert_eq!(resolve("[::1]:7", &limits).await, Ok(vec!["[::1]:7".parse().unwrap()]));
        let error = resolve("no port", &limits).await.unwrap_err();
        assert!(error.starts_with("cannot resolve no port: "), "{error}");
    }
}
