//! The channel on which the shell of `crdb demo` passes its `\demo` commands to the demo.

use tokio::sync::{mpsc, oneshot};

/// The help that `\?` adds in a demo.
pub(crate) const HELP: &str = r"
Demo cluster
  \demo ls          list the nodes with their addresses
  \demo stop WHAT   stop nodes at once, as a crash would; WHAT is a node, a zone or a region
  \demo start WHAT  start them again
  \demo isolate REGION    with --global, cut the region's links to the others
  \demo reconnect REGION  restore them
";

/// A `\demo` command.
#[derive(Debug)]
pub struct DemoRequest {
    /// The words after `\demo`.
    pub words: Vec<String>,
    /// The destination of the outcome.
    pub reply: oneshot::Sender<Result<DemoReply, String>>,
}

/// The outcome of a `\demo` command.
#[derive(Debug)]
pub struct DemoReply {
    /// The text to print.
    pub text: String,
    /// The SQL ports of the nodes that the command has stopped.
    pub stopped_ports: Vec<u16>,
    /// The SQL port of a running node, to which the shell moves if its own has stopped.
    pub running_port: Option<u16>,
}

pub(crate) async fn call(
    demo: Option<&mpsc::Sender<DemoRequest>>,
    words: Vec<String>,
) -> Result<DemoReply, String> {
    let demo = demo.ok_or("\\demo works only in the shell of crdb demo")?;
    let (reply, outcome) = oneshot::channel();
    demo.send(DemoRequest { words, reply }).await.map_err(|_| "the demo has ended")?;
    outcome.await.map_err(|_| "the demo has ended")?
}
