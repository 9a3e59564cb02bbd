//! `kubectl crdb console`: a local HTTP proxy to the web console of a node.
//!
//! The proxy speaks TLS to the node with root's certificate, so the browser needs neither the
//! cluster's CA nor a password, and the login works without a quorum. That makes the local port a
//! way in, which [`gate`] guards. When a node goes away, the proxy moves on to another.

mod gate;
mod upstream;

use std::convert::Infallible;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;

use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kube::ResourceExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use self::gate::{Gate, Verdict, reply};
use self::upstream::{Link, Upstream};
use crate::cluster;
use crate::failure::Failure;
use crate::flags::GlobalFlags;
use crate::output::{note, write_stdout};

/// The maximum size of a request's body. Only a login has one.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// Flags of `console`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ConsoleArgs {
    /// Local port to listen on [default: any free port]
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Only print the address
    #[arg(long)]
    no_browser: bool,
}

/// Runs `console` until it is interrupted.
pub(crate) async fn run(global: &GlobalFlags, args: &ConsoleArgs) -> Result<ExitCode, Failure> {
    let handle = cluster::find(global, None).await?;
    let name = handle.cluster.name_any();
    let upstream = Arc::new(Upstream::new(handle));
    upstream.connect().await?;
    let failed = |error| Failure::new(format!("cannot listen on port {}: {error}", args.port));
    let listener = TcpListener::bind(("127.0.0.1", args.port)).await.map_err(failed)?;
    let gate = Arc::new(Gate::new(listener.local_addr().map_err(failed)?.port()));
    write_stdout(&format!("{}\n", gate.url()))?;
    note(&format!("Forwarding the console of cluster {name}. Press Ctrl-C to stop."));
    let mut tasks = JoinSet::new();
    if !args.no_browser {
        tasks.spawn(open_browser(gate.launch_url()));
    }
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (stream, _) = accepted.map_err(failed)?;
                tasks.spawn(Box::pin(serve(stream, Arc::clone(&gate), Arc::clone(&upstream))));
            }
            Some(_) = tasks.join_next() => {}
        }
    }
}

async fn open_browser(url: String) {
    let opener = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let mut command = tokio::process::Command::new(opener);
    command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if !command.status().await.is_ok_and(|status| status.success()) {
        note(&format!("{opener} could not start a browser; open the address yourself."));
    }
}

/// Serves one connection of the browser, over its own connection to a node.
async fn serve(stream: TcpStream, gate: Arc<Gate>, upstream: Arc<Upstream>) {
    let link = Mutex::<Option<Link>>::default();
    let respond = |request: Request<Incoming>| async {
        let (mut request, body) = request.into_parts();
        let response = match gate.check(&request.uri) {
            Verdict::Respond(response) => response,
            Verdict::Forward(uri) => match Limited::new(body, REQUEST_BYTES_MAX).collect().await {
                Ok(body) => {
                    request.uri = uri;
                    let request = Request::from_parts(request, Full::new(body.to_bytes()));
                    let sent = upstream.send(&mut *link.lock().await, request).await;
                    sent.unwrap_or_else(|it| reply(StatusCode::BAD_GATEWAY, &it.to_string()))
                }
                Err(cause) => reply(StatusCode::BAD_REQUEST, &cause.to_string()),
            },
        };
        Ok::<_, Infallible>(response.map(Full::new))
    };
    let http = hyper::server::conn::http1::Builder::new();
    // An error means that the browser has gone.
    drop(http.serve_connection(TokioIo::new(stream), service_fn(respond)).await);
}
