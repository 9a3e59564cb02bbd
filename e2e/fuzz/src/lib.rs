//! Fuzz targets for the parsers that read bytes from clients, peers and proxies.
//!
//! A finding is a panic, a stack overflow, a timeout, excessive memory, or a broken property that
//! the target asserts. `cargo xtask soak fuzz` runs the targets under libFuzzer.

mod access;
mod sql;
mod wire;

/// A parser under test.
#[derive(Debug)]
pub struct Target {
    /// The name on the command line.
    pub name: &'static str,
    /// Runs the parser on one input, and panics on a finding.
    pub check: fn(&[u8]),
    /// Returns valid inputs, from which the fuzzer starts.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "pgwire-startup", check: wire::startup, seeds: wire::startup_seeds },
    Target { name: "pgwire-messages", check: wire::messages, seeds: wire::message_seeds },
    Target { name: "peer-frames", check: wire::peer_frames, seeds: wire::peer_frame_seeds },
    Target { name: "proxy-header", check: wire::proxy_header, seeds: wire::proxy_header_seeds },
    Target { name: "sql", check: sql::statements, seeds: sql::statement_seeds },
    Target { name: "copy", check: sql::copy, seeds: sql::copy_seeds },
    Target { name: "host-rules", check: access::rules, seeds: access::rule_seeds },
    Target { name: "scram", check: access::scram, seeds: access::scram_seeds },
];
