//! Jobs: upkeep that the cluster needs once, whichever node does it.
//!
//! A job keeps its progress in replicated keys and changes them conditionally, so it is safe when
//! two nodes run it at once, and when a node dies in the middle.

pub(super) mod catalog;
pub(super) mod residency;
