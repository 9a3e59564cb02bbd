//! Formatting of statements as SQL. Unsupported ones get a short description.

use std::fmt::{self, Display, Formatter, Write as _};

use super::display_schema::KeyExpr;
use super::list::list;
use super::{
    Assignment, AssignmentTarget, BeginMode, CancelIds, ConflictTarget, ControlJobs, DataStatement,
    Delete, Explain, Ident, Insert, InsertSource, IsolationLevel, JobCommand, OnConflict,
    Overriding, SelectItem, SetDatabaseDefault, SetScope, Statement, TransactionModes, Update,
    With,
};

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Statement::Query(query) => query.fmt(f),
            Statement::Insert(insert) => insert.fmt(f),
            Statement::Update(update) => update.fmt(f),
            Statement::Delete(delete) => delete.fmt(f),
            Statement::Merge(merge) => merge.fmt(f),
            Statement::CreateDatabase(create) => {
                let exists = if create.if_not_exists { "IF NOT EXISTS " } else { "" };
                write!(f, "CREATE DATABASE {exists}{}", create.name)?;
                create.owner.iter().try_for_each(|owner| write!(f, " OWNER {owner}"))?;
                create.collate.iter().try_for_each(|it| write!(f, " LC_COLLATE '{it}'"))?;
                create.ctype.iter().try_for_each(|it| write!(f, " LC_CTYPE '{it}'"))?;
                create.regions.fmt(f)
            }
            Statement::Access(statement) => statement.fmt(f),
            Statement::DropDatabase(drop) => {
                let exists = if drop.if_exists { "IF EXISTS " } else { "" };
                write!(f, "DROP DATABASE {exists}{}{}", drop.name, drop.behavior)
            }
            Statement::RenameDatabase(rename) => rename.fmt(f),
            Statement::CreateSchema(create) => create.fmt(f),
            Statement::DropSchema(drop) => drop.fmt(f),
            Statement::RenameSchema(rename) => rename.fmt(f),
            Statement::SetSchema(set) => set.fmt(f),
            Statement::CreateTable(create) => create.fmt(f),
            Statement::DropTable(drop) => {
                write!(f, "DROP TABLE {}", if drop.if_exists { "IF EXISTS " } else { "" })?;
                list(f, &drop.names)?;
                drop.behavior.fmt(f)
            }
            Statement::Truncate(truncate) => {
                f.write_str(if truncate.only { "TRUNCATE ONLY " } else { "TRUNCATE " })?;
                list(f, &truncate.names)?;
                if truncate.restart_identity {
                    f.write_str(" RESTART IDENTITY")?;
                }
                truncate.behavior.fmt(f)
            }
            Statement::CreateIndex(create) => create.fmt(f),
            Statement::DropIndex(drop) => drop.fmt(f),
            Statement::AlterTable(alter) => alter.fmt(f),
            Statement::AlterRelation(alter) => alter.fmt(f),
            Statement::CreateSequence(create) => create.fmt(f),
            Statement::AlterSequence(alter) => alter.fmt(f),
            Statement::DropSequence(drop) => drop.fmt(f),
            Statement::SetDatabaseDefault(set) => set.fmt(f),
            Statement::Analyze(tables) => {
                f.write_str(if tables.is_empty() { "ANALYZE" } else { "ANALYZE " })?;
                list(f, tables)
            }
            Statement::Inspect(inspect) => inspect.fmt(f),
            Statement::Comment(comment) => comment.fmt(f),
            Statement::CreateExtension(create) => create.fmt(f),
            Statement::DropExtension(drop) => drop.fmt(f),
            Statement::Policy(policy) => policy.fmt(f),
            Statement::View(view) => view.fmt(f),
            Statement::Type(ty) => ty.fmt(f),
            Statement::Explain(explain) => explain.fmt(f),
            other => other.fmt_session(f),
        }
    }
}

