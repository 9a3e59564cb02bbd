//! DNS resolution with deduplication and backoff.
//!
//! The system resolver blocks a thread, for ten seconds or more if a name server does not respond.
//! The names of removed nodes are looked up repeatedly. With a thread for each attempt, they would
//! exhaust the thread pool, and the names of live nodes could not be resolved.
//!
//! A caller therefore shares the outcome of the name's latest lookup if that is still in flight or
//! has just failed. Otherwise it starts a new one.
//!
//! Invariants:
//! 1. At most [`Limits::lookups_max`] threads resolve one name at a time.
//! 2. Failing lookups of a name are separated by an exponential backoff.
//! 3. Addresses are never cached, as a restarted node may have a new one.

use std::collections::HashMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::clock::elapsed;
use crate::limits::Limits;

/// The addresses of a name, or the resolver's error.
type LookupResult = Result<Vec<SocketAddr>, String>;

/// The lookup state of each name. Its size is bounded by the names that nodes have ever advertised
/// and those in `--join`.
#[derive(Debug, Default)]
struct Resolver(Mutex<HashMap<String, NameState>>);

#[derive(Debug)]
struct NameState {
    /// The outcome of the latest lookup; `None` while it is in flight.
    latest: watch::Receiver<Option<LookupResult>>,
    begun: Duration,
    /// The minimum time between the start of the latest lookup and the next, if it fails.
    backoff: Duration,
    /// Its reference count, less one, is the number of lookups in flight.
    in_flight: Arc<()>,
}

/// A lookup to perform. It counts as in flight until it is dropped.
#[derive(Debug)]
struct Lookup {
    outcome: watch::Sender<Option<LookupResult>>,
    _in_flight: Arc<()>,
}

impl Lookup {
    /// Publishes the outcome. Takes `self` whole, so that the lookup counts as in flight until
    /// then.
    fn end(self, found: LookupResult) {
        self.outcome.send_replace(Some(found));
    }
}

impl Resolver {
    /// Returns a receiver for the outcome of the latest lookup of `name`, after starting a new one
    /// with `look_up` if that is due at `now`.
    fn find(
        &self,
        name: &str,
        now: Duration,
        limits: &Limits,
        look_up: impl FnOnce(Lookup),
    ) -> watch::Receiver<Option<LookupResult>> {
        let mut names = self.0.lock();
        let known = names.get(name);
        if let Some(known) = known.filter(|known| !known.is_due(now, limits)) {
            return known.latest.clone();
        }
        let backoff = known.map_or(limits.lookup_pause_min, |known| known.next_backoff(limits));
        let in_flight = known.map(|known| Arc::clone(&known.in_flight)).unwrap_or_default();
        let (outcome, latest) = watch::channel(None);
        look_up(Lookup { outcome, _in_flight: Arc::clone(&in_flight) });
        let next = NameState { latest: latest.clone(), begun: now, backoff, in_flight };
        names.insert(name.to_owned(), next);
        latest
    }
}

impl NameState {
    fn is_due(&self, now: Duration, limits: &Limits) -> bool {
        let backoff = match &*self.latest.borrow() {
            Some(Ok(_)) => Duration::ZERO,
            Some(Err(_)) => self.backoff,
            // The lookup never ran, because its runtime shut down.
            None if self.latest.has_changed().is_err() => Duration::ZERO,
            // The lookup hangs, but a new one may reach a name server that responds.
            None => self.backoff.max(limits.connect_timeout),
        };
        let in_flight = Arc::strong_count(&self.in_flight) - 1;
        in_flight < limits.lookups_max && now.saturating_sub(self.begun) >= backoff
    }

    fn next_backoff(&self, limits: &Limits) -> Duration {
        match &*self.latest.borrow() {
            Some(Ok(_)) => limits.lookup_pause_min,
            _ => (self.backoff * 2).min(limits.lookup_pause_max),
        }
    }
}

/// Resolves `address`, given as `host:port`.
pub(super) async fn resolve(address: &str, limits: &Limits) -> Result<Vec<SocketAddr>, String> {
    // Shared by all nodes in the process, as they share its threads.
    static RESOLVER: LazyLock<Resolver> = LazyLock::new(Resolver::default);
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let mut latest = RESOLVER.find(address, elapsed(), limits, |lookup| {
        let name = address.to_owned();
        // The thread is detached; it publishes its result through the lookup.
        drop(tokio::task::spawn_blocking(move || {
            let found = name.to_socket_addrs().map(Iterator::collect);
            lookup.end(found.map_err(|error| error.to_string()));
        }));
    });
    let found = tokio::time::timeout(limits.connect_timeout, latest.wait_for(Option::is_some));
    let found = match found.await {
        Ok(Ok(found)) => found.clone().unwrap_or_else(|| Ok(Vec::new())),
        Ok(Err(_)) => Err("the lookup was cancelled".to_owned()),
        Err(_) => Err("timed out".to_owned()),
    };
    found.map_err(|reason| format!("cannot resolve {address}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake resolver whose lookups complete when the test decides.
    #[derive(Default)]
    struct FakeResolver {
        names: Resolver,
        lookups: Vec<Lookup>,
        begun: Vec<u64>,
    }

    impl FakeResolver {
        /// Resolves the name at time `millis`, and returns the outcome so far.
        fn ask(&mut self, millis: u64) -> Option<LookupResult> {
            let Self { names, lookups, begun } = self;
            let now = Duration::from_millis(millis);
            let latest = names.find("gone:1", now, &Limits::default(), |lookup| {
                lookups.push(lookup);
                begun.push(millis);
            });
            latest.borrow().clone()
        }

        fn answer(&mut self, found: &LookupResult) {
            for lookup in self.lookups.drain(..) {
                lookup.end(found.clone());
            }
        }
    }

    #[test]
    fn hanging_lookups_of_a_name_use_few_threads() {
        let mut resolver = FakeResolver::default();
        for millis in (0..600_000).step_by(10) {
            assert_eq!(resolver.ask(millis), None);
        }
        assert_eq!(resolver.lookups.len(), Limits::default().lookups_max);
        // Each lookup had one second before the next began.
        assert_eq!(resolver.begun[..4], [0, 1_000, 2_000, 3_000]);
        // The name server is back.
        resolver.answer(&Err("no such name".into()));
        resolver.ask(700_000);
        assert_eq!(resolver.lookups.len(), 1);
    }

    #[test]
    fn lookups_of_an_unknown_name_back_off() {
        let mut resolver = FakeResolver::default();
        let (gone, there) =
            (Err("no such name".to_owned()), Ok(vec!["10.0.0.1:1".parse().unwrap()]));
        for millis in (0..8_000).step_by(10) {
            let found = resolver.ask(millis);
            assert!(found.is_none_or(|found| found == gone));
            resolver.answer(&gone);
        }
        assert_eq!(resolver.begun, [0, 100, 300, 700, 1_500, 3_100, 5_100, 7_100]);
        // Once the name resolves again, every call looks it up, as the address may change.
        resolver.begun.clear();
        for millis in 9_100..9_103 {
            resolver.ask(millis);
            resolver.answer(&there);
        }
        assert_eq!(resolver.begun, [9_100, 9_101, 9_102]);
    }

    #[test]
    fn concurrent_callers_share_one_lookup() {
        let mut resolver = FakeResolver::default();
        for _ in 0..100 {
            resolver.ask(5);
        }
        assert_eq!(resolver.begun, [5]);
        // The runtime shut down before the lookup ran.
        resolver.lookups.clear();
        resolver.ask(6);
        assert_eq!(resolver.begun, [5, 6]);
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
