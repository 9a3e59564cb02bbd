//! A session's temporary tables: the creation of its temporary schema, and the end of its objects.

use std::collections::BTreeSet;

use crdb_sql_catalog::OnCommit;
use crdb_sqlfront::ast::{DiscardTarget, ObjectName, Persistence, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Result, SqlError, SqlState};

use super::run::read_only_error;
use super::{CancelFlag, ExecResult, Notice, Session};

/// Returns the name and the persistence of the relation that a statement creates.
fn created_relation(statement: &Statement) -> Option<(&ObjectName, Persistence)> {
    match statement {
        Statement::CreateTable(create) => Some((&create.name, create.persistence)),
        Statement::CreateSequence(create) => Some((&create.name, create.persistence)),
        _ => None,
    }
}

impl Session {
    /// Whether a statement creates a temporary relation.
    pub(super) fn creates_temporary(&self, statement: &Statement) -> bool {
        let created = created_relation(statement);
        created.is_some_and(|(name, _)| self.info.env.path.is_temporary_target(name))
    }

    /// Checks the persistence of a relation that a statement creates, and creates the temporary
    /// schema for the first temporary one.
    pub(super) async fn prepare_persistence(&mut self, statement: &Statement) -> Result<()> {
        let Some((name, persistence)) = created_relation(statement) else { return Ok(()) };
        let is_temporary = self.info.env.path.is_temporary_target(name);
        let refuse = |message: &str| {
            Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
                .with_position(name.pos().0))
        };
        if let Statement::CreateTable(create) = statement
            && let Some(action) = create.on_commit
        {
            if !is_temporary {
                return refuse("ON COMMIT can only be used on temporary tables");
            }
            self.has_commit_actions |= action != ast::OnCommit::PreserveRows;
        }
        match (persistence, is_temporary) {
            (Persistence::Temporary, false) => {
                return refuse("cannot create temporary relation in non-temporary schema");
            }
            (Persistence::Unlogged, true) => {
                return refuse("only temporary relations may be created in temporary schemas");
            }
            (Persistence::Unlogged, false) => {
                let message = "UNLOGGED has no effect: all data is logged and replicated";
                self.pending_notices.push(Notice::new(message));
            }
            _ => {}
        }
        if is_temporary && self.info.env.path.temporary.is_none() {
            self.may_have_temporary = true;
            self.services
                .schema
                .create_temporary_schema(&self.info, self.registration.id())
                .await?;
            self.begin_statement().await?;
        }
        Ok(())
    }

    /// Runs the ON COMMIT actions of the session's tables, right before its transaction commits.
    pub(super) async fn run_commit_actions(&mut self, cancel: &CancelFlag) -> Result<()> {
        let open = self.open_transaction()?;
        let written: BTreeSet<u64> = open.written_tables().collect();
        if written.is_empty() && open.schema.is_none() {
            return Ok(());
        }
        let catalog = self.begin_statement().await?.data();
        let session = self.registration.id();
        let tables = |action| catalog.temporary_tables(session, action);
        // Every transaction finds these empty. A schema's go together, for their foreign keys.
        let filled = tables(OnCommit::DeleteRows).filter(|it| written.contains(&it.id));
        let schemas: BTreeSet<u64> = filled.map(|it| it.schema).collect();
        if !schemas.is_empty() {
            let emptied = tables(OnCommit::DeleteRows).filter(|it| schemas.contains(&it.schema));
            self.delete_all_rows(&catalog, &Vec::from_iter(emptied.cloned()), cancel).await?;
        }
        if tables(OnCommit::Drop).next().is_some() {
            self.lend_txn(cancel).await?;
            let dropped = self.services.schema.drop_at_commit(&self.info, session).await;
            self.end_schema_change(dropped.map(|()| ExecResult::default()))?;
        }
        Ok(())
    }

    /// Runs DISCARD TEMP.
    pub(super) async fn discard_temporary(&mut self, cancel: &CancelFlag) -> Result<()> {
        if !self.may_have_temporary {
            return Ok(());
        }
        if self.txn.as_ref().is_some_and(|open| open.modes.read_only) {
            return Err(read_only_error("DISCARD TEMP"));
        }
        let statement = Statement::Discard(DiscardTarget::Temp);
        let parsed = Parsed { text: statement.to_string(), statement, placeholders: 0 };
        let dropped = Box::pin(self.change_schema(&parsed, cancel)).await;
        self.end_schema_change(dropped)?;
        // A rollback would bring them back.
        self.may_have_temporary = self.txn.is_some();
        Ok(())
    }

    /// Drops the temporary objects of a session that ends. After a failure the node does it later.
    pub(super) async fn drop_temporary(&mut self) {
        if std::mem::take(&mut self.may_have_temporary) {
            drop(
                Box::pin(self.services.schema.drop_temporary_schemas(self.registration.id())).await,
            );
        }
    }
}
