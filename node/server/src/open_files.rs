//! The limit of open files, and its division among the parts of a node.
//!
//! A store that cannot open a file stops, and a node that cannot open a socket loses its peers. So
//! everything that clients can make more of has a share of the limit, and the rest is kept free.
//!
//! | share | of the limit | when it is used up |
//! |---|---|---|
//! | runtimes, listeners, logs, name look-ups | 48 | |
//! | table files of the store | 3/16 | RocksDB closes the least recently used |
//! | its log, compactions, files that readers pin, snapshots | 1/16 | |
//! | connections to peers, and their streams to this node | 1/8 | |
//! | tunnels between peers | half of that | refused |
//! | calls to peers for SQL statements | 1/64 | they wait |
//! | connections of unknown protocol | 1/16, and what SQL leaves | the oldest is closed |
//! | gRPC connections | 1/16 | the longest idle is closed |
//! | HTTP connections | 1/32 | the oldest is closed |
//! | SQL connections | the rest | 53300 |

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::limits::Limits;

/// The smallest limit of open files whose shares let a node work in a small cluster.
pub const OPEN_FILES_MIN: u64 = 256;
/// Linux's default for `fs.nr_open`; a higher limit is of no use to a node.
const OPEN_FILES_MAX: u64 = 1 << 20;
/// The number of file descriptors reserved regardless of load.
const FIXED: usize = 48;

/// The error for a limit of open files that a node cannot work with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the node may open {0} files and needs at least {OPEN_FILES_MIN}; raise the hard limit \
     with `ulimit -n`, or with LimitNOFILE in a systemd unit"
)]
pub struct TooFewFiles(u64);

/// Raises the process's soft limit of open files to the hard limit, and returns the limit in force.
#[must_use]
pub fn raise_open_files_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let [soft, hard] =
        [current, maximum].map(|limit| limit.unwrap_or(u64::MAX).min(OPEN_FILES_MAX));
    if soft >= hard {
        return soft;
    }
    // If the kernel refuses, the node works within the soft limit, and logs it.
    setrlimit(Resource::Nofile, Rlimit { current: Some(hard), maximum }).map_or(soft, |()| hard)
}

/// The shares of a node's limit of open files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileBudget {
    /// RocksDB's `max_open_files`.
    pub(crate) table_files: usize,
    /// Concurrent calls to peers on behalf of SQL clients.
    pub(crate) sql_peer_calls: usize,
    /// Connections of still unknown protocol, when all SQL connections are in use.
    pub(crate) handshakes: usize,
    /// Incoming gRPC connections, of peers and admin clients.
    pub(crate) grpc: usize,
    /// Tunnels that the node relays, of two sockets each.
    pub(crate) tunnels: usize,
    pub(crate) http: usize,
    pub(crate) sql: usize,
}

impl FileBudget {
    pub(crate) fn new(open_files: u64, limits: &Limits) -> Result<Self, TooFewFiles> {
        if open_files < OPEN_FILES_MIN {
            return Err(TooFewFiles(open_files));
        }
        let all = usize::try_from(open_files.min(OPEN_FILES_MAX)).unwrap_or(usize::MAX);
        let (storage, peers) = (all / 4, all / 8);
        let sql_peer_calls = (all / 64).min(limits.sql_peer_calls_max);
        let handshakes = (all / 16).min(limits.pending_handshakes_max);
        let grpc = (all / 16).min(limits.grpc_connections_max);
        let http = (all / 32).min(limits.http_connections_max);
        let reserved = FIXED + storage + peers + sql_peer_calls + handshakes + grpc + http;
        let (table_files, sql) = (storage / 4 * 3, all - reserved);
        let tunnels = (peers / 4).min(limits.tunnels_max);
        Ok(Self { table_files, sql_peer_calls, handshakes, grpc, tunnels, http, sql })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(open_files: u64) -> Result<FileBudget, TooFewFiles> {
        FileBudget::new(open_files, &Limits::default())
    }

    #[test]
    fn the_documented_limits_leave_this_many_sql_connections() {
        let sql = [256, 1_024, 65_536].map(|limit| budget(limit).unwrap().sql);
        assert_eq!(sql, [68, 416, 38_608]);
    }

    #[test]
    fn clients_never_get_the_shares_of_storage_and_peers() {
        for limit in (OPEN_FILES_MIN..5_000).chain([OPEN_FILES_MAX, u64::MAX]) {
            let it = budget(limit).unwrap();
            let clients = it.sql + it.sql_peer_calls + it.handshakes + it.grpc + it.http;
            let all = usize::try_from(limit.min(OPEN_FILES_MAX)).unwrap();
            assert!(clients + it.table_files + FIXED + all / 6 <= all, "{limit}: {it:?}");
            assert!(it.sql >= all / 4, "{limit}: {it:?}");
        }
    }

    #[test]
    fn a_limit_that_is_too_low_is_refused_with_the_remedy() {
        let error = budget(OPEN_FILES_MIN - 1).unwrap_err().to_string();
        assert!(error.contains("may open 255 files") && error.contains("ulimit -n"), "{error}");
    }
}
