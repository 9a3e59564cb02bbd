//! All timeouts and intervals of the operator. Only tests change them, through the hidden option
//! `--limits`.

use std::str::FromStr;
use std::time::Duration;

use crdb_settings::LimitError;

/// The lowest value of a limit. Zero would turn a poll into a busy loop.
const MIN: Duration = Duration::from_millis(10);

crdb_settings::limits! {
    /// The operator's timeouts and intervals.
    pub struct Limits {
        // Scheduling of reconciles.
        /// The window within which changes to a cluster are merged into one reconcile.
        pub debounce: Duration = Duration::from_millis(300), min MIN;
        /// The requeue delay after a step or a write conflict, and while nodes are about to
        /// respond.
        pub requeue_soon: Duration = Duration::from_secs(1), min MIN;
        /// The requeue delay while replicas move or a rolling restart runs.
        pub requeue_active: Duration = Duration::from_secs(2), min MIN;
        /// The requeue delay while pods start, ranges recover or a name is taken.
        pub requeue_waiting: Duration = Duration::from_secs(5), min MIN;
        /// The requeue delay during maintenance, and while a decommission or a zone configuration
        /// is blocked. Such a reconcile queries every range.
        pub requeue_blocked: Duration = Duration::from_secs(10), min MIN;
        /// The requeue delay of a settled or halted cluster.
        pub requeue_settled: Duration = Duration::from_secs(30), min MIN;
        /// The requeue delay of a cluster with an invalid spec, whose availability is still
        /// reported.
        pub requeue_invalid: Duration = Duration::from_secs(60), min MIN;
        /// The interval at which one database node is polled between reconciles.
        pub health_poll_interval: Duration = Duration::from_secs(2), min MIN;
        /// The interval at which the Secrets and the cluster of a ready CrdbUser are read.
        pub user_poll_interval: Duration = Duration::from_secs(30), min MIN;
        /// The delay after the first failed reconcile. It doubles with each further failure.
        pub backoff_min: Duration = Duration::from_secs(2), min MIN;
        /// The maximum delay after failed reconciles.
        pub backoff_max: Duration = Duration::from_secs(300), min MIN;
        /// The maximum delay after a failed step. Its cause, such as a node that is starting,
        /// usually passes within seconds.
        pub step_backoff_max: Duration = Duration::from_secs(15), min MIN;
        /// The timeout of a reconcile, because requests to a vanished API server never end.
        /// Querying a hundred unresponsive nodes takes less than a minute.
        pub reconcile_timeout: Duration = Duration::from_secs(180), min MIN;

        // Caching.
        /// The interval at which unchanged objects are applied again, because some kinds are not
        /// watched. Also that of users and databases, which SQL can change.
        pub reapply_interval: Duration = Duration::from_secs(300), min MIN;
        /// The lifetime of cached preflight results for nodes that are not being decommissioned.
        pub preflight_cache_ttl: Duration = Duration::from_secs(20), min MIN;
        /// The lifetime of the cached labels of a machine.
        pub machine_cache_ttl: Duration = Duration::from_secs(60), min MIN;
        /// The minimum interval between status writes that change only volatile counters.
        pub status_refresh: Duration = Duration::from_secs(300), min MIN;
        /// The value of `status_refresh` while an operation is running.
        pub status_refresh_busy: Duration = Duration::from_secs(10), min MIN;

        // Health of pods and ranges.
        /// The time for which a pod must be Ready to count as stable.
        pub min_ready: Duration = Duration::from_secs(10), min MIN;
        /// The time after which a kubelet that has not corrected or terminated a pod counts as
        /// unresponsive.
        pub kubelet_timeout: Duration = Duration::from_secs(15), min MIN;
        /// The time after which a pod that has not started is diagnosed from its events. Attaching
        /// a volume often fails a few times before it succeeds.
        pub pod_start_grace: Duration = Duration::from_secs(30), min MIN;
        /// The time for which ranges may lack a leaseholder before the cluster counts as
        /// unavailable.
        pub lease_failover: Duration = Duration::from_secs(10), min MIN;
        /// The time after which an exhausted disruption budget produces an event. Every restart
        /// exhausts it briefly.
        pub eviction_blocked_after: Duration = Duration::from_secs(30), min MIN;
        /// The time after which missing or misplaced replicas produce an event. Every restart and
        /// change of a zone configuration causes some.
        pub replica_warning_after: Duration = Duration::from_secs(300), min MIN;
        /// The time after a node failure during which zone configurations are skipped, because
        /// requests to its ranges would hang and delay the status.
        pub zone_config_pause: Duration = Duration::from_secs(15), min MIN;
        /// The time without progress after which any wait of any kind of object sets Stalled.
        pub progress_deadline: Duration = Duration::from_secs(900), min Duration::from_secs(1);

        // Upgrades.
        /// The number of statements below which a canary's error rate is not judged.
        pub canary_statements_min: u64 = 100, min 1;

        // Sites.
        /// The requeue delay of a settled site. No watch reports a change of the site records.
        pub site_poll_interval: Duration = Duration::from_secs(5), min MIN;
        /// The interval at which a node probes the other sites.
        pub site_probe_interval: Duration = Duration::from_secs(10), min MIN;
        /// The interval at which an unchanged site record is written again.
        pub site_heartbeat: Duration = Duration::from_secs(30), min MIN;
        /// The size of the list of CrdbUsers and schedules in the coordinator's site record. It
        /// must leave room within the nodes' `site_record_bytes_max`.
        pub site_objects_bytes_max: usize = 96 << 10, min 4 << 10;
        /// The time without a heartbeat after which another site may acquire the disruption lease.
        /// Two thirds of it must exceed `reconcile_timeout`.
        pub site_expiry: Duration = Duration::from_secs(300), min Duration::from_secs(1);
        /// The time for which a site without work holds the disruption lease, for evictions.
        pub lease_turn: Duration = Duration::from_secs(30), min MIN;

        // Backups.
        /// The interval at which a backup or restore is polled until it has ended.
        pub job_poll_interval: Duration = Duration::from_secs(5), min MIN;
        /// The interval at which the cluster of an idle schedule is read.
        pub schedule_poll_interval: Duration = Duration::from_secs(30), min MIN;
        /// The time for which a cancelled job, or the removal of a scratch cluster, is waited for
        /// before that is reported as a failure.
        pub job_cancel_timeout: Duration = Duration::from_secs(300), min Duration::from_secs(1);
        /// The timeout of admin calls that make a node contact the storage of backups.
        pub storage_call_timeout: Duration = Duration::from_secs(60), min MIN;
        /// The number of chains, and that of gaps, in the status of a schedule.
        pub status_chains_max: usize = 100, min 1;
        /// The number of restorable periods in the status of a chain.
        pub status_periods_max: usize = 4, min 1;
        /// The number of chains that a schedule remembers having begun on old nodes. Older ones are
        /// never deleted.
        pub adopted_chains_max: usize = 1000, min 1;
        /// The interval at which the storage of a schedule is listed between its backups.
        pub storage_list_interval: Duration = Duration::from_secs(300), min Duration::from_secs(1);
        /// The time for which a loss of restorable times keeps a schedule from being Ready. Nothing
        /// can repair it, but an alert must have time to fire.
        pub backup_loss_period: Duration = Duration::from_secs(3600), min Duration::from_secs(1);
        /// The longest time between the full backups of a schedule for which their revision history
        /// alone holds back garbage collection. Beyond it, old versions could fill the disks.
        pub history_period_max: Duration = Duration::from_secs(7 * 86_400), min MIN;
        /// The delay after which a backup of `spec.intervalSeconds` is overdue.
        pub interval_backup_grace: Duration = Duration::from_secs(300), min Duration::from_secs(1);

        // Certificates.
        /// The time by which a new certificate is backdated, for clocks that are behind. At most a
        /// tenth of its lifetime is used.
        pub certificate_backdate: Duration = Duration::from_secs(300), min MIN;
        /// The interval at which a pod is annotated again while its node has old certificates.
        pub certificate_refresh: Duration = Duration::from_secs(10), min Duration::from_secs(1);

        // Calls to database nodes.
        /// The timeout for connecting to a node.
        pub connect_timeout: Duration = Duration::from_secs(2), min MIN;
        /// The timeout of a status request.
        pub status_timeout: Duration = Duration::from_secs(3), min MIN;
        /// The timeout of other admin calls, some of which query every range.
        pub call_timeout: Duration = Duration::from_secs(10), min MIN;
        /// The timeout of `Init`, which writes and syncs a store.
        pub init_timeout: Duration = Duration::from_secs(30), min MIN;
        /// The timeout for reading all zone configurations, and that for writing them. The next
        /// reconcile continues with the rest.
        pub zone_config_timeout: Duration = Duration::from_secs(20), min MIN;
        /// The time after which a maintenance drain ends unless it is renewed.
        pub drain_ttl: Duration = Duration::from_secs(60), min Duration::from_secs(1);

        // Startup and leader election.
        /// The timeout of a discovery request to the API server.
        pub discovery_timeout: Duration = Duration::from_secs(10), min MIN;
        /// The interval at which a starting operator checks for the CRDs.
        pub crd_poll_interval: Duration = Duration::from_secs(2), min MIN;
        /// The time after which a Lease that was not renewed expires. If the leader's machine also
        /// ran a node, clients are routed to that node until the next leader marks it unready.
        pub leader_lease: Duration = Duration::from_secs(10), min Duration::from_secs(1);
        /// The time after which a leader that cannot renew its Lease exits.
        pub leader_renew_deadline: Duration = Duration::from_secs(8), min MIN;
        /// The interval between attempts to acquire or renew the Lease.
        pub leader_retry_interval: Duration = Duration::from_secs(1), min MIN;

        // The `proxy` and `smoke-test` subcommands.
        /// The interval at which the endpoints file, and the sessions of a draining proxy, are
        /// checked.
        pub proxy_poll_interval: Duration = Duration::from_millis(250), min MIN;
        /// The time after SIGTERM during which Kubernetes may still route new connections to a
        /// proxy.
        pub proxy_unroute_delay: Duration = Duration::from_secs(5), min MIN;
        /// The interval between requests to a node to close a draining proxy's sessions.
        pub proxy_retire_interval: Duration = Duration::from_secs(1), min MIN;
        /// The timeout of such a request, and of a readiness check through the proxy.
        pub proxy_request_timeout: Duration = Duration::from_secs(4), min MIN;
        /// The timeout for HAProxy to accept a reload.
        pub proxy_reload_timeout: Duration = Duration::from_secs(10), min MIN;
        /// The interval at which the smoke test checks its cluster.
        pub smoke_test_poll_interval: Duration = Duration::from_secs(1), min MIN;
    }
}

impl Limits {
    /// Returns the time without a heartbeat after which a site's operator counts as silent.
    pub(crate) fn site_silence(&self) -> Duration {
        self.site_expiry / 3
    }
}

/// Parses overrides of the defaults, as `name=milliseconds,...`.
impl FromStr for Limits {
    type Err = LimitError;

    fn from_str(text: &str) -> Result<Limits, LimitError> {
        let mut limits = Limits::default();
        for pair in crdb_settings::limit_pairs(text) {
            let (name, milliseconds) = pair?;
            limits.set(name, milliseconds)?;
        }
        Ok(limits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_change_only_the_named_limits() {
        assert_eq!("".parse(), Ok(Limits::default()));
        let debounce = Duration::from_millis(20);
        assert_eq!("debounce=50,debounce=20".parse(), Ok(Limits { debounce, ..Limits::default() }));
        for invalid in ["debounce=0", "debounce", "debounc=20"] {
            assert!(invalid.parse::<Limits>().is_err(), "{invalid}");
        }
    }
}
