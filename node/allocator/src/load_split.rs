//! The choice of the key at which to split a range by load, from a sample of its batches.
//!
//! A split helps only if both sides keep a good share of the load, and few batches need both. The
//! share must hold in the older and in the newer half of the sample: the middle of sequential
//! inserts divides the past evenly, but all of the future falls on one side.

use std::fmt;

use crdb_keys::{Key, Span};

/// The minimum share of the smaller side, in percent of the batches that do not cross the key.
const SIDE_PERCENT_MIN: usize = 25;
/// The same for each half of the sample. It is lower because half a sample is noisier.
const HALF_SIDE_PERCENT_MIN: usize = 15;
/// The cost of a write that crosses the key, in reads. It loses its one-phase commit.
const CROSSING_WRITE_COST: usize = 4;

/// One sampled batch. A batch with more load is more likely to be sampled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SampledBatch {
    /// The smallest span that holds all its keys.
    pub span: Span,
    /// Whether the batch writes.
    pub writes: bool,
}

/// The reason why a split would not divide a range's load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSplitKey {
    /// Most of the load is on one key.
    HotKey,
    /// Too many batches would need both sides.
    Crossing,
    /// The load moves through the keys, as with sequential inserts.
    Moving,
}

impl fmt::Display for NoSplitKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HotKey => "most of its load is on one key",
            Self::Crossing => "too many batches would need both sides",
            Self::Moving => "its load moves through the keys, as with sequential inserts",
        })
    }
}

/// The division of a sample by a key.
#[derive(Clone, Copy, Debug, Default)]
struct Division {
    left: usize,
    right: usize,
    /// The cost of the batches that have keys on both sides.
    crossing: usize,
}

impl Division {
    fn of(sample: &[SampledBatch], key: &Key) -> Self {
        let mut division = Self::default();
        for SampledBatch { span, writes } in sample {
            if span.end <= *key {
                division.left += 1;
            } else if span.start >= *key {
                division.right += 1;
            } else {
                division.crossing += if *writes { CROSSING_WRITE_COST } else { 1 };
            }
        }
        division
    }

    fn is_even(self, side_percent_min: usize) -> bool {
        let smaller = self.left.min(self.right);
        smaller > 0 && smaller * 100 >= (self.left + self.right) * side_percent_min
    }
}

/// Returns the key that best divides the load of `sample`, which is ordered by time. It is the
/// first key of a batch, and need not be the start of a row.
pub fn load_split_key(sample: &[SampledBatch]) -> Result<Key, NoSplitKey> {
    let divisions: Vec<(&Key, Division)> =
        sample.iter().map(|it| (&it.span.start, Division::of(sample, &it.span.start))).collect();
    let is_local = |division: &Division| division.crossing * 2 <= sample.len();
    let useful = divisions.iter().filter(|(_, it)| is_local(it) && it.is_even(SIDE_PERCENT_MIN));
    let best = useful.min_by_key(|(key, it)| (it.left.abs_diff(it.right) + it.crossing, *key));
    let Some((key, _)) = best else {
        let crosses = divisions.iter().any(|(_, it)| !is_local(it));
        return Err(if crosses { NoSplitKey::Crossing } else { NoSplitKey::HotKey });
    };
    let (older, newer) = sample.split_at(sample.len() / 2);
    let lasts =
        [older, newer].iter().all(|it| Division::of(it, key).is_even(HALF_SIDE_PERCENT_MIN));
    if lasts { Ok((*key).clone()) } else { Err(NoSplitKey::Moving) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Chooses the key for 200 batches, each given as (first key, last key, whether it writes).
    fn choose(batch: impl Fn(u32) -> (u32, u32, bool)) -> Result<u32, NoSplitKey> {
        let key = |number: u32| number.to_be_bytes().to_vec();
        let sample: Vec<_> = (0..200)
            .map(batch)
            .map(|(first, last, writes)| SampledBatch {
                span: Span::new(key(first), key(last + 1)),
                writes,
            })
            .collect();
        load_split_key(&sample).map(|key| u32::from_be_bytes((*key).try_into().unwrap()))
    }

    /// A permutation of 0 to 199 without a trend.
    fn scattered(at: u32) -> u32 {
        at * 77 % 200
    }

    fn read(key: u32) -> (u32, u32, bool) {
        (key, key, false)
    }

    #[test]
    fn the_key_halves_the_load_and_not_the_keys() {
        assert_eq!(choose(|at| read(scattered(at))), Ok(100));
        assert_eq!(choose(|at| read(scattered(at).pow(2))), Ok(10_000));
        assert_eq!(choose(|at| read(7 + at % 2)), Ok(8));
    }

    #[test]
    fn a_single_hot_key_is_not_split_off() {
        assert_eq!(choose(|_| read(7)), Err(NoSplitKey::HotKey));
        let mostly = |at| read(if at % 5 == 0 { scattered(at) } else { 100 });
        assert_eq!(choose(mostly), Err(NoSplitKey::HotKey));
        assert_eq!(load_split_key(&[]), Err(NoSplitKey::HotKey));
    }

    #[test]
    fn a_moving_tail_is_not_split() {
        assert_eq!(choose(|at| (at, at, true)), Err(NoSplitKey::Moving));
        assert_eq!(choose(|at| (200 - at, 200 - at, true)), Err(NoSplitKey::Moving));
        // Two tails can be separated.
        assert_eq!(choose(|at| read(at + at % 2 * 1_000)), Ok(1_001));
    }

    #[test]
    fn batches_that_need_both_sides_prevent_a_split() {
        let wide = |writes, every| {
            choose(|at| if at % every == 0 { (0, 199, writes) } else { read(scattered(at)) })
        };
        assert_eq!(wide(false, 5), Ok(101));
        assert_eq!(wide(true, 5), Err(NoSplitKey::Crossing));
        assert_eq!(choose(|at| (scattered(at), 199, false)), Err(NoSplitKey::Crossing));
    }
}
