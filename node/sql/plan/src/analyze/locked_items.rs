//! The scope of a locking clause, as it passes into subqueries and views.

use crdb_sqlfront::ast;

/// The items of a FROM clause whose rows a locking clause locks.
#[derive(Clone, Default)]
pub(super) struct LockedItems {
    all: bool,
    names: Vec<String>,
}

impl LockedItems {
    /// Returns the items of `query`, given those that the query around it has left.
    pub(super) fn with_clauses_of(&self, query: &ast::Query) -> Self {
        let named = query.locking.iter().flat_map(|it| &it.of).map(|it| it.last().value.clone());
        Self {
            all: self.all || query.locking.iter().any(|it| it.of.is_empty()),
            names: self.names.iter().cloned().chain(named).collect(),
        }
    }

    /// Returns the items within the subquery or view of this name: all, or none.
    pub(super) fn within(&self, name: Option<&ast::Ident>) -> Self {
        let is_named = name.is_some_and(|it| self.names.contains(&it.value));
        Self { all: self.all || is_named, names: Vec::new() }
    }

    pub(super) fn is_all(&self) -> bool {
        self.all
    }
}
