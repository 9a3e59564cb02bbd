//! An encoding buffer that shares a message's large values instead of copying them.

use bytes::buf::UninitSlice;
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The size from which a value is shared. An extra piece costs about as much as copying this many
/// bytes.
const SHARED_BYTES: usize = 16 << 10;

/// A buffer that collects its contents as a sequence of pieces for a vectored write.
#[derive(Debug)]
pub(super) struct Pieces {
    done: Vec<Bytes>,
    tail: BytesMut,
}

impl Pieces {
    /// Creates a buffer with capacity for `bytes` copied bytes.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self { done: Vec::new(), tail: BytesMut::with_capacity(bytes) }
    }

    /// Returns the pieces in order; none is empty.
    pub(super) fn finish(mut self) -> Vec<Bytes> {
        self.end_tail();
        self.done
    }

    fn end_tail(&mut self) {
        if !self.tail.is_empty() {
            self.done.push(self.tail.split().freeze());
        }
    }
}

#[expect(unsafe_code, reason = "prost writes to this trait only")]
// SAFETY: `remaining_mut`, `chunk_mut` and `advance_mut` are those of `tail`, which keeps their
// contract. No chunk that was lent out outlives a call of another method.
unsafe impl BufMut for Pieces {
    fn remaining_mut(&self) -> usize {
        self.tail.remaining_mut()
    }

    unsafe fn advance_mut(&mut self, count: usize) {
        // SAFETY: the caller has written `count` bytes to the chunk of `tail`.
        unsafe { self.tail.advance_mut(count) }
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        self.tail.chunk_mut()
    }

    fn put_slice(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
    }

    /// prost passes a `Bytes` field here unchanged, so `copy_to_bytes` does not copy it.
    fn put<T: Buf>(&mut self, mut value: T) {
        if value.remaining() < SHARED_BYTES {
            self.tail.put(value);
        } else {
            self.end_tail();
            self.done.push(value.copy_to_bytes(value.remaining()));
        }
    }
}

#[cfg(test)]
mod tests {
    use crdb_proto::kv::{KeyValue, ScanResponse};
    use prost::Message as _;

    use super::*;

    #[test]
    fn the_pieces_form_the_message_and_share_its_large_values() {
        let row = |bytes| KeyValue { key: "k".into(), value: vec![7; bytes].into() };
        let rows = [SHARED_BYTES, 0, SHARED_BYTES - 1, 1 << 20].map(row).to_vec();
        let message = ScanResponse { rows, ..ScanResponse::default() };
        let mut pieces = Pieces::with_capacity(1);
        message.encode(&mut pieces).unwrap();
        let pieces = pieces.finish();
        assert!(pieces.concat() == message.encode_to_vec());
        assert!(pieces.iter().all(|piece| !piece.is_empty()));
        let is_shared = |row: &KeyValue| pieces.iter().any(|it| it.as_ptr() == row.value.as_ptr());
        let shared: Vec<bool> = message.rows.iter().map(is_shared).collect();
        assert_eq!(shared, [true, false, false, true]);
    }
}
