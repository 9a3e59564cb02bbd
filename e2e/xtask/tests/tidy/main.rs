//! The repository's conventions as tests. Each failure lists every violation with its file.

#![expect(clippy::indexing_slicing, reason = "metadata of another shape shall fail the test")]

mod dependencies;
mod imports;
mod interfaces;
mod layers;
mod manual;
mod text;
mod wording;
