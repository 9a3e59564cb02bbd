//! The names of the files in a collection.
//!
//! ```text
//! CHAIN/000000.manifest             the full backup; 000001 is the first incremental one
//! CHAIN/000001-000016.manifest      incremental backups that a compaction has merged
//! CHAIN/000000-END-WRITER.done      evidence that the manifest was written; 000000.done before 0.2
//! CHAIN/data/ID/RANDOM.data         the data files of backup ID, in each destination
//! CHAIN/data/cPOSITIONS/RANDOM.data the data files of a compaction
//! CHAIN/data/.../RANDOM.data.damaged a reader has found a wrong checksum in that file
//! CHAIN/ID-END.running              backup ID is in progress, in each destination
//! CHAIN/ID-END.committing           its manifest may be on the way
//! CHAIN/ID-END.discarding           its files are being deleted
//! CHAIN/PRUNING                     the chain is being deleted
//! END-WRITER.takeover               a cluster follows the chains of others that end by END
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chrono::{DateTime, Datelike, NaiveDateTime, Timelike};
use crdb_keys::Timestamp;

use crate::crypto;

/// The form of a chain's name before the id, with a zero for each digit.
const CHAIN_PATTERN: &str = "0000-00-00-000000.000000000-";
const PRUNING: &str = "PRUNING";
/// The file with which a new schedule tests a destination.
pub(crate) const WRITE_TEST: &str = "WRITE_TEST";

/// The name of the chain that a full backup begins. Names sort by time.
pub(crate) fn chain_name(end: Timestamp, id: u64) -> String {
    let time = DateTime::from_timestamp_nanos(i64::try_from(end.wall_nanos).unwrap_or(i64::MAX));
    let (year, month, day) = (time.year(), time.month(), time.day());
    let (hour, minute, second) = (time.hour(), time.minute(), time.second());
    let nanos = time.nanosecond();
    format!("{year:04}-{month:02}-{day:02}-{hour:02}{minute:02}{second:02}.{nanos:09}-{id}")
}

pub(crate) fn is_chain_name(name: &str) -> bool {
    let expected = CHAIN_PATTERN.bytes().chain(std::iter::repeat(b'0'));
    (1..=20).contains(&name.len().saturating_sub(CHAIN_PATTERN.len()))
        && name.bytes().zip(expected).all(|(byte, expected)| match expected {
            b'0' => byte.is_ascii_digit(),
            _ => byte == expected,
        })
}

/// The end of a chain's full backup, in nanoseconds.
pub(crate) fn chain_nanos(name: &str) -> u64 {
    let time = NaiveDateTime::parse_and_remainder(name, "%Y-%m-%d-%H%M%S%.9f").ok();
    let nanos = time.and_then(|(time, _)| time.and_utc().timestamp_nanos_opt());
    nanos.and_then(|it| it.try_into().ok()).unwrap_or_default()
}

/// The positions in its chain of the backups that one manifest describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Positions {
    pub first: u32,
    pub last: u32,
}

impl Positions {
    pub(crate) fn single(position: u32) -> Self {
        Self { first: position, last: position }
    }

    pub(crate) fn contains(self, other: Self) -> bool {
        self.first <= other.first && other.last <= self.last
    }

    fn parse(text: &str) -> Option<Self> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(Self { first: first.parse().ok()?, last: last.parse().ok()? })
            .filter(|it| it.first <= it.last)
    }
}

/// A hash of a cluster's id, which file names may show even if the backups are encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriterId(u64);

impl WriterId {
    pub(crate) fn of(cluster_id: &str) -> Self {
        let digest = crypto::digest(cluster_id.as_bytes());
        Self(digest.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte)))
    }
}

/// The `END-WRITER` part of a file name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub end_nanos: u64,
    pub writer: WriterId,
}

impl Stamp {
    fn parse(text: &str) -> Option<Self> {
        let (end, writer) = text.split_once('-')?;
        let writer = WriterId(u64::from_str_radix(writer, 16).ok()?);
        Some(Self { end_nanos: end.parse().ok()?, writer })
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", self.end_nanos, self.writer.0)
    }
}

