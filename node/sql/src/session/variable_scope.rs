//! The lifetime of SET and SET LOCAL in a *batch*: the statements of one query string, or those up
//! to a Sync. A batch may consist of several transactions, or of none.
//!
//! Invariants:
//! 1. Outside BEGIN, an error undoes the batch's SETs since its last COMMIT.
//! 2. SET LOCAL lasts until COMMIT, ROLLBACK or the end of a batch outside BEGIN. The automatic
//!    commit before a schema change does not end it, since it may decide what that change can see.

use super::Session;

/// The fate of the variables that a transaction or batch has set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ScopeEnd {
    Commit,
    Rollback,
}

impl Session {
    fn is_in_explicit_transaction(&self) -> bool {
        self.txn.as_ref().is_some_and(|open| open.explicit)
    }

    /// Saves the variables before a statement that is not the last of its batch.
    pub(super) fn begin_batch(&mut self) {
        if self.vars_before_batch.is_none() && !self.is_in_explicit_transaction() {
            self.vars_before_batch = Some(self.info.env.vars.clone());
        }
    }

    /// Whether a SET LOCAL can outlast its own statement.
    pub(super) fn has_variable_scope(&self) -> bool {
        self.vars_before_batch.is_some() || self.is_in_explicit_transaction()
    }

    /// Whether [`Self::end_variable_scope`] has work to do.
    pub(super) fn has_scoped_variables(&self) -> bool {
        self.vars_before_batch.is_some() || self.info.env.vars.has_locals()
    }

    /// Ends all SET LOCALs, and returns the changed variables to report to the client.
    pub(super) fn end_variable_scope(&mut self, end: ScopeEnd) -> Vec<(String, String)> {
        let restored = match self.vars_before_batch.take() {
            Some(before) if end == ScopeEnd::Rollback => Some(before),
            _ if self.info.env.vars.has_locals() => Some(self.info.env.vars.clone()),
            Some(_) => None,
            None => return Vec::new(),
        };
        let changed = restored.map_or_else(Vec::new, |mut vars| {
            vars.end_locals();
            self.restore(vars)
        });
        // The next transaction may have other default modes.
        self.publish_txn_state();
        changed
    }

    /// Like [`Self::end_variable_scope`], and reports the changes with the next response.
    pub(super) fn end_batch(&mut self, end: ScopeEnd) {
        let changed = self.end_variable_scope(end);
        self.pending_parameters.extend(changed);
    }
}
