//! Constants of a node's pod on which validation, planning, building and observation must agree.

/// The name of the main container in a node or proxy pod.
pub const CONTAINER: &str = "crdb";

/// The minimum termination grace period of a node's pod. It covers a drain with default settings.
pub(crate) const GRACE_PERIOD_SECONDS: i64 = 60;
/// The period of a node's readiness probe.
pub(crate) const READINESS_PERIOD_SECONDS: u16 = 2;
/// The number of consecutive failed probes that removes a node from the Services.
pub(crate) const READINESS_FAILURES: u16 = 2;
/// The name of the volume with the certificates.
pub(crate) const CERTS_VOLUME: &str = "crdb-tls";
/// The exit code of a node whose disk is full.
pub const EXIT_DISK_FULL: i32 = 10;
