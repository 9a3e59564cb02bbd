//! Stack space for recursion over a pattern, however little the caller has left.

/// An upper bound on the stack of one level of a pattern, in an unoptimised build. The compiler of
/// `regex-automata` needs the most.
const BYTES_PER_LEVEL: usize = 16 << 10;
/// The stack for the work below the deepest level.
const BASE_BYTES: usize = 64 << 10;

/// Runs a function that recurses `levels` deep, on a new stack if the current one is too short.
pub(crate) fn with_room_for<T>(levels: usize, run: impl FnOnce() -> T) -> T {
    let needed = BASE_BYTES + levels * BYTES_PER_LEVEL;
    stacker::maybe_grow(needed, 2 * needed, run)
}
