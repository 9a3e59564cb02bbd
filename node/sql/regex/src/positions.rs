//! Sets of the positions at which a scan matched.

use smallvec::SmallVec;

/// A set of positions on one side of an origin, with a bit for each distance from it.
pub(crate) struct Positions {
    origin: usize,
    words: SmallVec<u64, 2>,
    /// The number of leading words that [`Positions::pop_first`] has emptied.
    emptied: usize,
}

impl Positions {
    pub(crate) fn new(origin: usize) -> Self {
        Self { origin, words: SmallVec::new(), emptied: 0 }
    }

    fn locate(&self, position: usize) -> (usize, u64) {
        let distance = position.abs_diff(self.origin);
        (distance / 64, 1 << (distance % 64))
    }

    pub(crate) fn insert(&mut self, position: usize) {
        let (index, bit) = self.locate(position);
        if index >= self.words.len() {
            self.words.resize(index + 1, 0);
        }
        if let Some(word) = self.words.get_mut(index) {
            *word |= bit;
        }
    }

    pub(crate) fn contains(&self, position: usize) -> bool {
        let (index, bit) = self.locate(position);
        self.words.get(index).is_some_and(|word| word & bit != 0)
    }

    pub(crate) fn count(&self) -> usize {
        self.words.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Removes the first position of a set that lies after its origin.
    pub(crate) fn pop_first(&mut self) -> Option<usize> {
        while *self.words.get(self.emptied)? == 0 {
            self.emptied += 1;
        }
        self.remove(self.emptied, u64::trailing_zeros)
    }

    /// Removes the last position of a set that lies after its origin.
    pub(crate) fn pop_last(&mut self) -> Option<usize> {
        while *self.words.last()? == 0 {
            self.words.pop();
        }
        self.remove(self.words.len() - 1, u64::ilog2)
    }

    fn remove(&mut self, index: usize, choose_bit: fn(u64) -> u32) -> Option<usize> {
        let word = self.words.get_mut(index)?;
        let bit = choose_bit(*word);
        *word &= !(1 << bit);
        Some(self.origin + index * 64 + bit as usize)
    }
}
