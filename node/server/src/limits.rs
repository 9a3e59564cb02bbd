//! The bounds of a node: those of the server itself, and of all crates below together.
//!
//! Users do not change them. Tests do, at random, so that what happens at a bound happens in tests:
//! `CRDB_LIMITS` of `crdb start` takes what [`AllLimits::changed`] prints, `crdb limits --seed N`
//! draws one such text.

use std::fmt;
use std::time::Duration;

use crdb_settings::{LimitError, limit_pairs};

crdb_settings::limits! {
    /// Bounds of what a node does with its peers, its store and strangers.
    pub struct Limits {
        /// Threads that carry bytes between nodes and clients; evaluation has others.
        pub io_threads: usize = 2, min 1;
        /// How long a thread evaluates before it lets others run.
        pub run_for: Duration = Duration::from_millis(5), min Duration::ZERO;
        /// Raft batches that wait for the store; further ones are dropped, as the network may drop
        /// them.
        pub raft_inbox_batches: usize = 16_384, min 64;
        /// Bytes of such batches; one is taken whatever its size.
        pub raft_inbox_bytes: usize = 256 << 20, min 1 << 20;
        /// Bytes of raft batches and proposals that one step of the store takes; one is taken
        /// whatever its size. A step has to end well within a lease, also on a busy disk.
        pub step_bytes: usize = 2 << 20, min 1;
        /// Bytes of raft batches that wait for the connection to a peer; further ones are dropped.
        pub raft_link_bytes: usize = 64 << 20, min 1 << 20;
        /// Shortest pause before a raft stream that ended is opened again; it doubles.
        pub raft_backoff_min: Duration = Duration::from_millis(50), min Duration::from_millis(10);
        /// Longest such pause.
        pub raft_backoff_max: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Key-value batches that wait for the connection to a peer; further ones are refused.
        pub kv_link_batches: usize = 4_096, min 16;
        /// Bytes of a key-value batch that may travel with those that must not wait.
        pub kv_quick_bytes: usize = 64 << 10, min 1;
        /// Requests of such a batch.
        pub kv_quick_requests: usize = 64, min 1;
        /// Bytes of key-value batches, or of answers, that a connection has not taken yet; further
        /// ones wait.
        pub kv_link_bytes: usize = 4 << 20, min 1;
        /// Batches under way on a connection up to which each is written at once by the thread that
        /// has it. More are gathered into fewer writes.
        pub kv_direct_max: usize = 4, min 0;
        /// Time between two looks for callers that gave up.
        pub kv_sweep: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// After a connection failed, batches are refused at once for this long.
        pub kv_refuse_for: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// How long a node that stops waits for peers to end their key-value streams.
        pub kv_close_wait: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Batches of one peer that were not answered yet; further ones are refused, those that end
        /// what others wait for beyond twice as many.
        pub batches_max: usize = 4_096, min 16;
        /// How often a peer is told which of its batches are still worked on.
        pub sign_of_life: Duration = Duration::from_secs(1), min Duration::from_millis(50);
        /// Bytes a receiver takes before it has consumed them, for each gRPC connection.
        pub window_bytes: u32 = 4 << 20, min 64 << 10;
        /// Bytes of one message between peers. What is larger is not sent: a command, an answer and
        /// a snapshot chunk stay below.
        pub message_bytes_max: usize = 64 << 20, min 64 << 20;
        /// Look-ups of one name that wait for the system's resolver, each with a thread.
        pub lookups_max: usize = 8, min 1;
        /// Shortest pause before a name that was not found is looked up again; it doubles.
        pub lookup_pause_min: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// Longest such pause.
        pub lookup_pause_max: Duration = Duration::from_secs(2), min Duration::from_millis(100);
        /// Time for a name to be resolved, and for each connection to be made.
        pub connect_timeout: Duration = Duration::from_secs(1), min Duration::from_millis(500);
        /// Time for a single call and its answer, and for a stream to be opened.
        pub call_timeout: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// A stream of raft or key-value batches is ended after this much silence.
        pub silence_max: Duration = Duration::from_secs(4), min Duration::from_secs(3);
        /// A gRPC connection is checked after this much silence, and closed when the check takes as
        /// long.
        pub keepalive: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// Snapshots of one queue that are sent at a time.
        pub snapshots_sent: usize = 2, min 1;
        /// Snapshots of one queue that wait to be sent; further ones are asked for again.
        pub snapshots_waiting: usize = 16, min 1;
        /// Snapshots of one queue that are received at a time; further ones wait.
        pub snapshots_received: usize = 2, min 1;
        /// A snapshot waits while more files than this wait for their first compaction.
        pub snapshot_level0_files: u64 = 40, min 16;
        /// Frames of a snapshot read ahead of the connection.
        pub snapshot_frames: usize = 4, min 1;
        /// A snapshot of which nothing moves for so long is given up.
        pub snapshot_stall: Duration = Duration::from_secs(60), min Duration::from_secs(10);
        /// Pause before a snapshot that was not taken is asked for again.
        pub snapshot_retry: Duration = Duration::from_secs(1), min Duration::from_millis(10);
        /// Bytes of the files that a snapshot is written to, before they are compressed.
        pub snapshot_file_bytes: usize = 64 << 20, min 64 << 10;
        /// Bytes of the disk that stay free when a snapshot is taken in, or a twentieth of the disk
        /// if that is less.
        pub disk_reserve_bytes: u64 = 8 << 30, min 0;
        /// How long a node that starts again waits for others to say where they know it to be.
        pub twin_look: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// A write of the log that takes so long hangs: the node is not ready meanwhile.
        pub disk_stall: Duration = Duration::from_secs(1), min Duration::from_secs(1);
        /// How often a node looks whether a write hangs, and whether its files are still there.
        pub disk_look: Duration = Duration::from_millis(500), min Duration::from_millis(100);
        /// When two hang within this time the store gives its leases away, until none did for as
        /// long.
        pub disk_calm: Duration = Duration::from_secs(30), min Duration::from_secs(1);
        /// Longest time for which a new node that serves is not ready, as ranges lack replicas.
        pub settle_patience: Duration = Duration::from_secs(10), min Duration::ZERO;
        /// Pause before a write of the server's own is tried again.
        pub own_write_retry: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// Attempts to change the membership of nodes, each of which loses against a heartbeat at
        /// worst, before the caller that asks has to ask again.
        pub membership_attempts: usize = 20, min 5;
        /// Timeout of the probe that a decommission sends to each live node; one that misses it
        /// counts as down.
        pub probe_timeout: Duration = Duration::from_secs(3), min Duration::from_secs(2);
        /// Pause between two counts of the ranges without a quorum; each reads all meta entries,
        /// but only while a node is down.
        pub quorum_check_interval: Duration = Duration::from_secs(2), min Duration::from_millis(500);
        /// Ranges that are named for each reason, and replicas for each node, in answers about
        /// nodes that leave; the others are counted.
        pub departure_named: usize = 100, min 5;
        /// A node that leaves and lost no replica for so long is reported as stalled.
        pub departure_stall: Duration = Duration::from_secs(60), min Duration::from_secs(1);
        /// How long events are kept in the log of the cluster.
        pub events_kept: Duration = Duration::from_secs(90 * 86_400), min Duration::from_secs(3_600);
        /// Pause between two checks of where the copies of confined zones are.
        pub residency_check: Duration = Duration::from_secs(10), min Duration::from_secs(1);
        /// Attempts to claim a node id before the caller that asks has to ask again.
        pub node_id_attempts: usize = 10, min 2;
        /// Commands of garbage collection on one range before other ranges have their turn.
        pub gc_commands: usize = 20, min 1;
        /// Ranges whose garbage a node collects at a time.
        pub gc_ranges_at_once: usize = 4, min 1;
        /// Longest pause after a command of garbage collection, or a page of old intents. A command
        /// that takes longer mostly waits for distant replicas.
        pub gc_pace_max: Duration = Duration::from_millis(200), min Duration::ZERO;
        /// Versions that one command removes from a range whose writers outrun the paced sweep.
        pub gc_catch_up_versions: u64 = 32_000, min 1;
        /// Timeout of one such command; its sweep continues later.
        pub gc_command_timeout: Duration = Duration::from_secs(30), min Duration::from_secs(5);
        /// How long a transaction keeps what it may read from being collected, such as one whose
        /// client does not take its rows. After that versions are kept for `gc.ttlseconds` alone,
        /// and a read of what is gone fails.
        pub gc_open_reads: Duration = Duration::from_secs(3600), min Duration::from_secs(3600);
        /// Bytes of garbage old enough to go beyond which a range is swept at once, ...
        pub gc_garbage_min: u64 = 64 << 10, min 1;
        /// ... if they are such a part of what it holds: a sweep reads all of it.
        pub gc_garbage_part: u64 = 8, min 1;
        /// Longest pause between two checks for ranges whose garbage is due.
        pub gc_pause_max: Duration = Duration::from_secs(10), min Duration::from_secs(1);
        /// Shortest such pause.
        pub gc_pause_min: Duration = Duration::from_millis(500), min Duration::from_millis(100);
        /// Pause between two rounds of the scan for abandoned intents.
        pub intent_scan_interval: Duration = Duration::from_secs(10),
            min Duration::from_millis(100);
        /// Time without a heartbeat after which that scan ends a transaction. A request that waits
        /// for the transaction does so after five seconds.
        pub intent_abandoned_after: Duration = Duration::from_secs(30), min Duration::from_secs(5);
        /// Intents and records in one page of that scan.
        pub intent_page_keys: usize = 10_000, min 1;
        /// Bytes of the intents in such a page; one is taken whatever its size.
        pub intent_page_bytes: usize = 4 << 20, min 1;
        /// Pause between two measurements of the deleted data in the files of the store.
        pub compaction_scan_interval: Duration = Duration::from_secs(5),
            min Duration::from_millis(200);
        /// Deleted bytes from which on a span is compacted, ...
        pub compaction_dead_min: u64 = 8 << 20, min 64 << 10;
        /// ... if they are such a part of it: a compaction rewrites the rest.
        pub compaction_dead_part: u64 = 4, min 2;
        /// Bytes of adjacent ranges that are compacted together; one is taken whatever its size.
        pub compaction_bytes_max: u64 = 512 << 20, min 1;
        /// Longest wait for the deletions in a span to end before it is compacted.
        pub compaction_delay_max: Duration = Duration::from_secs(60), min Duration::from_secs(1);
        /// Pause before a compaction that freed too little is repeated; it doubles, ...
        pub compaction_retry_min: Duration = Duration::from_secs(20), min Duration::from_secs(1);
        /// ... up to this.
        pub compaction_retry_max: Duration = Duration::from_secs(600), min Duration::from_secs(10);
        /// How often a node looks whether ranges are to be split.
        pub split_look: Duration = Duration::from_secs(1), min Duration::from_millis(50);
        /// Pause before it looks again after it split some: the store has to hear of it first.
        pub split_again: Duration = Duration::from_millis(200), min Duration::from_millis(50);
        /// Ranges split at a time: a new one is without a lease for some milliseconds.
        pub splits_at_once: usize = 2, min 1;
        /// Splits of one range before others have their turn.
        pub splits_in_row: usize = 16, min 1;
        /// Versions that a search for the middle of a range reads in one go.
        pub split_page: u64 = 10_000, min 1;
        /// Pause before a range that could not be split is tried again; it doubles, ...
        pub split_retry_min: Duration = Duration::from_secs(1), min Duration::from_millis(50);
        /// ... up to this.
        pub split_retry_max: Duration = Duration::from_secs(600), min Duration::from_secs(1);
        /// Pause before a liveness record that could not be written is tried again.
        pub liveness_retry: Duration = Duration::from_millis(200), min Duration::from_millis(20);
        /// Time for one write of the liveness record; beyond, it starts anew.
        pub liveness_attempt: Duration = Duration::from_secs(4), min Duration::from_secs(1);
        /// How often the catalog version is looked at.
        pub catalog_poll: Duration = Duration::from_millis(250), min Duration::from_millis(25);
        /// Pause before a node repeats a read of the catalog that failed.
        pub catalog_retry: Duration = Duration::from_millis(100), min Duration::from_millis(10);
        /// How often a node looks whether its last statement on an older catalog version has ended.
        pub catalog_release_poll: Duration = Duration::from_millis(10), min Duration::from_millis(1);
        /// How often a node looks for schema changes whose gateway is gone.
        pub catalog_upkeep: Duration = Duration::from_secs(5), min Duration::from_millis(250);
        /// Pause between two exchanges of gossip.
        pub gossip_interval: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// Time for one exchange of gossip.
        pub gossip_timeout: Duration = Duration::from_secs(1), min Duration::from_millis(500);
        /// How often a node looks whether there are other stores than it told its own, or whether
        /// one is in another state.
        pub stores_look: Duration = Duration::from_millis(50), min Duration::from_millis(10);
        /// Time for another node to tell its SQL sessions.
        pub sessions_timeout: Duration = Duration::from_secs(3), min Duration::from_secs(1);
        /// How often a SQL connection checks its age, and whether its proxy is still trusted.
        pub retirement_interval: Duration = Duration::from_secs(1), min Duration::from_millis(100);
        /// How long a client may take to say what it speaks.
        pub stranger_timeout: Duration = Duration::from_secs(5), min Duration::from_secs(1);
        /// Connections that have not named their protocol, beyond the unused SQL connections. This
        /// limit and the next three are lower under a low limit of open files.
        pub strangers_max: usize = 512, min 8;
        /// Incoming gRPC connections.
        pub grpc_connections_max: usize = 1_024, min 64;
        /// HTTP connections.
        pub http_connections_max: usize = 512, min 8;
        /// Concurrent calls to peers on behalf of SQL clients; further ones wait.
        pub sql_peer_calls_max: usize = 256, min 8;
        /// Target for the time that a connection spends in a full listen queue behind idle ones.
        pub backlog_wait: Duration = Duration::from_secs(1), min Duration::from_secs(1);
        /// Shortest idle time after which a connection is closed to make room for another.
        pub eviction_grace_min: Duration = Duration::from_millis(50), min Duration::from_millis(50);
    }
}

