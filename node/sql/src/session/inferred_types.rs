//! The check of parameter types that were inferred from columns.
//!
//! Nothing pins a table between the Parse of a statement and its execution, so a value may be read
//! as the type that its column had before. A named statement keeps its types, as in PostgreSQL.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crdb_sql_plan::physical::{Prepared, UnnamedStatement};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::kv::retry_error;
use crdb_sqlfront::ast::Statement;
use crdb_value::{Result, SqlType};

use super::Session;
use super::prepare::given_types;

/// Whether a client that gave the types `param_oids` has left that of a parameter open.
pub(super) fn has_inferred(prepared: &Prepared, param_oids: &[u32]) -> bool {
    prepared.param_types.iter().map(|it| it.oid()).ne(param_oids.iter().copied())
}

/// Whether input that was read as the type `old` has the same value as `new`.
pub(super) fn reads_alike(old: SqlType, new: SqlType) -> bool {
    let is_text = |ty| matches!(ty, SqlType::Text | SqlType::Varchar);
    old == new || old.is_int() && new.is_int() || is_text(old) && is_text(new)
}

impl Session {
    /// Records the connection's unnamed statement. It fails with 40001 once its parameters would
    /// get other types.
    pub fn set_unnamed(&mut self, prepared: Option<&Arc<Prepared>>, param_oids: &[u32]) {
        self.unnamed = prepared.filter(|it| has_inferred(it, param_oids)).map(|it| {
            UnnamedStatement { prepared: Arc::clone(it), param_oids: param_oids.to_vec() }
        });
    }

    /// Fails if `prepared` is the unnamed statement or its query, and has outdated types.
    pub(super) fn check_inferred(&self, prepared: &Prepared, snapshot: &Snapshot) -> Result<()> {
        let Some(unnamed) = &self.unnamed else { return Ok(()) };
        let (outer, own) = (&unnamed.prepared.parsed, &prepared.parsed);
        let may_be_outdated = match (&outer.statement, &own.statement) {
            (Statement::Declare(_) | Statement::CreateTable(_), Statement::Query(_)) => {
                outer.text == own.text
            }
            _ => {
                std::ptr::eq(&*unnamed.prepared, prepared)
                    && prepared.is_replanned.load(Ordering::Acquire)
            }
        };
        if !may_be_outdated {
            return Ok(());
        }
        let given = given_types(snapshot, &unnamed.param_oids, self.info.env.dialect)?;
        let current = self.analyze(snapshot, &prepared.parsed, &given)?.param_types;
        match prepared.param_types.iter().zip(current).all(|(old, new)| reads_alike(*old, new)) {
            true => Ok(()),
            false => Err(retry_error("the type of a parameter's column has changed")),
        }
    }
}