impl Statement {
    fn fmt_session(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Statement::AddPrimaryKey(add) => add.fmt(f),
            Statement::Repartition(alter) => alter.fmt(f),
            Statement::AlterRegions(alter) => alter.fmt(f),
            Statement::AlterLocality(alter) => alter.fmt(f),
            Statement::AlterPartitions(alter) => alter.fmt(f),
            Statement::SplitAt(split) => split.fmt(f),
            Statement::UnsplitAt(unsplit) => unsplit.fmt(f),
            Statement::Relocate(relocate) => relocate.fmt(f),
            Statement::Scatter(scatter) => scatter.fmt(f),
            Statement::ConfigureZone(configure) => configure.fmt(f),
            Statement::Cancel(cancel) => cancel.fmt(f),
            Statement::ControlJobs(control) => control.fmt(f),
            Statement::Backup(statement) => statement.fmt(f),
            Statement::SetConstraints(set) => set.fmt(f),
            Statement::LockTable(lock) => lock.fmt(f),
            Statement::Copy(copy) => copy.fmt(f),
            Statement::Show(show) => show.fmt(f),
            Statement::SetVariable { scope, name, value, .. } => {
                f.write_str(if *scope == SetScope::Local { "SET LOCAL " } else { "SET " })?;
                write!(f, "{name} = {value}")
            }
            Statement::ResetVariable { name, .. } => write!(f, "RESET {name}"),
            Statement::ResetAll => f.write_str("RESET ALL"),
            Statement::SetClusterSetting { name, value: Some(value), .. } => {
                write!(f, "SET CLUSTER SETTING {name} = {value}")
            }
            Statement::SetClusterSetting { name, value: None, .. } => {
                write!(f, "RESET CLUSTER SETTING {name}")
            }
            Statement::SetTransaction(modes) => write!(f, "SET TRANSACTION{modes}"),
            Statement::SetSessionCharacteristics(modes) => {
                write!(f, "SET SESSION CHARACTERISTICS AS TRANSACTION{modes}")
            }
            Statement::Begin { start: false, modes } => write!(f, "BEGIN{modes}"),
            Statement::Begin { start: true, modes } => write!(f, "START TRANSACTION{modes}"),
            Statement::Commit { chain } => {
                f.write_str(if *chain { "COMMIT AND CHAIN" } else { "COMMIT" })
            }
            Statement::Rollback { chain } => {
                f.write_str(if *chain { "ROLLBACK AND CHAIN" } else { "ROLLBACK" })
            }
            Statement::Savepoint(name) => write!(f, "SAVEPOINT {name}"),
            Statement::ReleaseSavepoint(name) => write!(f, "RELEASE SAVEPOINT {name}"),
            Statement::RollbackToSavepoint(name) => write!(f, "ROLLBACK TO SAVEPOINT {name}"),
            Statement::Discard(target) => write!(f, "DISCARD {target:?}"),
            Statement::Deallocate(None) => f.write_str("DEALLOCATE ALL"),
            Statement::Deallocate(Some(name)) => write!(f, "DEALLOCATE {name}"),
            Statement::Prepare(prepare) => prepare.fmt(f),
            Statement::Execute(execute) => execute.fmt(f),
            Statement::Declare(declare) => declare.fmt(f),
            Statement::Fetch(fetch) => fetch.fmt(f),
            Statement::Close(None) => f.write_str("CLOSE ALL"),
            Statement::Close(Some(name)) => write!(f, "CLOSE {name}"),
            Statement::Maintenance(command) => f.write_str(command.tag()),
            Statement::Unsupported(unsupported) => {
                write!(f, "unsupported: {}", unsupported.feature)
            }
            _ => Ok(()),
        }
    }
}

impl Display for DataStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Query(query) => query.fmt(f),
            Self::Insert(insert) => insert.fmt(f),
            Self::Update(update) => update.fmt(f),
            Self::Delete(delete) => delete.fmt(f),
            Self::Merge(merge) => merge.fmt(f),
        }
    }
}

impl Display for SetDatabaseDefault {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER DATABASE {} ", self.database)?;
        match &self.name {
            None => f.write_str("RESET ALL"),
            Some(name) => write!(f, "SET {} = {}", Ident::synthetic(name), self.value),
        }
    }
}

impl Display for ControlJobs {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verb = match self.command {
            JobCommand::Pause => "PAUSE",
            JobCommand::Resume => "RESUME",
            JobCommand::Cancel => "CANCEL",
        };
        match &self.ids {
            CancelIds::One(id) => write!(f, "{verb} JOB {id}"),
            CancelIds::Query(ids) => write!(f, "{verb} JOBS {ids}"),
        }
    }
}

impl Display for With {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.recursive { "WITH RECURSIVE " } else { "WITH " })?;
        for (at, cte) in self.ctes.iter().enumerate() {
            let gap = if at > 0 { ", " } else { "" };
            let materialized = match cte.materialized {
                None => "",
                Some(true) => "MATERIALIZED ",
                Some(false) => "NOT MATERIALIZED ",
            };
            write!(f, "{gap}{} AS {materialized}({})", cte.alias, cte.statement)?;
        }
        Ok(())
    }
}

fn with(f: &mut Formatter<'_>, with: Option<&With>) -> fmt::Result {
    match with {
        None => Ok(()),
        Some(with) => write!(f, "{with} "),
    }
}

fn returning(f: &mut Formatter<'_>, items: &[SelectItem]) -> fmt::Result {
    if items.is_empty() {
        return Ok(());
    }
    f.write_str(" RETURNING ")?;
    list(f, items)
}

impl Display for Insert {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        with(f, self.with.as_ref())?;
        let verb = if self.upsert { "UPSERT" } else { "INSERT" };
        write!(f, "{verb} INTO {}", self.table)?;
        if let Some(alias) = &self.alias {
            write!(f, " AS {alias}")?;
        }
        if !self.columns.is_empty() {
            f.write_str(" (")?;
            list(f, &self.columns)?;
            f.write_char(')')?;
        }
        f.write_str(match self.overriding {
            None => "",
            Some(Overriding::SystemValue) => " OVERRIDING SYSTEM VALUE",
            Some(Overriding::UserValue) => " OVERRIDING USER VALUE",
        })?;
        match &self.source {
            InsertSource::DefaultValues => f.write_str(" DEFAULT VALUES")?,
            InsertSource::Query(query) => write!(f, " {query}")?,
        }
        if let Some(conflict) = &self.on_conflict {
            conflict.fmt(f)?;
        }
        returning(f, &self.returning)
    }
}

