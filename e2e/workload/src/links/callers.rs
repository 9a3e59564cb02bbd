//! The lookup of the node that dialed a connection, by the process that owns its socket.
//!
//! Nodes dial in bursts, and dial again when they get no answer, so a lookup must be cheap.

use std::collections::HashMap;
use std::fs;
use std::net::Ipv4Addr;

use anyhow::Result;
use parking_lot::Mutex;
use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};
use tokio::time::Instant;

/// The netlink message type of a request for a socket, and of the response unless it is an error.
const SOCK_DIAG_BY_FAMILY: u16 = 20;

/// The nodes' processes and their sockets.
#[derive(Debug, Default)]
pub(super) struct Callers {
    pids: Mutex<HashMap<usize, u32>>,
    scan: tokio::sync::Mutex<Scan>,
}

/// The latest scan of the nodes' open files, which concurrent lookups share.
#[derive(Debug, Default)]
struct Scan {
    began: Option<Instant>,
    /// The node of each socket, by its inode.
    owners: HashMap<u32, usize>,
}

impl Callers {
    pub(super) fn set_pid(&self, node: usize, pid: u32) {
        self.pids.lock().insert(node, pid);
    }

    /// Returns the node that has the socket with this local and remote port open.
    pub(super) async fn find(&self, ports: [u16; 2]) -> Result<Option<usize>> {
        let Some(inode) = socket_inode(ports)? else { return Ok(None) };
        let asked = Some(Instant::now());
        let mut scan = self.scan.lock().await;
        if !scan.owners.contains_key(&inode) && scan.began <= asked {
            let (began, pids) = (Some(Instant::now()), self.pids.lock().clone());
            let owners = tokio::task::spawn_blocking(move || owners(&pids)).await?;
            *scan = Scan { began, owners };
        }
        Ok(scan.owners.get(&inode).copied())
    }
}

fn owners(pids: &HashMap<usize, u32>) -> HashMap<u32, usize> {
    let inode = |file: fs::DirEntry| -> Option<u32> {
        let target = fs::read_link(file.path()).ok()?;
        target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    };
    let mut owners = HashMap::new();
    for (node, pid) in pids {
        let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { continue };
        owners.extend(files.flatten().filter_map(inode).map(|it| (it, *node)));
    }
    owners
}

/// Returns the inode of the open loopback socket with this local and remote port; see sock_diag(7).
/// A read of `/proc/net/tcp` would take milliseconds, and may skip rows.
pub(super) fn socket_inode(ports: [u16; 2]) -> Result<Option<u32>> {
    let mut request = Vec::<u8>::new();
    // nlmsghdr: the length, the type and NLM_F_REQUEST, without a sequence number or sender.
    request.extend(72_u32.to_ne_bytes());
    request.extend([SOCK_DIAG_BY_FAMILY, 1, 0, 0, 0, 0].into_iter().flat_map(u16::to_ne_bytes));
    // inet_diag_req_v2: AF_INET and TCP, in any state.
    request.extend([2_u8, 6, 0, 0, 0xff, 0xff, 0xff, 0xff]);
    // inet_diag_sockid: both ports, both addresses, any interface, and no cookie.
    let host = Ipv4Addr::LOCALHOST.to_bits();
    let words = [host, 0, 0, 0, host, 0, 0, 0, 0, u32::MAX, u32::MAX];
    request.extend(ports.into_iter().flat_map(u16::to_be_bytes));
    request.extend(words.into_iter().flat_map(u32::to_be_bytes));
    let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::SOCK_DIAG));
    let kernel = socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol)?;
    rustix::io::write(&kernel, &request)?;
    // nlmsghdr and inet_diag_msg, which ends with the inode.
    let mut response = [0_u8; 88];
    rustix::io::read(&kernel, &mut response)?;
    let is_found = u16::from_ne_bytes([response[4], response[5]]) == SOCK_DIAG_BY_FAMILY;
    let inode = response.last_chunk::<4>().map(|it| u32::from_ne_bytes(*it));
    Ok(inode.filter(|it| is_found && *it != 0))
}
