//! The `crdb` binary: arguments, start-up and the client commands.
//!
//! The database itself is in the library crates. This one parses flags, connects the parts, prints
//! output for users, and maps outcomes to exit codes.

mod audit_sink;
mod cli;
mod logging;
mod rotating_file;

fn main() -> std::process::ExitCode {
    cli::main()
}
