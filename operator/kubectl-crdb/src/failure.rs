//! The plugin's error type, with hints and exit codes.

use std::io::Write as _;
use std::process::ExitCode;

/// The exit code for a failed command.
const FAILED: u8 = 1;
/// The exit code for invalid flags or arguments.
pub(crate) const USAGE: u8 = 2;

/// The exit code for a change that was refused and not applied.
const REFUSED: u8 = 3;
/// The exit code for a change that was applied but did not complete in time.
const TIMED_OUT: u8 = 4;

/// The error of a command, with an optional hint and an exit code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Failure {
    message: String,
    hint: Option<String>,
    code: u8,
}

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), hint: None, code: FAILED }
    }

    /// Creates the error for missing or invalid arguments.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self { code: USAGE, ..Self::new(message) }
    }

    /// Creates the error for a change that was refused and not applied.
    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self { code: REFUSED, ..Self::new(message) }
    }

    /// Creates the error for a change that is still in progress at the timeout.
    pub(crate) fn timed_out(message: impl Into<String>) -> Self {
        Self { code: TIMED_OUT, ..Self::new(message) }
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Creates the error for a failed API request. `what` is a verb phrase, such as "list the
    /// pods".
    pub(crate) fn request(what: &str, error: &kube::Error) -> Self {
        match error {
            kube::Error::Api(status) if status.is_forbidden() => {
                Self::new(format!("not permitted to {what}: {}", status.message)).hint(
                    "ask for a role that allows it; 'kubectl auth can-i' shows what is allowed",
                )
            }
            error => Self::new(format!("cannot {what}: {}", api_message(error))),
        }
    }

    /// Prefixes the message with the site or context in which the error occurred.
    pub(crate) fn within(self, place: &str) -> Self {
        Self { message: format!("{place}: {}", self.message), ..self }
    }

    pub(crate) fn code(&self) -> u8 {
        self.code
    }

    /// Prints the error, and returns the process's exit code.
    pub(crate) fn report(&self) -> ExitCode {
        let mut text = format!("error: {}\n", self.message);
        if let Some(hint) = &self.hint {
            text.push_str(&format!("hint: {hint}\n"));
        }
        // A failure to write to stderr cannot be reported.
        drop(std::io::stderr().write_all(text.as_bytes()));
        ExitCode::from(self.code)
    }
}

/// Returns the API server's message or the transport error, without the client library's wrapping.
pub(crate) fn api_message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        error => causes(error),
    }
}

/// Formats an error with its chain of causes, omitting repeated text.
pub(crate) fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        next = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_api_error_shows_the_servers_message() {
        let status = |reason: &str, code| {
            kube::core::Status::failure("pods is forbidden", reason).with_code(code).boxed()
        };
        let forbidden = kube::Error::Api(status("Forbidden", 403));
        assert_eq!(api_message(&forbidden), "pods is forbidden");
        let failure = Failure::request("list the pods", &forbidden);
        assert_eq!(failure.to_string(), "not permitted to list the pods: pods is forbidden");
        let broken = kube::Error::Api(status("InternalError", 500));
        let failure = Failure::request("list the pods", &broken);
        assert_eq!(failure.to_string(), "cannot list the pods: pods is forbidden");
    }
}
