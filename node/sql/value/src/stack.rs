//! Stack growth for recursion over deeply nested expressions and plans.

/// The remaining stack below which a new segment is allocated.
const RED_ZONE: usize = 256 << 10;
/// The size of a new stack segment.
const SEGMENT_BYTES: usize = 2 << 20;

/// Runs one step of a recursion, on a new stack segment if the current one is nearly full.
pub fn maybe_grow<T>(step: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(RED_ZONE, SEGMENT_BYTES, step)
}
