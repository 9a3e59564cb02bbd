//! The throttling of failed logins.
//!
//! Failures are limited for each pair of address and user, so that nobody can lock a user out from
//! elsewhere. They are also limited for each address, against guesses spread over many users. A
//! pair that has logged in before is exempt from that second limit, because the clients of a proxy
//! share its address.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::IpAddr;
use std::time::Duration;

/// A token bucket's parameters.
#[derive(Clone, Copy, Debug)]
pub struct FailureRate {
    /// The number of failures that are allowed at once.
    pub burst: u32,
    /// The time after which one more is allowed.
    pub interval: Duration,
}

/// The failed logins of one node, in fixed memory: keys that hash to one slot share its bucket.
#[derive(Debug)]
pub struct Throttle {
    seed: u64,
    pairs: Buckets,
    addresses: Buckets,
    /// The hashes of the pairs that logged in last.
    known_pairs: Vec<u64>,
}

#[derive(Debug)]
struct Buckets {
    rate: FailureRate,
    /// The time at which each bucket is full again.
    full_at: Vec<Duration>,
}

impl Throttle {
    /// Creates a throttle with `slots` buckets of each kind. A secret `seed` keeps clients from
    /// choosing names that share another user's bucket.
    #[must_use]
    pub fn new(pair: FailureRate, address: FailureRate, slots: usize, seed: u64) -> Self {
        let buckets = |rate| Buckets { rate, full_at: vec![Duration::ZERO; slots] };
        Self {
            seed,
            pairs: buckets(pair),
            addresses: buckets(address),
            known_pairs: vec![0; slots],
        }
    }

    /// Returns the time until `user` may try a password from `address`, or `None` if it may now.
    #[must_use]
    pub fn wait(&self, address: IpAddr, user: &str, now: Duration) -> Option<Duration> {
        let (pair, address) = self.hashes(address, user);
        let is_known = self.known_pairs.get(slot(pair, self.known_pairs.len())) == Some(&pair);
        let for_address = if is_known { Duration::ZERO } else { self.addresses.wait(address, now) };
        Some(self.pairs.wait(pair, now).max(for_address)).filter(|wait| !wait.is_zero())
    }

    /// Records the outcome of a password check.
    pub fn record(&mut self, address: IpAddr, user: &str, succeeded: bool, now: Duration) {
        let (pair, address) = self.hashes(address, user);
        let index = slot(pair, self.known_pairs.len());
        if !succeeded {
            self.pairs.take(pair, now);
            self.addresses.take(address, now);
        } else if let Some(known) = self.known_pairs.get_mut(index) {
            *known = pair;
        }
    }

    fn hashes(&self, address: IpAddr, user: &str) -> (u64, u64) {
        let mut hasher = DefaultHasher::new();
        self.seed.hash(&mut hasher);
        match address.to_canonical() {
            IpAddr::V4(address) => address.hash(&mut hasher),
            // One IPv6 host usually controls a whole /64.
            IpAddr::V6(address) => (address.to_bits() >> 64).hash(&mut hasher),
        }
        let address = hasher.finish();
        user.hash(&mut hasher);
        (hasher.finish(), address)
    }
}

impl Buckets {
    fn wait(&self, hash: u64, now: Duration) -> Duration {
        let full_at = self.full_at.get(slot(hash, self.full_at.len())).copied().unwrap_or_default();
        let allowance = self.rate.interval.saturating_mul(self.rate.burst.saturating_sub(1));
        full_at.saturating_sub(now).saturating_sub(allowance)
    }

    fn take(&mut self, hash: u64, now: Duration) {
        let index = slot(hash, self.full_at.len());
        if let Some(full_at) = self.full_at.get_mut(index) {
            *full_at = now.max(*full_at).saturating_add(self.rate.interval);
        }
    }
}

fn slot(hash: u64, slots: usize) -> usize {
    hash.checked_rem(slots as u64).and_then(|index| usize::try_from(index).ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn throttle() -> Throttle {
        let rate = |burst| FailureRate { burst, interval: SECOND };
        Throttle::new(rate(3), rate(10), 1 << 14, 1)
    }

    #[test]
    fn failures_lock_out_only_their_own_pair_and_only_for_a_while() {
        let (mut throttle, now) = (throttle(), 100 * SECOND);
        let [here, same_host, elsewhere] =
            ["fd00::1", "fd00::2", "10.0.0.1"].map(|address| address.parse().unwrap());
        for _ in 0..3 {
            assert_eq!(throttle.wait(here, "app", now), None);
            throttle.record(here, "app", false, now);
        }
        assert_eq!(throttle.wait(same_host, "app", now), Some(SECOND));
        assert_eq!(throttle.wait(here, "other", now), None);
        assert_eq!(throttle.wait(elsewhere, "app", now), None);
        assert_eq!(throttle.wait(here, "app", now + SECOND), None);
        throttle.record(here, "app", false, now + SECOND);
        assert_eq!(throttle.wait(here, "app", now + SECOND), Some(SECOND));
    }

    #[test]
    fn guesses_across_users_stop_the_address_but_not_its_known_users() {
        let (mut throttle, proxy) = (throttle(), IpAddr::from([10, 0, 0, 1]));
        throttle.record(proxy, "app", true, SECOND);
        for guess in 0..10 {
            throttle.record(proxy, &format!("user{guess}"), false, SECOND);
        }
        assert_eq!(throttle.wait(proxy, "another", SECOND), Some(SECOND));
        assert_eq!(throttle.wait(proxy, "app", SECOND), None);
    }
}
