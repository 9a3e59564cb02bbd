//! Retries of set-up commands that failed because a server was slow or briefly unreachable.

use std::time::Duration;

use anyhow::Result;

/// The pause before each retry.
const BACKOFF: [Duration; 4] = [
    Duration::from_secs(2),
    Duration::from_secs(5),
    Duration::from_secs(15),
    Duration::from_secs(30),
];

/// Parts of the messages of transient errors, in lower case.
const TRANSIENT: &[&str] = &[
    // Networks, as Go, curl and Python report them.
    "connection refused",
    "connection reset",
    "i/o timeout",
    "temporary failure",
    "timed out",
    "tls handshake timeout",
    "unexpected eof",
    // HTTP servers.
    "bad gateway",
    "gateway time",
    "service unavailable",
    "too many requests",
    // An overloaded API server.
    "context deadline exceeded",
    "http2: client connection lost",
    "serviceunavailable",
    "the object has been modified",
    "unable to return a response in the time allotted",
    "was refused - did you specify",
    // apt and debootstrap.
    "could not get lock",
    "couldn't download",
    "failed to fetch",
];

/// Calls `attempt` until it succeeds, fails for a lasting reason, or has used up the retries.
/// `pause` gets each transient error's cause and the time to wait.
pub(super) fn on_transient_errors<T>(
    mut attempt: impl FnMut() -> Result<T>,
    mut pause: impl FnMut(&str, Duration),
) -> Result<T> {
    for backoff in BACKOFF {
        let error = match attempt() {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let text = format!("{error:#}").to_lowercase();
        match TRANSIENT.iter().find(|part| text.contains(**part)) {
            Some(cause) => pause(cause, backoff),
            None => return Err(error),
        }
    }
    attempt()
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    /// Returns whether a command with these errors succeeds, and the number of its retries.
    fn outcome(errors: &[&'static str]) -> (bool, usize) {
        let (mut errors, mut retries) = (errors.iter(), 0);
        let attempt = || errors.next().map_or(Ok(()), |text| Err(anyhow!(*text)));
        (on_transient_errors(attempt, |_, _| retries += 1).is_ok(), retries)
    }

    #[test]
    fn only_transient_errors_are_retried_and_not_for_ever() {
        let slow = "Unable to connect to the server: net/http: TLS handshake timeout";
        let lasting = "Error from server (Forbidden): exceeded quota";
        assert_eq!(outcome(&[slow, slow]), (true, 2));
        assert_eq!(outcome(&[slow, lasting]), (false, 1));
        assert_eq!(outcome(&[slow; 9]), (false, BACKOFF.len()));
    }
}
