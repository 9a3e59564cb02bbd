//! The error type of all commands, and the one format in which it is printed.

use std::io::Write as _;
use std::process::ExitCode;

/// The exit code for an invalid flag or value.
pub(crate) const EXIT_BAD_FLAGS: u8 = 4;

/// The exit code of a node whose disk is full.
pub(crate) const EXIT_DISK_FULL: u8 = 10;

/// The error of a command: a message, an optional hint and an exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) message: String,
    hint: Option<String>,
    code: u8,
}

impl Failure {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), hint: None, code: 1 }
    }

    /// Creates the error for an invalid flag value.
    pub(crate) fn bad_flag(message: impl Into<String>) -> Self {
        Self::new(message).exit_code(EXIT_BAD_FLAGS)
    }

    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    pub(crate) fn exit_code(mut self, code: u8) -> Self {
        self.code = code;
        self
    }

    /// Prints the error on stderr and returns the exit code.
    pub(crate) fn report(&self, command: &str) -> ExitCode {
        let mut text = format!("ERROR: {}\n", self.message);
        if let Some(hint) = &self.hint {
            text.push_str(&format!("HINT: {hint}\n"));
        }
        // A supervisor shows the last line, which must then be the remedy.
        if self.code != EXIT_DISK_FULL {
            text.push_str(&format!("Failed running \"{command}\"\n"));
        }
        // A failed write to stderr cannot be reported.
        drop(std::io::stderr().write_all(text.as_bytes()));
        ExitCode::from(self.code)
    }
}

impl From<crdb_tls::Error> for Failure {
    fn from(error: crdb_tls::Error) -> Self {
        Self::new(error.to_string())
    }
}