pub(crate) fn manifest(chain: &str, Positions { first, last }: Positions) -> String {
    match first == last {
        true => format!("{chain}/{first:06}.manifest"),
        false => format!("{chain}/{first:06}-{last:06}.manifest"),
    }
}

/// The name has a stamp from `Version::V0_2` on.
pub(crate) fn done(chain: &str, position: u32, stamp: Option<Stamp>) -> String {
    match stamp {
        Some(stamp) => format!("{chain}/{position:06}-{stamp}.done"),
        None => format!("{chain}/{position:06}.done"),
    }
}

/// Old nodes ignore this file, and accept every writer.
pub(crate) fn takeover(writer: WriterId, end_nanos: u64) -> String {
    format!("{}.takeover", Stamp { end_nanos, writer })
}

pub(crate) fn pruning(chain: &str) -> String {
    format!("{chain}/{PRUNING}")
}

pub(crate) fn data_root(chain: &str) -> String {
    format!("{chain}/data")
}

pub(crate) fn compaction_directory(chain: &str, Positions { first, last }: Positions) -> String {
    format!("{chain}/data/c{first:010}{last:010}")
}

/// The writer of a data file, by its directory.
pub(crate) enum DataOwner {
    Backup(u64),
    Compaction(Positions),
}

pub(crate) fn data_owner(path: &str) -> Option<DataOwner> {
    let directory = path.split('/').nth(2)?;
    let Some(positions) = directory.strip_prefix('c') else {
        return directory.parse().ok().map(DataOwner::Backup);
    };
    let (first, last) = positions.split_at_checked(10)?;
    Some(DataOwner::Compaction(Positions { first: first.parse().ok()?, last: last.parse().ok()? }))
}

pub(crate) fn data_directory(chain: &str, id: u64) -> String {
    format!("{chain}/data/{id}")
}

pub(crate) fn data_file(directory: &str, random: u128) -> String {
    format!("{directory}/{random:032x}.data")
}

/// The suffix of the mark of a damaged data file. Old nodes ignore the mark, which only warns.
pub(crate) const DAMAGED: &str = ".damaged";

/// Whether a path has the form of [`data_file`], and so stays below its destination.
pub(crate) fn is_data_file(path: &str) -> bool {
    let is_hex = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_hexdigit());
    let parts: Vec<&str> = path.split('/').collect();
    let [chain, "data", id, name] = parts[..] else { return false };
    is_chain_name(chain)
        && is_hex(id)
        && name.strip_suffix(".data").is_some_and(is_hex)
        && path.len() < 200
}

/// An empty file that records the state of an unfinished backup.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Marker {
    Running,
    Committing,
    Discarding,
}

pub(crate) fn marker(chain: &str, id: u64, end: Timestamp, marker: Marker) -> String {
    let suffix = match marker {
        Marker::Running => "running",
        Marker::Committing => "committing",
        Marker::Discarding => "discarding",
    };
    format!("{chain}/{id}-{}.{suffix}", end.wall_nanos)
}

/// The entries directly in the directory of a collection.
pub(crate) struct Root {
    /// The directories that are named like chains, oldest first.
    pub chains: Vec<String>,
    /// The end, in nanoseconds, up to which each cluster has taken over the chains of others.
    pub takeovers: BTreeMap<WriterId, u64>,
}

impl Root {
    pub(crate) fn new(mut chains: Vec<String>, files: &[String]) -> Self {
        chains.retain(|name| is_chain_name(name));
        chains.sort();
        let mut takeovers = BTreeMap::new();
        for stamp in files.iter().filter_map(|it| Stamp::parse(it.strip_suffix(".takeover")?)) {
            let end = takeovers.entry(stamp.writer).or_default();
            *end = stamp.end_nanos.max(*end);
        }
        Self { chains, takeovers }
    }
}

