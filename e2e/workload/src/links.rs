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
//! A lossy link holds back random chunks, and all after them, until TCP would retransmit them.
//!
//! The bytes are never inspected, so a relayed connection counts as the relay's, as in a network.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OnceCell, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::callers::{Callers, socket_inode};

mod callers;

/// The most bytes that a slow link buffers. Beyond it, the sender gets backpressure.
const MAX_BUFFERED_BYTES: usize = 1024 * 1024;
/// The time after which a new connection on a cut link is dropped. Its caller has given up, and a
/// long cut would use up all file descriptors.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Linux's shortest retransmission timeout. It doubles with each loss of the same packet.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// The most times that one packet is lost.
const MAX_LOSSES: u32 = 6;

/// The latency and faults of one directed link.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Link {
    /// A permanent delay, which healing does not remove.
    distance: Duration,
    cut: bool,
    /// Whether the connections that were dialed in this direction are cut, both ways.
    dialed_cut: bool,
    delay: Duration,
    loss_percent: u8,
}

impl Link {
    fn latency(self) -> Duration {
        self.distance + self.delay
    }

    /// Draws the number of times that a packet is lost before it arrives.
    fn draw_losses(self, rng: &mut StdRng) -> u32 {
        let arrives =
            |_: &u32| self.loss_percent == 0 || self.loss_percent <= rng.random_range(0..100);
        (0..MAX_LOSSES).find(arrives).unwrap_or(MAX_LOSSES)
    }
}

/// The bytes in flight in one direction of a connection, which are delivered in order.
#[derive(Default)]
struct InFlight {
    chunks: VecDeque<Chunk>,
    bytes: usize,
}

/// The bytes of one read, which stand for one packet. None mark the end of the connection.
struct Chunk {
    bytes: Vec<u8>,
    due: Instant,
    /// The losses that the sender has not yet noticed.
    losses: u32,
}

impl InFlight {
    fn push(&mut self, now: Instant, bytes: &[u8], link: Link, losses: u32) {
        let timeouts =
            |losses: u32| (RETRANSMISSION_TIMEOUT + link.latency() * 2) * (2_u32.pow(losses) - 1);
        if losses == 0 && link.loss_percent > 0 {
            // Fast retransmit: the acknowledgement of this packet reveals the earlier losses.
            for lost in self.chunks.iter_mut().filter(|it| it.losses > 0) {
                lost.losses -= 1;
                lost.due = lost.due.min(now + link.latency() * 3 + timeouts(lost.losses));
            }
        }
        let due = now + link.latency() + timeouts(losses);
        self.bytes += bytes.len();
        self.chunks.push_back(Chunk { bytes: bytes.to_vec(), due, losses });
    }

    /// The delivery time of the next chunk.
    fn due(&self) -> Option<Instant> {
        self.chunks.front().map(|it| it.due)
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let chunk = self.chunks.pop_front()?;
        self.bytes -= chunk.bytes.len();
        Some(chunk.bytes)
    }
}

/// The state of each link, indexed as `[from][to]`.
type State = Vec<Vec<Link>>;

/// The proxies in front of all nodes.
#[derive(Debug)]
pub struct Links {
    state: watch::Sender<State>,
    callers: Arc<Callers>,
    ports: Vec<u16>,
    /// The proxy tasks, aborted on drop.
    _proxies: JoinSet<()>,
}

impl Links {
    /// Starts a proxy for each of the nodes' listening ports.
    ///
    /// # Errors
    ///
    /// There is no free port, or the kernel cannot look up sockets.
    pub async fn open(nodes: &[u16]) -> Result<Links> {
        let whole = vec![vec![Link::default(); nodes.len()]; nodes.len()];
        let (state, seen) = watch::channel(whole);
        let callers = Arc::new(Callers::default());
        let (mut proxies, mut ports) = (JoinSet::new(), Vec::new());
        for (to, target) in nodes.iter().enumerate() {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let port = listener.local_addr()?.port();
            ensure!(socket_inode([port, 0])?.is_some(), "the kernel needs the module tcp_diag");
            ports.push(port);
            let proxy = LinkProxy {
                to,
                port,
                target: *target,
                callers: Arc::clone(&callers),
                state: seen.clone(),
            };
            proxies.spawn(proxy.serve(listener));
        }
        Ok(Links { state, callers, ports, _proxies: proxies })
    }

    /// The port of a node's proxy.
    #[must_use]
    pub fn port(&self, node: usize) -> u16 {
        self.ports.get(node).copied().unwrap_or_default()
    }

    /// Records a node's process id, by which its outgoing connections are recognized.
    pub fn set_pid(&self, node: usize, pid: u32) {
        self.callers.set_pid(node, pid);
    }