/// Makes the struct of all crates' bounds.
macro_rules! all_limits {
    ($($(#[$doc:meta])* $name:ident: $type:ty,)*) => {
        /// The bounds of a node, by crate.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct AllLimits {
            $($(#[$doc])* pub $name: $type,)*
        }

        impl AllLimits {
            /// Sets one by its name, as in `raftstore.log_bytes_max`; a time is in milliseconds.
            fn set(&mut self, name: &str, number: u64) -> Result<(), LimitError> {
                let unknown = || LimitError::Unknown(name.to_owned());
                let (part, field) = name.split_once('.').ok_or_else(unknown)?;
                match part {
                    $(stringify!($name) => self.$name.set(field, number),)*
                    _ => Err(unknown()),
                }
            }

            /// Draws each by itself, as the seed says.
            #[must_use]
            pub fn of_seed(seed: u64) -> Self {
                let mut numbers = Numbers(seed);
                let mut below = |below| numbers.below(below);
                Self { $($name: <$type>::draw(&mut below),)* }
            }

            /// Those that are not production's, as `crate.name=number,...`.
            #[must_use]
            pub fn changed(&self) -> String {
                let parts = [$((stringify!($name), self.$name.changed()),)*];
                let named = parts.iter().flat_map(|(part, changed)| {
                    let pairs = changed.split(',').filter(|pair| !pair.is_empty());
                    pairs.map(move |pair| format!("{part}.{pair}"))
                });
                named.collect::<Vec<_>>().join(",")
            }

            /// All: name, value of production, least.
            #[must_use]
            pub fn list() -> Vec<(String, u64, u64)> {
                let mut list = Vec::new();
                $(for (name, production, least) in <$type>::list() {
                    list.push((format!("{}.{name}", stringify!($name)), production, least));
                })*
                list
            }
        }
    };
}

all_limits! {
    /// The evaluation of one batch.
    storage: crdb_storage::Limits,
    /// What ranges and stores remember of requests and transactions.
    concurrency: crdb_concurrency::Limits,
    /// The replicated store.
    raftstore: crdb_raftstore::Limits,
    /// Senders and transactions.
    kv: crdb_kv::Limits,
    /// Statements.
    sql: crdb_sql::Limits,
    /// SQL clients.
    pgwire: crdb_pgwire::Config,
    /// The server.
    server: Limits,
}

/// What is wrong with a text of limits: all of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BadLimits(Vec<String>);

impl fmt::Display for BadLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("; "))
    }
}

