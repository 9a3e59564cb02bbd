//! Tests of the crate's public interface.

#![cfg(test)]

mod limits;
mod postgres;
mod properties;

use crdb_jsonpath::{Limits, Options};
use crdb_value::civil::Civil;

/// Returns options with limits that only a runaway path reaches.
fn options() -> Options<'static> {
    Options {
        variables: None,
        silent: false,
        zone: None,
        today: Civil { year: 2027, month: 1, day: 9, micros: 0 },
        limits: Limits { steps: 100_000, result_bytes: 1 << 20 },
    }
}