    /// Cuts the link from one node to another, in that direction.
    pub fn cut(&self, from: usize, to: usize) {
        self.change(from, to, |link| link.cut = true);
    }

    /// Cuts the connections that `from` dials to `to`, old and new, and spares those that `to`
    /// dials.
    pub fn cut_dialed(&self, from: usize, to: usize) {
        self.change(from, to, |link| link.dialed_cut = true);
    }

    /// Sets the packet loss of the link from one node to another, in that direction.
    pub fn lose(&self, from: usize, to: usize, percent: u8) {
        self.change(from, to, |link| link.loss_percent = percent);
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
    port: u16,
    target: u16,
    callers: Arc<Callers>,
    state: watch::Receiver<State>,
}

impl LinkProxy {
    async fn serve(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => {
                    let Ok((stream, peer)) = accepted else { continue };
                    let (callers, ports) = (Arc::clone(&self.callers), [peer.port(), self.port]);
                    let route = Route { to: self.to, ports, callers, from: OnceCell::new() };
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
    /// The ports of the caller and of the proxy.
    ports: [u16; 2],
    callers: Arc<Callers>,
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
    /// Waits until the link in this direction is not cut, and returns it.
    async fn pass(&self, direction: Direction, state: &mut watch::Receiver<State>) -> Result<Link> {
        if state.borrow().iter().flatten().all(|link| *link == Link::default()) {
            return Ok(Link::default());
        }
        let Some(caller) = self.caller().await? else {
            return Ok(Link::default());
        };
        let (from, to) = match direction {
            Direction::Request => (caller, self.to),
            Direction::Response => (self.to, caller),
        };
        let link = |state: &State, from: usize, to: usize| {
            state.get(from).and_then(|row| row.get(to)).copied().unwrap_or_default()
        };
        let is_open = |it: &State| !link(it, from, to).cut && !link(it, caller, self.to).dialed_cut;
        let state = state.wait_for(is_open).await?;
        Ok(link(&state, from, to))
    }

    async fn caller(&self) -> Result<Option<usize>> {
        self.from.get_or_try_init(|| self.callers.find(self.ports)).await.copied()
    }
}

async fn forward(
    caller: TcpStream,
    target: u16,
    route: Route,
    mut state: watch::Receiver<State>,
) -> Result<()> {
    // A cut link does not even let a connection be established.
    for direction in [Direction::Request, Direction::Response] {
        tokio::time::timeout(CONNECT_TIMEOUT, route.pass(direction, &mut state)).await??;
    }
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
    let (mut held, mut ended) = (InFlight::default(), false);
    // The chunks depend on the timing of the processes, so the run's seed could not repeat losses.
    let mut rng = StdRng::seed_from_u64(u64::from(route.ports[0]) * 2 + direction as u64);
    loop {
        let due = held.due();
        tokio::select! {
            outcome = input.read(&mut buffer), if !ended && held.bytes < MAX_BUFFERED_BYTES => {
                let link = route.pass(direction, &mut state).await?;
                let read = buffer.get(..outcome?).unwrap_or_default();
                ended = read.is_empty();
                let losses = link.draw_losses(&mut rng);
                if link.latency().is_zero() && losses == 0 && due.is_none() && !ended {
                    output.write_all(read).await?;
                } else {
                    held.push(Instant::now(), read, link, losses);
                }
            }
            () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                route.pass(direction, &mut state).await?;
                let Some(there) = held.pop() else { continue };
                if there.is_empty() {
                    output.shutdown().await?;
                    return Ok(());
                }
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

    #[test]
    fn a_lost_packet_waits_for_timeouts_or_for_later_packets() {
        let link = Link { loss_percent: 10, ..Link::default() };
        let (now, mut held) = (Instant::now(), InFlight::default());
        for (bytes, losses, timeouts) in [(b"a", 2, 3), (b"b", 1, 3), (b"c", 0, 1), (b"d", 0, 0)] {
            held.push(now, bytes, link, losses);
            assert_eq!(held.due(), Some(now + RETRANSMISSION_TIMEOUT * timeouts));
        }
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| held.pop()).flatten()), b"abcd");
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
        links.cut_dialed(1, 0);
        stream.write_all(b"cd").await.unwrap();
        assert!(is_silent(&stream).await, "the caller's connections are cut");
        links.heal();
        assert_eq!(&receive(&mut stream).await, b"cd");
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
        links.cut_dialed(0, 1);
        stream.write_all(b"ef").await.unwrap();
        assert_eq!(&receive(&mut stream).await, b"ef");
    }
}
