//! The thresholds and timeouts of the health monitor.

use std::time::Duration;

crdb_settings::limits! {
    /// The limits of a [`HealthMonitor`](crate::HealthMonitor).
    pub struct Limits {
        /// Time after which an overdue pong makes a link silent. It outlasts two retransmissions by
        /// TCP.
        pub ping_timeout: Duration = Duration::from_millis(700), min Duration::from_millis(650);
        /// Time that the direct link to a peer gets to come up after others hear it again.
        pub link_start_timeout: Duration = Duration::from_secs(3), min Duration::from_secs(2);
        /// Time for which a faulty link must work before it is used again.
        pub link_recovery: Duration = Duration::from_secs(2), min Duration::from_secs(1);
        /// Time for which a slow node must be fast before it takes leases again.
        pub node_recovery: Duration = Duration::from_secs(30), min Duration::from_secs(10);
        /// Times that a recovery period doubles, once for each relapse.
        pub recovery_doublings_max: u32 = 4, min 1;
        /// Time after a recovery within which a new fault is a relapse.
        pub relapse_window: Duration = Duration::from_secs(600), min Duration::from_secs(60);
        /// Duration of syncs or reads below which no disk is slow.
        pub slow_disk_min: Duration = Duration::from_millis(50), min Duration::from_millis(40);
        /// Scheduling delay, or excess of round trips, below which no node or link is slow.
        pub slow_delay_min: Duration = Duration::from_millis(100), min Duration::from_millis(90);
        /// Multiple of its peers' delay from which a node is slow.
        pub slow_factor: u32 = 4, min 3;
        /// Longest round trip that counts as usual within a region.
        pub regional_round_trip_max: Duration =
            Duration::from_millis(100), min Duration::from_millis(50);
        /// Time after which a longer round trip between two regions becomes the usual one.
        pub round_trip_memory: Duration = Duration::from_secs(1800), min Duration::from_secs(600);
        /// Time for which a node reports a jitter that it has measured. Packet loss on all links
        /// hits each node only now and then, and must make none slow.
        pub jitter_memory: Duration = Duration::from_secs(60), min Duration::from_secs(30);
        /// Duration from which a pause of the process costs its leases.
        pub long_pause_min: Duration = Duration::from_secs(1), min Duration::from_millis(900);
        /// Time within which a second long pause makes a node slow.
        pub long_pause_memory: Duration = Duration::from_secs(20), min Duration::from_secs(10);
        /// Time for which a node must be unreachable to be slow. Overload breaks links for moments.
        pub unreachable_min: Duration = Duration::from_secs(4), min Duration::from_secs(3);
        /// Age up to which a peer's report or relay offer counts.
        pub report_validity: Duration = Duration::from_secs(2), min Duration::from_millis(1500);
    }
}
