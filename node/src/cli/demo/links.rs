//! The links between the regions of `crdb demo --global`: proxies that delay bytes, or hold them
//! back while a region is isolated.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use crdb_server::Redirects;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The regions of the demo.
pub(super) const REGIONS: [&str; 3] = ["us-east1", "us-west1", "europe-west1"];
/// The round-trip time in milliseconds of the link that does not touch each region.
const OPPOSITE_ROUND_TRIPS: [u64; 3] = [150, 90, 60];
/// The time after which a connection that waits for its link is dropped. Its caller has given up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after a failed accept, as when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const CHUNK_BYTES: usize = 16 << 10;
/// The limit on the chunks in flight in one direction of a connection.
const CHUNKS_MAX: usize = 256;

#[derive(Default)]
struct State {
    /// False while the cluster forms, which would otherwise take long.
    has_delays: bool,
    isolated: BTreeSet<usize>,
}

/// The proxies in front of all nodes, one for each other region.
#[derive(Default)]
pub(super) struct Links {
    state: watch::Sender<State>,
    redirects: [Redirects; 3],
    proxies: JoinSet<()>,
}

fn index_of(region: &str) -> Option<usize> {
    REGIONS.iter().position(|it| *it == region)
}

impl Links {
    /// Returns the proxies that the nodes of `region` dial.
    pub(super) fn redirects(&self, region: &str) -> Redirects {
        index_of(region).and_then(|it| self.redirects.get(it)).cloned().unwrap_or_default()
    }

    /// Starts the proxies of the node at `address`.
    pub(super) async fn add(&mut self, region: &str, address: &str) -> io::Result<()> {
        let Some(to) = index_of(region) else { return Ok(()) };
        for (from, redirects) in self.redirects.iter().enumerate().filter(|it| it.0 != to) {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            redirects.insert(address.to_owned(), listener.local_addr()?.to_string());
            let link = Link { ends: [from, to], state: self.state.subscribe() };
            self.proxies.spawn(link.serve(listener, address.to_owned()));
        }
        Ok(())
    }

    pub(super) fn start_delays(&self) {
        self.state.send_modify(|it| it.has_delays = true);
    }

    /// Cuts or restores all links of `region`.
    pub(super) fn set_isolated(&self, region: &str, is_isolated: bool) -> Result<(), String> {
        let unknown = || format!("{region:?} is not one of {}", REGIONS.join(", "));
        let region = index_of(region).ok_or_else(unknown)?;
        self.state.send_modify(|it| {
            it.isolated.remove(&region);
            it.isolated.extend(is_isolated.then_some(region));
        });
        Ok(())
    }
}

/// The link between two regions.
#[derive(Clone)]
struct Link {
    ends: [usize; 2],
    state: watch::Receiver<State>,
}

impl Link {
    async fn serve(self, listener: TcpListener, target: String) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((caller, _)) => {
                        connections.spawn(self.clone().forward(caller, target.clone()));
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }

    /// Waits until neither end is isolated.
    async fn opened(&mut self) -> io::Result<()> {
        let is_open = |state: &State| !self.ends.iter().any(|it| state.isolated.contains(it));
        self.state.wait_for(is_open).await.map(drop).map_err(io::Error::other)
    }

    fn one_way_delay(&self) -> Duration {
        let mut others = (0..).zip(OPPOSITE_ROUND_TRIPS).filter(|it| !self.ends.contains(&it.0));
        let millis = others.next().filter(|_| self.state.borrow().has_delays).map_or(0, |it| it.1);
        Duration::from_millis(millis) / 2
    }

    async fn forward(mut self, caller: TcpStream, target: String) -> io::Result<()> {
        tokio::time::timeout(CONNECT_TIMEOUT, self.opened()).await??;
        let node = TcpStream::connect(target).await?;
        caller.set_nodelay(true)?;
        node.set_nodelay(true)?;
        let ((caller_in, caller_out), (node_in, node_out)) =
            (caller.into_split(), node.into_split());
        tokio::try_join!(self.pump(caller_in, node_out), self.pump(node_in, caller_out)).map(drop)
    }

    /// Copies one direction of a connection until it ends.
    async fn pump(&self, mut input: OwnedReadHalf, mut output: OwnedWriteHalf) -> io::Result<()> {
        let (sender, mut chunks) = mpsc::channel(CHUNKS_MAX);
        let read = async move {
            let mut buffer = vec![0; CHUNK_BYTES];
            while let count @ 1.. = input.read(&mut buffer).await? {
                let chunk = buffer.get(..count).unwrap_or_default().to_vec();
                let due = Instant::now() + self.one_way_delay();
                sender.send((due, chunk)).await.map_err(io::Error::other)?;
            }
            Ok(())
        };
        let mut link = self.clone();
        let write = async {
            while let Some((due, chunk)) = chunks.recv().await {
                if due > Instant::now() {
                    tokio::time::sleep_until(due).await;
                }
                link.opened().await?;
                output.write_all(&chunk).await?;
            }
            link.opened().await?;
            output.shutdown().await
        };
        tokio::try_join!(read, write).map(drop)
    }
}
