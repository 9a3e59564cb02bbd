//! Stack growth for recursion over deeply nested expressions and plans.

/// The remaining stack below which a new segment is allocated.
const RED_ZONE: usize = 512 << 10;
/// The size of a new stack segment.
const SEGMENT_BYTES: usize = 4 << 20;
/// The depth of a tree that a recursion without [`maybe_grow`] can walk within the red zone.
const SHALLOW_DEPTH: usize = 32;
/// The stack that [`with_room_for`] provides for each level. Only the touched pages take memory.
const LEVEL_BYTES: usize = 64 << 10;

/// Runs one step of a recursion, on a new stack segment if the current one is nearly full.
pub fn maybe_grow<T>(step: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(RED_ZONE, SEGMENT_BYTES, step)
}

/// Runs `work` with enough stack for a tree of this depth, including its `Clone` and `Drop`.
pub fn with_room_for<T>(depth: usize, work: impl FnOnce() -> T) -> T {
    if depth <= SHALLOW_DEPTH {
        work()
    } else {
        stacker::grow(SEGMENT_BYTES + depth * LEVEL_BYTES, work)
    }
}
