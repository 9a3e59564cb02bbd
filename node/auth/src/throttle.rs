//! The throttling of failed logins.
//!
//! Failures are limited for each pair of address and user, so that nobody can lock a user out from
//! elsewhere. They are also limited for each address, against guesses spread over many users. A
//! pair that has logged in before still logs in beyond that second limit, because the clients of a
//! proxy share its address.
//!
//! Invariants:
//! 1. The answers to wrong passwords do not depend on which pairs have logged in, so they do not
//!    tell which users exist. Beyond a limit every failure gets the same answer, and leaves the
//!    buckets that later answers come from as they are.
//! 2. A pair's passwords are checked no faster than its rate allows, after at most two bursts.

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
    /// All failures of the known pairs, also those beyond the address's limit.
    known_failures: Buckets,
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
            known_failures: buckets(pair),
        }
    }

    /// Returns the wait if [`Throttle::check`] would refuse `user` without a look at its password.
    /// This saves a hash, but tells whether the pair is known, so a client must not notice it.
    #[must_use]
    pub fn refusal(&self, address: IpAddr, user: &str, now: Duration) -> Option<Duration> {
        let (pair, address) = self.hashes(address, user);
        self.wait(pair, address, now).filter(|_| !self.is_exempt(pair, now))
    }

    /// Runs the password check `verify` if the limits allow it, and records its outcome.
    ///
    /// # Errors
    ///
    /// The login is beyond a limit and has not succeeded. The error is the time until the next try.
    pub fn check<E>(
        &mut self,
        address: IpAddr,
        user: &str,
        now: Duration,
        verify: impl FnOnce() -> Result<(), E>,
    ) -> Result<Result<(), E>, Duration> {
        let (pair, address) = self.hashes(address, user);
        let wait = self.wait(pair, address, now);
        if let Some(wait) = wait.filter(|_| !self.is_exempt(pair, now)) {
            return Err(wait);
        }
        let Err(error) = verify() else {
            let index = slot(pair, self.known_pairs.len());
            if let Some(known) = self.known_pairs.get_mut(index) {
                *known = pair;
            }
            return Ok(Ok(()));
        };
        if self.is_known(pair) {
            self.known_failures.take(pair, now);
        }
        if let Some(wait) = wait {
            return Err(wait);
        }
        self.pairs.take(pair, now);
        self.addresses.take(address, now);
        Ok(Err(error))
    }

    /// Returns the time until both limits allow a failure, or `None` if they do now.
    fn wait(&self, pair: u64, address: u64, now: Duration) -> Option<Duration> {
        let wait = self.pairs.wait(pair, now).max(self.addresses.wait(address, now));
        Some(wait).filter(|wait| !wait.is_zero())
    }

    fn is_known(&self, pair: u64) -> bool {
        self.known_pairs.get(slot(pair, self.known_pairs.len())) == Some(&pair)
    }

    /// Whether a pair may log in beyond the limit of its address.
    fn is_exempt(&self, pair: u64, now: Duration) -> bool {
        self.is_known(pair)
            && self.pairs.wait(pair, now).is_zero()
            && self.known_failures.wait(pair, now).is_zero()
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

    type Answer = Result<Result<(), ()>, Duration>;
    const ACCEPTED: Answer = Ok(Ok(()));
    const WRONG: Answer = Ok(Err(()));

    fn proxy() -> IpAddr {
        IpAddr::from([10, 0, 0, 1])
    }

    fn right() -> Result<(), ()> {
        Ok(())
    }

    fn wrong() -> Result<(), ()> {
        Err(())
    }

    /// Fails logins of made-up users until the proxy's address is at its limit.
    fn exhaust_address(throttle: &mut Throttle, now: Duration) {
        let is_throttled = |guess: u32| {
            throttle.check(proxy(), &format!("user{guess} {now:?}"), now, wrong).is_err()
        };
        assert!((0..=10).any(is_throttled));
    }

    #[test]
    fn failures_lock_out_only_their_own_pair_and_only_for_a_while() {
        let (mut throttle, now) = (throttle(), 100 * SECOND);
        let [here, same_host, elsewhere] =
            ["fd00::1", "fd00::2", "10.0.0.1"].map(|address| address.parse::<IpAddr>().unwrap());
        assert_eq!(throttle.check(here, "app", now, right), ACCEPTED);
        for _ in 0..3 {
            assert_eq!(throttle.check(here, "app", now, wrong), WRONG);
        }
        assert_eq!(throttle.check(same_host, "app", now, right), Err(SECOND));
        assert_eq!(throttle.check(here, "other", now, right), ACCEPTED);
        assert_eq!(throttle.check(elsewhere, "app", now, right), ACCEPTED);
        assert_eq!(throttle.check(here, "app", now + SECOND, wrong), WRONG);
        assert_eq!(throttle.refusal(here, "app", now + SECOND), Some(SECOND));
    }

    #[test]
    fn guesses_across_users_stop_the_address_but_not_its_known_users() {
        let mut throttle = throttle();
        assert_eq!(throttle.check(proxy(), "app", SECOND, right), ACCEPTED);
        exhaust_address(&mut throttle, SECOND);
        assert_eq!(throttle.check(proxy(), "another", SECOND, right), Err(SECOND));
        assert_eq!(throttle.check(proxy(), "app", SECOND, wrong), Err(SECOND));
        assert_eq!(throttle.refusal(proxy(), "app", SECOND), None);
        assert_eq!(throttle.check(proxy(), "app", SECOND, right), ACCEPTED);
    }

    #[test]
    fn wrong_passwords_get_the_same_answers_whether_or_not_the_user_has_logged_in() {
        // From a flood to a trickle, so that each limit is reached alone, with the other, or never.
        for millis in [0, 10, 70, 300, 900, 1_100] {
            for others in 0..4 {
                let (mut known, mut unknown) = (throttle(), throttle());
                assert_eq!(known.check(proxy(), "app", Duration::ZERO, right), ACCEPTED);
                for step in 0..200_u32 {
                    let now = Duration::from_millis(millis) * step;
                    let is_app = step > 12 && step.is_multiple_of(others + 1);
                    let user = if is_app { "app".to_owned() } else { format!("user{step}") };
                    assert_eq!(
                        known.check(proxy(), &user, now, wrong),
                        unknown.check(proxy(), &user, now, wrong),
                        "step {step}, {millis} ms apart, with {others} others"
                    );
                }
            }
        }
    }

    #[test]
    fn a_known_user_is_guessed_at_its_own_rate_beyond_the_limit_of_its_address() {
        let (mut throttle, mut checked) = (throttle(), 0);
        assert_eq!(throttle.check(proxy(), "app", Duration::ZERO, right), ACCEPTED);
        for now in (0..=20_u32).map(|seconds| SECOND * seconds) {
            exhaust_address(&mut throttle, now);
            for _ in 0..50 {
                let guess = || {
                    checked += 1;
                    wrong()
                };
                assert_eq!(throttle.check(proxy(), "app", now, guess), Err(SECOND));
            }
        }
        assert_eq!(checked, 3 + 20);
    }
}
