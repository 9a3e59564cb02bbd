//! Scan programs: the filters, projections and partial aggregates that are pushed down to the
//! replica that serves a scan.
//!
//! ```text
//! gateway                                     replica
//! ProgramSpec ─ encode ─▶ ScanRequest.program ─▶ Interpreter: for each visible row
//!                                                  fails the filter ──────▶ dropped
//!                                                  later row of its group ▶ added to its states
//! operators ◀── rows in their stored form ◀─────── any other ─────────────▶ returned, projected
//!           ◀── ProgramOutput: the states, each attached to the returned row of its group
//! ```
//!
//! A program only thins out a scan's rows. The gateway processes those that remain as it would
//! without a program, so it accepts any mix of responses with and without one. The replica runs
//! the gateway's own expression evaluator and accumulators.
//!
//! Invariants:
//! 1. A program's result depends on nothing but the rows. The gateway replaces parameters and all
//!    else that depends on the session by constants.
//! 2. A row on which an expression fails is returned. The gateway raises the error, if and when the
//!    statement gets to that row.
//! 3. The replica checks a program by the rules by which the gateway chose it, see `pushable`.
//! 4. Programs are sent from `Version::SCALE` on. A further operator, function, cast or aggregate
//!    needs a new version, and a test freezes their list. The analyzer chooses those of 0.2 only
//!    once that version is active.

mod interpreter;
mod pushable;
mod spec;
#[cfg(test)]
mod tests;
mod wire;
mod wire_expr;

pub use interpreter::Interpreter;
pub use pushable::{Aggregation, pushable_conjuncts};
pub use spec::{ProgramSpec, RowSource};
pub use wire::{ProgramOutput, take_partial};
