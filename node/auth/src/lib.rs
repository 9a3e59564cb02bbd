//! The rules of authentication, without I/O: password verifiers, the SCRAM exchange, host-based
//! rules and the throttling of failed logins.
//!
//! Invariants:
//! 1. No password or verifier appears in an error or in `Debug` output.
//! 2. An exchange for an unknown user looks like one with a wrong password.

mod policy;
mod rules;
mod saslprep;
mod scram;
mod scram_client;
mod throttle;
mod verifier;

pub use policy::{Account, Decision, Policy, Refusal};
pub use rules::{Attempt, Method, Rules, RulesError};
pub use saslprep::Saslprep;
pub use scram::{ScramError, ScramExchange};
pub use scram_client::{ClientBinding, ScramClient, ScramClientError, ScramVerdict};
pub use throttle::{FailureRate, Throttle};
pub use verifier::{Verifier, VerifierError};