impl Display for OnConflict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(" ON CONFLICT")?;
        match &self.target {
            None => {}
            Some(ConflictTarget::Index { columns, predicate }) => {
                f.write_str(" (")?;
                list(f, columns.iter().map(KeyExpr))?;
                f.write_char(')')?;
                if let Some(predicate) = predicate {
                    write!(f, " WHERE {predicate}")?;
                }
            }
            Some(ConflictTarget::Constraint(name)) => write!(f, " ON CONSTRAINT {name}")?,
        }
        match &self.update {
            None => f.write_str(" DO NOTHING")?,
            Some(assignments) => {
                f.write_str(" DO UPDATE SET ")?;
                list(f, assignments)?;
            }
        }
        match &self.filter {
            None => Ok(()),
            Some(filter) => write!(f, " WHERE {filter}"),
        }
    }
}

impl Display for Assignment {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.target {
            AssignmentTarget::Column(column) => write!(f, "{column} = {}", self.value),
            AssignmentTarget::Elements(column, subscripts) => {
                column.fmt(f)?;
                subscripts.iter().try_for_each(|it| it.fmt(f))?;
                write!(f, " = {}", self.value)
            }
            AssignmentTarget::Field(column, path) => {
                column.fmt(f)?;
                path.iter().try_for_each(|it| write!(f, ".{it}"))?;
                write!(f, " = {}", self.value)
            }
            AssignmentTarget::Columns(columns) => {
                f.write_char('(')?;
                list(f, columns)?;
                write!(f, ") = {}", self.value)
            }
        }
    }
}

impl Display for Update {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        with(f, self.with.as_ref())?;
        write!(f, "UPDATE {} SET ", self.table)?;
        list(f, &self.assignments)?;
        if !self.from.is_empty() {
            f.write_str(" FROM ")?;
            list(f, &self.from)?;
        }
        if let Some(filter) = &self.filter {
            write!(f, " WHERE {filter}")?;
        }
        tail(f, &self.order_by, self.limit.as_ref())?;
        returning(f, &self.returning)
    }
}

fn tail(
    f: &mut Formatter<'_>,
    order_by: &[super::OrderBy],
    limit: Option<&super::Expr>,
) -> fmt::Result {
    if !order_by.is_empty() {
        f.write_str(" ORDER BY ")?;
        list(f, order_by)?;
    }
    match limit {
        None => Ok(()),
        Some(limit) => write!(f, " LIMIT {limit}"),
    }
}

impl Display for Delete {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        with(f, self.with.as_ref())?;
        write!(f, "DELETE FROM {}", self.table)?;
        if !self.using.is_empty() {
            f.write_str(" USING ")?;
            list(f, &self.using)?;
        }
        if let Some(filter) = &self.filter {
            write!(f, " WHERE {filter}")?;
        }
        tail(f, &self.order_by, self.limit.as_ref())?;
        returning(f, &self.returning)
    }
}

impl Display for Explain {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.analyze { "EXPLAIN ANALYZE " } else { "EXPLAIN " })?;
        if !self.options.is_empty() {
            f.write_char('(')?;
            list(f, &self.options)?;
            f.write_str(") ")?;
        }
        self.statement.fmt(f)
    }
}

impl Display for TransactionModes {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (at, mode) in self.modes.iter().enumerate() {
            f.write_str(if at > 0 { ", " } else { " " })?;
            match mode {
                BeginMode::Isolation(level) => {
                    f.write_str("ISOLATION LEVEL ")?;
                    f.write_str(match level {
                        IsolationLevel::ReadUncommitted => "READ UNCOMMITTED",
                        IsolationLevel::ReadCommitted => "READ COMMITTED",
                        IsolationLevel::RepeatableRead => "REPEATABLE READ",
                        IsolationLevel::Snapshot => "SNAPSHOT",
                        IsolationLevel::Serializable => "SERIALIZABLE",
                    })?;
                }
                BeginMode::ReadOnly(true) => f.write_str("READ ONLY")?,
                BeginMode::ReadOnly(false) => f.write_str("READ WRITE")?,
                BeginMode::Deferrable(true) => f.write_str("DEFERRABLE")?,
                BeginMode::Deferrable(false) => f.write_str("NOT DEFERRABLE")?,
                BeginMode::Priority(level) => write!(f, "PRIORITY {}", level.to_uppercase())?,
                BeginMode::AsOf(expr) => write!(f, "AS OF SYSTEM TIME {expr}")?,
            }
        }
        Ok(())
    }
}
