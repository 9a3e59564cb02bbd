//! Fault injection: points at which a test can make the process exit, to show that the operator
//! recovers from every intermediate state.

use std::fmt;

use clap::ValueEnum;

/// The exit status at a fault point.
const EXIT_STATUS: i32 = 86;

/// A point in a reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum FaultPoint {
    /// After writing one TLS Secret.
    SecretWritten,
    /// After observing the cluster.
    Observed,
    /// After applying the objects.
    Applied,
    /// After writing one site record.
    SiteRecordWritten,
    /// After recording a step and before executing it.
    Recorded,
    /// After executing a step and before writing the status.
    Executed,
    /// After writing the status.
    StatusWritten,
}

impl fmt::Display for FaultPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The fault point of this process, if it has one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FaultPoints(Option<FaultPoint>);

impl FaultPoints {
    pub(crate) fn new(point: Option<FaultPoint>) -> FaultPoints {
        FaultPoints(point)
    }

    /// Exits without cleaning up if `point` is the configured fault point.
    pub(crate) fn hit(self, point: FaultPoint) {
        if self.0 == Some(point) {
            tracing::warn!(%point, "exiting at a fault point");
            std::process::exit(EXIT_STATUS);
        }
    }
}
