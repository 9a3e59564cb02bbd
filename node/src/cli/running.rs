//! The start of a node whose store another process still uses.
//!
//! Repeating the command of a running node succeeds. That must not hold for a node that is frozen,
//! is about to exit, or has another version or other security flags. A rolling restart would
//! otherwise succeed and change nothing.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crdb_server::lock_owner::{LockOwner, OwnerState};
use crdb_server::{NodeConfig, StoreDir, StoreDirError};

use super::failure::Failure;
use super::output::notice;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that a node gets to record a signal that it has just received.
const SIGNAL_GRACE: Duration = Duration::from_millis(250);
/// The wait for a node that a concurrent command has started to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
/// The wait for the exit of a node that has not recorded a shutdown, as earlier versions never do.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of a health check.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The wait for a process that has just locked the store to record itself.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a health check of the process that uses the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    /// It is ready, or responds but keeps its readiness behind TLS or a login.
    Good,
    NotReady,
    /// It has no open HTTP listener.
    Closed,
    TimedOut,
}

/// The next step of the starting process.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Wait,
    /// The same node already runs.
    Keep,
    /// The start fails with this hint.
    Refuse(&'static str),
}

const FROZEN: &str = "that process does not respond: resume it or kill it";
const OTHER_NODE: &str = "give each node a --store of its own";
const OTHER_VERSION: &str = "that process is another version of crdb: stop it first";
const OTHER_SECURITY: &str = "that process has other security flags: stop it first";

/// Decides by the `owner` of the store, and by the owner that this process would be.
fn decide(owner: &LockOwner, own: &LockOwner, health: Health, waited: Duration) -> Step {
    let after_exit_timeout =
        |hint| if waited < EXIT_TIMEOUT { Step::Wait } else { Step::Refuse(hint) };
    let is_starting = owner.state == OwnerState::Starting && health == Health::NotReady;
    if health == Health::TimedOut {
        Step::Refuse(FROZEN)
    } else if owner.state == OwnerState::Stopping || waited < SIGNAL_GRACE {
        Step::Wait
    } else if owner.listen_address != own.listen_address {
        Step::Refuse(OTHER_NODE)
    } else if owner.build_tag != own.build_tag {
        after_exit_timeout(OTHER_VERSION)
    } else if health == Health::Closed {
        after_exit_timeout(OTHER_NODE)
    } else if owner.flags.security != own.flags.security {
        Step::Refuse(OTHER_SECURITY)
    } else if is_starting && waited < READY_TIMEOUT {
        Step::Wait
    } else {
        Step::Keep
    }
}

fn check_health(address: SocketAddr) -> Health {
    let mut status = [0; 12];
    let response = TcpStream::connect_timeout(&address, PROBE_TIMEOUT).and_then(|mut stream| {
        stream.set_read_timeout(Some(PROBE_TIMEOUT))?;
        stream.write_all(b"GET /health?ready=1 HTTP/1.1\r\nHost: crdb\r\n\r\n")?;
        stream.read_exact(&mut status)
    });
    match response.map_err(|error| error.kind()) {
        Ok(()) if status.ends_with(b" 503") => Health::NotReady,
        Ok(()) => Health::Good,
        Err(ErrorKind::TimedOut | ErrorKind::WouldBlock) => Health::TimedOut,
        Err(_) => Health::Closed,
    }
}

fn report_running(owner: &LockOwner, own: &LockOwner, health: Health) {
    notice(&format!("node already running (pid {})", owner.pid));
    if health == Health::NotReady {
        notice(
            "WARNING: it is not ready for SQL clients.\n\
             It is starting, draining or decommissioned, or lacks a quorum; see its log.",
        );
    }
    if owner.flags.other != own.flags.other {
        notice("WARNING: it was started with other flags.\nRestart it to apply these.");
    }
}

/// Returns whether this very node already runs. Waits for one that is shutting down, and fails if
/// any other process uses the store.
pub(super) fn is_already_running(config: &NodeConfig) -> Result<bool, Failure> {
    let (own, mut waited) = (config.lock_owner(), Duration::ZERO);
    while let Some(owner) = StoreDir::owner(&config.store) {
        let LockOwner { pid, listen_address, .. } = &owner;
        let health = owner.http_address.map_or(Health::Closed, check_health);
        match decide(&owner, &own, health, waited) {
            Step::Wait if waited == SIGNAL_GRACE => {
                notice(&format!("INFO: waiting for process {pid}, which uses the store"));
            }
            Step::Wait => {}
            Step::Keep => {
                report_running(&owner, &own, health);
                return Ok(true);
            }
            Step::Refuse(hint) => {
                let store = config.store.display();
                let text = format!(
                    "store {store} is in use by another process (pid {pid}, listening on \
                     {listen_address})"
                );
                return Err(Failure::new(text).hint(hint));
            }
        }
        std::thread::sleep(POLL_INTERVAL);
        waited += POLL_INTERVAL;
    }
    Ok(false)
}

/// Locks the store. Returns `None` if this very node already runs.
pub(super) fn lock_store(config: &NodeConfig) -> Result<Option<StoreDir>, Failure> {
    let mut waited = Duration::ZERO;
    while !is_already_running(config)? {
        match StoreDir::open(&config.store) {
            // A concurrent start has taken the lock since, or is testing it.
            Err(StoreDirError::Locked { .. }) if waited < ANNOUNCE_TIMEOUT => {}
            opened => return opened.map(Some).map_err(|error| Failure::new(error.to_string())),
        }
        std::thread::sleep(POLL_INTERVAL);
        waited += POLL_INTERVAL;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use crdb_server::lock_owner::FlagDigests;

    use super::*;

    #[test]
    fn only_the_same_node_that_responds_and_stays_counts_as_running() {
        use Health::{Closed, Good, NotReady, TimedOut};
        use Step::{Keep, Refuse, Wait};
        let own = LockOwner { build_tag: "v2".into(), ..LockOwner::default() };
        let with_state = |state| LockOwner { state, ..own.clone() };
        let (serving, stopping) =
            (with_state(OwnerState::Serving), with_state(OwnerState::Stopping));
        let with_flags =
            |security, other| LockOwner { flags: FlagDigests { security, other }, ..own.clone() };
        let elsewhere = LockOwner { listen_address: "a:2".into(), ..own.clone() };
        let (old, soon, late) = (LockOwner::default(), SIGNAL_GRACE, EXIT_TIMEOUT);
        for (owner, health, waited, step) in [
            (&serving, Good, Duration::ZERO, Wait),
            (&serving, Good, soon, Keep),
            (&serving, NotReady, soon, Keep),
            (&serving, TimedOut, Duration::ZERO, Refuse(FROZEN)),
            (&serving, Closed, soon, Wait),
            (&serving, Closed, late, Refuse(OTHER_NODE)),
            (&own, NotReady, soon, Wait),
            (&own, NotReady, READY_TIMEOUT, Keep),
            (&stopping, NotReady, late, Wait),
            (&stopping, TimedOut, soon, Refuse(FROZEN)),
            (&elsewhere, Good, soon, Refuse(OTHER_NODE)),
            (&with_flags(1, 0), Good, soon, Refuse(OTHER_SECURITY)),
            (&with_flags(0, 1), Good, soon, Keep),
            (&old, Closed, soon, Wait),
            (&old, Closed, late, Refuse(OTHER_VERSION)),
        ] {
            assert_eq!(
                decide(owner, &own, health, waited),
                step,
                "{owner:?} {health:?} {waited:?}"
            );
        }
    }
}
