//! TCP proxies between local nodes, which can cut or delay each link in either direction.
//!
//! ```text
//! node 1 ──connects──> proxy of node 2 ──> node 2
//!                      │ the caller is the process that owns the connecting socket
//!                      └ bytes 1→2 and 2→1 pass unless that direction is cut
//! ```
//!
//! Each node advertises its proxy's address. A cut link loses nothing and refuses nothing: it holds
//! back data and connection closes until it is healed, like a network that drops packets which TCP
//! then retransmits. A slow link adds a fixed latency to each byte without reducing throughput.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OnceCell, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The most bytes that a slow link buffers. Beyond it, the sender gets backpressure.
const MAX_BUFFERED_BYTES: usize = 1024 * 1024;

/// The latency and faults of one directed link.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Link {
    /// A permanent delay, which healing does not remove.
    distance: Duration,
    cut: bool,
    delay: Duration,
}

/// The state of each link, indexed as `[from][to]`.
type State = Vec<Vec<Link>>;

/// The proxies in front of all nodes.
#[derive(Debug)]
pub struct Links {
    state: watch::Sender<State>,
    pids: Arc<Mutex<Vec<Option<u32>>>>,
    ports: Vec<u16>,
    /// The proxy tasks, aborted on drop.
    _proxies: JoinSet<()>,
}

impl Links {
    /// Starts a proxy for each of the nodes' listening ports.
    ///
    /// # Errors
    ///
    /// There is no free port.
    pub async fn open(nodes: &[u16]) -> Result<Links> {
        let whole = vec![vec![Link::default(); nodes.len()]; nodes.len()];
        let (state, seen) = watch::channel(whole);
        let pids = Arc::new(Mutex::new(vec![None; nodes.len()]));
        let (mut proxies, mut ports) = (JoinSet::new(), Vec::new());
        for (to, port) in nodes.iter().enumerate() {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            ports.push(listener.local_addr()?.port());
            let proxy =
                LinkProxy { to, target: *port, pids: Arc::clone(&pids), state: seen.clone() };
            proxies.spawn(proxy.serve(listener));
        }
        Ok(Links { state, pids, ports, _proxies: proxies })
    }

    /// The port of a node's proxy.
    #[must_use]
    pub fn port(&self, node: usize) -> u16 {
        self.ports.get(node).copied().unwrap_or_default()
    }

    /// Records a node's process id, by which its outgoing connections are recognized.
    pub fn set_pid(&self, node: usize, pid: u32) {
        if let Some(slot) = self.pids.lock().get_mut(node) {
            *slot = Some(pid);
        }
    }

    /// Cuts the link from one node to another, in that direction.
    pub fn cut(&self, from: usize, to: usize) {
        self.change(from, to, |link| link.cut = true);
    }

    /// Adds latency to the link from one node to another, in that direction.
    pub fn delay(&self, from: usize, to: usize, delay: Duration) {
        self.change(from, to, |link| link.delay = delay);
    }

    /// Sets a permanent latency between two nodes, in both directions.
    pub fn set_distance(&self, a: usize, b: usize, one_way: Duration) {
        self.change(a, b, |link| link.distance = one_way);
        self.change(b, a, |link| link.distance = one_way);
    }

    fn change(&self, from: usize, to: usize, change: impl FnOnce(&mut Link)) {
        self.state.send_modify(|state| {
            if let Some(link) = state.get_mut(from).and_then(|row| row.get_mut(to)) {
                change(link);
            }
        });
    }

    /// Heals all links.
    pub fn heal(&self) {
        let whole = |link: &mut Link| *link = Link { distance: link.distance, ..Link::default() };
        self.state.send_modify(|state| state.iter_mut().flatten().for_each(whole));
    }
}

/// The proxy in front of one node.
struct LinkProxy {
    to: usize,
    target: u16,
    pids: Arc<Mutex<Vec<Option<u32>>>>,
    state: watch::Receiver<State>,
}