impl std::error::Error for BadLimits {}

impl AllLimits {
    /// Reads `crate.name=number,...`; what is not named is that of production.
    ///
    /// # Errors
    /// Names that there are not, numbers below the least that works, and what is not of this form.
    pub fn parse(text: &str) -> Result<Self, BadLimits> {
        let (mut limits, mut bad) = (Self::default(), Vec::new());
        for pair in limit_pairs(text) {
            let set = pair.map_err(|error| error.to_string()).and_then(|(name, number)| {
                limits.set(name, number).map_err(|error| match error {
                    LimitError::TooLow { least, .. } => {
                        format!("the limit {name} is at least {least}")
                    }
                    _ => LimitError::Unknown(name.to_owned()).to_string(),
                })
            });
            bad.extend(set.err());
        }
        if bad.is_empty() { Ok(limits) } else { Err(BadLimits(bad)) }
    }
}

/// Numbers that follow from a seed.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, below: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % below.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_seed_draws_is_read_back_from_its_text() {
        for seed in 0..200 {
            let drawn = AllLimits::of_seed(seed);
            assert_eq!(AllLimits::of_seed(seed), drawn);
            assert_eq!(AllLimits::parse(&drawn.changed()), Ok(drawn), "seed {seed}");
        }
        assert_ne!(AllLimits::of_seed(1), AllLimits::of_seed(2));
        assert_eq!(AllLimits::parse(""), Ok(AllLimits::default()));
    }

    #[test]
    fn all_that_is_wrong_is_told() {
        let text = "server.batches_max=20,server.gossip=1,raft.x=2,raftstore.log_bytes_max=3,x,y=4";
        let error = AllLimits::parse(text).unwrap_err();
        assert_eq!(
            error.to_string(),
            "there is no limit \"server.gossip\"; there is no limit \"raft.x\"; the limit \
             raftstore.log_bytes_max is at least 500; \"x\" is not NAME=NUMBER; there is no limit \"y\""
        );
    }

    #[test]
    fn the_list_names_each_with_what_it_may_be() {
        for (name, production, least) in AllLimits::list() {
            assert!(least <= production, "{name}");
            for number in [production, least] {
                AllLimits::parse(&format!("{name}={number}")).unwrap();
            }
            if least > 0 {
                AllLimits::parse(&format!("{name}={}", least - 1)).unwrap_err();
            }
        }
    }
}
