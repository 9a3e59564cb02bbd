//! The SQL/JSON path language, with the results and errors of PostgreSQL 15.
//!
//! [`JsonPath::parse`] turns text into tokens (`lexer`) and those into a tree (`parser`, `ast`).
//! `print` writes the canonical text of the tree, and `eval` applies the tree to a document.
//! Evaluation works on `item`s, which borrow from the document, the variables and the path. Only
//! the results are copied.
//!
//! Invariants:
//! 1. No input causes a panic or a stack overflow. A path that nests too deeply fails with 54001.
//! 2. The canonical text parses into the same tree, so it can be the stored form of a path.
//! 3. Evaluation cannot yield, so all its work and memory count against [`Limits`]. Exceeding them
//!    fails with 54000, which neither `silent` nor a predicate suppresses.
//! 4. The members of an object are visited in jsonb's order: shorter keys first, then by bytes.

mod ast;
mod budget;
mod datetime;
mod double;
mod eval;
mod item;
mod layout;
mod lexer;
mod like_regex;
mod options;
mod parser;
mod print;

use std::fmt;
use std::sync::Arc;

use crdb_value::{Json, Result, SqlError, SqlState};

use crate::ast::Path;
use crate::budget::Budget;
use crate::item::Item;
pub use crate::options::{Limits, Options};

/// A parsed path. It is cheap to clone, and can be shared between threads.
#[derive(Clone)]
pub struct JsonPath(Arc<Path>);

impl JsonPath {
    /// Parses a path and checks its regular expressions.
    pub fn parse(text: &str) -> Result<Self> {
        parser::parse(text).map(|path| Self(Arc::new(path)))
    }

    /// Returns the items that the path selects, like `jsonb_path_query`. After an error that
    /// `silent` suppresses, these are the items that were found before it.
    pub fn query(&self, document: &Json, options: &Options<'_>) -> Result<Vec<Json>> {
        let budget = Budget::new(options.limits);
        let found = eval::query(&self.0, document, options, &budget)?;
        let copy = |item: &Item<'_>| {
            budget.allocate(item.json_memory())?;
            Ok(item.to_json())
        };
        found.items().iter().map(copy).collect()
    }

    /// Returns whether the path selects any item, like `jsonb_path_exists`. The result is `None`
    /// after an error that `silent` suppresses.
    pub fn exists(&self, document: &Json, options: &Options<'_>) -> Result<Option<bool>> {
        eval::exists(&self.0, document, options, &Budget::new(options.limits))
    }

    /// Returns the one boolean that the path selects, like `jsonb_path_match`. The result is `None`
    /// for JSON's `null`, and for any other selection if `silent` is set.
    pub fn matches(&self, document: &Json, options: &Options<'_>) -> Result<Option<bool>> {
        let budget = Budget::new(options.limits);
        let found = eval::query(&self.0, document, options, &budget)?;
        match found.items() {
            [Item::Bool(value)] => Ok(Some(*value)),
            [Item::Null] => Ok(None),
            _ if options.silent => Ok(None),
            _ => Err(SqlError::new(
                SqlState::SINGLETON_JSON_ITEM_REQUIRED,
                "single boolean result is expected",
            )),
        }
    }
}

/// The canonical text.
///
/// It is PostgreSQL's, except that an operation with accessors always keeps its parentheses.
/// PostgreSQL prints `($.a * 2).abs() + 1` as `($."a" * 2.abs() + 1)`, which it cannot read back.
/// `{:#}` gives that text too, and so must not be stored.
impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        print::path(f, &self.0)
    }
}

impl fmt::Debug for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JsonPath({self})")
    }
}