impl LinkProxy {
    async fn serve(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => {
                    let Ok((stream, peer)) = accepted else { continue };
                    let (pids, from) = (Arc::clone(&self.pids), OnceCell::new());
                    let route = Route { to: self.to, caller_port: peer.port(), pids, from };
                    connections.spawn(forward(stream, self.target, route, self.state.clone()));
                }
                Some(_) = connections.join_next() => {}
            }
        }
    }
}

/// The two ends of one connection.
struct Route {
    to: usize,
    caller_port: u16,
    pids: Arc<Mutex<Vec<Option<u32>>>>,
    /// The calling node, or `None` for a client, once that has been looked up.
    from: OnceCell<Option<usize>>,
}

/// A direction of a connection.
#[derive(Clone, Copy)]
enum Direction {
    Request,
    Response,
}

impl Route {
    /// Waits until the link in this direction is not cut, and returns its latency.
    async fn pass(
        &self,
        direction: Direction,
        state: &mut watch::Receiver<State>,
    ) -> Result<Duration> {
        if state.borrow().iter().flatten().all(|link| *link == Link::default()) {
            return Ok(Duration::ZERO);
        }
        let Some(caller) = *self.from.get_or_try_init(|| self.find_caller()).await? else {
            return Ok(Duration::ZERO);
        };
        let (from, to) = match direction {
            Direction::Request => (caller, self.to),
            Direction::Response => (self.to, caller),
        };
        let link_in = |state: &State| state.get(from).and_then(|row| row.get(to)).copied();
        let state = state.wait_for(|state| link_in(state).is_none_or(|link| !link.cut)).await?;
        Ok(link_in(&state).map_or(Duration::ZERO, |link| link.distance + link.delay))
    }

    /// Returns the node whose process owns the caller's socket.
    ///
    /// The lookup takes longer the more sockets there are. On the runtime's own threads it would
    /// stall all links, whose callers would then reconnect and slow it down further.
    async fn find_caller(&self) -> Result<Option<usize>> {
        let (pids, port) = (self.pids.lock().clone(), self.caller_port);
        let find = move || {
            let table = std::fs::read_to_string("/proc/self/net/tcp")?;
            let Some(socket) = socket_of(&table, port) else { return Ok(None) };
            Ok(pids.iter().position(|pid| pid.is_some_and(|pid| owns_socket(pid, &socket))))
        };
        tokio::task::spawn_blocking(find).await?
    }
}

/// Returns the `/proc` link target of the socket with this local port.
fn socket_of(table: &str, port: u16) -> Option<String> {
    let suffix = format!(":{port:04X}");
    for line in table.lines().skip(1) {
        let mut fields = line.split_whitespace().skip(1);
        let (local, inode) = (fields.next().unwrap_or_default(), fields.nth(7));
        // Only the connecting end has this local port. A lingering closed socket may have it too,
        // but has no inode.
        if let Some(inode) = inode.filter(|inode| *inode != "0" && local.ends_with(&suffix)) {
            return Some(format!("socket:[{inode}]"));
        }
    }
    None
}

fn owns_socket(pid: u32, socket: &str) -> bool {
    let Ok(files) = std::fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
    files
        .flatten()
        .any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target == Path::new(socket)))
}

async fn forward(
    caller: TcpStream,
    target: u16,
    route: Route,
    mut state: watch::Receiver<State>,
) -> Result<()> {
    // A cut link does not even let a connection be established.
    route.pass(Direction::Request, &mut state).await?;
    route.pass(Direction::Response, &mut state).await?;
    let node = TcpStream::connect(("127.0.0.1", target)).await.context("the node is down")?;
    caller.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let (caller_in, caller_out) = caller.into_split();
    let (node_in, node_out) = node.into_split();
    let there = pump(caller_in, node_out, &route, Direction::Request, state.clone());
    let back = pump(node_in, caller_out, &route, Direction::Response, state);
    // An error in one direction, such as a reset, also ends the other.
    tokio::try_join!(there, back)?;
    Ok(())
}

