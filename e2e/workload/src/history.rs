//! The history of a run: every call and its result, in an order consistent with real time.
//!
//! Invariants:
//! 1. An invocation is numbered before its first byte is sent, and a completion after its last byte
//!    arrived. So if a call completed before another was invoked, its completion has the lower
//!    number. The numbers imply nothing else.
//! 2. A process makes one call at a time, and none after a call with an unknown outcome.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;

/// The outcome of a call, in Jepsen's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The call took effect between its invocation and its completion.
    Ok,
    /// The call has not taken effect and never will.
    Fail,
    /// The outcome is unknown: the call may take effect at any time after its invocation.
    Info,
}

impl Outcome {
    fn name(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Fail => "fail",
            Outcome::Info => "info",
        }
    }
}

/// One call of one process.
#[derive(Clone, Debug)]
pub struct Call<O> {
    /// The calling process.
    pub process: u64,
    /// The index of the gateway node, from 0.
    pub node: usize,
    /// The event number of the invocation.
    pub invoked: u64,
    /// The event number of the completion.
    pub completed: u64,
    /// The times of invocation and completion, in nanoseconds since the start of the run.
    pub times: (u64, u64),
    /// The outcome.
    pub outcome: Outcome,
    /// The operation as requested.
    pub requested: O,
    /// The operation with its results if the outcome is `Ok`, otherwise as requested.
    pub op: O,
    /// The error, if the outcome is not `Ok`.
    pub error: Option<String>,
}

impl<O> Call<O> {
    /// Whether the call certainly took effect.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.outcome == Outcome::Ok
    }

    /// Whether the call may have taken effect.
    #[must_use]
    pub fn may_have_happened(&self) -> bool {
        self.outcome != Outcome::Fail
    }

    /// Whether the call succeeded before `other` was invoked.
    #[must_use]
    pub fn precedes<P>(&self, other: &Call<P>) -> bool {
        self.is_ok() && self.completed < other.invoked
    }
}

/// The injection or healing of a fault.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The event number.
    pub number: u64,
    /// Nanoseconds since the start of the run.
    pub time: u64,
    /// A description of the event.
    pub text: String,
}

/// The source of a run's event numbers and times.
#[derive(Debug)]
pub struct EventClock {
    next: AtomicU64,
    began: Instant,
}

impl Default for EventClock {
    fn default() -> Self {
        Self { next: AtomicU64::new(0), began: Instant::now() }
    }
}

impl EventClock {
    /// Returns the next event number, and the nanoseconds since the start of the run.
    pub fn stamp(&self) -> (u64, u64) {
        let number = self.next.fetch_add(1, Ordering::SeqCst);
        (number, u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }
}

/// Formats calls and faults as JSON lines, one event per line in event order.
#[must_use]
pub fn to_json_lines<O: Serialize>(calls: &[Call<O>], faults: &[Fault]) -> String {
    let mut lines = Vec::with_capacity(calls.len() * 2 + faults.len());
    for call in calls {
        let event = |number: u64, time: u64, kind: &str, op: &O, error: Option<&str>| {
            let mut event = json!({
                "index": number, "time": time, "type": kind, "process": call.process,
                "node": call.node + 1, "value": op,
            });
            if let (Some(error), Some(object)) = (error, event.as_object_mut()) {
                object.insert("error".to_owned(), json!(error));
            }
            event
        };
        lines.push((
            call.invoked,
            event(call.invoked, call.times.0, "invoke", &call.requested, None),
        ));
        let name = call.outcome.name();
        let error = call.error.as_deref();
        lines.push((call.completed, event(call.completed, call.times.1, name, &call.op, error)));
    }
    for fault in faults {
        let event = json!({
            "index": fault.number, "time": fault.time, "type": "info", "process": "nemesis",
            "value": &fault.text,
        });
        lines.push((fault.number, event));
    }
    lines.sort_by_key(|(number, _)| *number);
    let mut text = String::new();
    for (_, line) in lines {
        // Writing to a string cannot fail.
        writeln!(text, "{line}").unwrap_or_default();
    }
    text
}

/// Hand-written histories for the tests of checkers.
#[cfg(test)]
pub(crate) mod builder {
    use super::{Call, Outcome};

    /// A builder of histories. Calls are sequential unless marked as overlapping.
    pub(crate) struct HistoryBuilder<O> {
        calls: Vec<Call<O>>,
        next: u64,
    }

    impl<O: Clone> HistoryBuilder<O> {
        pub(crate) fn new() -> Self {
            Self { calls: Vec::new(), next: 0 }
        }

        fn push(mut self, outcome: Outcome, op: O) -> Self {
            let (invoked, completed) = (self.next, self.next + 1);
            self.next += 2;
            self.calls.push(Call {
                process: invoked,
                node: 0,
                invoked,
                completed,
                times: (invoked, completed),
                outcome,
                requested: op.clone(),
                op,
                error: None,
            });
            self
        }

        pub(crate) fn ok(self, op: O) -> Self {
            self.push(Outcome::Ok, op)
        }

        pub(crate) fn fail(self, op: O) -> Self {
            self.push(Outcome::Fail, op)
        }

        pub(crate) fn info(self, op: O) -> Self {
            self.push(Outcome::Info, op)
        }

        /// Makes the last `n` calls concurrent: all begin before the first ends.
        pub(crate) fn overlapping(mut self, n: usize) -> Self {
            let from = self.calls.len() - n;
            let base = self.calls[from].invoked;
            for (call, number) in self.calls[from..].iter_mut().zip(base..) {
                call.invoked = number;
                call.completed = number + n as u64;
            }
            self
        }

        pub(crate) fn calls(self) -> Vec<Call<O>> {
            self.calls
        }
    }
}
