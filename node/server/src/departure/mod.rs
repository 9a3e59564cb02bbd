//! What becomes of ranges when nodes leave the cluster. Pure: the caller that asks brings the
//! ranges, the stores and the time.
//!
//! ```text
//! ranges, stores ──▶ Picture::fate of a range ──▶ judge: may the nodes leave?   (before they do)
//!                                            └──▶ what is in the way of a replica   (while they do)
//! ```
//!
//! What it is not: it moves nothing. The replicate queue of the stores does, by the same functions
//! of the allocator that are asked here.

mod fate;
mod judge;
mod pace;

pub(crate) use fate::{Picture, Terms, is_dependable};
pub(crate) use judge::judge;
pub(crate) use pace::Pace;
