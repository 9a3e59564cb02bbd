//! Limits on reading text.

/// Bytes that are read from a file at a time.
pub const CHUNK_BYTES: usize = 64 << 10;

/// Longest line of a script. A line may hold several statements of the largest size.
pub const LINE_BYTES_MAX: usize = 256 << 20;

/// Largest file that is read whole, such as a zone configuration; no statement can be larger.
pub const DOCUMENT_BYTES_MAX: usize = 64 << 20;
