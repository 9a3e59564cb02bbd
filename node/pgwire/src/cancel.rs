//! The registry of cancel keys, which maps a CancelRequest to its session.
//!
//! The upper bits of a key's process id hold the node id, so that any node behind a load balancer
//! can forward the request to the session's node.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use crdb_sql::{CancelFlag, PID_SESSION_BITS};
use parking_lot::Mutex;
use pgwire::messages::startup::SecretKey;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Returns the id of the node that issued a process id.
pub(crate) fn node_of(pid: i32) -> u32 {
    pid.cast_unsigned() >> PID_SESSION_BITS
}

/// The cancellable sessions of a node, by process id.
pub(crate) struct CancelRegistry {
    node: u32,
    next: AtomicU32,
    state: Mutex<State>,
}

struct State {
    sessions: HashMap<i32, (Bytes, CancelFlag)>,
    rng: StdRng,
}

/// A session's entry in the registry, removed on drop.
pub(crate) struct Registration<'a> {
    registry: &'a CancelRegistry,
    pub(crate) pid: i32,
    pub(crate) key: SecretKey,
}

impl CancelRegistry {
    pub(crate) fn new(node: u32, seed: u64) -> CancelRegistry {
        let state = State { sessions: HashMap::new(), rng: StdRng::seed_from_u64(seed) };
        CancelRegistry { node, next: AtomicU32::new(1), state: Mutex::new(state) }
    }

    /// Returns the node id, truncated to the bits that a process id holds.
    pub(crate) fn node(&self) -> u32 {
        self.node & (u32::MAX >> 1 >> PID_SESSION_BITS)
    }

    /// Issues a process id and a key. `long_key` selects the 32-byte secret of protocol 3.2.
    pub(crate) fn register(&self, long_key: bool) -> Registration<'_> {
        let mut state = self.state.lock();
        let mut bytes = vec![0_u8; if long_key { 32 } else { 4 }];
        state.rng.fill_bytes(&mut bytes);
        let pid = loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed) & ((1 << PID_SESSION_BITS) - 1);
            let pid = ((self.node << PID_SESSION_BITS | number) & (u32::MAX >> 1)).cast_signed();
            if pid != 0 && !state.sessions.contains_key(&pid) {
                break pid;
            }
        };
        let key = match <[u8; 4]>::try_from(bytes.as_slice()) {
            Ok(short) => SecretKey::I32(i32::from_be_bytes(short)),
            Err(_) => SecretKey::Bytes(Bytes::copy_from_slice(&bytes)),
        };
        state.sessions.insert(pid, (Bytes::from(bytes), CancelFlag::new()));
        Registration { registry: self, pid, key }
    }

    /// Cancels a session's statement and returns true if the secret matches. The request is
    /// unauthenticated, so its sender gets no response either way.
    pub(crate) fn cancel(&self, pid: i32, key: &[u8]) -> bool {
        match self.state.lock().sessions.get(&pid) {
            Some((known, flag)) if constant_time_eq(known, key) => flag.cancel(),
            _ => return false,
        }
        true
    }
}

/// Compares secrets in constant time.
fn constant_time_eq(left: &[u8], right: &[u8]) -> bool {
    left.len() == right.len()
        && left.iter().zip(right).fold(0, |differs, (left, right)| differs | (left ^ right)) == 0
}

impl Registration<'_> {
    /// Makes the key cancel the statements of a session.
    pub(crate) fn attach(&self, flag: CancelFlag) {
        self.registry.state.lock().sessions.entry(self.pid).and_modify(|it| it.1 = flag);
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.registry.state.lock().sessions.remove(&self.pid);
    }
}
