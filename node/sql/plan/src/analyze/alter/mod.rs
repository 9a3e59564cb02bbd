//! Analysis of ALTER TABLE, which yields the table's next descriptor and the work to get there.

mod actions;
mod casts;
mod columns;
mod draft;
mod expressions;
mod keys;
mod types;

pub use actions::draft_alteration;
pub use draft::TableDraft;
pub use keys::{not_valid_error, rename_index, undefined_constraint, validate_constraint};
