//! The use of SQL users' certificates that name no cluster. Once they are out of use, nodes can be
//! told to refuse them without cutting a client off.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::elapsed;

/// The record of connections with such a certificate.
#[derive(Debug)]
pub(crate) struct UnnamedUse(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    open: usize,
    /// The time at which the last connection ended, or the record began.
    last_closed: Duration,
    last_user: String,
}

/// An open connection with such a certificate.
#[derive(Debug)]
pub(crate) struct UnnamedConnection(Arc<Mutex<State>>);

impl UnnamedUse {
    pub(crate) fn new() -> Self {
        let state = State { open: 0, last_closed: elapsed(), last_user: String::new() };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Records a connection of `user`, which lasts until the result is dropped.
    pub(crate) fn open(&self, user: &str) -> UnnamedConnection {
        let mut state = self.0.lock();
        state.open += 1;
        user.clone_into(&mut state.last_user);
        UnnamedConnection(Arc::clone(&self.0))
    }

    /// Returns the time up to `now` without an open connection, and the last user who opened one.
    pub(crate) fn idle(&self, now: Duration) -> (Duration, String) {
        let state = self.0.lock();
        let since = if state.open == 0 { state.last_closed } else { now };
        (now.saturating_sub(since), state.last_user.clone())
    }
}

impl Drop for UnnamedConnection {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.open -= 1;
        state.last_closed = elapsed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_time_starts_when_the_last_connection_ends() {
        let (record, hour) = (UnnamedUse::new(), Duration::from_secs(3600));
        let (first, second) = (record.open("app"), record.open("etl"));
        drop(second);
        assert_eq!(record.idle(elapsed() + hour), (Duration::ZERO, "etl".to_owned()));
        drop(first);
        assert!(record.idle(elapsed() + hour).0 >= hour);
    }
}
