//! The frequent prefixes of a text column, which stand in for its histogram.

use std::cmp::Reverse;

use prost::Message;

use crate::distribution::{SIGNIFICANT_COUNT, fnv1a};

/// The length of the longest prefix that is counted.
pub(crate) const PREFIX_BYTES: usize = 64;

/// The most frequent prefixes in a sample, of any length. They can be recovered byte by byte, so
/// they count as values of the table.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Prefixes {
    /// The hash of each, in ascending order.
    #[prost(fixed32, repeated, tag = "1")]
    pub hashes: Vec<u32>,
    /// The number of sampled texts with each.
    #[prost(uint32, repeated, tag = "2")]
    pub counts: Vec<u32>,
}

impl Prefixes {
    /// Collects up to `most` prefixes, or returns `None` if none is frequent.
    pub(crate) fn of(mut texts: Vec<&[u8]>, most: usize) -> Option<Self> {
        texts.sort_unstable();
        let mut found = Vec::new();
        for length in 1..=PREFIX_BYTES {
            let runs = texts.chunk_by(|a, b| a.get(..length) == b.get(..length));
            found.extend(runs.filter(|run| run.len() >= SIGNIFICANT_COUNT).filter_map(|run| {
                Some((fnv1a(run.first()?.get(..length)?), u32::try_from(run.len()).ok()?))
            }));
            found.sort_by_key(|(_, count)| Reverse(*count));
            found.truncate(most);
        }
        found.sort_unstable();
        let (hashes, counts) = found.iter().copied().unzip();
        (!found.is_empty()).then_some(Self { hashes, counts })
    }

    /// Returns the number of sampled texts with a prefix, or 0 if it is not frequent.
    pub(crate) fn count(&self, prefix: &[u8]) -> u32 {
        let at = self.hashes.binary_search(&fnv1a(prefix)).ok();
        at.and_then(|at| self.counts.get(at)).copied().unwrap_or(0)
    }

    /// Returns the number of sampled texts whose frequent prefixes lie wholly between two bounds.
    pub(crate) fn count_between(&self, low: &[u8], high: &[u8]) -> u32 {
        let same = low.iter().zip(high).take_while(|(a, b)| a == b).count();
        let Some(end) = high.get(same).filter(|_| low < high && same < PREFIX_BYTES) else {
            return 0;
        };
        let common = low.get(..same).unwrap_or_default();
        let (start, of_low) = low.get(same).map_or((0, 0), |it| (it + 1, self.count(low)));
        let branches = (start..*end).map(|next| self.count(&[common, &[next]].concat()));
        branches.fold(of_low, u32::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(most: usize) -> Prefixes {
        let path = |n: usize| format!("/{}/{n:03}", ["doc", "img", "img", "tmp"][n % 4]);
        let paths = Vec::from_iter((0..400).map(path));
        Prefixes::of(paths.iter().map(String::as_bytes).collect(), most).unwrap()
    }

    #[test]
    fn the_most_frequent_prefixes_are_kept() {
        let counts = |it: Prefixes| ["/", "/img/", "/doc", "/x"].map(|p| it.count(p.as_bytes()));
        assert_eq!(counts(paths(128)), [400, 200, 100, 0]);
        assert_eq!(counts(paths(5)), [400, 200, 0, 0]);
        assert_eq!(Prefixes::of(vec![b"a", b"a", b""], 128), None);
    }

    #[test]
    fn a_range_counts_only_the_prefixes_inside_it() {
        let prefixes = paths(128);
        for (low, high, count) in [
            ("/doc", "/tmp", 300),
            ("/doc/399", "/i", 0),
            ("/img/", "/img0", 200),
            ("/img/", "/img/\u{10ffff}", 200),
            ("", "z", 400),
            ("/tmp", "/doc", 0),
            ("/img", "/img", 0),
        ] {
            assert_eq!(prefixes.count_between(low.as_bytes(), high.as_bytes()), count, "{low}");
        }
    }

    #[test]
    fn the_stored_form_is_frozen() {
        let stored = Prefixes::decode(&b"\x0a\x04\x2c\x29\x0c\xe4\x12\x01\x08"[..]).unwrap();
        assert_eq!(Prefixes::of(vec![b"a"; 8], 128), Some(stored));
    }
}
