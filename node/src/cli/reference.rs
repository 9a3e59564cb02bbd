//! Generates `docs/reference/crdb.md`, and checks the manual's examples and the released flags.

use clap::CommandFactory as _;
use crdb_testkit::interface;
use crdb_testkit::reference::{Manual, SharedFlags, command_sections, notice};

use super::Cli;

const INTRODUCTION: &str = "\
`crdb` runs a node, and is the client for SQL and administration. `crdb help COMMAND` prints the \
same text.\n[Certificates and connections](command-line.md) explains how a client logs in.\n";

const SHARED: &[SharedFlags] = &[
    SharedFlags { title: "Node flags", flag: "advertise-addr" },
    SharedFlags { title: "Connection flags", flag: "url" },
    SharedFlags { title: "Shell flags", flag: "echo-sql" },
    SharedFlags { title: "Load flags", flag: "drop" },
    SharedFlags { title: "Run flags", flag: "max-ops" },
];

#[test]
fn the_command_reference_is_current() {
    let sections = command_sections(Cli::command(), SHARED);
    let page = format!("# The crdb command\n\n{}\n{INTRODUCTION}{sections}", notice(file!()));
    Manual::find(env!("CARGO_MANIFEST_DIR")).assert_page("crdb.md", &page);
}

#[test]
fn the_examples_of_the_manual_parse() {
    Manual::find(env!("CARGO_MANIFEST_DIR")).assert_examples_parse(&Cli::command());
}

#[test]
fn released_flags_stay() {
    let lines = interface::of_command(Cli::command());
    interface::assert_compatible(env!("CARGO_MANIFEST_DIR"), "crdb", lines);
}
