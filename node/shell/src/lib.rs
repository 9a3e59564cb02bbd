//! The SQL shell of `crdb sql`, `crdb demo` and `kubectl crdb sql`.
//!
//! It is a plain PostgreSQL client with no dependency on the database's storage or SQL, so the
//! kubectl plugin can link it without them.
//!
//! ```text
//! flags, environment, URL -> Target            (target, security)
//! Target                  -> connection        (connect; transport, authentication, password)
//! terminal                -> prompt            (interactive; editor, terminal_mode, keys)
//! -e, -f, stdin, prompt   -> lines -> Shell    (input, shell)
//! lines                   -> statements        (split)  or commands (meta, help)
//! statement               -> Session -> wire   (session, wire)
//! \copy, data of a COPY   -> Session           (copy)
//! query of a CLI command  -> Client -> wire    (query)
//! server responses        -> text              (render, settings)
//! ```
//!
//! Parsing, splitting, settings and rendering are pure.
//!
//! Invariants:
//! 1. A statement is sent at most once, whatever happens to the connection.
//! 2. Results go to standard output, everything else to standard error.
//! 3. When not interactive, the shell exits with a failure at the first error.
//! 4. After Ctrl-C, no further statement of a script is sent.
//! 5. A script does not continue on a new connection that lacks its transaction or settings.

mod authentication;
mod complete;
mod connect;
mod copy;
mod demo;
mod editor;
mod help;
mod input;
mod interactive;
mod interrupt;
mod interval;
mod keys;
mod meta;
pub mod names;
mod password;
mod query;
pub mod render;
mod run;
mod security;
mod session;
mod session_state;
mod settings;
mod shell;
mod split;
mod target;
mod terminal_mode;
#[cfg(test)]
mod tests;
mod transport;
mod wire;

pub use demo::{DemoReply, DemoRequest};
pub use interval::parse_duration;
pub use query::{Client, QueryError, QueryResult};
pub use run::{ShellArgs, ShellExit, run, run_demo};
pub use security::{ChannelBinding, Password, Pem, Security, SecurityError, SslMode};
pub use session::Streams;
pub use target::{
    ConnectionArgs, DEFAULT_APPLICATION_NAME, DEFAULT_CONNECT_TIMEOUT, DEFAULT_PORT, Environment,
    Target, TargetError, certs_dir, parse_address, process_environment,
};
pub use wire::Parameter;
