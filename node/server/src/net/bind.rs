//! Binds listeners, and keeps two nodes from listening on the same address.
//!
//! The SQL listener sets `SO_REUSEPORT`, so that a load balancer on the same machine can listen on
//! the wildcard address with the same port. The kernel would then also let two nodes share an
//! address, so each takes an exclusive lock on its exact address. The lock is a Unix socket in the
//! abstract namespace: the kernel releases it when the process exits, and its scope is the network
//! namespace.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

use crate::address::Address;

/// The length of the kernel's accept queue.
pub(super) const BACKLOG: i32 = 1024;

/// The error for a listener that could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The host name does not resolve.
    #[error("cannot listen on {address}: the host does not resolve: {source}")]
    Resolve {
        /// The requested listen address.
        address: Address,
        /// The resolver's error.
        source: io::Error,
    },
    /// Another node owns the address.
    #[error("cannot listen on {address}: address already in use by another node")]
    Owned {
        /// The requested listen address.
        address: Address,
    },
    /// A socket call failed.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// The requested listen address.
        address: Address,
        /// The operating system's error.
        source: io::Error,
    },
}

impl BindError {
    /// Whether the address is already in use.
    #[must_use]
    pub fn in_use(&self) -> bool {
        match self {
            Self::Owned { .. } => true,
            Self::Bind { source, .. } => source.kind() == io::ErrorKind::AddrInUse,
            Self::Resolve { .. } => false,
        }
    }
}

/// A listening socket, with its address lock if it shares its port.
#[derive(Debug)]
pub(crate) struct BoundListener {
    pub listener: TcpListener,
    /// The bound address, with the actual port.
    pub local: SocketAddr,
    /// Held as long as the listener.
    pub lock: Option<AddressLock>,
}

/// The choice whether another process's wildcard listener may share a listener's port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// The port is not shared.
    Exclusive,
    /// `SO_REUSEPORT`, guarded by an [`AddressLock`].
    ReusePort,
}

/// Opens a listener on `address`.
pub(crate) fn bind(address: &Address, sharing: Sharing) -> Result<BoundListener, BindError> {
    let target = resolve(address)
        .map_err(|source| BindError::Resolve { address: address.clone(), source })?;
    let error = |source| BindError::Bind { address: address.clone(), source };
    let mut lock = None;
    if sharing == Sharing::ReusePort && target.port() != 0 {
        lock = Some(AddressLock::acquire(target, address)?);
    }
    let listener = listen(target, sharing).map_err(error)?;
    let local = listener.local_addr().map_err(error)?;
    if sharing == Sharing::ReusePort && lock.is_none() {
        lock = Some(AddressLock::acquire(local, address)?);
    }
    Ok(BoundListener { listener, local, lock })
}

fn listen(target: SocketAddr, sharing: Sharing) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(target), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.set_reuse_address(true)?;
    if target.is_ipv6() {
        // `[::]` and an empty host mean both families.
        socket.set_only_v6(false)?;
    }
    if sharing == Sharing::ReusePort {
        // With port 0, the kernel might otherwise pick a port that another process already shares.
        socket.set_reuse_port(target.port() != 0)?;
    }
    socket.bind(&target.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Resolves a listen address. IPv4 is preferred, so that `localhost` means the same to all nodes.
fn resolve(address: &Address) -> io::Result<SocketAddr> {
    if address.host.is_empty() {
        let v6 = SocketAddr::from((std::net::Ipv6Addr::UNSPECIFIED, address.port));
        let v4 = SocketAddr::from((std::net::Ipv4Addr::UNSPECIFIED, address.port));
        // On a machine without IPv6, creating such a socket fails.
        let has_v6 = Socket::new(Domain::IPV6, Type::STREAM, None).is_ok();
        return Ok(if has_v6 { v6 } else { v4 });
    }
    let found: Vec<SocketAddr> = (address.host.as_str(), address.port).to_socket_addrs()?.collect();
    let first = found.iter().find(|a| a.is_ipv4()).or_else(|| found.first());
    first.copied().ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no address found"))
}

/// The exclusive right of this process to an exact listen address.
#[derive(Debug)]
pub(crate) struct AddressLock {
    #[cfg(target_os = "linux")]
    _socket: std::os::unix::net::UnixListener,
}

impl AddressLock {
    #[cfg(target_os = "linux")]
    fn acquire(target: SocketAddr, address: &Address) -> Result<Self, BindError> {
        use std::os::linux::net::SocketAddrExt as _;
        use std::os::unix::net::{SocketAddr as UnixAddr, UnixListener};

        let error = |source: io::Error| {
            if source.kind() == io::ErrorKind::AddrInUse {
                BindError::Owned { address: address.clone() }
            } else {
                BindError::Bind { address: address.clone(), source }
            }
        };
        let name = UnixAddr::from_abstract_name(format!("crdb-listen/{target}")).map_err(error)?;
        UnixListener::bind_addr(&name).map(|socket| Self { _socket: socket }).map_err(error)
    }

    /// Without an abstract namespace, probes the address by connecting to it. Another process's
    /// wildcard listener is then mistaken for an owner, which errs on the safe side.
    #[cfg(not(target_os = "linux"))]
    fn acquire(target: SocketAddr, address: &Address) -> Result<Self, BindError> {
        let timeout = std::time::Duration::from_millis(200);
        match std::net::TcpStream::connect_timeout(&target, timeout) {
            Ok(_) => Err(BindError::Owned { address: address.clone() }),
            Err(_) => Ok(Self {}),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(port: u16) -> Address {
        Address { host: "127.0.0.1".into(), port }
    }

    #[tokio::test]
    async fn two_nodes_cannot_share_an_address() {
        let first = bind(&local(0), Sharing::ReusePort).unwrap();
        // Bind again with the real port, as a restarted node would.
        let address = local(first.local.port());
        drop(first);
        let first = bind(&address, Sharing::ReusePort).unwrap();
        let error = bind(&address, Sharing::ReusePort).unwrap_err();
        assert!(error.in_use(), "{error}");
        assert!(error.to_string().contains(&address.to_string()), "{error}");
        drop(first);
        bind(&address, Sharing::ReusePort).unwrap();
    }

    #[tokio::test]
    async fn a_foreign_wildcard_listener_does_not_block_a_restart() {
        let probe = bind(&local(0), Sharing::Exclusive).unwrap();
        let port = probe.local.port();
        drop(probe);
        let first = bind(&local(port), Sharing::ReusePort).unwrap();
        let balancer = listen(SocketAddr::from(([0, 0, 0, 0], port)), Sharing::ReusePort).unwrap();
        drop(first);
        bind(&local(port), Sharing::ReusePort).unwrap();
        drop(balancer);
    }

    #[tokio::test]
    async fn an_exclusive_listener_is_in_use() {
        let first = bind(&local(0), Sharing::Exclusive).unwrap();
        let error = bind(&local(first.local.port()), Sharing::Exclusive).unwrap_err();
        assert!(error.in_use(), "{error}");
    }
}
