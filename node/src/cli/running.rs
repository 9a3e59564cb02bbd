//! The start of a node whose store another process still uses.
//!
//! Repeating the command of a running node succeeds. That must not hold for a node that is about to
//! exit or that has another version, or else a rolling restart would succeed and start nothing.

use std::time::Duration;

use crdb_server::store_file::{LockOwner, OwnerState};
use crdb_server::{NodeConfig, StoreDir};

use super::background;
use super::failure::Failure;
use super::output::notice;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that a node gets to record a signal that it has just received.
const SIGNAL_GRACE: Duration = Duration::from_millis(250);
/// The wait for a node of another version to exit. Earlier versions do not record their shutdown.
const OTHER_VERSION_TIMEOUT: Duration = Duration::from_secs(30);

/// The next step of the starting process.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Wait,
    /// The same node already runs.
    Keep,
    Refuse,
}

fn decide(owner: &LockOwner, listen: &str, build_tag: &str, waited: Duration) -> Step {
    if owner.state == OwnerState::Stopping || waited < SIGNAL_GRACE {
        Step::Wait
    } else if owner.listen_address != listen {
        Step::Refuse
    } else if owner.build_tag == build_tag {
        Step::Keep
    } else if waited < OTHER_VERSION_TIMEOUT {
        Step::Wait
    } else {
        Step::Refuse
    }
}

/// Returns whether this very node already runs. Waits for one that is shutting down, and fails if
/// any other process uses the store.
pub(super) fn is_already_running(config: &NodeConfig) -> Result<bool, Failure> {
    let (listen, mut waited) = (config.listen.to_string(), Duration::ZERO);
    while let Some(owner) = StoreDir::owner(&config.store) {
        let LockOwner { pid, listen_address, build_tag, state } = &owner;
        match decide(&owner, &listen, &config.build_tag, waited) {
            Step::Wait if waited == SIGNAL_GRACE => {
                notice(&format!("INFO: waiting for process {pid} to release the store"));
            }
            Step::Wait => {}
            Step::Keep if background::is_alive(*pid) => {
                let is_serving = *state == OwnerState::Serving;
                let detail = if is_serving { "" } else { "; it does not accept SQL yet" };
                notice(&format!("node already running (pid {pid}){detail}"));
                return Ok(true);
            }
            Step::Keep | Step::Refuse => {
                let store = config.store.display();
                let failure = Failure::new(format!(
                    "store {store} is in use by another process (pid {pid}, listening on \
                     {listen_address})"
                ));
                let is_upgrade = *listen_address == listen && *build_tag != config.build_tag;
                return Err(failure.hint(if is_upgrade {
                    "that process is another version of crdb: stop it first"
                } else {
                    "give each node a --store of its own"
                }));
            }
        }
        std::thread::sleep(POLL_INTERVAL);
        waited += POLL_INTERVAL;
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_version_that_stays_counts_as_running() {
        let step = |listen: &str, build_tag: &str, state, waited| {
            let (listen_address, build_tag) = (listen.to_owned(), build_tag.to_owned());
            decide(&LockOwner { pid: 1, listen_address, build_tag, state }, "a:1", "v2", waited)
        };
        let (soon, late) = (SIGNAL_GRACE, OTHER_VERSION_TIMEOUT);
        assert_eq!(step("a:1", "v2", OwnerState::Serving, Duration::ZERO), Step::Wait);
        assert_eq!(step("a:1", "v2", OwnerState::Serving, soon), Step::Keep);
        assert_eq!(step("a:1", "v2", OwnerState::Stopping, late), Step::Wait);
        assert_eq!(step("a:2", "v2", OwnerState::Serving, soon), Step::Refuse);
        assert_eq!(step("a:1", "", OwnerState::Starting, soon), Step::Wait);
        assert_eq!(step("a:1", "", OwnerState::Starting, late), Step::Refuse);
    }
}
