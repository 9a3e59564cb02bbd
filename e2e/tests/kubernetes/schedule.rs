//! Decides which tests run concurrently.
//!
//! The harness starts all tests at once, and each waits here for its turn, in the order of
//! [`Access`].

use std::io::Write as _;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// The limit on concurrent tests. With three databases starting on two cores, pods miss their
/// probes and the control plane its leases.
const MAX_CONCURRENT: usize = 2;

/// The resources that a test needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    /// The whole Kubernetes cluster, before the shared database exists and uses CPU time.
    ExclusiveFirst,
    /// A database of its own, for several minutes.
    OwnDatabaseLong,
    /// A database of its own.
    OwnDatabase,
    /// The shared three-zone database.
    SharedDatabase,
    /// The whole Kubernetes cluster.
    Exclusive,
}

impl Access {
    fn is_exclusive(self) -> bool {
        matches!(self, Access::ExclusiveFirst | Access::Exclusive)
    }

    fn conflicts_with(self, other: Access) -> bool {
        let both_share = self == Access::SharedDatabase && other == self;
        both_share || self.is_exclusive() || other.is_exclusive()
    }
}

struct State {
    waiting: Vec<Access>,
    running: Vec<Access>,
}

impl State {
    fn admits(&self, access: Access) -> bool {
        self.running.len() < MAX_CONCURRENT
            && self.waiting.iter().all(|other| *other >= access)
            && !self.running.iter().any(|other| access.conflicts_with(*other))
    }
}

static STATE: Mutex<State> = Mutex::new(State { waiting: Vec::new(), running: Vec::new() });
static CHANGED: Condvar = Condvar::new();

fn state() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn remove(list: &mut Vec<Access>, access: Access) {
    if let Some(position) = list.iter().position(|entry| *entry == access) {
        list.remove(position);
    }
    CHANGED.notify_all();
}

/// A test's place in the queue. Dropping it leaves the queue.
pub(crate) struct Waiting(Access);

/// Adds a test to the queue.
pub(crate) fn enqueue(access: Access) -> Waiting {
    state().waiting.push(access);
    Waiting(access)
}

impl Waiting {
    /// Blocks until the test may run.
    pub(crate) fn wait(self) -> Turn {
        let admitted = CHANGED.wait_while(state(), |state| !state.admits(self.0));
        let mut state = admitted.unwrap_or_else(PoisonError::into_inner);
        let turn = Turn { access: self.0, is_first: state.running.is_empty() };
        state.running.push(self.0);
        drop(state);
        // Lets the test runner exclude the wait from the test's duration.
        let name = std::thread::current().name().unwrap_or_default().to_owned();
        writeln!(std::io::stdout(), "test {name} has started").ok();
        turn
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        remove(&mut state().waiting, self.0);
    }
}

/// A running test's hold on its resources.
pub(crate) struct Turn {
    access: Access,
    is_first: bool,
}

impl Turn {
    /// Whether no other test was running when this one started.
    pub(crate) fn is_first(&self) -> bool {
        self.is_first
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        remove(&mut state().running, self.access);
    }
}
