//! A session's named objects as its statements see them: its prepared statements, and the
//! descriptions of its cursors.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use crdb_sql_catalog::limits::Limits;
use crdb_value::{Result, SqlError, SqlState};
use parking_lot::Mutex;

use crate::physical::{Column, Prepared};

/// A prepared statement that has a name.
#[derive(Clone)]
pub struct NamedStatement {
    /// The statement, or `None` for an empty query string.
    pub prepared: Option<Arc<Prepared>>,
    /// The text of the PREPARE, or `None` if the protocol created the statement.
    pub prepare_text: Option<Arc<str>>,
    /// The time of its creation, in microseconds since the Unix epoch.
    pub micros: i64,
    pub executions: u64,
}

/// The prepared statements of a session. PREPARE and the protocol share their names.
#[derive(Default)]
pub struct NamedStatements(Mutex<BTreeMap<String, NamedStatement>>);

fn undefined_statement(name: &str) -> SqlError {
    let message = format!("prepared statement \"{name}\" does not exist");
    SqlError::new(SqlState::INVALID_STATEMENT_NAME, message)
}

impl NamedStatements {
    /// Adds a statement. Fails if the name is taken, or if there are too many.
    pub fn add(&self, name: String, new: NamedStatement, limits: &Limits) -> Result<()> {
        let (mut all, max) = (self.0.lock(), limits.prepared_statements);
        if all.contains_key(&name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_STATEMENT, message));
        }
        if all.len() >= max {
            let message = format!("a session can have at most {max} prepared statements");
            let error = SqlError::new(SqlState::PROGRAM_LIMIT, message);
            return Err(error.with_hint("Close or DEALLOCATE unused statements."));
        }
        all.insert(name, new);
        Ok(())
    }

    /// Returns a statement, or `None` if it is empty. With `executes`, counts an execution.
    pub fn get(&self, name: &str, executes: bool) -> Result<Option<Arc<Prepared>>> {
        let mut all = self.0.lock();
        let found = all.get_mut(name).ok_or_else(|| undefined_statement(name))?;
        found.executions += u64::from(executes);
        Ok(found.prepared.clone())
    }

    pub fn remove(&self, name: &str) -> Result<()> {
        self.0.lock().remove(name).map(drop).ok_or_else(|| undefined_statement(name))
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }

    pub fn list(&self) -> BTreeMap<String, NamedStatement> {
        self.0.lock().clone()
    }
}

/// The description of a cursor.
#[derive(Debug)]
pub struct CursorDesc {
    pub name: String,
    /// The text of the statement that created it.
    pub statement: String,
    /// The columns of its rows.
    pub columns: Arc<[Column]>,
    /// For a cursor that began as a portal, whether its Bind asked for each column in binary.
    pub binary_columns: Vec<bool>,
    pub is_binary: bool,
    pub is_holdable: bool,
    pub is_scrollable: bool,
    /// The time of its creation, in microseconds since the Unix epoch.
    pub micros: i64,
}

/// The descriptions of a session's cursors. Each cursor owns its own, so closing it unlists it.
#[derive(Default)]
pub struct CursorList(Mutex<Vec<Weak<CursorDesc>>>);

impl CursorList {
    pub fn add(&self, cursor: &Arc<CursorDesc>) {
        let mut all = self.0.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(cursor));
    }

    pub fn list(&self) -> Vec<Arc<CursorDesc>> {
        self.0.lock().iter().filter_map(Weak::upgrade).collect()
    }
}
