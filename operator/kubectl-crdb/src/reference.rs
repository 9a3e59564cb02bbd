//! Generates `docs/reference/kubectl-crdb.md`, and checks examples and the released flags.

use clap::CommandFactory as _;
use crdb_testkit::interface;
use crdb_testkit::reference::{Manual, SharedFlags, command_sections, notice};

use crate::cli::Cli;

const INTRODUCTION: &str = "\
`kubectl crdb` shows and edits the [custom resources](custom-resources.md), with your own \
permissions. `--help` prints the same text.\n\
Its exit status is 0 for success, 1 for a failure, 2 for a usage error, 3 for a refusal, and 4 at \
`--timeout`.\n";

const SHARED: &[SharedFlags] = &[
    SharedFlags { title: "Change flags", flag: "force" },
    SharedFlags { title: "Output flags", flag: "no-headers" },
];

#[test]
fn the_command_reference_is_current() {
    let sections = command_sections(Cli::command(), SHARED);
    let page = format!("# The kubectl plugin\n\n{}\n{INTRODUCTION}{sections}", notice(file!()));
    Manual::find(env!("CARGO_MANIFEST_DIR")).assert_page("kubectl-crdb.md", &page);
}

#[test]
fn the_examples_of_the_manual_parse() {
    Manual::find(env!("CARGO_MANIFEST_DIR")).assert_examples_parse(&Cli::command());
}

#[test]
fn released_flags_stay() {
    let mut lines = interface::of_command(Cli::command());
    // Only --dead-sites lifts this requirement, but clap does not list a conditional one.
    let parses = |line| crate::change::tests::parse(line).is_ok();
    assert_eq!(["recover n1", "recover"].map(parses), [true, false]);
    lines.push("kubectl-crdb recover: requires [argument 1]".to_owned());
    interface::assert_compatible(env!("CARGO_MANIFEST_DIR"), "kubectl-crdb", lines);
}
