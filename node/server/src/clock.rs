//! The clocks of the process. Everything below this crate takes time as an argument.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crdb_keys::hlc::{Clock, WallClock};
use crdb_raftstore::Mono;
use rustix::time::{ClockId, clock_gettime};

/// The system's wall clock.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SystemWallClock;

impl WallClock for SystemWallClock {
    fn wall_nanos(&self) -> u64 {
        let real = nanos(clock_gettime(ClockId::Realtime));
        #[cfg(feature = "test-clock")]
        let real = real.saturating_add_signed(test_clock::offset());
        real
    }
}

/// A wall clock offset that tests control through a file.
#[cfg(feature = "test-clock")]
mod test_clock {
    use std::fs::File;
    use std::os::unix::fs::FileExt as _;
    use std::sync::OnceLock;

    /// The environment variable with the path of the offset file. The file holds the nanoseconds to
    /// add, as a little-endian `i64`.
    const VARIABLE: &str = "CRDB_TEST_CLOCK";

    /// Reads the current offset in nanoseconds; 0 if the variable is unset.
    pub(super) fn offset() -> i64 {
        static FILE: OnceLock<Option<File>> = OnceLock::new();
        let open = || {
            let path = std::env::var_os(VARIABLE)?;
            Some(File::open(&path).unwrap_or_else(|error| panic!("{VARIABLE}, {path:?}: {error}")))
        };
        let Some(file) = FILE.get_or_init(open) else { return 0 };
        let mut bytes = [0; 8];
        match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => i64::from_le_bytes(bytes),
            Err(error) => panic!("{VARIABLE}: {error}"),
        }
    }
}

/// The clock that measures leases. It keeps running while the machine is suspended.
#[cfg(target_os = "linux")]
const LEASE_CLOCK: ClockId = ClockId::Boottime;
/// The clock that measures leases. On this system the monotonic clock keeps running while the
/// machine is suspended.
#[cfg(not(target_os = "linux"))]
const LEASE_CLOCK: ClockId = ClockId::Monotonic;

/// A reading of the lease clock.
#[must_use]
pub(crate) fn mono() -> Mono {
    Mono(nanos(clock_gettime(LEASE_CLOCK)))
}

/// The lease clock as a duration since its origin.
#[must_use]
pub(crate) fn elapsed() -> Duration {
    Duration::from_nanos(mono().0)
}

/// The wall clock, for the validity of certificates and passwords.
#[must_use]
pub(crate) fn system_time() -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(SystemWallClock.wall_nanos())
}

/// Converts a time to whole seconds since the Unix epoch.
#[must_use]
pub(crate) fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// The node's hybrid logical clock.
#[must_use]
pub(crate) fn hybrid(max_offset: Duration) -> Clock {
    Clock::new(Arc::new(SystemWallClock), max_offset)
}

fn nanos(time: rustix::time::Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(u64::try_from(time.tv_nsec).unwrap_or(0))
}
