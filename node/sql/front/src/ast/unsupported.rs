//! Syntax that is recognised but not implemented.

use super::Pos;

/// A recognised but unimplemented feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsupported {
    /// The feature's name: `ALTER TABLE`, `window functions`.
    pub feature: String,
    /// A hint that names an alternative, if there is one.
    pub hint: Option<String>,
    /// The position in the source text.
    pub pos: Pos,
}

impl Unsupported {
    pub(crate) fn new(feature: &str, pos: Pos) -> Self {
        Self { feature: feature.to_owned(), hint: None, pos }
    }
}
