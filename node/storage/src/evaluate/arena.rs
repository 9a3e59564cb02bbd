//! An arena that copies the rows of a scan response into a few large allocations.

use bytes::Bytes;
use crdb_proto::kv::KeyValue;

/// The size of the first chunk. Each further chunk doubles, up to `CHUNK_MAX`. A row that outlives
/// the others keeps its whole chunk alive.
const CHUNK_MIN: usize = 256;
const CHUNK_MAX: usize = 64 << 10;

/// The memory for the rows of one response.
///
/// A chunk is sliced into rows only when it is full. Each slice is an atomic reference count
/// update, which would stall on the preceding copy if it were done row by row.
#[derive(Debug, Default)]
pub(super) struct Arena {
    rows: Vec<KeyValue>,
    chunk: Vec<u8>,
    /// The key length and value length of each row in `chunk`.
    lengths: Vec<(usize, usize)>,
    /// The size of the latest chunk.
    size: usize,
}

impl Arena {
    /// Adds a copy of a row.
    #[inline]
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        let bytes = key.len() + value.len();
        if bytes > self.chunk.capacity() - self.chunk.len() {
            self.seal_chunk();
            // A large row gets its own allocation.
            if bytes > CHUNK_MAX / 8 {
                let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
                self.rows.push(KeyValue { key, value });
                return;
            }
            self.size = (2 * self.size).clamp(CHUNK_MIN, CHUNK_MAX).max(bytes);
            self.chunk = Vec::with_capacity(self.size);
        }
        self.chunk.extend_from_slice(key);
        self.chunk.extend_from_slice(value);
        self.lengths.push((key.len(), value.len()));
    }

    /// Returns the rows in insertion order.
    pub(super) fn into_rows(mut self) -> Vec<KeyValue> {
        self.seal_chunk();
        self.rows
    }

    fn seal_chunk(&mut self) {
        // If a large row ends a chunk early, release its unused capacity and start small again.
        if self.chunk.len() < self.chunk.capacity() / 2 {
            self.chunk.shrink_to_fit();
            self.size = self.chunk.len();
        }
        let mut chunk = Bytes::from(std::mem::take(&mut self.chunk));
        self.rows.extend(self.lengths.drain(..).map(|(key, value)| KeyValue {
            key: chunk.split_to(key),
            value: chunk.split_to(value),
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_equal_and_in_order_whatever_their_size() {
        let sizes = (0..2_000).map(|n| n * 7919 % 20_000).chain((0..5_000).map(|n| n % 300));
        let row = |n: usize| KeyValue {
            key: n.to_string().into(),
            value: vec![u8::try_from(n % 251).unwrap(); n].into(),
        };
        let rows: Vec<KeyValue> = sizes.chain([0, CHUNK_MAX, CHUNK_MAX + 1, 1]).map(row).collect();
        let mut arena = Arena::default();
        for row in &rows {
            arena.push(&row.key, &row.value);
        }
        assert!(arena.into_rows() == rows);
    }
}
