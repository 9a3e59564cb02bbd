//! Seeded sources of randomness.

use rand::distr::Alphanumeric;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng as _};

/// The consumers of randomness. Each has a stream of its own, so that none shifts another's.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    /// The rows of the batch with this number.
    Batch(u64),
    /// The inputs of the worker with this number.
    Inputs(u32),
    /// The delays between the retries of the session with this number.
    Backoff(u32),
    /// The values that all workers of a run share.
    Constants,
}

impl Stream {
    pub(crate) fn rng(self, seed: u64) -> StdRng {
        let (kind, number) = match self {
            Self::Batch(number) => (0, number),
            Self::Inputs(number) => (1, number.into()),
            Self::Backoff(number) => (2, number.into()),
            Self::Constants => (3, 0),
        };
        let mut key = [0; 32];
        key.copy_from_slice([seed, kind, number, 0].map(u64::to_le_bytes).as_flattened());
        StdRng::from_seed(key)
    }
}

/// Returns `length` random letters and digits.
pub(crate) fn alphanumeric(rng: &mut impl RngExt, length: usize) -> String {
    rng.sample_iter(Alphanumeric).take(length).map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn streams_repeat_and_are_independent() {
        let seed = crdb_testkit::seed();
        let streams = [Stream::Batch(0), Stream::Batch(1), Stream::Inputs(0), Stream::Backoff(0)];
        let draw = |seed| streams.map(|stream| alphanumeric(&mut stream.rng(seed), 20));
        assert_eq!(draw(seed), draw(seed));
        assert_eq!(BTreeSet::from_iter([draw(seed), draw(seed ^ 1)].concat()).len(), 8);
    }
}
