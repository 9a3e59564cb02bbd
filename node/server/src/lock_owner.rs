//! The content of a store's `LOCK` file, which describes the process that holds the lock.
//!
//! Every version writes the pid and the listen address as the first two lines. The `KEY=VALUE`
//! lines after them are optional, and unknown ones are ignored. The content means nothing once the
//! lock is released, so it needs no version gate.

use std::fmt;
use std::net::SocketAddr;

/// The process that uses a data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockOwner {
    /// Process id.
    pub pid: u32,
    /// Value of `--listen-addr` with defaults filled in.
    pub listen_address: String,
    /// The version of its binary, or empty if it records none.
    pub build_tag: String,
    /// The bound address of its HTTP listener.
    pub http_address: Option<SocketAddr>,
    /// The digests of its flags.
    pub flags: FlagDigests,
    /// The last state that it recorded.
    pub state: OwnerState,
}

/// The digests of a node's flags. They are comparable only within one version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FlagDigests {
    /// The digest of the security flags.
    pub security: u32,
    /// The digest of all others.
    pub other: u32,
}

/// The state of the process that uses a data directory, in the order in which it passes them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwnerState {
    /// It does not accept SQL yet.
    #[default]
    Starting,
    /// It accepts SQL.
    Serving,
    /// It will exit.
    Stopping,
}

impl fmt::Display for OwnerState {
    /// Writes the state's line, which can be appended to the file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Starting => "starting",
            Self::Serving => "serving",
            Self::Stopping => "stopping",
        };
        writeln!(f, "state={name}")
    }
}

impl fmt::Display for LockOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n{}\nbuild={}", self.pid, self.listen_address, self.build_tag)?;
        if let Some(address) = self.http_address {
            writeln!(f, "http={address}")?;
        }
        write!(f, "security={}\nflags={}\n{}", self.flags.security, self.flags.other, self.state)
    }
}

impl LockOwner {
    /// Parses the content of a lock file. Returns `None` if it names no process.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let (pid, listen_address) = (lines.next()?.parse().ok()?, lines.next()?.to_owned());
        let mut owner = Self { pid, listen_address, ..Self::default() };
        for pair in lines.filter_map(|line| line.split_once('=')) {
            match pair {
                ("build", tag) => tag.clone_into(&mut owner.build_tag),
                ("http", address) => owner.http_address = address.parse().ok(),
                ("security", digest) => owner.flags.security = digest.parse().ok()?,
                ("flags", digest) => owner.flags.other = digest.parse().ok()?,
                // A node may begin to serve while it is already stopping.
                ("state", "serving") => owner.state = owner.state.max(OwnerState::Serving),
                ("state", "stopping") => owner.state = OwnerState::Stopping,
                _ => {}
            }
        }
        Some(owner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The frozen forms of the releases.
    const V0_1: &str = "7\nlocalhost:26257\n";
    const V0_2: &str = "7\nlocalhost:26257\nbuild=v0.2.0\nhttp=127.0.0.1:8080\nsecurity=1\n\
                        flags=2\nstate=serving\n";

    #[test]
    fn the_lock_file_of_every_release_is_read() {
        let old =
            LockOwner { pid: 7, listen_address: "localhost:26257".into(), ..LockOwner::default() };
        assert_eq!(LockOwner::parse(V0_1), Some(old.clone()));
        let new = LockOwner {
            build_tag: "v0.2.0".into(),
            http_address: Some(([127, 0, 0, 1], 8080).into()),
            flags: FlagDigests { security: 1, other: 2 },
            state: OwnerState::Serving,
            ..old
        };
        assert_eq!(new.to_string(), V0_2);
        assert_eq!(LockOwner::parse(&format!("{V0_2}later=1\n")), Some(new));
        assert_eq!(LockOwner::parse(""), None);
    }
}