async fn pump(
    mut input: tokio::net::tcp::OwnedReadHalf,
    mut output: tokio::net::tcp::OwnedWriteHalf,
    route: &Route,
    direction: Direction,
    mut state: watch::Receiver<State>,
) -> Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    // Delayed chunks with their delivery times. An empty chunk marks the end of the connection.
    let mut held: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let (mut bytes, mut ended) = (0, false);
    loop {
        let due = held.front().map(|(due, _)| *due);
        tokio::select! {
            outcome = input.read(&mut buffer), if !ended && bytes < MAX_BUFFERED_BYTES => {
                let delay = route.pass(direction, &mut state).await?;
                let read = buffer.get(..outcome?).unwrap_or_default();
                ended = read.is_empty();
                if delay.is_zero() && held.is_empty() && !ended {
                    output.write_all(read).await?;
                    continue;
                }
                let due = Instant::now() + delay;
                // Preserve the order of the bytes.
                let due = held.back().map_or(due, |(last, _)| due.max(*last));
                bytes += read.len();
                held.push_back((due, read.to_vec()));
            }
            () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                route.pass(direction, &mut state).await?;
                let Some((_, there)) = held.pop_front() else { continue };
                if there.is_empty() {
                    output.shutdown().await?;
                    return Ok(());
                }
                bytes -= there.len();
                output.write_all(&there).await?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crdb_testkit::Timeout;
    use tokio::time::timeout;

    use super::*;

    async fn echo(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut buffer = [0; 16];
            while let Ok(count @ 1..) = stream.read(&mut buffer).await {
                stream.write_all(&buffer[..count]).await.unwrap();
            }
        }
    }

    async fn receive(stream: &mut TcpStream) -> [u8; 2] {
        let mut bytes = [0; 2];
        timeout(Timeout::Short.duration(), stream.read_exact(&mut bytes)).await.unwrap().unwrap();
        bytes
    }

    /// Whether nothing arrives for long enough that the proxy has read what was sent.
    async fn is_silent(stream: &TcpStream) -> bool {
        timeout(Duration::from_millis(300), stream.peek(&mut [0])).await.is_err()
    }

    #[tokio::test]
    async fn a_cut_or_slow_link_holds_back_one_way() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut server = JoinSet::new();
        server.spawn(echo(listener));
        // This process plays node 2 and calls node 1.
        let links = Links::open(&[port, 1]).await.unwrap();
        links.set_pid(1, std::process::id());
        let mut stream = TcpStream::connect(("127.0.0.1", links.port(0))).await.unwrap();
        stream.write_all(b"ab").await.unwrap();
        assert_eq!(&receive(&mut stream).await, b"ab");
        for (from, to) in [(1, 0), (0, 1)] {
            links.cut(from, to);
            stream.write_all(b"cd").await.unwrap();
            assert!(is_silent(&stream).await, "{from} to {to} is cut");
            links.heal();
            assert_eq!(&receive(&mut stream).await, b"cd", "{from} to {to} is healed");
        }
        // A slow link delivers everything in order, only later.
        let delay = Duration::from_millis(400);
        links.delay(1, 0, delay);
        let sent = Instant::now();
        stream.write_all(b"12").await.unwrap();
        assert!(is_silent(&stream).await || sent.elapsed() >= delay);
        links.heal();
        stream.write_all(b"34").await.unwrap();
        assert_eq!([receive(&mut stream).await, receive(&mut stream).await], [*b"12", *b"34"]);
        assert!(sent.elapsed() >= delay, "{:?}", sent.elapsed());
        // Healing does not remove a distance.
        links.set_distance(0, 1, delay / 2);
        links.heal();
        let sent = Instant::now();
        stream.write_all(b"56").await.unwrap();
        stream.read_exact(&mut [0; 2]).await.unwrap();
        assert!(sent.elapsed() >= delay, "{:?}", sent.elapsed());
        links.set_distance(0, 1, Duration::ZERO);
        // A cut of another link has no effect.
        links.cut(0, 0);
        stream.write_all(b"ef").await.unwrap();
        assert_eq!(&receive(&mut stream).await, b"ef");
    }
}