/// The files directly in the directory of a chain. Files of other names are ignored.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    manifests: BTreeSet<Positions>,
    done: BTreeMap<u32, Option<Stamp>>,
    /// The newest end, in nanoseconds, of a backup that has a marker.
    pub unfinished: Option<u64>,
    /// The id and the end of each backup that is marked as running, and not as discarding.
    pub running: BTreeSet<(u64, u64)>,
    pub pruning: bool,
}

impl Listing {
    pub(crate) fn new(names: &[String]) -> Self {
        let (mut listing, mut discarding) = (Self::default(), BTreeSet::new());
        for name in names {
            match name.split_once('.') {
                Some((name, "manifest")) => listing.manifests.extend(Positions::parse(name)),
                Some((name, "done")) => {
                    let (position, stamp) = name.split_once('-').unwrap_or((name, ""));
                    listing
                        .done
                        .extend(position.parse::<u32>().map(|it| (it, Stamp::parse(stamp))));
                }
                Some((backup, marker @ ("running" | "committing" | "discarding"))) => {
                    let (id, end) = backup.split_once('-').unwrap_or_default();
                    let backup: Option<(u64, u64)> = id.parse().ok().zip(end.parse().ok());
                    listing.unfinished = listing.unfinished.max(backup.map(|(_, end)| end));
                    match marker {
                        "running" => listing.running.extend(backup),
                        "discarding" => discarding.extend(backup),
                        _ => {}
                    }
                }
                _ => listing.pruning |= name == PRUNING,
            }
        }
        listing.running.retain(|backup| !discarding.contains(backup));
        listing
    }

    /// The position of the newest backup that is known to have completed; `None` if there is none,
    /// or the chain is being deleted.
    pub(crate) fn last(&self) -> Option<u32> {
        let newest = self.manifests.iter().map(|it| it.last).chain(self.done.keys().copied()).max();
        newest.filter(|_| !self.pruning)
    }

    /// The manifests that make up the chain, up to and including the first that is missing.
    pub(crate) fn live(&self) -> Vec<Positions> {
        let (mut live, mut next, last) = (Vec::new(), Some(0), self.last());
        while let Some(first) = next.filter(|it| Some(*it) <= last) {
            let from_here = Positions::single(first)..=Positions { first, last: u32::MAX };
            let widest = self.manifests.range(from_here).next_back().copied();
            live.push(widest.unwrap_or(Positions::single(first)));
            next = widest.and_then(|it| it.last.checked_add(1));
        }
        live
    }

    /// Whether a compaction has merged the backup at a position with others.
    pub(crate) fn is_merged(&self, position: u32) -> bool {
        let single = Positions::single(position);
        self.manifests.iter().any(|it| *it != single && it.contains(single))
    }

    /// The paths of the manifests and `.done` files that a merged manifest has replaced.
    pub(crate) fn replaced_by(&self, chain: &str, merged: Positions) -> Vec<String> {
        if merged.first == merged.last {
            return Vec::new();
        }
        let manifests = self.manifests.iter().filter(|it| **it != merged && merged.contains(**it));
        let evidence = self.done.range(merged.first..=merged.last);
        let evidence = evidence.map(|(position, stamp)| done(chain, *position, *stamp));
        manifests.map(|it| manifest(chain, *it)).chain(evidence).collect()
    }

    /// The end of the backup at a position, if a file name has it.
    pub(crate) fn end_nanos(&self, position: u32) -> Option<u64> {
        self.done.get(&position)?.map(|it| it.end_nanos)
    }

    /// The newest end that a file name has, or zero.
    pub(crate) fn newest_end_nanos(&self) -> u64 {
        self.done.values().flatten().map(|it| it.end_nanos).max().unwrap_or_default()
    }

    pub(crate) fn writer(&self) -> Option<WriterId> {
        self.done.values().flatten().next().map(|it| it.writer)
    }

    /// Whether a backup of the chain was taken before `Version::V0_2`.
    pub(crate) fn has_legacy_backup(&self) -> bool {
        self.done.values().any(Option::is_none)
    }
}
