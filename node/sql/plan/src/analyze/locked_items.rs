//! The scope of a locking clause, as it passes into subqueries and views.

use crdb_sqlfront::ast;

use crate::logical::{ColumnSet, Node};

/// The items of a FROM clause whose rows a locking clause locks.
#[derive(Clone, Default)]
pub(super) struct LockedItems {
    all: bool,
    names: Vec<String>,
    /// The named items that have been analyzed, with all columns that are defined within them.
    found: Vec<(String, ColumnSet)>,
}

impl LockedItems {
    /// Returns the items of `query`, given those that the query around it has left.
    pub(super) fn with_clauses_of(&self, query: &ast::Query) -> Self {
        let named = query.locking.iter().flat_map(|it| &it.of).map(|it| it.last().value.clone());
        Self {
            all: self.all || query.locking.iter().any(|it| it.of.is_empty()),
            names: self.names.iter().cloned().chain(named).collect(),
            found: Vec::new(),
        }
    }

    /// Returns the items within the subquery or view of this name: all, or none.
    pub(super) fn within(&self, name: Option<&ast::Ident>) -> Self {
        let is_named = name.is_some_and(|it| self.names.contains(&it.value));
        Self { all: self.all || is_named, ..Self::default() }
    }

    /// Records the plan of an item, if a clause names it.
    pub(super) fn record(&mut self, name: Option<&ast::Ident>, plan: &Node) {
        let named = name.filter(|it| self.names.contains(&it.value));
        self.found.extend(named.map(|it| (it.value.clone(), plan.defined())));
    }

    /// Takes over the items of an inner query, which may be this one in parentheses.
    pub(super) fn adopt(&mut self, inner: Self) {
        self.found.extend(inner.found.into_iter().filter(|it| self.names.contains(&it.0)));
    }

    /// Returns the columns within the items of this name.
    pub(super) fn columns_of(&self, name: &str) -> ColumnSet {
        self.found.iter().filter(|it| it.0 == name).flat_map(|it| it.1.iter().copied()).collect()
    }

    pub(super) fn is_all(&self) -> bool {
        self.all
    }
}
